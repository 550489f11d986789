/**
 * Reads the definitions that RabbitMQ exports, of a cluster or of one virtual host. A malformed file is refused. What is well formed
 * but has no counterpart here is left out and listed in `Plan.skipped`, with whatever depends on it.
 */
import { DEFAULT_VHOST, qualify } from '../exchange/routing/names.js';
import { VarveError } from '../errors/errors.js';
import { quoted } from '../input/terminal-text.js';
import { readTextFile } from '../input/text-file.js';
import { didYouMean } from '../errors/suggestion.js';
import {
  amqpName,
  argumentsOf,
  BUILT_IN_EXCHANGES,
  exchangeRefusal,
  queueArgumentsRefusal,
  queueRefusal,
  refuseQuotedArguments,
  shortText,
  unknownArguments,
} from './amqp-rules.js';
import { emptyPlan, type Plan, type PlannedExchange, type PlannedQueue } from './declarations.js';
import { type EntryKind, readEncodedArguments, readSettings, readSubscription } from './definition-extensions.js';
import { Given, isBlank } from './given.js';
import { ineffectiveSettings } from './ineffective-settings.js';
import { AccessReader } from './rabbitmq-access.js';

const ENTITY_KEYS = ['name', 'vhost', 'type', 'durable', 'auto_delete', 'arguments', 'varve_arguments'];
/** The allowed keys of each section's entries; undefined if the entries are checked or skipped as a whole. */
const ENTRY_KEYS: Readonly<Record<string, readonly string[] | undefined>> = {
  vhosts: ['name', 'description', 'tags', 'default_queue_type', 'metadata', 'limits'],
  exchanges: [...ENTITY_KEYS, 'internal'],
  queues: [...ENTITY_KEYS, 'varve_settings'],
  bindings: ['source', 'vhost', 'destination', 'destination_type', 'routing_key', 'arguments', 'varve_arguments'],
  users: ['name', 'password', 'password_hash', 'hashing_algorithm', 'tags', 'limits'],
  permissions: ['user', 'vhost', 'configure', 'write', 'read'],
  topic_permissions: ['user', 'vhost', 'exchange', 'write', 'read'],
  policies: ['name', 'vhost', 'pattern', 'apply-to', 'priority', 'definition'],
  parameters: undefined,
  global_parameters: undefined,
  varve_subscriptions: undefined,
};
const SECTIONS = Object.keys(ENTRY_KEYS);
/** Keys of an entry that are ignored: comments, and what the management API adds to its lists. */
const REMARK = /^(?:[_#$/].*|comment|description|properties_key|user_who_performed_action)$/s;
/** Keys that are ignored when false. */
const OFF_BY_DEFAULT = ['exclusive', 'internal', 'tracing', 'protected_from_deletion', 'passive', 'autoDelete'];
/** Keys that only describe the export. */
const ABOUT = [
  ...['rabbit_version', 'rabbitmq_version', 'product_name', 'product_version', 'rabbitmq_definition_format'],
  ...['original_cluster_name', 'original_vhost_name', 'explanation', 'description', 'metadata'],
];
/** Global parameters that identify the cluster which was exported. */
const IDENTITY = ['internal_cluster_id', 'cluster_name', 'cluster_tags', 'imported_definition_hash_value'];

/** @throws VarveError INVALID_CONFIG */
export function readDefinitionsFile(path: string): Plan {
  return readDefinitions(parseDefinitions(readTextFile(path), path), { name: path });
}

/**
 * @param name the file's name, for error messages
 * @throws VarveError INVALID_CONFIG, which never quotes the text since that holds passwords
 */
export function parseDefinitions(text: string, name: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    if (text.trim() === '') throw new VarveError('INVALID_CONFIG', `${name}: invalid JSON: the file is empty`);
    const advice = 'look for a comment, a stray or missing comma, a missing quote or a missing end';
    throw new VarveError('INVALID_CONFIG', `${name}:${firstInvalidLine(text)}: invalid JSON: ${advice}`);
  }
}

/** Finds the line of a JSON syntax error by bisection, since V8 gives no position for an unexpected token. */
function firstInvalidLine(text: string): number {
  const lines = text.trimEnd().split('\n');
  let [low, high] = [1, lines.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (isStartOfJson(`${lines.slice(0, middle).join('\n')}\n`)) low = middle + 1;
    else high = middle;
  }
  return low;
}

function isStartOfJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch (error) {
    const { message } = error as Error;
    return message.startsWith('Unexpected end') || Number(/at position (\d+)/.exec(message)?.[1]) >= text.length;
  }
}

