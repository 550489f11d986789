/** Checks the options of a test broker, before anything is started. */
import type { AmqpOptions } from '../brokers/amqp/server/options.js';
import type { ListenerOptions } from '../listener/options.js';
import { checkListeners, listenerOptionsFor } from '../declarations/apply.js';
import { checkDeclarations, DECLARATION_KEYS } from '../declarations/check.js';
import type { Plan } from '../declarations/declarations.js';
import { VarveError } from '../errors/errors.js';
import { checkOptionNames, invalid, isInteger, isObject } from '../errors/arguments.js';
import { LISTENER_NAMES, type ListenerName } from './listeners.js';
import type { BrokerOptions, PortOption } from './types.js';

export const LOOPBACK = '127.0.0.1';
/** The keys of `FixtureOptions`. */
export const FIXTURE_KEYS: readonly string[] = ['nodes', 'dataDirectory', 'onEvent', ...DECLARATION_KEYS];

export interface ResolvedOptions {
  readonly nodes: number;
  readonly directory: string;
  readonly isTemporary: boolean;
  readonly onEvent: BrokerOptions['onEvent'];
  readonly plan: Plan;
  /** The listeners' options, each with the address of node 1. */
  readonly listeners: ReadonlyMap<ListenerName, ListenerOptions>;
}

/** @param temporary the directory to use without a `dataDirectory` @throws VarveError INVALID_ARGUMENT, INVALID_CONFIG */
export function resolveOptions(options: BrokerOptions, temporary: string | undefined): ResolvedOptions {
  checkOptionNames(options, [...FIXTURE_KEYS, ...LISTENER_NAMES]);
  const { nodes = 1, dataDirectory, onEvent } = options;
  if (nodes !== 1 && nodes !== 3) throw invalid('nodes', nodes, '1 or 3');
  if (dataDirectory !== undefined && (typeof dataDirectory !== 'string' || dataDirectory === ''))
    throw invalid('dataDirectory', dataDirectory, 'a path');
  if (onEvent !== undefined && typeof onEvent !== 'function') throw invalid('onEvent', onEvent, 'a function');
  const declared = Object.entries(options).filter(([key]) => (DECLARATION_KEYS as readonly string[]).includes(key));
  const plan = checkDeclarations(Object.fromEntries(declared));
  const allowed = LISTENER_NAMES.filter((name) => options[name] !== false);
  const enabled = allowed.filter((name) => options[name] !== undefined);
  const names = enabled.length > 0 ? enabled : allowed;
  checkListeners(plan, names);
  const listeners = new Map(
    names.map((name) => [name, withPlan(plan, name, listenerOptions(name, options[name], nodes))]),
  );
  const directory = dataDirectory ?? temporary!;
  return { nodes, directory, isTemporary: dataDirectory === undefined, onEvent, plan, listeners };
}

/** Merges the declared users and virtual hosts with those in the listener's own options. */
function withPlan(plan: Plan, name: ListenerName, own: AmqpOptions): AmqpOptions {
  const { users, vhosts = [] } = listenerOptionsFor(plan, name);
  return {
    ...own,
    ...(users && { users: { ...users, ...own.users } }),
    ...(vhosts.length > 1 && { vhosts: [...new Set([...vhosts, ...(own.vhosts ?? [])])] }),
  };
}

function listenerOptions(name: string, given: unknown, nodes: number): ListenerOptions {
  if (given === true || given === undefined) return {};
  if (typeof given === 'number') return listenerOptions(name, { port: given }, nodes);
  if (!isObject(given)) throw invalid(name, given, 'true, a port, or the options of the listener');
  const { port, ...options } = given as ListenerOptions & PortOption;
  if (nodes > 1 && options.advertise !== undefined)
    throw new VarveError('INVALID_ARGUMENT', `${name}: "advertise" is one address, so it needs nodes: 1`);
  if (port === undefined) return options;
  const last = 65_536 - nodes;
  if (!isInteger(port, 0, last)) throw invalid(`${name} port`, port, `0 to ${last}`);
  if (options.listen !== undefined)
    throw new VarveError('INVALID_ARGUMENT', `${name}: give "port" or "listen", not both`);
  return { ...options, listen: { host: LOOPBACK, port } };
}
