// After a crash, a replica with a relaxed flush mode either proves that it kept what it acknowledged, or abstains.
import { readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { systemEnvironment } from '../../../src/system/environment.js';
import { decodeCheckpoint, encodeCheckpoint } from '../../../src/journal/checkpoint.js';
import { IDLE_CHECK_MS } from '../../../src/log/partition/unsynced-tail.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { copyFiles, crashImage, powerCutImage, temporaryDirectory, volatileFileOf } from '../../log/crash-image.js';
import { Faults, openFailing } from '../../log/failing-disk.js';

const TERM = 3;
const VALUE_BYTES = 16 * 1024;
const STORE = { create: true, journalFileBytes: 2 ** 17, checkpointIntervalMs: 3_600_000, directMarkMaxMs: 10_000 };

/** Opens a replica with a saved term. Its idle checks run only when the test says so. */
async function replica(flush = 'none', options = {}, path = temporaryDirectory({ onDisk: false })) {
  const checks = [];
  const after = (ms, task) => (ms === IDLE_CHECK_MS ? { unref: () => checks.push(task) } : setTimeout(task, ms));
  const store = await openFailing(path, new Faults(), { ...STORE, ...options }, { ...systemEnvironment, after });
  onTestFinished(() => store.close());
  const log = await store.openLog('t', 0, { replicated: true, flush });
  if (log.hardState.term === 0) await new Promise((resolve) => log.saveHardState({ term: TERM, vote: 1 }, resolve));
  const append = () => {
    const builder = new BatchBuilder();
    builder.append(1, null, Buffer.alloc(VALUE_BYTES, 1));
    const batch = builder.finish();
    log.appendProduced(batch, 0, batch.length, TERM);
  };
  const acknowledge = async (count) => {
    for (let i = 0; i < count; i++) {
      append();
      await vi.waitFor(() => expect(flush === 'sync' ? log.durable : log.written).toBe(log.end), {
        interval: 1,
        timeout: 30_000,
      });
    }
  };
  const checkIdle = () => {
    for (const check of checks.splice(0)) check();
  };
  return { path, store, log, append, acknowledge, checkIdle };
}

async function recovered(image, flush = 'none') {
  const { log } = await replica(flush, {}, image);
  return { end: log.end, abstains: log.hardState.forgot === TERM, damaged: log.damaged.length > 0 };
}

function segmentOf(path) {
  return join(
    path,
    readdirSync(path).find((name) => name.startsWith('t-0.')),
    `${'0'.repeat(20)}.log`,
  );
}

function rewrite(file, change) {
  writeFileSync(file, change(readFileSync(file)));
}

const INSIDE_THIRD_BATCH = 2.5 * VALUE_BYTES;
const shorten = (image) => truncateSync(segmentOf(image), INSIDE_THIRD_BATCH);

describe('with four batches acknowledged, of which the first is synced', () => {
  async function killed() {
    const { path, acknowledge } = await replica();
    await acknowledge(4);
    return crashImage(path);
  }

  test('a replica that was killed without a power cut may vote', async () => {
    expect(await recovered(await killed())).toEqual({ end: 4, abstains: false, damaged: false });
  });

  test.each([
    ['is shortened', shorten, 2],
    ['is gone', (image) => rmSync(segmentOf(image)), 1],
    ['lost its unsynced pages in a remount', (image) => rewrite(segmentOf(image), (bytes) => bytes.fill(0)), 1],
    ['has a corrupted batch', (image) => rewrite(segmentOf(image), (bytes) => bytes.fill(7, 60_000, 60_001)), 3],
  ])('a replica abstains if its segment %s', async (_, damage, end) => {
    const image = await killed();
    damage(image);
    expect(await recovered(image)).toMatchObject({ end, abstains: true });
  });

  test('a replica abstains without the file that records its log tail, although nothing is missing and there was no reboot', async () => {
    const image = await killed();
    volatileFileOf(image).remove();
    expect(await recovered(image)).toMatchObject({ end: 4, abstains: true });
  });

  test('the log tail recorded by an earlier process is not trusted', async () => {
    const first = await killed();
    const stale = volatileFileOf(first).read();
    await (await replica('none', {}, first)).acknowledge(2);
    const image = copyFiles(first);
    const witness = volatileFileOf(image);
    witness.write(0, stale);
    witness.close();
    expect(await recovered(image)).toMatchObject({ end: 6, abstains: true });
  });

  test.each([
    ['abstains if its tail was lost', shorten, true],
    ['votes if nothing was lost', () => {}, false],
  ])('wherever the opening of a replica is interrupted, the replica %s', async (_, damage, abstains) => {
    const image = await killed();
    damage(image);
    const interrupted = [];
    const faults = new Faults();
    faults.onCall = (method) => {
      if (['truncateFile', 'syncFile', 'replaceFile', 'removeFiles'].includes(method))
        interrupted.push(crashImage(image));
    };
    const store = await openFailing(image, faults, STORE);
    faults.onCall = () => {};
    interrupted.push(crashImage(image));
    await store.close();
    expect(interrupted.length).toBeGreaterThan(4);
    for (const each of interrupted) expect(await recovered(each)).toMatchObject({ abstains });
  });

  test.each([
    ['votes after a kill', () => {}, false],
    ['abstains if its synced segment is gone', (image) => rmSync(segmentOf(image)), true],
  ])('a directory of release 0.1.0, which records no log tail, %s', async (_, damage, abstains) => {
    const { path, store, acknowledge } = await replica();
    await acknowledge(1);
    await store.checkpoint();
    await acknowledge(3);
    const image = copyFiles(path);
    rewrite(join(image, 'checkpoint'), (bytes) =>
      encodeCheckpoint({ ...decodeCheckpoint(bytes, ''), opening: undefined }),
    );
    damage(image);
    expect(await recovered(image)).toMatchObject({ abstains });
  });
});

test('under flush=sync, a directly flushed tail that is lost right after its acknowledgement is corruption', async () => {
  const { path, store, acknowledge } = await replica('sync', { directFlushBytes: 1024 });
  await acknowledge(4);
  expect(store.stats().journal.directFlushes).toBe(3);
  const image = copyFiles(path);
  shorten(image);
  expect(await recovered(image, 'sync')).toEqual({ end: 4, abstains: false, damaged: true });
});

describe('after a power cut', () => {
  const cut = (path) => recovered(powerCutImage(path, () => false));

  async function idle() {
    const running = await replica();
    await running.acknowledge(4);
    await running.log.flush();
    running.checkIdle();
    running.checkIdle();
    await running.log.flush();
    return running;
  }

  test('a replica that was idle and synced may vote', async () => {
    expect(await cut((await idle()).path)).toEqual({ end: 4, abstains: false, damaged: false });
  });

  test('a replica that has only taken part in an election since its last sync may vote', async () => {
    const { path, log } = await idle();
    log.appendControl(1000, Buffer.alloc(0), TERM);
    expect(log.written).toBe(4);
    await log.flush();
    expect(await cut(path)).toMatchObject({ end: 5, abstains: false });
  });

  test('a replica that was idle and not synced abstains', async () => {
    const { path, acknowledge, checkIdle } = await replica();
    await acknowledge(4);
    for (let i = 0; i < 3; i++) checkIdle();
    expect(await cut(path)).toMatchObject({ end: 1, abstains: true });
  });

  test('a replica that is busy again abstains, and acknowledges nothing before its busy state is durable', async () => {
    const { path, log, append, acknowledge } = await idle();
    append();
    expect([log.written, log.end]).toEqual([4, 5]);
    await acknowledge(1);
    append();
    expect(log.written).toBe(7);
    expect(await cut(path)).toMatchObject({ abstains: true });
  });

  test('a replica that was busy before a clean restart may vote', async () => {
    const { path, store, acknowledge } = await replica();
    await acknowledge(4);
    await store.close();
    expect(volatileFileOf(path).read()).toBeUndefined();
    await replica('none', {}, path);
    expect(await cut(path)).toMatchObject({ end: 4, abstains: false });
  });
});

test('a saved high watermark survives a crash without a checkpoint', async () => {
  const { path, store, log, acknowledge } = await replica('sync');
  await acknowledge(2);
  log.advanceHighWatermark(2);
  await log.saveHighWatermark();
  expect(store.stats().checkpoints).toBe(0);
  expect((await replica('sync', {}, copyFiles(path))).log.highWatermark).toBe(2);
});