/**
 * Reads RabbitMQ's definitions. It does not check that bindings and virtual hosts refer to something, since that may exist in the cluster
 * already.
 * @param options `name` is used in error messages; `vhost` applies to entries that name none, as in the export of one virtual host
 * @throws VarveError INVALID_CONFIG
 */
export function readDefinitions(json: unknown, { name = 'definitions', vhost = DEFAULT_VHOST } = {}): Plan {
  const file = new Given(json, name);
  const sections = file.fields();
  const plan = emptyPlan();
  if (!Object.keys(sections).some((key) => SECTIONS.includes(key)))
    throw file.invalid(`these are not RabbitMQ definitions: expected some of the keys ${SECTIONS.join(', ')}`);
  const reader = new DefinitionsReader(plan, vhost, isOwnExport(file));
  const access = new AccessReader(plan, vhost);
  const each = (section: string): Given[] => sections[section]?.items() ?? [];
  for (const entry of each('vhosts')) access.vhost(entry);
  for (const entry of each('exchanges')) reader.exchange(entry);
  for (const entry of each('queues')) reader.queue(entry);
  for (const entry of each('bindings')) reader.binding(entry);
  for (const entry of each('users')) access.user(entry);
  for (const entry of each('topic_permissions')) access.topicPermission(entry);
  for (const entry of each('permissions')) access.permission(entry);
  for (const entry of each('policies')) access.policy(entry);
  for (const entry of [...each('parameters'), ...each('global_parameters')]) reader.parameter(entry);
  for (const entry of each('varve_subscriptions')) plan.subscriptions.push(readSubscription(entry));
  for (const [section, known] of Object.entries(ENTRY_KEYS))
    if (known !== undefined) for (const entry of each(section)) reportUnknownKeys(entry, known, plan.skipped);
  for (const { metadata } of each('vhosts').map((entry) => entry.fields()))
    if (!isBlank(metadata)) reportUnknownKeys(metadata!, ENTRY_KEYS['vhosts']!, plan.warnings);
  if (!isOwnExport(file)) for (const setting of ineffectiveSettings(file, plan)) plan.warnings.push(setting);
  for (const [key, section] of Object.entries(sections)) {
    if (!SECTIONS.includes(key) && !ABOUT.includes(key) && !isBlank(section))
      plan.skipped.push(`${section!.where}: unknown section${didYouMean(key, SECTIONS)}`);
  }
  return plan;
}

export function isOwnExport(file: Given): boolean {
  return file.fields()['product_name']?.value === 'Varve';
}

function reportUnknownKeys(entry: Given, known: readonly string[], report: string[]): void {
  for (const [key, field] of entry.entries()) {
    if (known.includes(key) || REMARK.test(key) || field.value === undefined || isBlank(field)) continue;
    if (field.value !== false || !OFF_BY_DEFAULT.includes(key))
      report.push(
        `${field.where}: unknown key${didYouMean(
          key,
          known.filter((each) => !each.startsWith('varve_')),
        )}`,
      );
  }
}

function definedArguments(entry: Given, kind: EntryKind): Pick<PlannedQueue, 'arguments' | 'encodedArguments'> {
  const { arguments: plain, varve_arguments: encoded } = entry.fields();
  if (encoded !== undefined)
    return { arguments: readEncodedArguments(kind, encoded, plain), encodedArguments: encoded.text() };
  // Old versions export an empty table as an empty list.
  return { arguments: isBlank(plain) ? {} : argumentsOf(plain) };
}

class DefinitionsReader {
  readonly #plan: Plan;
  readonly #defaultVhost: string;
  /** Varve's exports have queues that no AMQP client could declare, because the server or another protocol named them. */
  readonly #allowsAnyQueueName: boolean;
  readonly #leftOut = { queue: new Set<string>(), exchange: new Set<string>() };

  constructor(plan: Plan, defaultVhost: string, isOwnExport: boolean) {
    this.#allowsAnyQueueName = isOwnExport;
    this.#plan = plan;
    this.#defaultVhost = defaultVhost;
  }

