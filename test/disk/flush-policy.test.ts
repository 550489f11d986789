// native/test/flush_policy_test.cc has the same cases for the addon's policy.
import { expect, test } from 'vitest';
import { FlushPolicy } from '../../src/disk/flush-policy.js';

const KIB = 1024;
const NVME = { fsyncMs: 0.1, kibPerMs: 1000, segmentMs: 0.02 };
const VOLUME = { fsyncMs: 1.5, kibPerMs: 125, segmentMs: 0.7 };
const SLOW_FSYNC = { fsyncMs: 10, kibPerMs: 1000, segmentMs: 0.02 };

class Writer {
  readonly policy = new FlushPolicy();
  nowMs = 0;
  switches = 0;
  #wasDirect = false;

  constructor(public device: typeof NVME) {
    this.#journal(4);
  }

  /** Commits rounds of appends back to back. @returns the fraction of their bytes that was flushed directly */
  run(ms: number, logs: number, kib: number): number {
    const { fsyncMs, kibPerMs, segmentMs } = this.device;
    const shares = Array.from({ length: logs }, (_, log) => ({ log, bytes: kib * KIB }));
    let [all, direct] = [0, 0];
    for (const end = this.nowMs + ms; this.nowMs < end; all += logs) {
      const { length } = this.policy.choose(shares, true, this.nowMs);
      if (length > 0 !== this.#wasDirect) this.switches++;
      this.#wasDirect = length > 0;
      if (length > 0) {
        const tookMs = fsyncMs + length * (segmentMs + kib / kibPerMs);
        this.policy.onDirectFlush(length * kib * KIB, length, tookMs);
        this.nowMs += tookMs;
      }
      this.#journal(4 + (logs - length) * kib);
      direct += length;
    }
    return direct / all;
  }

  #journal(kib: number): void {
    const tookMs = this.device.fsyncMs + kib / this.device.kibPerMs;
    this.policy.onJournalSync(kib * KIB, tookMs);
    this.nowMs += tookMs;
  }
}

test.each([
  ['NVMe', 1, 32, 0, NVME],
  ['NVMe', 1, 250, 0, NVME],
  ['NVMe', 1, 512, 1, NVME],
  ['NVMe', 100, 48, 0, NVME],
  ['NVMe', 100, 512, 1, NVME],
  ['a volume', 1, 128, 0, VOLUME],
  ['a volume', 1, 1024, 1, VOLUME],
  ['a volume', 100, 32, 0, VOLUME],
  ['a volume', 100, 256, 1, VOLUME],
  ['a disk with slow fsyncs', 12, 256, 0, SLOW_FSYNC],
])(
  'on %s, with %i logs writing %i KiB each per commit, the fraction that bypasses the journal settles at %i',
  (_, logs, kib, part, device) => {
    const writer = new Writer(device);
    writer.run(3000, logs, kib);
    expect(writer.run(10_000, logs, kib)).toBeCloseTo(part, 1);
    if (part === 1) expect(writer.switches).toBe(1);
  },
);

test('direct flush also begins when each commit takes seconds', () => {
  expect(new Writer({ ...VOLUME, kibPerMs: 1 }).run(200_000, 1, 4096)).toBeGreaterThan(0.8);
});

test('a single stall and the backlog after it do not switch from the journal to direct flush', () => {
  const writer = new Writer(NVME);
  writer.run(100, 1, 64);
  writer.device = { ...NVME, fsyncMs: 500 };
  writer.run(1, 1, 64);
  writer.device = NVME;
  writer.run(1, 1, 16_384);
  writer.run(1000, 1, 64);
  expect(writer.switches).toBe(0);
});

test('direct flush ends when the bottleneck of the disk changes from throughput to IOPS', () => {
  const writer = new Writer({ ...VOLUME, segmentMs: 0.02 });
  expect(writer.run(3000, 12, 256)).toBeGreaterThan(0.9);
  writer.device = { ...VOLUME, kibPerMs: 2000, segmentMs: 1 };
  writer.run(60_000, 12, 256);
  expect(writer.run(3000, 12, 256)).toBe(0);
});
