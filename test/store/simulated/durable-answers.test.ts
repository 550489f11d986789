/**
 * Data that a log reports as durable survives an immediate power cut that loses everything unsynced. The simulated disk completes
 * calls one by one, so a crash can come between any two.
 */
import { expect, test } from 'vitest';
import type { Log } from '../../../src/log/log.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { stampBatch } from '../../../src/record/record-batch.js';
import { Store } from '../../../src/store/partition-store.js';
import { TwinDisk } from '../../../torture/twin/twin-disk.js';
import { TwinFileSystem } from '../../../torture/twin/twin-file-system.js';
import { PromptScheduler, SteppedScheduler } from '../../../torture/twin/twin-schedulers.js';

const OPTIONS = { create: true, journalFileBytes: 256 * 1024, checkpointIntervalMs: 3_600_000 };
const STEPS_MAX = 1000;

class Machine {
  readonly #steps = new SteppedScheduler();
  readonly #disk = new TwinDisk(new TwinFileSystem(), { scheduler: this.#steps });

  /** Completes disk calls one by one until the condition holds. */
  async until(isSo: () => boolean): Promise<void> {
    for (let i = 0; i < STEPS_MAX; i++) {
      await new Promise((resolve) => setImmediate(resolve));
      if (isSo()) return;
      this.#steps.step();
    }
    expect.unreachable('it never came to that');
  }

  async log(): Promise<Log> {
    let log: Log | undefined;
    void open(this.#disk, 'first boot').then((opened) => {
      log = opened;
    });
    await this.until(() => log !== undefined);
    return log!;
  }

  /** Cuts the power, and returns the recovered log. */
  left(): Promise<Log> {
    const fileSystem = this.#disk.crash({ kind: 'power', choose: () => 0 });
    return open(new TwinDisk(fileSystem, { scheduler: new PromptScheduler() }), 'second boot');
  }
}

async function open(disk: TwinDisk, bootId: string): Promise<Log> {
  const store = await Store.open({ disk, path: '/twin', bootId }, OPTIONS);
  return store.openLog('events', 0, { replicated: true, topicId: 'a'.repeat(32) });
}

function append(log: Log, epoch: number): void {
  const builder = new BatchBuilder();
  builder.append(1, null, Buffer.from(`of epoch ${epoch}`));
  const bytes = Buffer.from(builder.finish());
  stampBatch(bytes, 0, log.end, epoch);
  log.appendReplicated(bytes, 0, bytes.length, epoch);
}

test('term and vote survive a power cut once they are reported as saved', async () => {
  const machine = new Machine();
  const log = await machine.log();
  let isSaved = false;
  log.saveHardState({ term: 7, vote: 2 }, () => {
    isSaved = true;
  });
  await machine.until(() => isSaved);
  expect((await machine.left()).hardState).toMatchObject({ term: 7, vote: 2 });
});

test.each([0, 1, 2, 3, 4, 5, 6])(
  'records that replaced others survive a power cut, when truncated %i calls after the first append',
  async (calls) => {
    const machine = new Machine();
    const log = await machine.log();
    append(log, 1);
    let count = 0;
    await machine.until(() => count++ === calls);
    log.truncate(0);
    append(log, 2);
    await machine.until(() => log.durable === 1);
    const { views } = (await machine.left()).viewsFrom(0, 1000, 'end');
    expect(views[0]?.toString()).toContain('of epoch 2');
  },
);

test('records survive a power cut after the journal has gone on beside a checkpoint that never reached the disk', async () => {
  const scheduler = new PromptScheduler();
  const disk = new TwinDisk(new TwinFileSystem(), { scheduler });
  const store = await Store.open({ disk, path: '/twin', bootId: 'first boot' }, OPTIONS);
  const log = await store.openLog('events', 0, {});
  async function fillJournalFiles(): Promise<void> {
    for (let i = 0; i < 100; i++) await log.append([{ value: Buffer.alloc(10_000, i) }]);
  }

  const complete = scheduler.complete.bind(scheduler);
  const stalled = new Promise((resolve) => {
    scheduler.complete = (call, task) => (call.path.includes('checkpoint') ? resolve(call) : complete(call, task));
  });
  await fillJournalFiles();
  store.checkpoint().catch(() => {});
  await stalled;
  await fillJournalFiles();

  const fileSystem = disk.crash({ kind: 'power', choose: () => 0 });
  const left = new TwinDisk(fileSystem, { scheduler: new PromptScheduler() });
  const reopened = await Store.open({ disk: left, path: '/twin', bootId: 'second boot' }, OPTIONS);
  expect((await reopened.openLog('events', 0, {})).end).toBe(200);
  await reopened.close();
});
