// The disk budget against a model: a device that serves reads and journal writes in order, on simulated time.
import { expect, test } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { quantile } from '../../harness/statistics.js';
import { DiskBudget } from '../../src/disk/disk-budget.js';
import { sleep } from '../../src/system/environment.js';
import { EventKind, EventLoop } from '../../torture/sim/event-loop.js';
import { runToEnd } from '../../torture/sim/microtasks.js';
import { SimMachine } from '../../torture/sim/sim-machine.js';

const MIB = 2 ** 20;
const READ_AHEAD_BYTES = 4 * MIB;
const CLOUD = { mibPerSecond: 125, fsyncMs: 1.5 };

class Model {
  readonly loop = new EventLoop();
  readonly environment = new SimMachine(this.loop, 'host', 1, new Prng(1)).startProcess().environment;
  readonly journal = { syncs: 0, syncMsTotal: 0, writeMsTotal: 0, payloadBytes: 0 };
  readonly budget = new DiskBudget(this.environment, () => ({ ...this.journal }));
  /** The producer sends a record of this size every 5 ms. */
  recordBytes = 100;
  latencies: number[] = [];
  exactReads = 0;
  #freeAtMs = 0;

  constructor(readonly disk: typeof CLOUD) {}

  static async run(disk: typeof CLOUD, scenario: (model: Model) => Promise<void>): Promise<void> {
    const model = new Model({ ...disk });
    let isOver = false;
    model.#produce();
    const result = model.sleep(1000).then(() => scenario(model));
    void Promise.allSettled([result]).then(() => (isOver = true));
    await runToEnd(() => {
      if (model.loop.now > 200_000) throw new Error('stuck');
      return !isOver && model.loop.step();
    });
    await result;
  }

  sleep(ms: number): Promise<void> {
    return sleep(this.environment, ms);
  }

  /** A segment whose first `cachedTo` bytes are in the page cache. */
  segment(cachedTo = 0) {
    const file = {
      isCached: (position: number, length: number) => position + length <= cachedTo,
      touch: async (position: number, length: number, isExact = false) => {
        if (file.isCached(position, length)) return;
        if (isExact) this.exactReads++;
        const to = position + (isExact ? length : Math.max(length, READ_AHEAD_BYTES));
        await this.#transfer(to - cachedTo);
        cachedTo = to;
      },
    };
    return { isClosed: false, length: Number.POSITIVE_INFINITY, file };
  }

  /** Reads a cold segment for a while. @returns MiB/s */
  async read(ms: number, budget = this.budget): Promise<number> {
    const [segment, endMs] = [this.segment(), this.loop.now + ms];
    let count = 0;
    while (this.loop.now < endMs) await budget.load(segment, MIB * count++, MIB);
    return (1000 * count) / ms;
  }

  /** The budgets of several stores on the disk. Their journals all have the same latency. */
  share(stores: number): DiskBudget[] {
    return Array.from(
      { length: stores },
      () =>
        new DiskBudget(
          this.environment,
          () => ({ ...this.journal }),
          () => stores,
        ),
    );
  }

  /** The producer's p99 since the previous call. */
  p99(): number {
    return quantile(this.latencies.splice(0), 0.99);
  }

  #transfer(bytes: number): Promise<void> {
    this.#freeAtMs = Math.max(this.#freeAtMs, this.loop.now) + (1000 * bytes) / MIB / this.disk.mibPerSecond;
    return new Promise((resolve) =>
      this.loop.schedule(this.#freeAtMs - this.loop.now, EventKind.Disk, undefined, resolve),
    );
  }

  #produce(): void {
    const pending: number[] = [];
    let isWriting = false;
    this.environment.every(5, async () => {
      if (this.recordBytes > 0) pending.push(this.loop.now);
      if (isWriting) return;
      for (isWriting = true; pending.length > 0; ) {
        const [group, began, { fsyncMs }] = [pending.splice(0), this.loop.now, this.disk];
        await this.#transfer(4096 + group.length * this.recordBytes);
        const writeMs = this.loop.now - began;
        await new Promise<void>((resolve) => this.loop.schedule(fsyncMs, EventKind.Disk, undefined, resolve));
        this.journal.syncs++;
        this.journal.syncMsTotal += fsyncMs;
        this.journal.writeMsTotal += writeMs;
        this.journal.payloadBytes += group.length * this.recordBytes;
        for (const sentMs of group) this.latencies.push(this.loop.now - sentMs);
      }
      isWriting = false;
    });
  }
}

test.each([1, 50])('%i cold readers share most of a slow disk evenly, and delay a write by one small piece', (count) =>
  Model.run(CLOUD, async (model) => {
    await model.read(500);
    model.p99();
    const rates = await Promise.all(Array.from({ length: count }, () => model.read(10_000)));
    // One read-ahead takes 32 ms.
    expect(model.p99()).toBeLessThan(10);
    expect(Math.min(...rates)).toBeGreaterThan((0.75 * CLOUD.mibPerSecond) / count);
  }),
);

test.each([4, 16])(
  '%i stores that begin to read one after another divide a slow disk, and keep writes fast',
  (stores) =>
    Model.run(CLOUD, async (model) => {
      const budgets = model.share(stores);
      await Promise.all(
        budgets.map((budget, i) => model.sleep(370 * i).then(() => model.read(20_000 - 370 * i, budget))),
      );
      model.p99();
      const rates = await Promise.all(budgets.map((budget) => model.read(10_000, budget)));
      // Budgets that each take the disk for their own let this grow to hundreds of milliseconds.
      expect(model.p99()).toBeLessThan(25);
      expect(Math.min(...rates)).toBeGreaterThan((0.4 * CLOUD.mibPerSecond) / stores);
    }),
);

