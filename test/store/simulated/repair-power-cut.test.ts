/**
 * Repairs a damaged log on a simulated disk, with power cuts and kills at random points. Each opening must find either the old,
 * damaged segment or the complete new one. REPAIR_CUTS sets the number of seeds, and REPAIR_SEED the first.
 */
import { afterEach, expect, test, vi } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { VarveError } from '../../../src/errors/errors.js';
import type { BatchSource, Log } from '../../../src/log/log.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { lastOffsetAt, stampBatch } from '../../../src/record/record-batch.js';
import { Store } from '../../../src/store/partition-store.js';
import { TwinDisk } from '../../../torture/twin/twin-disk.js';
import { type Choose, TwinFile } from '../../../torture/twin/twin-file.js';
import { TwinFileSystem } from '../../../torture/twin/twin-file-system.js';
import { SteppedScheduler } from '../../../torture/twin/twin-schedulers.js';
import { sized } from '../../size.js';
import { wallClock } from '../../wall-clock.js';

const seeds = Number(process.env['REPAIR_CUTS'] ?? sized(4, 6));
const firstSeed = Number(process.env['REPAIR_SEED'] ?? 1);
const CRASHES_PER_SEED = 6;
const MAX_SEEDS_FOR_CUT = 20;
const BATCHES = 90;
const CRASHED = Symbol('crashed');

/** The leader's batches. Each has one record, so its index is its offset. */
function history(random: Prng): Buffer[] {
  return Array.from({ length: 3 * BATCHES }, (_, offset) => {
    const builder = new BatchBuilder();
    builder.append(offset, null, Buffer.alloc(random.pick([100, 30_000]), offset));
    const batch = Buffer.from(builder.finish());
    stampBatch(batch, 0, offset, 1 + Math.floor(offset / 40));
    return batch;
  });
}

class DamagedMachine {
  readonly #random: Prng;
  readonly #history: readonly Buffer[];
  #fileSystem = new TwinFileSystem();
  #boots = 0;
  #now = 1_700_000_000_000;
  #durable = 0;
  /** Offsets that may be unreadable. */
  readonly #rotten = new Set<number>();
  /**
   * Whether damage awaits repair. Kept across crashes, which may come after a repair is durable but before it is
   * counted.
   */
  #wasDamaged = false;
  readonly counts = { repairs: 0, cutRepairs: 0 };

  constructor(seed: number) {
    this.#random = new Prng(seed);
    this.#history = history(this.#random);
  }

  async run(): Promise<void> {
    await this.#life(Number.POSITIVE_INFINITY, (log, drive) => this.#append(log, BATCHES, drive));
    this.#rot();
    for (let crash = 0; crash < CRASHES_PER_SEED; crash++) {
      await this.#life(this.#random.below(this.#random.pick([60, 200, 500])), (log, drive) => this.#mend(log, drive));
    }
    await this.#life(Number.POSITIVE_INFINITY, async (log, drive) => {
      await this.#mend(log, drive);
      expect([log.health, log.damaged]).toEqual(['sound', []]);
      const { views, nextOffset } = log.viewsFrom(0, 2 ** 30, 'end');
      expect(nextOffset).toBe(log.end);
      expect(Buffer.concat(views).equals(Buffer.concat(this.#history.slice(0, log.end)))).toBe(true);
    });
  }

  /** Flips bits in some batches, in the first segments and in the last. */
  #rot(): void {
    const logs = [...this.#fileSystem.files()].filter(([path, { length }]) => path.endsWith('.log') && length > 0);
    for (let i = 1 + this.#random.below(3); i > 0; i--) {
      const [path, bytes] = this.#random.pick(logs);
      const base = Number.parseInt(path.split('/').at(-1)!, 10);
      let offset = base;
      let position = 0;
      for (let skip = this.#random.below(10); skip > 0 && this.#isBatch(bytes, position, offset + 1); skip--) {
        position += this.#history[offset++]!.length;
      }
      this.#fileSystem.flipBits(path, position + this.#random.pick([3, 14, 17, 70]), 1 + this.#random.below(255));
      // After an unreadable batch, the next known batch boundary may be several batches later.
      for (let at = base; at < offset + BATCHES; at++) this.#rotten.add(at);
    }
  }

  #isBatch(bytes: Buffer, position: number, offset: number): boolean {
    const next = position + this.#history[offset - 1]!.length;
    return next + 61 < bytes.length && lastOffsetAt(bytes, next) === offset;
  }

