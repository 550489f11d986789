/** What the routes of queues, exchanges and bindings have in common. */
import type { Table } from '../../exchange/format/field-table.js';
import { excessOf } from '../../exchange/declarations.js';
import type { Resource } from '../../access/access-rules.js';
import { argumentsOf, tableOf } from '../../declarations/amqp-rules.js';
import { type Given, isBlank } from '../../declarations/given.js';
import type { Caller } from '../api/caller.js';

/** Defaults for the fields of AMQP's declare methods that HTTP requests lack. */
export const DECLARATION = { passive: false };

export function maySee(caller: Caller, resource: Resource): boolean {
  return caller.monitors(resource) || caller.may('any', resource);
}

/** @throws VarveError NOT_AUTHORIZED */
export function requireSight(caller: Caller, resource: Resource): void {
  if (!caller.monitors(resource)) caller.require('any', resource);
}

/** "amq.default" names the default exchange, since a path segment cannot be empty. */
export function exchangeName(inPath: string): string {
  return inPath === 'amq.default' ? '' : inPath;
}

/** @throws VarveError INVALID_CONFIG */
export function argumentTable(given: Given | undefined): Table {
  const table = tableOf(isBlank(given) ? {} : argumentsOf(given));
  const excess = excessOf(table);
  if (excess !== undefined) throw given!.invalid(excess);
  return table;
}