test.each([CLOUD, { mibPerSecond: 3000, fsyncMs: 0.1 }])(
  'one reader among sixteen stores gets most of $mibPerSecond MiB/s',
  (disk) =>
    Model.run(disk, async (model) => {
      const [budget] = model.share(16);
      // Its rate rises more slowly than a single store's.
      expect(await model.read(10_000, budget)).toBeGreaterThan(disk.mibPerSecond / 2);
      expect(await model.read(5000, budget)).toBeGreaterThan(0.75 * disk.mibPerSecond);
    }),
);

test('a new limit applies to the reads that already wait', () =>
  Model.run(CLOUD, async (model) => {
    const reads = Array.from({ length: 1000 }, () => model.budget.load(model.segment(), 0, READ_AHEAD_BYTES));
    await model.sleep(1000);
    model.p99();
    await Promise.all(reads);
    expect(model.p99()).toBeLessThan(10);
  }));

test('a fast disk is not limited', () =>
  Model.run({ mibPerSecond: 3000, fsyncMs: 0.1 }, async (model) => {
    expect(await model.read(6000)).toBeGreaterThan(2950);
    expect(model.exactReads).toBe(0);
  }));

test('the limit is lifted when the disk is fast again', () =>
  Model.run(CLOUD, async (model) => {
    await model.read(1000);
    model.disk.mibPerSecond = 3000;
    await model.read(2000);
    expect(await model.read(1000)).toBeGreaterThan(2950);
  }));

test('the limit is lifted when the writes have stopped', () =>
  Model.run(CLOUD, async (model) => {
    await model.read(1000);
    model.recordBytes = 0;
    await model.read(5500);
    model.exactReads = 0;
    expect(await model.read(1000)).toBeGreaterThan(120);
    expect(model.exactReads).toBe(0);
  }));

test('latency with another cause never stops a reader, and becomes the baseline', () =>
  Model.run(CLOUD, async (model) => {
    await model.read(1000);
    model.disk.fsyncMs = 30;
    for (let i = 0; i < 12; i++) expect(await model.read(500)).toBeGreaterThanOrEqual(8);
    expect(await model.read(2000)).toBeGreaterThan(0.75 * CLOUD.mibPerSecond);
  }));

test('erratic fsyncs leave a reader at least half of the disk', () =>
  Model.run(CLOUD, async (model) => {
    const random = new Prng(1);
    // From 1.5 to 100 ms, and mostly short.
    model.environment.every(50, () => (model.disk.fsyncMs = 1.5 * 66 ** (random.next() ** 3)));
    await model.sleep(3000);
    expect(await model.read(30_000)).toBeGreaterThan(CLOUD.mibPerSecond / 2);
  }));

test('a baseline from a slower time is measured again', () =>
  Model.run({ ...CLOUD, fsyncMs: 40 }, async (model) => {
    await model.read(1000);
    model.disk.fsyncMs = CLOUD.fsyncMs;
    await model.read(30_000);
    model.p99();
    await model.read(5000);
    expect(model.p99()).toBeLessThan(15);
  }));

test('a reader outruns a heavy producer, however the latency grows', () =>
  Model.run(CLOUD, async (model) => {
    model.recordBytes = (30 * MIB) / 200;
    for (let i = 0; i < 20; i++) {
      model.disk.fsyncMs = i % 2 === 0 ? 1.5 : 20;
      expect(await model.read(i % 2 === 0 ? 300 : 1500)).toBeGreaterThan(30);
    }
  }));

test('data in the page cache does not wait behind cold reads', () =>
  Model.run(CLOUD, async (model) => {
    const reads = Promise.all(Array.from({ length: 50 }, () => model.read(2000)));
    await model.sleep(1000);
    const began = model.loop.now;
    await model.budget.load(model.segment(1000 * MIB), 0, 1000 * MIB);
    expect(model.loop.now).toBe(began);
    await reads;
  }));

test('a scan is charged to the same rate as other reads', () =>
  Model.run(CLOUD, async (model) => {
    await model.read(1000);
    await model.budget.take(100 * MIB);
    const began = model.loop.now;
    await model.budget.load(model.segment(), 0, 1);
    expect(model.loop.now - began).toBeGreaterThan(200);
  }));

test('a failed read and a closed segment give up their turns', () =>
  Model.run(CLOUD, async (model) => {
    await model.read(1000);
    const [failing, closing] = [model.segment(), model.segment()];
    failing.file.touch = () => Promise.reject(new Error('unreadable'));
    await expect(model.budget.load(failing, 0, MIB)).rejects.toThrow('unreadable');
    const loading = model.budget.load(closing, 0, 100 * MIB);
    closing.isClosed = true;
    await loading;
    expect(closing.file.isCached(0, 1)).toBe(false);
    expect(await model.read(1000)).toBeGreaterThan(0.75 * CLOUD.mibPerSecond);
  }));

test('closing the budget ends every wait', () =>
  Model.run(CLOUD, async (model) => {
    await model.read(1000);
    const scans = Array.from({ length: 100 }, () => model.budget.take(100 * MIB));
    const began = model.loop.now;
    model.budget.close();
    await Promise.all(scans);
    expect(model.loop.now).toBe(began);
  }));