  async #life(
    limit: number,
    work: (log: Log, drive: <T>(promise: Promise<T>) => Promise<T>) => Promise<void>,
  ): Promise<void> {
    const random = this.#random;
    const scheduler = new SteppedScheduler((count) => random.below(count));
    const disk = new TwinDisk(this.#fileSystem, { scheduler });
    let steps = limit;
    const drive = async <T>(promise: Promise<T>): Promise<T> => {
      let settled = false;
      const settle = (): void => {
        settled = true;
      };
      promise.then(settle, settle);
      for (;;) {
        await new Promise((resolve) => setImmediate(resolve));
        if (settled) return promise;
        if (steps-- <= 0) throw CRASHED;
        scheduler.step();
      }
    };
    let store: Store | undefined;
    let log: Log | undefined;
    try {
      const runtime = { disk, path: '/twin', bootId: `boot ${this.#boots}`, environment: wallClock(() => this.#now++) };
      const options = {
        create: true,
        journalFileBytes: 128 * 1024,
        journalMaxBytes: 4 * 2 ** 20,
        reserveBytes: 2 ** 23,
      };
      store = await drive(Store.open(runtime, { ...options, checkpointIntervalMs: 3_600_000 }));
      const identity = { topicId: 'a'.repeat(32), replicated: true };
      log = await drive(store.openLog('t', 0, { ...identity, segmentBytes: 2 ** 20 }));
      this.#check(log);
      await work(log, drive);
      if (random.chance(0.5)) await drive(store.checkpoint());
      await drive(store.close());
      this.#durable = log.end;
      this.#fileSystem = disk.crash({ kind: 'process' });
    } catch (error) {
      if (error !== CRASHED) throw error;
      if (log !== undefined) this.#durable = Math.max(this.#durable, log.durable);
      this.#crash(disk);
      void store?.close().catch(() => {});
    }
  }

  #crash(disk: TwinDisk): void {
    const random = this.#random;
    if (random.chance(0.3)) {
      this.#fileSystem = disk.crash({ kind: 'process' });
      return;
    }
    this.#boots++;
    const choose: Choose = (count) => random.below(count);
    this.#fileSystem = disk.crash({ kind: 'power', choose, torn: random.chance(0.3) });
  }

  /** Checks that readable records are unchanged, and that only corrupted, unrepaired ones are unreadable. */
  #check(log: Log): void {
    expect(log.end).toBeGreaterThanOrEqual(this.#durable);
    for (let offset = 0; offset < log.end; offset++) {
      try {
        const [view] = log.viewsFrom(offset, 1, 'end').views;
        // The read checked only headers, so other corruption is left for the CRC to reveal.
        if (!this.#rotten.has(offset)) expect(view!.equals(this.#history[offset]!), `offset ${offset}`).toBe(true);
      } catch (error) {
        if (!(error instanceof VarveError) || error.code !== 'CORRUPT_LOG') throw error;
        expect(this.#rotten.has(offset), `offset ${offset}: ${error.message}`).toBe(true);
      }
    }
  }

  async #append(log: Log, count: number, drive: <T>(promise: Promise<T>) => Promise<T>): Promise<void> {
    for (let i = 0; i < count && log.end < this.#history.length; i++) {
      const batch = this.#history[log.end]!;
      log.appendReplicated(batch, 0, batch.length, 9);
      if (i % 8 === 7) await drive(log.flush());
    }
    if (this.#random.chance(0.5)) log.advanceHighWatermark(this.#random.below(log.end));
    await drive(log.flush());
  }

  async #mend(log: Log, drive: <T>(promise: Promise<T>) => Promise<T>): Promise<void> {
    await drive(log.verify({ active: true }));
    this.#wasDamaged ||= log.health === 'damaged';
    const source: BatchSource = {
      batches: async ({ offset, end }, refuse) => {
        const bytes = Buffer.concat(this.#history.slice(offset, Math.min(end, offset + 7)));
        const offered = { bytes, compactedTo: 0, tombstonesRemovedTo: 0 };
        expect(refuse(offered)).toBeUndefined();
        return offered;
      },
    };
    this.counts.cutRepairs++;
    const repairing = log.repair(source);
    repairing.catch(() => {});
    await this.#append(log, this.#random.below(9), drive);
    await drive(repairing);
    this.counts.cutRepairs--;
    // From now on the log must stay repaired.
    this.#rotten.clear();
    if (this.#wasDamaged) this.counts.repairs++;
    this.#wasDamaged = false;
  }
}

async function runSeeds(count: number): Promise<DamagedMachine['counts']> {
  const sums = { repairs: 0, cutRepairs: 0 };
  // Few crashes fall into a repair, so further seeds are played until one has.
  const seedsDue = (): number => (count > 1 && sums.cutRepairs === 0 ? Math.max(count, MAX_SEEDS_FOR_CUT) : count);
  for (let seed = firstSeed; seed < firstSeed + seedsDue(); seed++) {
    const machine = new DamagedMachine(seed);
    try {
      await machine.run();
    } catch (error) {
      const replay = `REPAIR_SEED=${seed} REPAIR_CUTS=1 npx vitest run test/store/simulated/repair-power-cut.test.ts`;
      throw new Error(`seed ${seed}: ${(error as Error).message}\nreplay: ${replay}`, { cause: error });
    }
    sums.repairs += machine.counts.repairs;
    sums.cutRepairs += machine.counts.cutRepairs;
  }
  return sums;
}

afterEach(() => vi.restoreAllMocks());

test('a power cut in the middle of a repair leaves the old segment or the new one', async () => {
  const { repairs, cutRepairs } = await runSeeds(seeds);
  if (seeds === 1) return;
  expect(repairs).toBeGreaterThanOrEqual(seeds);
  expect(cutRepairs).toBeGreaterThan(0);
}, 3_600_000);

test('the test detects a broken repair on a disk that ignores syncs', async () => {
  vi.spyOn(TwinFile.prototype, 'finishSync').mockImplementation(() => {});
  await expect(runSeeds(20)).rejects.toThrow(/^seed /);
});
