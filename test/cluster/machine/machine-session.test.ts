/** The order of a session's commands and questions, and answers that outgrow their batch. */
import { getEventListeners } from 'node:events';
import { expect, test } from 'vitest';
import type { Entry } from '../../../src/main.js';
import { sleep } from '../harness.js';
import { startMachines } from './machine-cluster.js';

/** Counts commands, and pads each answer to the size that the command names. */
const counter = () => ({
  count: 0,
  apply(bytes: number, { body }: Entry) {
    return { count: ++this.count, body: body?.toString(), padding: Buffer.alloc(bytes) };
  },
  answer(how?: string) {
    if (how === 'throw') throw new Error('no such key');
    return how === 'later' ? Promise.resolve(this.count) : this.count;
  },
  snapshot() {
    return this.count;
  },
  restore(count: number) {
    this.count = count;
  },
});

test('a question sees exactly the earlier commands of its session, and answers keep their order through a failover', async () => {
  const { cluster, on } = await startMachines(3, () => counter);
  const session = on(2).session();
  const [seen, expected, calls]: [string[], string[], Promise<unknown>[]] = [[], [], []];
  for (let i = 1; i <= 60; i++) {
    calls.push(session.submit(0).then(({ count }) => seen.push(`wrote ${count}`)));
    for (const how of ['later', undefined]) calls.push(session.ask(how).then((count) => seen.push(`${how} ${count}`)));
    expected.push(`wrote ${i}`, `later ${i}`, `undefined ${i}`);
    if (i === 20) calls.push(cluster.stopNode(1));
    if (i % 4 === 0) await sleep(1);
  }
  await Promise.all(calls);
  expect(seen).toEqual(expected);
});

test('a question that fails, or a call that is aborted, leaves the session usable', async () => {
  const session = (await startMachines(1, () => counter)).on(1).session();
  await expect(session.ask('throw')).rejects.toThrow('no such key');
  await expect(session.ask('x'.repeat(5 << 20))).rejects.toThrow('exceeds');
  const aborter = new AbortController();
  const { signal } = aborter;
  const questions = Array.from({ length: 20 }, () => session.ask(undefined, { signal }));
  expect(getEventListeners(signal, 'abort')).toHaveLength(1);
  await Promise.all([...questions, session.submit(0, undefined, { signal })]);
  expect(getEventListeners(signal, 'abort')).toEqual([]);
  const accepted = session.submit(0, undefined, { signal });
  aborter.abort('enough');
  await expect(accepted).rejects.toBe('enough');
  await expect(session.submit(0, undefined, { signal })).rejects.toBe('enough');
  expect(await session.ask(undefined)).toBe(2);
});

test.each([1, 2])('large answers all arrive, and later batches do not overtake them, on node %i', async (id) => {
  const { on } = await startMachines(2, () => counter);
  const session = on(id).session();
  const sent = Array.from({ length: 5000 }, (_, i) => i + 1);
  const answers = await Promise.all(sent.map((n) => session.submit(n <= 20 ? 1 << 20 : 0, Buffer.from(`${n}`))));
  expect(answers.map(({ count, body }) => `${count} ${body}`)).toEqual(sent.map((n) => `${n} ${n}`));
  const unordered = await Promise.all([1, 2, 3].map(() => on(id).submit(4 << 20)));
  expect(unordered.map(({ count }) => count)).toEqual([5001, 5002, 5003]);
  await expect(session.submit(8 << 20)).rejects.toThrow('applied, but its answer exceeds 7340032 bytes');
});
