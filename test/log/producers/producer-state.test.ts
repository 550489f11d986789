// Compares ProducerState with a model that scans the whole log for every query.
import assert from 'node:assert/strict';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import type { VarveError } from '../../../src/errors/errors.js';
import { MAX_PRODUCERS, ProducerState } from '../../../src/log/producers/producer-state.js';
import { sequenceAfter } from '../../../src/record/batch-producer.js';
import { stampBatch } from '../../../src/record/record-batch.js';
import { encodeMarker } from '../../../src/record/transaction-marker.js';
import { type Produced, producedBatch } from '../../../torture/images/produced-batch.js';
import { ProducerModel } from './producer-model.js';

/** Drives a ProducerState as a partition does, without storing any bytes. */
class Partition {
  readonly state = new ProducerState(0);
  readonly model = new ProducerModel();
  end = 0;
  highWatermark = 0;
  aborted: { firstOffset: number; lastOffset: number; lastStableOffset: number }[] = [];

  /** @returns an error code, the offsets of the original if the batch is a duplicate, or 'new' */
  produce(batch: Produced): string | [number, number] {
    const bytes = producedBatch(batch);
    try {
      const duplicate = this.state.check(bytes, 0, bytes.length, 't-0');
      if (duplicate !== undefined) return [duplicate.baseOffset, duplicate.lastOffset];
    } catch (error) {
      return (error as VarveError).code;
    }
    stampBatch(bytes, 0, this.end, 1);
    this.state.apply(bytes, 0);
    this.model.append(this.end, batch);
    this.end += batch.count;
    return 'new';
  }

  mark(producerId: number, epoch: number, result: 'commit' | 'abort', coordinatorEpoch = 0): void {
    const bytes = encodeMarker(producerId, epoch, { result, coordinatorEpoch }, this.end, 1, 5);
    const aborted = this.state.apply(bytes, 0);
    if (aborted !== undefined) this.aborted.push(aborted);
    this.model.mark(this.end, producerId, epoch, result, coordinatorEpoch);
    this.end++;
  }

  commit(to: number): void {
    this.highWatermark = Math.max(this.highWatermark, to);
    this.state.commit(this.highWatermark);
  }

  truncate(to: number): void {
    this.state.truncate(to);
    this.model.truncate(to);
    this.aborted = this.aborted.filter((each) => each.lastOffset < to);
    this.end = to;
  }

  get lastStableOffset(): number {
    return Math.min(this.highWatermark, this.state.firstUnstableOffset);
  }

  check(): void {
    assert.deepEqual(this.lastStableOffset, this.model.lastStableOffset(this.highWatermark));
    assert.deepEqual(
      this.aborted.map(({ firstOffset, lastOffset }) => [firstOffset, lastOffset]).sort(),
      this.model
        .aborted()
        .map(({ first, marker }) => [first, marker])
        .sort(),
    );
    for (const producerId of this.model.producerIds) {
      const entry = this.state.get(producerId)!;
      const batches = this.model.batchesOf(producerId).slice(-5);
      assert.deepEqual(
        entry.batches.map(({ baseOffset, firstSequence }) => [baseOffset, firstSequence]),
        batches.map(({ base, sequence }) => [base, sequence]),
      );
      assert.deepEqual(
        [entry.epoch, entry.coordinatorEpoch],
        [this.model.epochOf(producerId), this.model.coordinatorEpochOf(producerId)],
      );
    }
  }
}

