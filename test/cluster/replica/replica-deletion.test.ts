import { expect, onTestFinished, test, vi } from 'vitest';
import { ReplicaDeletion } from '../../../src/cluster/replica/replica-deletion.js';
import { encodeLogStart } from '../../../src/cluster/wire/control-batches.js';
import { ControlKind, encodeControlBatch } from '../../../src/record/control-batch.js';
import { openStore } from '../../../src/store/store.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { batchOf } from '../harness.js';

test('retention deletes expired records, and then leaves an idle log alone', async () => {
  vi.useFakeTimers({ toFake: ['Date'] });
  onTestFinished(() => void vi.useRealTimers());
  const store = await openStore(temporaryDirectory(), { create: true, journalFileBytes: 2 ** 20 });
  onTestFinished(() => store.close());
  const log = await store.openLog('t', 0, { replicated: true, retentionMs: 1000 });
  const deletion = new ReplicaDeletion(log, 't-0', () => {}, expect.unreachable);

  /** Commits and applies retention as a leader does, for several retention periods. */
  async function idle(): Promise<number[]> {
    for (let i = 0; i < 4; i++) {
      await log.flush();
      log.advanceHighWatermark(log.end);
      vi.setSystemTime(Date.now() + 10_000);
      await store.checkpoint();
      const point = deletion.retentionPoint(log.options.retentionMs);
      if (point === log.start) continue;
      const done = deletion.append(point, 1, false);
      deletion.apply(log.end);
      deletion.complete(log.end);
      await done;
    }
    return [log.start, log.end];
  }
  const elect = () => log.appendControl(ControlKind.LeaderChange, Buffer.alloc(0), 1);
  const produce = (batch = batchOf('a')) => log.appendProduced(batch, 0, batch.length, 1);

  elect();
  expect(await idle()).toEqual([0, 1]);
  produce();
  expect(await idle()).toEqual([2, 3]);
  // Control batches from elections do not accumulate in an idle log.
  elect();
  expect(await idle()).toEqual([4, 5]);

  // Retention also deletes a record that is the only batch in the log.
  await log.deleteBefore(5);
  produce();
  expect(await idle()).toEqual([6, 7]);
});

test('a follower deletes its active segment when the leader deletes all of it', async () => {
  const store = await openStore(temporaryDirectory(), { create: true, journalFileBytes: 2 ** 20 });
  onTestFinished(() => store.close());
  const log = await store.openLog('t', 0, { replicated: true });
  const records = batchOf('a');
  log.appendProduced(records, 0, records.length, 1);
  const control = encodeControlBatch(ControlKind.LogStart, encodeLogStart(1), 1, 1, Date.now());
  log.appendReplicated(control, 0, control.length, 1);
  await log.flush();
  log.advanceHighWatermark(2);
  await log.deleteBefore(1);
  expect(log.physicalStart).toBe(1);
});
