/** Checks what a target module exports and returns, since most are written without types. */
import { isInteger, isObject } from '../../src/arguments.js';
import { shown } from '../../src/shown.js';
import { didYouMean } from '../../src/suggestion.js';
import type { Target, TargetClient } from './target.js';

/** A bug in the target module. It is not retried. */
export class ContractError extends Error {}

function expect(isRight: boolean, what: string, found: unknown, expected: string): void {
  if (!isRight) throw new ContractError(`${what} is ${shown(found)}; expected ${expected}`);
}

const isOffset = (value: unknown): boolean => isInteger(value, 0);

function checkKeys(what: string, object: object, known: readonly string[]): void {
  expect(isObject(object), what, object, `an object with ${known.join(', ')}`);
  const key = Object.keys(object).find((name) => !known.includes(name));
  if (key !== undefined) throw new ContractError(`${what} has the unknown key "${key}"${didYouMean(key, known)}`);
}

const CHOICES = { acks: ['all', 1], flush: ['sync', 'async', 'none'], ordered: [true, false], once: [true, false] };

export function checkTarget(target: Target): Required<Pick<Target, 'nodes' | 'settings'>> {
  checkKeys('the default export', target, ['nodes', 'settings', 'command', 'connect']);
  const { nodes, settings = { default: {} } } = target;
  expect(isInteger(nodes, 1, 9), 'nodes', nodes, 'an integer from 1 to 9');
  for (const name of ['command', 'connect'] as const) {
    expect(typeof target[name] === 'function', name, target[name], 'a function');
  }
  expect(isObject(settings) && Object.keys(settings).length > 0, 'settings', settings, '{ name: promises, … }');
  for (const [name, promises] of Object.entries(settings)) {
    expect(/^\w[\w.=-]{0,63}$/.test(name), 'the name of a setting', name, 'up to 64 letters, digits and _ . = -');
    checkKeys(`settings.${name}`, promises, [...Object.keys(CHOICES), 'flushMs']);
    for (const [key, choices] of Object.entries<readonly unknown[]>(CHOICES)) {
      const value = promises[key as keyof typeof CHOICES];
      const expected = choices.map(shown).join(' or ');
      expect(value === undefined || choices.includes(value), `settings.${name}.${key}`, value, expected);
    }
    const { flush, flushMs } = promises;
    const isRight = flush === 'async' ? isOffset(flushMs) : flushMs === undefined;
    expect(isRight, `settings.${name}.flushMs`, flushMs, "whole milliseconds if, and only if, flush is 'async'");
  }
  return { nodes, settings };
}

export function checkCommand(line: readonly (string | number)[]): readonly (string | number)[] {
  expect(Array.isArray(line) && Boolean(line[0]), 'the result of command()', line, '[program, ...arguments]');
  for (const [i, word] of line.entries()) {
    expect(typeof word === 'string' || Number.isFinite(word), `item ${i} of command()`, word, 'a string or a number');
  }
  return line;
}

export function checkClient(client: TargetClient): TargetClient {
  for (const name of ['send', 'read', 'close'] as const) {
    expect(typeof client?.[name] === 'function', `"${name}" in the result of connect()`, client?.[name], 'a function');
  }
  return client;
}

export function checkOffset(offset: number | undefined): number | undefined {
  expect(offset === undefined || isOffset(offset), 'the result of send()', offset, 'an integer offset, or nothing');
  return offset;
}

export function checkRecords<T extends Awaited<ReturnType<TargetClient['read']>>>(records: T): T {
  expect(Array.isArray(records), 'the result of read()', records, 'an array, which is empty at the end of the log');
  for (const record of records) {
    const isRight =
      isOffset(record?.offset) && (typeof record.value === 'string' || record.value instanceof Uint8Array);
    expect(isRight, 'a record from read()', record, '{ offset: an integer, value: a string or Buffer }');
  }
  return records;
}
