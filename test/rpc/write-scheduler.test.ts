import { expect, test } from 'vitest';
import { systemEnvironment } from '../../src/system/environment.js';
import { inNextTurn, WriteScheduler } from '../../src/rpc/write-scheduler.js';

const target = (flush: () => void = () => {}) => ({ flush });

test('one turn is scheduled, regardless of the number of writes and flushes', () => {
  const turns: (() => void)[] = [];
  const environment = { ...systemEnvironment, nextTurn: (task: () => void) => void turns.push(task) };
  const scheduler = new WriteScheduler(inNextTurn(environment));
  let flushed = 0;
  for (let i = 0; i < 3; i++) scheduler.add(target(() => flushed++));
  scheduler.flush();
  scheduler.add(target(() => flushed++));
  expect(turns).toHaveLength(1);
  turns[0]!();
  expect(flushed).toBe(4);
  scheduler.add(target());
  expect(turns).toHaveLength(2);
});

test('a scheduler with an owner asks that owner for a turn, and schedules none itself', () => {
  let asked = 0;
  const scheduler = new WriteScheduler(() => asked++);
  scheduler.add(target(() => scheduler.add(target())));
  scheduler.add(target());
  expect(asked).toBe(1);
  scheduler.flush();
  // Writes caused by the flush wait for the next turn, which the owner is asked for.
  expect(scheduler.isPending).toBe(true);
  expect(asked).toBe(2);
  scheduler.flush();
  expect(scheduler.isPending).toBe(false);
});
