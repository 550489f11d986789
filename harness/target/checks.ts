/** Checks what a target module exports and returns, since most are written without types. */
import { constants } from 'node:os';
import { isInteger, isObject } from '../../src/errors/arguments.js';
import { shown } from '../../src/errors/shown.js';
import { didYouMean } from '../../src/errors/suggestion.js';
import type { StoreRole } from './store-host.js';
import type { KeyValueTarget, WorkloadTarget } from './store-target.js';
import type { QueueTarget, Target, TargetClient, TargetDelivery, TargetQueueClient } from './target.js';

/** A bug in the target module. It is not retried. */
export class ContractError extends Error {}

function expect(isRight: boolean, what: string, found: unknown, expected: string): void {
  if (!isRight) throw new ContractError(`${what} is ${shown(found)}; expected ${expected}`);
}

const isOffset = (value: unknown): boolean => isInteger(value, 0);
const isCommand = (value: unknown): value is string[] =>
  Array.isArray(value) && Boolean(value[0]) && value.every((word) => typeof word === 'string');
const isValue = (value: unknown): boolean => typeof value === 'string' || value instanceof Uint8Array;

function checkKeys(what: string, object: object, known: readonly string[]): void {
  expect(isObject(object), what, object, `an object with ${known.join(', ')}`);
  const key = Object.keys(object).find((name) => !known.includes(name));
  if (key !== undefined) throw new ContractError(`${what} has the unknown key "${key}"${didYouMean(key, known)}`);
}

const CHOICES = { acks: ['all', 1], flush: ['sync', 'async', 'none'], ordered: [true, false], once: [true, false] };

/** The commands and functions that a store's module has. */
export type StoreRoles = Partial<Record<StoreRole | 'open', string[] | 'function'>>;

export interface TargetDescription extends Required<Pick<Target, 'nodes' | 'settings'>> {
  readonly user: string | undefined;
  readonly stopSignal: NodeJS.Signals;
  /** Absent for a broker. */
  readonly store?: StoreRoles;
}

function checkStore(target: Partial<KeyValueTarget & WorkloadTarget>): TargetDescription {
  const { settings = { default: {} }, open, prepare } = target;
  const roles: StoreRole[] = 'open' in target ? [] : ['workload', 'check'];
  checkKeys('the default export', target, ['settings', 'prepare', ...('open' in target ? ['open'] : roles)]);
  expect(
    roles.length > 0 || isCommand(open) || typeof open === 'function',
    'open',
    open,
    'a function, or [program, ...arguments]',
  );
  if (prepare !== undefined) roles.push('prepare');
  const store: StoreRoles = isCommand(open) ? { open } : {};
  for (const role of roles) {
    const value = target[role];
    expect(isCommand(value) || typeof value === 'function', role, value, 'a function, or [program, ...arguments]');
    store[role] = isCommand(value) ? value : 'function';
  }
  checkSettings(settings, open ? ['flush', 'ordered'] : ['flush']);
  return { nodes: 1, settings, user: undefined, stopSignal: 'SIGTERM', store };
}

export function checkTarget(target: Target | QueueTarget): TargetDescription {
  if (isObject(target) && ['open', 'workload', 'check'].some((key) => key in target))
    return checkStore(target as object);
  checkKeys('the default export', target, ['nodes', 'settings', 'user', 'stopSignal', 'prepare', 'command', 'connect']);
  const { nodes, settings = { default: {} }, user, stopSignal = 'SIGTERM', prepare } = target;
  expect(isInteger(nodes, 1, 9), 'nodes', nodes, 'an integer from 1 to 9');
  expect(user === undefined || (typeof user === 'string' && user !== ''), 'user', user, 'the name of a user');
  const isGraceful = Object.hasOwn(constants.signals, stopSignal) && !/KILL|STOP|CONT/.test(stopSignal);
  expect(isGraceful, 'stopSignal', stopSignal, "a signal that the server handles, such as 'SIGINT'");
  expect(prepare === undefined || typeof prepare === 'function', 'prepare', prepare, 'a function');
  for (const name of ['command', 'connect'] as const) {
    expect(typeof target[name] === 'function', name, target[name], 'a function');
  }
  checkSettings(settings, Object.keys(CHOICES));
  return { nodes, settings, user, stopSignal: stopSignal as NodeJS.Signals };
}

function checkSettings(settings: TargetDescription['settings'], keys: readonly string[]): void {
  expect(isObject(settings) && Object.keys(settings).length > 0, 'settings', settings, '{ name: promises, … }');
  for (const [name, promises] of Object.entries(settings)) {
    expect(/^\w[\w.=-]{0,63}$/.test(name), 'the name of a setting', name, 'up to 64 letters, digits and _ . = -');
    checkKeys(`settings.${name}`, promises, [...keys, 'flushMs', 'killMs']);
    for (const [key, choices] of Object.entries<readonly unknown[]>(CHOICES)) {
      const value = promises[key as keyof typeof CHOICES];
      const expected = choices.map(shown).join(' or ');
      expect(value === undefined || choices.includes(value), `settings.${name}.${key}`, value, expected);
    }
    const { flush, flushMs, killMs = 0 } = promises;
    expect(isOffset(killMs), `settings.${name}.killMs`, killMs, 'whole milliseconds');
    const isRight = flush === 'async' ? isOffset(flushMs) : flushMs === undefined;
    expect(isRight, `settings.${name}.flushMs`, flushMs, "whole milliseconds if, and only if, flush is 'async'");
  }
}

export function checkCommand(line: readonly (string | number)[], name = 'command'): readonly (string | number)[] {
  expect(Array.isArray(line) && Boolean(line[0]), `the result of ${name}()`, line, '[program, ...arguments]');
  for (const [i, word] of line.entries()) {
    expect(typeof word === 'string' || Number.isFinite(word), `item ${i} of ${name}()`, word, 'a string or a number');
  }
  return line;
}

/** A client of either kind. Only the methods of its own kind are called. */
export type AnyClient = TargetClient & Pick<TargetQueueClient, 'receive' | 'ack'>;

export const isQueue = (client: AnyClient): boolean => client?.read === undefined && client?.receive !== undefined;

export function checkClient(client: AnyClient): AnyClient {
  for (const name of [
    'send',
    ...(isQueue(client) ? (['receive', 'ack'] as const) : (['read'] as const)),
    'close',
  ] as const) {
    expect(typeof client?.[name] === 'function', `"${name}" in the result of connect()`, client?.[name], 'a function');
  }
  return client;
}

export function checkOffset(offset: number | undefined): number | undefined {
  expect(offset === undefined || isOffset(offset), 'the result of send()', offset, 'an integer offset, or nothing');
  return offset;
}

export function checkDeliveries(deliveries: readonly TargetDelivery[]): readonly TargetDelivery[] {
  expect(
    Array.isArray(deliveries),
    'the result of receive()',
    deliveries,
    'an array, which is empty if nothing has arrived',
  );
  for (const delivery of deliveries) {
    const isRight = isValue(delivery?.value) && typeof (delivery.redelivered ?? false) === 'boolean';
    expect(isRight, 'a delivery from receive()', delivery, '{ value: a string or Buffer, redelivered?: a boolean }');
  }
  return deliveries;
}

export function checkRecords<T extends Awaited<ReturnType<TargetClient['read']>>>(records: T): T {
  expect(Array.isArray(records), 'the result of read()', records, 'an array, which is empty at the end of the log');
  for (const record of records) {
    const isRight = isOffset(record?.offset) && isValue(record.value);
    expect(isRight, 'a record from read()', record, '{ offset: an integer, value: a string or Buffer }');
  }
  return records;
}
