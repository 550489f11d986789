/**
 * What an export adds to RabbitMQ's definitions, so that an import restores what clients declared. An entry has a key only if it
 * needs it. Users keep old exports, so later releases must still read these keys.
 *
 *   varve_arguments       the AMQP field table in base64, if JSON would change a value or an import would question an argument
 *   varve_settings        of a queue that was not declared over AMQP: the settings that its arguments cannot express
 *   varve_subscriptions   a section with the durable subscriptions of JMS clients
 */
import { isDeepStrictEqual } from 'node:util';
import { decodeTable, encodeTable, type Table } from '../exchange/format/field-table.js';
import { plainTable, vhostOfQueue } from '../exchange/routing/descriptions.js';
import { impliedArguments, impliedSettings } from '../exchange/routing/implied-arguments.js';
import { VarveError } from '../errors/errors.js';
import type { Queue, QueueSettings } from '../queue/main.js';
import { argumentsOf, tableOf, unknownArguments } from './amqp-rules.js';
import type { DeclaredArguments, PlannedSubscription } from './declarations.js';
import { Given } from './given.js';

/**
 * The largest argument table that is exported as plain JSON. An import widens integers and adds a queue's type, which could take a larger
 * table over the listener's limits.
 */
const PLAIN_TABLE_BYTES = 1024;

export type EntryKind = 'queue' | 'exchange' | 'binding';

export function exportArguments(kind: EntryKind, table: Table): { varve_arguments?: string } {
  if (table.size === 0) return {};
  const bytes = encodeTable(table);
  return bytes.length <= PLAIN_TABLE_BYTES && survivesJson(kind, table)
    ? {}
    : { varve_arguments: bytes.toString('base64') };
}

function survivesJson(kind: EntryKind, table: Table): boolean {
  try {
    const args = argumentsOf(new Given(jsonOf(table)));
    if (kind !== 'binding' && unknownArguments(kind, args).length > 0) return false;
    const imported = tableOf(args);
    // Timestamps and byte arrays do not survive JSON, yet compare equal to integers and strings, so check the type too.
    return [...table].every(
      ([name, field]) => !'Tx'.includes(field.letter) && field.identity === imported.get(name)?.identity,
    );
  } catch (error) {
    if (error instanceof VarveError) return false;
    throw error;
  }
}

function jsonOf(table: Table): DeclaredArguments {
  return JSON.parse(JSON.stringify(plainTable(table)));
}

/** @throws VarveError INVALID_CONFIG if the entry's `arguments` were edited, since that would have no effect */
export function readEncodedArguments(kind: EntryKind, encoded: Given, plain: Given | undefined): DeclaredArguments {
  const bytes = Buffer.from(encoded.text(), 'base64');
  let args: DeclaredArguments;
  try {
    args = { ...(kind === 'queue' && { 'x-queue-type': 'classic' }), ...jsonOf(decodeTable(bytes)) };
  } catch {
    throw encoded.invalid('not an AMQP field table in base64: remove this key');
  }
  if (isDeepStrictEqual(args, JSON.parse(JSON.stringify(plain?.value ?? {})))) return args;
  throw encoded.invalid('it differs from "arguments": remove this key after editing those');
}

export function exportSettings(queue: Queue): { varve_settings: QueueSettings } {
  const implied = impliedSettings(vhostOfQueue(queue.name), impliedArguments(queue));
  const { metadata, autoDelete, ...settings } = queue.settings;
  return { varve_settings: Object.fromEntries(Object.entries(settings).filter(([key]) => !(key in implied))) };
}

/** Reads a queue's settings, whose values the queue engine checks. @throws VarveError INVALID_CONFIG */
export function readSettings(given: Given): QueueSettings {
  const { metadata, deadLetter } = given.fields();
  const router = deadLetter?.fields()['router'];
  // Refuse metadata and AMQP's dead-letter routers, which rely on metadata that only AMQP declarations write.
  const reserved = metadata ?? (router?.text().startsWith('amqp') ? router : undefined);
  if (reserved !== undefined) throw reserved.invalid('only a broker sets this');
  return argumentsOf(given) as QueueSettings;
}

/** @throws VarveError INVALID_CONFIG */
export function readSubscription(entry: Given): PlannedSubscription {
  const { name, topics, selector, except } = entry.fields(['name', 'topics', 'selector', 'except']);
  return {
    where: entry.where,
    name: entry.required('name', name).text(),
    topics: entry
      .required('topics', topics)
      .items()
      .map((topic) => topic.text()),
    selector: selector?.text() ?? '',
    except: except?.text() ?? '',
  };
}
