import { expect, test, vi } from 'vitest';
import { ColdReads } from '../../src/disk/cold-reads.js';
import { openStore } from '../store/small-store.js';
import { temporaryDirectory } from '../temporary-directory.js';

const MIB = 2 ** 20;

/** A volume that reads 1,000 MiB/s from a token bucket, and holds back all requests for 100 ms when the bucket is empty. */
class Volume {
  nowMs = 0;
  bytes = 0;
  stalledMs = 0;
  sleptMs = 0;
  hasWriter = true;
  #tokens = 1000 * MIB;
  readonly reads = new ColdReads({
    now: () => this.nowMs,
    readBytes: () => this.bytes,
    sleep: async (ms) => {
      this.sleptMs += ms;
      this.pass(ms);
    },
  });

  constructor(public quotaMiBps: number) {}

  pass(ms: number) {
    this.nowMs += ms;
    this.#tokens = Math.min(1000 * MIB, this.#tokens + (ms * this.quotaMiBps * MIB) / 1000);
  }

  read(length: number) {
    return this.reads.run(length, async () => {
      while (this.#tokens < length) {
        this.pass(100);
        this.stalledMs += 100;
        if (this.hasWriter) this.reads.onWrite(100);
      }
      this.#tokens -= length;
      this.bytes += length;
      this.pass(length / MIB);
      if (this.hasWriter) this.reads.onWrite(1);
    });
  }

  async scan(seconds: number, length = 4 * MIB) {
    const { nowMs, bytes, stalledMs } = this;
    while (this.nowMs < nowMs + 1000 * seconds) await this.read(length);
    return { mibps: (this.bytes - bytes) / MIB / seconds, stalled: (this.stalledMs - stalledMs) / 1000 / seconds };
  }
}

test.each([125, 300, 600])(
  'a scan gets most of a quota of %i MiB/s, and stalls writes for under 1 % of the time',
  async (quota) => {
    const { mibps, stalled } = await new Volume(quota).scan(600);
    expect(mibps).toBeGreaterThan(0.6 * quota);
    expect(stalled).toBeLessThan(0.01);
  },
);

test('a scan is not paced on a device that never stalls, or without a writer', async () => {
  const [fast, idle] = [new Volume(2000), new Volume(300)];
  idle.hasWriter = false;
  await fast.scan(20);
  expect((await idle.scan(20)).stalled).toBeGreaterThan(0.5);
  expect([fast.sleptMs, idle.sleptMs]).toEqual([0, 0]);
});

test('the limit ends, so that a scan finds a raised quota', async () => {
  const volume = new Volume(125);
  await volume.scan(10);
  volume.quotaMiBps = 2000;
  expect((await volume.scan(100)).mibps).toBeLessThan(125);
  await volume.scan(20);
  expect((await volume.scan(10)).mibps).toBeGreaterThan(990);
});

test('stalls beside little reading set no limit', async () => {
  const volume = new Volume(2000);
  for (let i = 0; i < 50; i++) {
    await volume.read(MIB);
    volume.pass(100);
    volume.reads.onWrite(100);
  }
  volume.pass(3000);
  expect((await volume.scan(10)).mibps).toBeGreaterThan(990);
});

test('two long stalls in a scan set no limit', async () => {
  const volume = new Volume(2000);
  for (let i = 0; i < 2; i++) {
    await volume.scan(0.1);
    volume.pass(1000);
    await volume.read(MIB);
    volume.reads.onWrite(1000);
  }
  expect((await volume.scan(10)).mibps).toBeGreaterThan(990);
});

test('lookups and reads from the page cache do not wait for the limit', async () => {
  const volume = new Volume(125);
  await volume.scan(10);
  const { sleptMs } = volume;
  expect(sleptMs).toBeGreaterThan(0);
  for (let i = 0; i < 100; i++) await volume.read(128 * 1024);
  await volume.reads.run(4 * MIB, async () => {});
  expect(volume.sleptMs).toBe(sleptMs);
});

test('a store reports its awaited writes, and reads old data through the limit', async () => {
  const [onWrite, run] = [vi.spyOn(ColdReads.prototype, 'onWrite'), vi.spyOn(ColdReads.prototype, 'run')];
  const directory = temporaryDirectory();
  let store = await openStore(directory, { create: true });
  await (await store.openLog('t', 0)).append([{ value: Buffer.alloc(MIB / 2) }]);
  expect(onWrite).toHaveBeenCalled();
  await store.close();
  store = await openStore(directory);
  expect((await (await store.openLog('t', 0)).read(0)).records).toHaveLength(1);
  await store.close();
  expect(run.mock.calls.some(([length]) => length >= MIB / 2)).toBe(true);
});
