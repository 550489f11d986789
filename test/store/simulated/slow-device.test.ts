// A store with default thresholds on a simulated disk whose calls take time or are held, followed by a power cut.
import { setImmediate as turn } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import type { Log } from '../../../src/log/log.js';
import { Store } from '../../../src/store/partition-store.js';
import { TwinDisk } from '../../../torture/twin/twin-disk.js';
import { TwinFileSystem } from '../../../torture/twin/twin-file-system.js';
import type { TwinCall } from '../../../torture/twin/twin-process.js';
import { PromptScheduler } from '../../../torture/twin/twin-schedulers.js';

const OPTIONS = { create: true, journalFileBytes: 128 << 10, reserveBytes: 0, checkpointIntervalMs: 3_600_000 };

class Device extends PromptScheduler {
  msOf: (call: TwinCall) => number = () => 0;
  holds: (call: TwinCall) => boolean = () => false;
  readonly held: (() => void)[] = [];

  override complete(call: TwinCall, task: () => void): void {
    this.advance(this.msOf(call));
    if (this.holds(call)) this.held.push(task);
    else super.complete(call, task);
  }
}

async function open(device: Device, files = new TwinFileSystem(), bootId = 'first') {
  const disk = new TwinDisk(files, { scheduler: device });
  const store = await Store.open({ disk, path: '/twin', bootId }, OPTIONS);
  onTestFinished(() => void store.close().catch(() => {}));
  const afterPowerCut = async (): Promise<Store> =>
    (await open(new Device(), disk.crash({ kind: 'power', choose: () => 0, torn: false }), 'second')).store;
  return { store, afterPowerCut };
}

async function expectIntact(store: Store, logs: readonly Log[]): Promise<void> {
  for (const { topic, partition, end } of logs) {
    const log = await store.openLog(topic, partition);
    expect([log.end, log.recovery.damaged]).toEqual([end, []]);
  }
}

test('the adaptive flush policy switches to direct flush and back, and loses nothing', async () => {
  const device = new Device();
  let segmentMs = 50;
  device.msOf = ({ operation, path, bytes }) => {
    if (operation === 'write') return bytes / 1000;
    return operation === 'sync' && path.endsWith('.log') ? segmentMs : 0;
  };
  const { store, afterPowerCut } = await open(device);
  const logs = await Promise.all([0, 1].map((partition) => store.openLog('t', partition)));
  const directBytesOf = async (rounds: number): Promise<number> => {
    const before = store.stats().journal.directBytes;
    for (let i = 0; i < rounds; i++)
      await Promise.all(logs.map((log) => log.append([{ value: Buffer.alloc(270_000) }])));
    return store.stats().journal.directBytes - before;
  };
  expect(await directBytesOf(1)).toBe(0);
  expect(await directBytesOf(6)).toBeGreaterThan(0);
  segmentMs = 50_000;
  await directBytesOf(3);
  expect(await directBytesOf(3)).toBe(0);
  await expectIntact(await afterPowerCut(), logs);
});

test.each([0, 3])('a log is created and written while a checkpoint waits for its fsync %i', async (skipped) => {
  for (const laterCheckpoints of [-1, 0, 2]) {
    const device = new Device();
    const { store, afterPowerCut } = await open(device);
    const old = await store.openLog('t', 0);
    await old.append([{ value: 'a' }]);
    let syncs = 0;
    device.holds = ({ operation }) => operation.startsWith('sync') && syncs++ === skipped;
    const checkpoint = store.checkpoint();
    while (device.held.length === 0) await turn();
    const created = await store.openLog('t', 1);
    // Enough for another journal file, so that a checkpoint could recycle the first.
    for (let i = 0; i < 3; i++) await created.append([{ value: Buffer.alloc(50_000) }]);
    if (laterCheckpoints >= 0) {
      device.held[0]!();
      await checkpoint;
    }
    for (let i = 0; i < laterCheckpoints; i++) await store.checkpoint();
    await expectIntact(await afterPowerCut(), [old, created]);
  }
});
