// A failed write or sync fails the store permanently, but the store recovers from a full disk by itself.
import { expect, test } from 'vitest';
import { Trace } from '../../src/disk/trace.js';
import { VarveError } from '../../src/errors/errors.js';
import { runMachine } from '../../src/machine/embedded-machine.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { openStore } from '../../src/store/store.js';
import { Table } from '../../src/table/main.js';
import { requireAddon } from '../requirements.js';
import { crashImage, temporaryDirectory } from '../log/crash-image.js';
import { Faults, openFailing } from '../log/failing-disk.js';

const MIB = 1024 * 1024;
const OPTIONS = { create: true, journalFileBytes: MIB, journalMaxBytes: 4 * MIB, checkpointIntervalMs: 3_600_000 };

test('after a failed sync pending and later appends fail, reads go on, and nothing acknowledged is lost', async () => {
  const path = temporaryDirectory({ onDisk: false });
  const faults = new Faults();
  const store = await openFailing(path, faults, OPTIONS);
  const log = await store.openLog('t', 0);
  await log.append([{ value: 'kept' }]);
  const reported: Error[] = [];
  store.onFailure = (error) => reported.push(error);
  const pending = log.append([{ value: 'unknown' }]);
  const refused = expect(pending).rejects.toMatchObject({ code: 'DISK_FAILED' });
  faults.failJournal('fdatasync: input/output error');
  await refused;
  expect(store.failed).toMatchObject({ code: 'DISK_FAILED', message: expect.stringContaining('input/output error') });
  expect(reported).toEqual([store.failed]);
  await expect(log.append([{ value: 'later' }])).rejects.toBe(store.failed);
  await expect(log.whenWritable()).rejects.toBe(store.failed);
  expect(() => log.saveHardState({ term: 1, vote: 1 }, () => {})).toThrow(store.failed);
  expect(() => log.truncate(0)).toThrow(store.failed);
  await expect(store.openLog('t', 1)).rejects.toBe(store.failed);
  expect((await log.read(0)).records.map((record) => String(record.value))).toEqual(['kept']);
  await expect(store.close()).rejects.toBe(store.failed);

  const again = await openStore(path, OPTIONS);
  const found = await again.openLog('t', 0);
  expect(found.recovery.clean).toBe(false);
  expect(String((await found.read(0)).records[0]!.value)).toBe('kept');
  await again.close();
});

test('a command that is being fsynced when a checkpoint fails the store is rejected, and does not wait for ever', async () => {
  const faults = new Faults();
  const store = await openFailing(temporaryDirectory({ onDisk: false }), faults, OPTIONS);
  const log = await store.openLog('t', 0);
  const machine = runMachine(log, { apply: () => null });
  await machine.submit('first');
  let outcome: Promise<unknown> | undefined;
  const { appendProduced } = log;
  // The checkpoint fails right after the append, and so before the journal's thread can report it.
  const isAppended = new Promise<void>((resolve) => {
    log.appendProduced = (...given) => {
      resolve();
      return appendProduced.apply(log, given);
    };
  });
  faults.onCall = (_, path) => {
    if (!`${path}`.startsWith('checkpoint')) return undefined;
    outcome ??= machine.submit('second').catch(({ code }) => code);
    return isAppended.then(() => Promise.reject(new VarveError('DISK_FAILED', 'made to fail')));
  };
  await expect(store.checkpoint()).rejects.toMatchObject({ code: 'DISK_FAILED' });
  expect(await outcome).toBe('OUTCOME_UNKNOWN');
  await store.close().catch(() => {});
});

test('a local table reports a failure that its checkpoint has met', async () => {
  requireAddon();
  const [directory, trace] = [temporaryDirectory({ onDisk: false }), new Trace()];
  const table = new Table({ directory, store: { trace, checkpointIntervalMs: 5 } });
  await table.open();
  trace.fail({ error: 'EIO', call: 1, repeat: true, kinds: ['write'], path: 'checkpoint' });
  await expect.poll(() => table.put('a', 'b').catch(({ code }) => code)).toBe('DISK_FAILED');
  for (const call of [() => table.put('a', 'c'), () => table.del('a'), () => table.clear()])
    await expect(call()).rejects.toMatchObject({ code: 'DISK_FAILED' });
  await table.close().catch(() => {});
});

test('an append without space for a new segment is refused without effect, and succeeds when space returns', async () => {
  const faults = new Faults();
  const store = await openFailing(temporaryDirectory({ onDisk: false }), faults, { ...OPTIONS, reserveBytes: 0 });
  const log = await store.openLog('t', 0, { segmentBytes: MIB });
  for (let i = 0; i < 10; i++) await log.append([{ value: 'x'.repeat(100_000) }]);
  faults.fail('createSegment', '.log', 'DISK_FULL');
  await expect(log.append([{ value: 'x'.repeat(100_000) }])).rejects.toMatchObject({
    code: 'DISK_FULL',
    retriable: true,
  });
  expect([log.end, store.failed]).toEqual([10, undefined]);
  // A truncation needs a new segment as well.
  const builder = new BatchBuilder();
  builder.append(1, null, 'y');
  const batch = builder.finish();
  faults.heal();
  log.appendProduced(batch, 0, batch.length, 0);
  faults.fail('createSegment', '.log', 'DISK_FULL');
  const { generation, end } = log;
  expect(() => log.truncate(10)).toThrow(expect.objectContaining({ code: 'DISK_FULL' }));
  expect([log.generation, log.end]).toEqual([generation, end]);
  faults.heal();
  expect((await log.append([{ value: 'z' }])).baseOffset).toBe(11);
  await store.close();
});

test('a checkpoint that runs out of space is retried later, and no data is at risk meanwhile', async () => {
  const path = temporaryDirectory({ onDisk: false });
  const faults = new Faults();
  const store = await openFailing(path, faults, OPTIONS);
  const log = await store.openLog('t', 0, { segmentBytes: MIB });
  for (let i = 0; i < 12; i++) await log.append([{ value: 'x'.repeat(100_000) }]);
  faults.fail('replaceFiles', '.index', 'DISK_FULL');
  await store.checkpoint();
  expect([store.failed, store.stats().checkpoints]).toEqual([undefined, 0]);
  const image = crashImage(path);
  faults.heal();
  await store.checkpoint();
  expect(store.stats().checkpoints).toBe(1);
  await store.close();

  const again = await openStore(image, OPTIONS);
  expect((await again.openLog('t', 0)).end).toBe(12);
  await again.close();
});

test('a disk failure in a checkpoint fails the store permanently', async () => {
  const faults = new Faults();
  const store = await openFailing(temporaryDirectory({ onDisk: false }), faults, OPTIONS);
  const log = await store.openLog('t', 0);
  await log.append([{ value: 'x' }]);
  faults.fail('replaceFile', 'checkpoint', 'DISK_FAILED');
  await expect(store.checkpoint()).rejects.toMatchObject({ code: 'DISK_FAILED' });
  await expect(log.append([{ value: 'y' }])).rejects.toMatchObject({ code: 'DISK_FAILED' });
  await store.close();
});

test('a store that cannot open unlocks the directory', async () => {
  const path = temporaryDirectory({ onDisk: false });
  await (await openStore(path, OPTIONS)).close();
  const faults = new Faults();
  faults.fail('replaceFile', 'checkpoint', 'DISK_FAILED');
  await expect(openFailing(path, faults, OPTIONS)).rejects.toMatchObject({ code: 'DISK_FAILED' });
  await (await openStore(path, OPTIONS)).close();
});