describe('a producer', () => {
  const first: Produced = { producerId: 7, epoch: 0, sequence: 0, count: 3 };

  test('that repeats one of its last five batches gets its offset; an older one counts as a sequence gap', () => {
    const partition = new Partition();
    for (let i = 0; i < 6; i++) partition.produce({ ...first, sequence: 3 * i });
    for (let i = 1; i < 6; i++) expect(partition.produce({ ...first, sequence: 3 * i })).toEqual([3 * i, 3 * i + 2]);
    expect(partition.produce(first)).toBe('OUT_OF_ORDER_SEQUENCE');
    expect(partition.produce({ ...first, sequence: 3, count: 2 })).toBe('OUT_OF_ORDER_SEQUENCE');
  });

  test('that is unknown may start at any sequence number, and continues from there', () => {
    const partition = new Partition();
    expect(partition.produce({ ...first, sequence: 500 })).toBe('new');
    expect(partition.produce({ ...first, sequence: 504 })).toBe('OUT_OF_ORDER_SEQUENCE');
    expect(partition.produce({ ...first, sequence: 503 })).toBe('new');
  });

  test('begins a new epoch with sequence 0, which fences the old one', () => {
    const partition = new Partition();
    partition.produce(first);
    expect(partition.produce({ ...first, epoch: 1, sequence: 3 })).toBe('OUT_OF_ORDER_SEQUENCE');
    expect(partition.produce({ ...first, epoch: 1 })).toBe('new');
    expect(partition.produce({ ...first, sequence: 3 })).toBe('PRODUCER_FENCED');
    expect(partition.produce(first)).toBe('PRODUCER_FENCED');
  });

  test('wraps its sequence number from 2^31 − 1 to 0', () => {
    const partition = new Partition();
    const last: Produced = { ...first, sequence: 2 ** 31 - 2 };
    expect(partition.produce(last)).toBe('new');
    expect(partition.produce({ ...first, sequence: 0 })).toBe('OUT_OF_ORDER_SEQUENCE');
    expect(partition.produce({ ...first, sequence: 1 })).toBe('new');
    expect(partition.produce(last)).toEqual([0, 2]);
    expect([sequenceAfter(2 ** 31 - 1, 1), sequenceAfter(2 ** 31 - 2, 1)]).toEqual([0, 2 ** 31 - 1]);
  });

  test('must stay inside its transaction', () => {
    const partition = new Partition();
    partition.produce({ ...first, transactional: true });
    expect(partition.produce({ ...first, sequence: 3 })).toBe('INVALID_BATCH');
    partition.mark(7, 0, 'commit');
    expect(partition.produce({ ...first, sequence: 3 })).toBe('new');
  });

  test('is forgotten when it expires, unless it has an open transaction', () => {
    const partition = new Partition();
    partition.produce(first);
    partition.produce({ ...first, producerId: 8, transactional: true });
    partition.commit(partition.end);
    partition.state.expire(0, 1000);
    partition.state.expire(999, 1000);
    expect(partition.state.size).toBe(2);
    partition.produce({ ...first, producerId: 9 });
    partition.state.expire(1000, 1000);
    expect([7, 8, 9].map((id) => partition.state.get(id) !== undefined)).toEqual([false, true, true]);
    partition.mark(8, 0, 'commit');
    partition.commit(partition.end);
    partition.state.expire(2000, 1000);
    expect(partition.state.size).toBe(1);
    partition.state.expire(3000, 1000);
    expect(partition.state.size).toBe(0);
  });

  test('is not forgotten while its last batch is uncommitted', () => {
    const partition = new Partition();
    partition.produce(first);
    for (const now of [0, 5000]) partition.state.expire(now, 1000);
    expect(partition.produce(first)).toEqual([0, first.count - 1]);
  });
});

describe('a run of batches', () => {
  const run = (...batches: Produced[]): Buffer => Buffer.concat(batches.map((batch) => producedBatch(batch)));
  const a: Produced = { producerId: 1, epoch: 0, sequence: 0, count: 2 };
  const b: Produced = { producerId: 1, epoch: 0, sequence: 2, count: 1 };
  const check = (partition: Partition, bytes: Buffer) => partition.state.check(bytes, 0, bytes.length, 't-0');

  test('may hold consecutive batches, and is accepted or refused as a whole', () => {
    const partition = new Partition();
    expect(check(partition, run(a, b))).toBeUndefined();
    const gap = run(a, { ...b, sequence: 3 });
    expect(() => check(partition, gap)).toThrow(expect.objectContaining({ code: 'OUT_OF_ORDER_SEQUENCE' }));
    expect(() => check(partition, run(a, a))).toThrow(expect.objectContaining({ code: 'INVALID_BATCH' }));
  });

  test('is a duplicate if all its batches are, and is refused if only some are', () => {
    const partition = new Partition();
    partition.produce(a);
    partition.produce(b);
    expect(check(partition, run(a, b))).toEqual({ baseOffset: 0, lastOffset: 2, duplicate: true });
    const mixed = run(b, { ...b, sequence: 3 });
    expect(() => check(partition, mixed)).toThrow(expect.objectContaining({ code: 'INVALID_BATCH' }));
    const plain = Buffer.concat([run(b), producedBatch({ ...b, producerId: -1, epoch: -1, sequence: -1 })]);
    expect(() => check(partition, plain)).toThrow(expect.objectContaining({ code: 'INVALID_BATCH' }));
    expect(() => check(partition, run(b, a))).toThrow(expect.objectContaining({ code: 'INVALID_BATCH' }));
  });
});

describe('markers', () => {
  test('of an older producer epoch or coordinator are refused', () => {
    const partition = new Partition();
    partition.produce({ producerId: 1, epoch: 3, sequence: 0, count: 1, transactional: true });
    partition.mark(1, 3, 'commit', 5);
    const check = (epoch: number, coordinator: number) => () =>
      partition.state.checkMarker(1, epoch, coordinator, 't-0');
    expect(check(2, 5)).toThrow(expect.objectContaining({ code: 'PRODUCER_FENCED' }));
    expect(check(3, 4)).toThrow(expect.objectContaining({ code: 'COORDINATOR_FENCED' }));
    expect(check(4, 5)).not.toThrow();
    partition.state.checkMarker(99, 0, 0, 't-0');
  });

  test('of a newer epoch fence the producer', () => {
    const partition = new Partition();
    partition.produce({ producerId: 1, epoch: 0, sequence: 0, count: 1, transactional: true });
    partition.mark(1, 1, 'abort');
    expect(partition.produce({ producerId: 1, epoch: 0, sequence: 1, count: 1 })).toBe('PRODUCER_FENCED');
    expect(partition.produce({ producerId: 1, epoch: 1, sequence: 1, count: 1 })).toBe('OUT_OF_ORDER_SEQUENCE');
    expect(partition.produce({ producerId: 1, epoch: 1, sequence: 0, count: 1 })).toBe('new');
  });

  test('advance the last stable offset', () => {
    const partition = new Partition();
    const one: Produced = { producerId: 1, epoch: 0, sequence: 0, count: 1, transactional: true };
    partition.produce(one);
    partition.produce({ ...one, producerId: 2 });
    partition.mark(1, 0, 'abort');
    partition.mark(2, 0, 'abort');
    expect(partition.aborted.map((each) => each.lastStableOffset)).toEqual([1, 4]);
    partition.commit(3);
    expect(partition.lastStableOffset).toBe(1);
    partition.commit(4);
    expect(partition.lastStableOffset).toBe(4);
  });
});

