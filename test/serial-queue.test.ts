import { setImmediate as turn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { SerialQueue } from '../src/concurrency/serial-queue.js';

test('shared operations overlap with each other, but never with an exclusive one', async () => {
  const turns = new SerialQueue();
  const running = new Map<string, (error: Error) => void>();
  const operation = (name: string) => () => new Promise((_, reject) => running.set(name, reject));
  const all = Promise.allSettled([
    turns.run(operation('alone 1')),
    turns.share(operation('shared 1')),
    turns.share(operation('shared 2')),
    turns.run(operation('alone 2')),
    turns.share(operation('shared 3')),
  ]);
  const seen: string[][] = [];
  for (await turn(); running.size > 0; await turn()) {
    seen.push([...running.keys()]);
    const [name, fail] = [...running].at(-1)!;
    running.delete(name);
    fail(new Error('a failure ends a turn, too'));
  }
  expect(seen).toEqual([['alone 1'], ['shared 1', 'shared 2'], ['shared 1'], ['alone 2'], ['shared 3']]);
  await Promise.all([all, turns.ended()]);
});
