import { isDeepStrictEqual } from 'node:util';
import { expect, test } from 'vitest';
import type { ProducerEntry } from '../../src/log/producers/producer-history.js';
import { seedHeaders, seedsAt } from '../../src/log/producers/producer-seeds.js';
import { ControlKind, encodeControlBatch } from '../../src/record/control-batch.js';

const LOCAL_START = 1_000_000;

/** Builds a producer entry with five one-record batches, the last at `lastOffset`. */
function producerOf(producerId: number, lastOffset: number): ProducerEntry {
  const batches = [0, 1, 2, 3, 4].map((sequence) => {
    const offset = sequence === 4 ? lastOffset : 10 * producerId + sequence;
    const offsets = { baseOffset: offset, lastOffset: offset, timestamp: 0, hiddenBelow: 1 };
    return Object.assign(offsets, { firstSequence: sequence, lastSequence: sequence });
  });
  const noTransaction = { coordinatorEpoch: -1, txnFirstOffset: -1, txnHiddenBelow: 0 };
  return { producerId, epoch: 0, timestamp: 0, seenAt: 0, batches, ...noTransaction };
}

test('the state of every producer with an uploaded batch is carried in log-start control batches, each below half a MiB', () => {
  const producers = Array.from({ length: 2700 }, (_, id) =>
    producerOf(id, id % 2 === 0 ? 10 * id + 4 : LOCAL_START + id),
  );
  const batches = seedHeaders(producers, LOCAL_START).map((header) =>
    encodeControlBatch(ControlKind.LogStart, Buffer.alloc(8), 2 * LOCAL_START, 1, 0, undefined, [header]),
  );
  const seeds = batches.flatMap((batch) => seedsAt(batch, 0));
  expect(isDeepStrictEqual(seeds, producers)).toBe(true);
  expect(batches.map(({ length }) => length < 2 ** 19)).toEqual([true, true]);
});