const step = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.record({
      do: fc.constant('produce' as const),
      producer: fc.integer({ min: 0, max: 3 }),
      what: fc.constantFrom('next', 'next', 'next', 'gap', 'again', 'older-epoch', 'new-epoch' as const),
      back: fc.integer({ min: 1, max: 7 }),
      count: fc.integer({ min: 1, max: 4 }),
      transactional: fc.boolean(),
    }),
  },
  {
    weight: 3,
    arbitrary: fc.record({
      do: fc.constant('mark' as const),
      producer: fc.integer({ min: 0, max: 3 }),
      newEpoch: fc.boolean(),
      result: fc.constantFrom('commit' as const, 'abort' as const),
    }),
  },
  {
    weight: 3,
    arbitrary: fc.record({ do: fc.constantFrom('commit' as const, 'truncate' as const), back: fc.nat({ max: 12 }) }),
  },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('reload' as const) }) },
);

test('the producer state matches the log after any appends, retries, commits and truncations', () => {
  fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
      let partition = new Partition();
      for (const each of steps) {
        const { model } = partition;
        if (each.do === 'produce') {
          const id = each.producer;
          const epoch = Math.max(0, model.epochOf(id));
          let batch: Produced = { ...each, producerId: id, epoch, sequence: model.nextSequence(id) };
          if (each.what === 'gap') batch = { ...batch, sequence: batch.sequence + each.back };
          if (each.what === 'older-epoch') batch = { ...batch, epoch: Math.max(0, epoch - 1) };
          if (each.what === 'new-epoch') batch = { ...batch, epoch: epoch + 1, sequence: 0 };
          const old = model.batchesOf(id).at(-each.back);
          if (each.what === 'again' && old !== undefined) {
            batch = { ...batch, sequence: old.sequence, count: old.count };
          }
          const expected = model.verdict(batch);
          assert.deepEqual(partition.produce(batch), expected);
        } else if (each.do === 'mark') {
          const epoch = Math.max(0, model.epochOf(each.producer)) + (each.newEpoch ? 1 : 0);
          partition.mark(each.producer, epoch, each.result);
        } else if (each.do === 'commit') {
          partition.commit(model.items.at(-1 - each.back)?.end ?? 0);
        } else if (each.do === 'truncate') {
          const items = model.items.filter((item) => item.base >= partition.highWatermark);
          const cut = items.at(-each.back)?.base;
          if (cut !== undefined) partition.truncate(cut);
        } else {
          // A snapshot at the high watermark must equal the state of a log that ends there.
          const committed = partition.state.committedEntries();
          const cut = new Partition();
          cut.model.items = model.items.filter((item) => item.end <= partition.highWatermark);
          cut.end = partition.highWatermark;
          const loaded = new Partition();
          Object.assign(loaded, { state: new ProducerState(0, committed), model: cut.model });
          loaded.aborted = partition.aborted.filter((aborted) => aborted.lastOffset < partition.highWatermark);
          loaded.end = partition.highWatermark;
          loaded.commit(partition.highWatermark);
          loaded.check();
          partition = loaded;
        }
        partition.check();
      }
    }),
    { numRuns: 150 },
  );
});

test('a flood of producer ids evicts the least recently active producers, but none with an open transaction', () => {
  const state = new ProducerState(0);
  const bytes = producedBatch({ producerId: 0, epoch: 0, sequence: 0, count: 1, transactional: true });
  state.apply(bytes, 0);
  const plain = producedBatch({ producerId: 0, epoch: 0, sequence: 0, count: 1 });
  for (let offset = 1; offset < 1.3 * MAX_PRODUCERS; offset++) {
    plain.writeBigInt64BE(BigInt(offset % 1000 === 1 ? 1 : offset), 43);
    stampBatch(plain, 0, offset, 1);
    state.apply(plain, 0);
    state.commit(offset);
  }
  expect(state.size).toBeLessThanOrEqual(MAX_PRODUCERS);
  expect([0, 1, 2].map((producerId) => state.has(producerId))).toEqual([true, true, false]);
});
