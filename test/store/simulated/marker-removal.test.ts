/**
 * Replicas of a compacted log with transactions, on simulated disks. They compact independently, fall behind, catch up from each
 * other, crash and are repaired. MARKER_RUNS: how many seeds.
 */
import { expect, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { missedMarkers } from '../../../src/cluster/replica/missed-deletions.js';
import type { ReceivedAppend } from '../../../src/cluster/wire/raft-codec.js';
import type { Log } from '../../../src/log/log.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { encodeEmptyBatch, hasRemovedMarkersAt, isEmptyAt } from '../../../src/record/empty-batch.js';
import { baseOffsetAt, isControlAt, stampBatch } from '../../../src/record/record-batch.js';
import { encodeMarker, type TransactionResult } from '../../../src/record/transaction-marker.js';
import { sized } from '../../size.js';
import { CompactedReplica } from './compacted-replica.js';

/** A leader's log with one offset per batch, and the values that a read-committed consumer must end up with. */
class History {
  now = 1_700_000_000_000;
  readonly deleteRetentionMs = 1000;
  readonly batches: Buffer[] = [];
  readonly #values = new Map<string, number>();
  readonly #open = new Map<number, [key: string, offset: number][]>();
  readonly #sequences = new Map<number, number>();

  write(producerId: number, key: string): void {
    const offset = this.batches.length;
    const baseSequence = this.#sequences.get(producerId) ?? 0;
    this.#sequences.set(producerId, baseSequence + 1);
    const builder = new BatchBuilder();
    builder.append(this.now, key, `${offset}`);
    const batch = Buffer.from(builder.finish({ producerId, producerEpoch: 0, baseSequence, transactional: true }));
    stampBatch(batch, 0, offset, 1);
    this.batches.push(batch);
    this.#open.set(producerId, [...(this.#open.get(producerId) ?? []), [key, offset]]);
  }

  writePlain(key: string): void {
    const builder = new BatchBuilder();
    builder.append(this.now, key, `${this.batches.length}`);
    const batch = Buffer.from(builder.finish());
    stampBatch(batch, 0, this.batches.length, 1);
    this.#values.set(key, this.batches.length);
    this.batches.push(batch);
  }

  end(producerId: number, result: TransactionResult): void {
    this.batches.push(encodeMarker(producerId, 0, { result, coordinatorEpoch: 7 }, this.batches.length, 1, this.now));
    for (const [key, offset] of result === 'commit' ? (this.#open.get(producerId) ?? []) : [])
      this.#values.set(key, Math.max(offset, this.#values.get(key) ?? 0));
    this.#open.delete(producerId);
  }

  transaction(producerId: number, key: string, result: TransactionResult): void {
    this.write(producerId, key);
    this.end(producerId, result);
  }

  async replica(id: number): Promise<CompactedReplica> {
    const replica = new CompactedReplica(id, this);
    await replica.open();
    await replica.append(this.batches);
    return replica;
  }

  async compact({ log }: CompactedReplica, passes = 1): Promise<void> {
    for (let pass = 0; pass < passes; pass++) {
      this.now += this.deleteRetentionMs;
      await log.compact();
    }
  }

  async check({ log }: CompactedReplica): Promise<void> {
    expect(log.lastStableOffset).toBe(this.batches.length);
    const values = new Map<string, number>();
    for (let offset = 0; offset < log.end; ) {
      const { records, nextOffset } = await log.read(offset, { isolation: 'read_committed' });
      for (const { key, value } of records) values.set(String(key), Number(value));
      offset = nextOffset;
    }
    expect(values).toEqual(this.#values);
  }
}

function markersOf(log: Log): number[] {
  const offsets = [];
  for (let offset = 0; offset < log.end; ) {
    const { views, nextOffset } = log.viewsFrom(offset, 1);
    if (isControlAt(views[0]!, 0)) offsets.push(offset);
    offset = nextOffset;
  }
  return offsets;
}

/** Replicates some batches as a follower does. @returns whether the replica had to start over */
async function follow(replica: CompactedReplica, leader: Log, count: number): Promise<boolean> {
  const { log } = replica;
  for (let i = 0; i < count && log.end < leader.end; i++) {
    const { views, nextOffset: end } = leader.viewsFrom(log.end, 1);
    let body = views[0]!;
    const batches = [{ start: baseOffsetAt(body, 0), end, position: 0, isEmpty: isEmptyAt(body, 0) }];
    if (missedMarkers(log, { body, batches } as unknown as ReceivedAppend, log.end) !== undefined) {
      await log.giveUp();
      await log.flush();
      return true;
    }
    if (isEmptyAt(body, 0)) body = encodeEmptyBatch(log.end, end - 1, 1, hasRemovedMarkersAt(body, 0));
    await replica.append([body]);
  }
  return false;
}

test('a marker is removed deleteRetentionMs after its records, unless it is the last of its producer', async () => {
  const history = new History();
  history.transaction(1, 'kept', 'commit');
  for (let i = 0; i < 20; i++) history.transaction(1, 'key', i % 2 === 0 ? 'abort' : 'commit');
  history.transaction(1, 'key', 'abort');
  const replica = await history.replica(1);
  await history.compact(replica);
  history.now += 999;
  await replica.log.compact();
  expect(markersOf(replica.log)).toHaveLength(22);
  const producers = replica.log.producerState.describe();
  await history.compact(replica);
  expect(markersOf(replica.log)).toEqual([1, 41, 43]);
  expect(await replica.log.producerState.abortedBetween(0, 42)).toEqual([]);
  await history.check(replica);
  await replica.kill();
  await replica.append([]);
  await history.check(replica);
  expect(replica.log.producerState.describe()).toEqual(producers);
});

test('recovery does not start from a producer snapshot with an open transaction whose marker was removed', async () => {
  const history = new History();
  history.write(1, 'key');
  const replica = await history.replica(1);
  await history.compact(replica);
  await replica.checkpoint();
  history.end(1, 'abort');
  history.transaction(1, 'key', 'commit');
  await replica.append(history.batches);
  await history.compact(replica, 2);
  expect(markersOf(replica.log)).toEqual([3]);
  await replica.kill();
  await replica.append([]);
  expect(replica.log.producerState.describe()).toMatchObject([{ transactionStart: -1 }]);
  expect((await replica.log.readViews(0, { isolation: 'read_committed' })).abortedTransactions).toEqual([]);
  await history.check(replica);
});

test('a repair does not join transactional records to a part of the log whose marker was removed', async () => {
  const history = new History();
  history.write(1, 'aborted');
  history.writePlain('between');
  history.end(1, 'abort');
  history.transaction(1, 'key', 'commit');
  const [whole, compacted, rotten] = [await history.replica(1), await history.replica(2), await history.replica(3)];
  await history.compact(compacted, 2);
  rotten.damage(2);
  expect(await rotten.mend([compacted])).toMatch(/removed markers of transactions that still have records/);
  expect(await rotten.mend([compacted, whole])).toBeUndefined();
  await compacted.checkpoint();
  compacted.damage(0);
  expect(await compacted.mend([whole])).toMatch(/still has records of transactions whose markers were removed/);
  await history.compact(whole);
  expect(await compacted.mend([rotten, whole])).toBeUndefined();
  for (const replica of [rotten, compacted]) await history.check(replica);
});

test('replicas that compact independently and catch up from each other agree on what was committed', async () => {
  let restarts = 0;
  // With seed 2, the late replica has to start over.
  for (let seed = 2; seed < 2 + Number(process.env['MARKER_RUNS'] ?? sized(1, 3)); seed++) {
    const random = new Prng(seed);
    const history = new History();
    const replicas = [await history.replica(1), await history.replica(2), await history.replica(3)];
    const [first, second, late] = replicas as [CompactedReplica, CompactedReplica, CompactedReplica];
    for (let step = 0; step < 60; step++) {
      for (let n = random.below(8); n > 0; n--) {
        if (random.chance(0.4)) history.write(random.below(3), `key ${random.below(4)}`);
        else if (random.chance(0.2)) history.writePlain(`key ${random.below(4)}`);
        else history.end(random.below(3), random.pick(['commit', 'abort']));
      }
      for (const replica of [first, second]) await replica.append(history.batches);
      const [replica, task] = [random.pick(replicas), random.below(10)];
      if (task < 5) await history.compact(replica);
      else if (task < 6) await replica.checkpoint();
      else if (task < 7) await replica.restart(random).then(() => replica.append([]));
      else if (await follow(late, random.pick([first, second]).log, random.below(80))) restarts++;
    }
    for (const producerId of [0, 1, 2]) history.end(producerId, 'commit');
    for (const replica of [first, second]) await replica.append(history.batches);
    while (await follow(late, first.log, Number.POSITIVE_INFINITY)) restarts++;
    for (const replica of replicas) await history.check(replica);
    for (let key = 0; key < 4; key++) history.transaction(key % 3, `key ${key}`, 'commit');
    for (const replica of replicas) {
      await replica.append(history.batches);
      await history.compact(replica, 2);
      await history.check(replica);
      expect(markersOf(replica.log), `seed ${seed}`).toHaveLength(4);
    }
  }
  expect(restarts).toBeGreaterThan(0);
});
