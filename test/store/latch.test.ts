// After any failed sync (journal, spare files, segments, checkpoint, indexes, directories), no other sync is attempted.
// The kernel marks pages clean after a failed sync, so the next one would falsely report success. Each thread checks
// for a failure before each sync.
import { beforeEach, expect, test } from 'vitest';
import { Trace, type TraceEvent } from '../../src/disk/trace.js';
import { VarveError } from '../../src/errors/errors.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { openStore, type Store } from '../../src/store/store.js';
import { temporaryDirectory } from '../log/crash-image.js';
import { requireAddon } from '../requirements.js';

beforeEach(requireAddon);

const MIB = 1024 * 1024;
/** A segment holds five of these, and a journal file two. */
const VALUE = Buffer.alloc(180_000, 'x');
const OPTIONS = {
  create: true,
  journalFileBytes: 512 * 1024,
  journalMaxBytes: MIB,
  // Without direct flush, the journal fills and rolls.
  directFlushBytes: 0,
  checkpointIntervalMs: 3_600_000,
};

/** The workload: journal and segment rolls, a truncation, checkpoints, a deletion, a log close and a clean close. */
async function work(store: Store): Promise<void> {
  const log = await store.openLog('t', 0, { segmentBytes: MIB });
  for (let i = 0; i < 3; i++) {
    await Promise.all(Array.from({ length: 2 }, () => log.append([{ value: VALUE }])));
  }
  await store.checkpoint();
  await log.deleteBefore(5);
  const other = await store.openLog('t', 1, { replicated: true });
  const builder = new BatchBuilder();
  for (let i = 0; i < 3; i++) {
    builder.append(1, null, 'y');
    const batch = builder.finish();
    other.appendProduced(batch, 0, batch.length, 1);
  }
  other.truncate(1);
  await other.flush();
  await store.checkpoint();
  await other.close();
  await log.append([{ value: 'z' }]);
}

const KINDS = ['journal/N.wal', 'journal', 't-0/N.log', 't-0/N.index.tmp', 't-0', 'checkpoint.tmp', ''] as const;
const PASSES_MAX = 12;

/**
 * Lists syncs whose thread skipped the failure check, and any further sync of the failed file. A sync of another file just after
 * the failure may have passed the check, and its result is still valid.
 */
function wrongSyncs(events: readonly TraceEvent[]): string[] {
  const fault = events.findIndex(({ kind }) => kind === 'fault');
  const failed = events[fault]!.path;
  return events.flatMap(({ kind, path, asked, directory }, i) =>
    kind === 'sync-begin' && (!asked || (i > fault && path === failed && !directory)) ? [path] : [],
  );
}

/** Fails each sync of the workload in turn, and adds the kind of its file to `failed`. */
async function failEachSync(failed: Set<string>, isDone: () => boolean): Promise<void> {
  for (let call = 1; !isDone(); call++) {
    const trace = new Trace();
    const store = await openStore(temporaryDirectory({ onDisk: false }), { ...OPTIONS, trace });
    trace.fail({ error: 'EIO', call, kinds: ['sync-begin'] });
    const outcome = await work(store)
      .then(() => store.close())
      .catch((error: unknown) => error);
    const events = trace.take();
    if (trace.injected === 0) {
      expect(outcome).toBe(undefined);
      return;
    }
    const { path } = events.find(({ kind }) => kind === 'fault')!;
    failed.add(path.replace(/\d{20}/, 'N').replace(/\.[0-9a-f]{32}/, ''));
    expect(outcome, path).toBeInstanceOf(VarveError);
    expect(outcome, path).toMatchObject({ code: 'DISK_FAILED' });
    await store.close().catch(() => {});
    const kinds = events.map(({ kind }) => kind);
    expect(kinds.indexOf('latch')).toBeGreaterThan(kinds.indexOf('fault'));
    expect(wrongSyncs([...events, ...trace.take()]), `sync ${call}, of ${path}`).toEqual([]);
  }
}

test('no sync follows a failed one, whichever sync of a workload fails', { timeout: 600_000 }, async () => {
  // Which sync is the Nth depends on how syncs are shared, so one pass may miss a rare kind.
  const failed = new Set<string>();
  const hasAll = () => KINDS.every((path) => failed.has(path));
  for (let pass = 0; pass < PASSES_MAX; pass++) await failEachSync(failed, () => pass > 0 && hasAll());
  expect([...failed]).toEqual(expect.arrayContaining([...KINDS]));
});

test('a failed sync while the journal prepares its next file fails the store at once', async () => {
  const trace = new Trace();
  const store = await openStore(temporaryDirectory(), { ...OPTIONS, trace });
  const failure = new Promise<Error>((resolve) => {
    store.onFailure = resolve;
  });
  const log = await store.openLog('t', 0);
  trace.fail({ error: 'EIO', call: 1, kinds: ['sync-begin'], path: '00000000000000000002.wal' });
  // The append's own sync, of another file, may finish before the failure or never start.
  const appended = await log.append([{ value: VALUE }]).catch((error: unknown) => error);
  if (appended instanceof Error) expect(appended).toMatchObject({ code: 'DISK_FAILED' });
  expect(await failure).toMatchObject({
    code: 'DISK_FAILED',
    message: expect.stringContaining('00000000000000000002.wal'),
  });
  await expect(log.append([{ value: 'y' }])).rejects.toMatchObject({ code: 'DISK_FAILED' });
  await store.close().catch(() => {});
});
