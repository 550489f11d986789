/** The promises that `send` returns for records in the same batch. */
import { expect, test } from 'vitest';
import { ProducerBatch } from '../../../src/client/producer/producer-batch.js';
import { VarveError } from '../../../src/errors/errors.js';

/** Records 0, 2 and 3 are sends; record 1 has a callback. */
function mixedBatch() {
  const batch = new ProducerBatch(7, 0);
  const called: number[] = [];
  const sends = [0, 1, 2, 3].flatMap((record) => {
    batch.add((_, offset) => called.push(offset));
    return record === 1 ? [] : [batch.promiseLast('t')];
  });
  return { batch, called, outcomes: Promise.allSettled(sends) };
}

const at = (offset: number) => ({ status: 'fulfilled', value: { topic: 't', partition: 7, offset } });

test('each send gets its own offset, as a plain object', async () => {
  const { batch, called, outcomes } = mixedBatch();
  batch.finish(undefined, 10);
  expect(await outcomes).toStrictEqual([at(10), at(12), at(13)]);
  expect(called).toEqual([11]);
});

test('each piece of a split batch reports its own outcome, in whatever order the pieces finish', async () => {
  const { batch, called, outcomes } = mixedBatch();
  const pieces = batch.divide([2, 1, 1].map((records) => ({ records, bytes: 0, encoded: Buffer.alloc(0) })));
  const reason = new VarveError('TIMEOUT', 'too late');
  pieces[2]!.finish(reason, -1);
  pieces[1]!.finish(undefined, 50);
  pieces[0]!.finish(undefined, 10);
  expect(await outcomes).toStrictEqual([at(10), at(50), { status: 'rejected', reason }]);
  expect(called).toEqual([11]);
});

test('sends settle in the order in which their batches succeed or fail, one microtask later', async () => {
  const settled: (number | string)[] = [];
  const batches = [0, 1, 2].map(() => {
    const batch = new ProducerBatch(7, 0);
    for (const record of [0, 1, 2, 3]) {
      batch.add(() => {});
      if (record === 2) continue;
      batch.promiseLast('t').then(
        ({ offset }) => settled.push(offset),
        ({ code }) => settled.push(code),
      );
    }
    return batch;
  });
  batches[0]!.finish(undefined, 10);
  batches[1]!.finish(new VarveError('TIMEOUT', 'too late'), -1);
  batches[2]!.finish(undefined, -1);
  // One microtask to settle the promises, and one for their handlers.
  await undefined;
  await undefined;
  expect(settled).toEqual([10, 11, 13, 'TIMEOUT', 'TIMEOUT', 'TIMEOUT', -1, -1, -1]);
});
