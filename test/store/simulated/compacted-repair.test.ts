/**
 * Three replicas of a compacted log on simulated disks. They compact independently, suffer bit flips and lost files at different
 * offsets, repair each other, and are sometimes killed. Reading a whole replica must give the last value of every key, and none
 * for a deleted key. COMPACTED_RUNS sets the number of seeds, and COMPACTED_SEED the first.
 */
import { expect, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { decodeBatch } from '../../../src/record/decode.js';
import { lastOffsetAt, stampBatch } from '../../../src/record/record-batch.js';
import { sized } from '../../size.js';
import { CompactedReplica, firstWord } from './compacted-replica.js';

const runs = Number(process.env['COMPACTED_RUNS'] ?? sized(2, 8));
// Seeds 9 and 10 cover both retentions, damage on all three replicas at once, and a refused repair.
const firstSeed = Number(process.env['COMPACTED_SEED'] ?? sized(9, 1));
const STEPS = 60;
const KEYS = 12;
const DAY_MS = 86_400_000;

class CompactedCluster {
  now = 1_700_000_000_000;
  readonly deleteRetentionMs: number;
  readonly #random: Prng;
  readonly #history: Buffer[] = [];
  readonly #replicas: CompactedReplica[];
  readonly counts = { repairs: 0, refused: 0, disjoint: 0 };

  constructor(seed: number) {
    this.#random = new Prng(seed);
    // With a short retention, one replica may have removed a tombstone that another still needs.
    this.deleteRetentionMs = this.#random.pick([30 * DAY_MS, 1000]);
    this.#replicas = [1, 2, 3].map((id) => new CompactedReplica(id, this));
  }

  async run(): Promise<void> {
    const random = this.#random;
    for (const replica of this.#replicas) await replica.open();
    for (let step = 0; step < STEPS; step++) {
      this.now += random.below(800);
      const replica = random.pick(this.#replicas);
      const task = random.below(13);
      if (task < 4) await this.#append(1 + random.below(25));
      else if (task < 8) await replica.log.compact();
      else if (task === 8) await replica.checkpoint();
      else if (task === 9) await replica.restart(random);
      else if (task < 12) this.#rot(replica);
      else await this.#mend();
    }
    await this.#mend();
    // Deleted keys must stay deleted once their tombstones are removed.
    for (let round = 0; round < 3; round++) {
      this.now += 2 * this.deleteRetentionMs;
      await this.#append(1);
      for (const replica of this.#replicas) await replica.log.compact();
      await this.#check();
    }
  }

  #othersOf(replica: CompactedReplica): CompactedReplica[] {
    return this.#replicas.filter((other) => other !== replica);
  }

  #rot(replica: CompactedReplica): void {
    const others = this.#othersOf(replica);
    if (this.deleteRetentionMs < DAY_MS && others.some(({ rotten }) => rotten.length > 0)) return;
    if (replica.rot(this.#random, others) && others.every(({ rotten }) => rotten.length > 0)) this.counts.disjoint++;
  }

  async #append(count: number): Promise<void> {
    const random = this.#random;
    for (let i = 0; i < count; i++) {
      const builder = new BatchBuilder();
      const offset = this.#history.length === 0 ? 0 : lastOffsetAt(this.#history.at(-1)!, 0) + 1;
      for (let n = random.below(3); n >= 0; n--) {
        const key = `key ${random.below(KEYS)}`;
        const value = `${offset}.${n} `.padEnd(random.pick([20, 20_000]), '.');
        builder.append(this.now, key, random.chance(0.3) ? null : value);
      }
      const batch = Buffer.from(builder.finish());
      stampBatch(batch, 0, offset, 1 + Math.floor(offset / 200));
      this.#history.push(batch);
    }
    // One replica may lag.
    const late = random.chance(0.3) ? random.pick(this.#replicas) : undefined;
    for (const replica of this.#replicas) if (replica !== late) await replica.append(this.#history);
  }

  async #mend(): Promise<void> {
    for (const replica of this.#replicas) await replica.append(this.#history);
    for (const replica of this.#replicas) {
      const isRotten = replica.rotten.length > 0;
      const why = await replica.mend(this.#othersOf(replica));
      if (why === undefined) {
        if (isRotten) this.counts.repairs++;
        continue;
      }
      expect(why).toMatch(/tombstones/);
      this.counts.refused++;
    }
    await this.#check();
  }

  async #check(): Promise<void> {
    const expected = this.#expected();
    for (const replica of this.#replicas) {
      await replica.append(this.#history);
      if (replica.log.health !== 'sound') continue;
      expect([...(await replica.fold())].sort(), `replica ${replica.id}`).toEqual(expected);
    }
  }

  #expected(): [key: string, value: string][] {
    const values = new Map<string, string>();
    for (const { key, value } of this.#history.flatMap((batch) => decodeBatch(batch))) {
      if (value === null) values.delete(String(key));
      else values.set(String(key), firstWord(value));
    }
    return [...values].sort();
  }
}

/** Returns one batch per key, so that offsets equal indexes. Values are 20 kB, so 50 of them fill a segment. */
function written(keys: readonly string[], isDeleted: (offset: number) => boolean): Buffer[] {
  return keys.map((key, offset) => {
    const builder = new BatchBuilder();
    builder.append(offset, key, isDeleted(offset) ? null : `${offset} `.padEnd(20_000, '.'));
    const batch = Buffer.from(builder.finish());
    stampBatch(batch, 0, offset, 1);
    return batch;
  });
}

/** Key `a` is written at offset 0 and deleted at offset 60. Every other record has a unique key. */
const DELETED_LATER = written(
  Array.from({ length: 110 }, (_, i) => (i === 0 || i === 60 ? 'a' : `${i}`)),
  (offset) => offset === 60,
);

async function pair() {
  const clock = { now: 1_700_000_000_000, deleteRetentionMs: 1000 };
  const filled = async (id: number) => {
    const replica = new CompactedReplica(id, clock);
    await replica.open();
    await replica.append(DELETED_LATER);
    return replica;
  };
  return { clock, filled, rotten: await filled(1), peer: await filled(2) };
}

test('repair data from a peer is refused if it comes without a tombstone that is needed here', async () => {
  const { clock, filled, rotten, peer } = await pair();
  await peer.log.compact();
  clock.now += 2000;
  // This pass removes the tombstone, the peer's last trace of the key.
  await peer.log.compact();
  rotten.damage(60);
  expect(await rotten.mend([peer])).toMatch(/removed tombstones whose keys may still have older records on this node/);
  expect((await rotten.log.read(0, { maxBytes: 1 })).records[0]).toMatchObject({ offset: 0 });
  // An uncompacted peer can do the repair.
  expect(await rotten.mend([peer, await filled(3)])).toBe(undefined);
  expect((await rotten.fold()).has('a')).toBe(false);
});

test('repair data with a deleted record is refused once its local tombstone has been removed', async () => {
  const { clock, rotten, peer } = await pair();
  await rotten.log.compact();
  clock.now += 2000;
  await rotten.log.compact();
  rotten.damage(0);
  expect(await rotten.mend([peer])).toMatch(/may still have records whose tombstones were removed on this node/);
  await peer.log.compact();
  expect(await rotten.mend([peer])).toBe(undefined);
  expect((await rotten.fold()).has('a')).toBe(false);
});

test('repair data that a peer had not compacted yet is compacted here before tombstones are removed', async () => {
  const { clock, rotten, peer } = await pair();
  await rotten.log.compact();
  await rotten.checkpoint();
  rotten.damage(0);
  expect(await rotten.mend([peer])).toBe(undefined);
  await rotten.kill();
  await rotten.append(DELETED_LATER);
  for (let pass = 0; pass < 3; pass++) {
    await rotten.log.compact();
    clock.now += 2000;
    expect((await rotten.fold()).has('a')).toBe(false);
  }
});

test('a log whose compaction was blocked by damage is compacted automatically after its repair', async () => {
  const { rotten, peer } = await pair();
  rotten.damage(1);
  expect(await rotten.log.compact()).toMatchObject({ end: 'damaged' });
  expect(await rotten.mend([peer])).toBe(undefined);
  await rotten.checkpoint();
  while (rotten.log.compaction.compactedTo === 0) await new Promise((resolve) => setImmediate(resolve));
});

test('independently compacted replicas repair each other, and no deleted record comes back', async () => {
  const sums = { repairs: 0, refused: 0, disjoint: 0 };
  for (let seed = firstSeed; seed < firstSeed + runs; seed++) {
    const cluster = new CompactedCluster(seed);
    try {
      await cluster.run();
    } catch (error) {
      const replay = `COMPACTED_SEED=${seed} COMPACTED_RUNS=1 npx vitest run test/store/simulated/compacted-repair.test.ts`;
      throw new Error(`seed ${seed}: ${(error as Error).message}\nreplay: ${replay}`, { cause: error });
    }
    for (const what of ['repairs', 'refused', 'disjoint'] as const) sums[what] += cluster.counts[what];
  }
  if (process.env['COMPACTED_FIGURES']) console.log(sums);
  if (runs === 1) return;
  expect(sums.repairs).toBeGreaterThan(runs);
  // A few random seeds may never damage all three replicas at once. The fixed ones do, and so does a large sample.
  if (process.env['COMPACTED_SEED'] === undefined || runs >= 100) expect(sums.disjoint).toBeGreaterThan(0);
}, 3_600_000);