  exchange(entry: Given): void {
    const { name, type, internal } = entry.fields();
    if (name?.value === '' || BUILT_IN_EXCHANGES.includes(name?.value as string)) return;
    const exchange = {
      ...this.#common(entry, 'exchange'),
      type: entry.required('type', type).text() as PlannedExchange['type'],
      internal: internal?.boolean() ?? false,
    };
    if (this.#admit(entry, 'exchange', exchange, exchangeRefusal(exchange))) this.#plan.exchanges.push(exchange);
  }

  queue(entry: Given): void {
    const common = this.#common(entry, 'queue');
    const { type: given, varve_settings: settings } = entry.fields();
    const type = given?.text().replace(/^rabbit_(\w+)_queue$/, '$1');
    const queue = type === undefined ? common : { ...common, arguments: { 'x-queue-type': type, ...common.arguments } };
    if (settings !== undefined) return void this.#plan.queues.push({ ...queue, settings: readSettings(settings) });
    refuseQuotedArguments(entry, queue);
    const refusal = this.#allowsAnyQueueName ? queueArgumentsRefusal(queue) : queueRefusal(queue);
    if (this.#admit(entry, 'queue', queue, refusal)) this.#plan.queues.push(queue);
  }

  binding(entry: Given): void {
    const { source, destination, destination_type: type, routing_key: key, vhost } = entry.fields();
    const kind = entry.required('destination_type', type).text();
    if (kind !== 'queue' && kind !== 'exchange') throw type!.invalid(`expected queue or exchange, not ${quoted(kind)}`);
    const binding = {
      where: entry.where,
      vhost: vhost === undefined ? this.#defaultVhost : amqpName(vhost),
      source: shortText(entry.required('source', source)),
      kind,
      destination: this.#name(kind, entry.required('destination', destination)),
      routingKey: key === undefined ? '' : shortText(key),
      ...definedArguments(entry, 'binding'),
    } as const;
    // Skip the implicit binding that every queue has to the default exchange.
    if (binding.source === '' && kind === 'queue' && binding.routingKey === binding.destination) return;
    const isMissing = (of: 'queue' | 'exchange', name: string): boolean =>
      this.#leftOut[of].has(qualify(binding.vhost, name)) ||
      (name.startsWith('amq.') && (of === 'queue' ? !this.#allowsAnyQueueName : !BUILT_IN_EXCHANGES.includes(name)));
    const what = `the binding from ${quoted(binding.source)} to ${quoted(binding.destination)}`;
    if (binding.source === '') this.#skip(entry, `${what}: the default exchange takes no bindings`);
    else if (isMissing('exchange', binding.source)) this.#skip(entry, `${what}: its source is not taken over`);
    else if (isMissing(kind, binding.destination)) this.#skip(entry, `${what}: its destination is not taken over`);
    else this.#plan.bindings.push(binding);
  }

  parameter(entry: Given): void {
    const { name, component } = entry.fields();
    const text = entry.required('name', name).text();
    if (component === undefined && IDENTITY.includes(text)) return;
    this.#skip(entry, `the ${quoted(component?.text() ?? 'global')} parameter ${quoted(text)}: not supported`);
  }

  #name(kind: EntryKind, given: Given): string {
    return kind === 'queue' && this.#allowsAnyQueueName && given.text() !== '' ? given.text() : amqpName(given);
  }

  #common(entry: Given, kind: EntryKind): PlannedQueue {
    const { name, vhost, durable, auto_delete: autoDelete } = entry.fields();
    return {
      where: entry.where,
      name: this.#name(kind, entry.required('name', name)),
      vhost: vhost === undefined ? this.#defaultVhost : amqpName(vhost),
      durable: durable?.boolean() ?? true,
      autoDelete: autoDelete?.boolean() ?? false,
      ...definedArguments(entry, kind),
    };
  }

  #admit(entry: Given, kind: 'queue' | 'exchange', item: PlannedQueue, refusal: string | undefined): boolean {
    const unknown = item.encodedArguments === undefined ? unknownArguments(kind, item.arguments) : [];
    const reasons = refusal === undefined ? unknown : [refusal];
    const what = `${refusal === undefined ? 'an argument of ' : ''}${kind} ${quoted(item.name)}`;
    for (const reason of reasons) this.#skip(entry, `${what}: ${reason}`);
    if (refusal !== undefined) this.#leftOut[kind].add(qualify(item.vhost, item.name));
    return refusal === undefined;
  }

  #skip(entry: Given, what: string): void {
    this.#plan.skipped.push(`${entry.where}: ${what}`);
  }
}
