// Sealing computes the correct seal without reading the segment back, which would stall writers.
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { inspectDirectory } from '../../../src/inspect/inspect-directory.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { stampBatch } from '../../../src/record/record-batch.js';
import { Segment } from '../../../src/segment/segment.js';
import { openStore } from '../../../src/store/store.js';
import { sized } from '../../size.js';
import { crashImage, editSealMarks, temporaryDirectory } from '../crash-image.js';
import { replicateRecords } from '../replicated-records.js';

const MIB = 2 ** 20;
const VALUE = 'x'.repeat(MIB / 4);

async function open(path) {
  const store = await openStore(path, {
    create: true,
    journalFileBytes: MIB,
    reserveBytes: 0,
    checkpointIntervalMs: 3_600_000,
  });
  onTestFinished(() => store.close());
  return { path, store, log: await store.openLog('t', 0, { segmentBytes: 10 * MIB, replicated: true }) };
}

async function appendTo(log, end) {
  const builder = new BatchBuilder();
  builder.append(1, null, VALUE);
  const batch = builder.finish();
  while (log.end < end) {
    stampBatch(batch, 0, log.end, 1);
    log.appendReplicated(batch, 0, batch.length, 1);
  }
  await log.flush();
}

/** Writes 36 of the 39 batches that fit in the first segment. A checkpoint covers 20 of them. */
async function nearlyFull() {
  const replica = await open(temporaryDirectory());
  await appendTo(replica.log, 20);
  await replica.store.checkpoint();
  await appendTo(replica.log, 36);
  return replica;
}

/** Seals the first segment and verifies the seal. @returns the number of batches that sealing read */
async function seal({ store, log }) {
  const read = vi.spyOn(Segment.prototype, 'batchAt');
  onTestFinished(() => read.mockRestore());
  await store.checkpoint();
  const count = read.mock.contexts.filter((segment) => segment === log.segments.list.all[0]).length;
  expect(log.segments.list.all[0].sealed).toBe(true);
  expect(await log.verify()).toMatchObject({ segments: 1, damaged: [], resealed: [] });
  return count;
}

const restart = ({ store, path }) => store.close().then(() => open(path));
const crash = ({ path }) => open(crashImage(path));
const HISTORIES = [
  ['no restart', (replica) => replica],
  ['a restart', restart],
  ['a crash', crash],
  ['a crash and a restart', (replica) => crash(replica).then(restart)],
];

test.for(sized([HISTORIES[0], HISTORIES[3]], HISTORIES))(
  'sealing a segment that rolled after %s reads nothing',
  async ([, history]) => {
    const replica = await history(await nearlyFull());
    await appendTo(replica.log, 41);
    expect(await seal(replica)).toBe(0);
  },
);

test.for(sized([HISTORIES[1], HISTORIES[2]], HISTORIES))(
  'sealing after %s and a truncation reads from the last 4 MiB boundary',
  async ([, history]) => {
    const replica = await history(await nearlyFull());
    replica.log.truncate(19);
    expect(await seal(replica)).toBe(3);
  },
);

test('a segment that rolled just before a crash is read only by recovery, and not again for its seal', async () => {
  const replica = await nearlyFull();
  await appendTo(replica.log, 41);
  expect(await seal(await crash(replica))).toBe(0);
});

test('a segment file that was replaced after a crash fails verification, since recovery resumes the seal checksum from the checkpoint', async () => {
  const [own, other] = [await open(temporaryDirectory()), await open(temporaryDirectory())];
  await appendTo(own.log, 1);
  replicateRecords(other.log, VALUE.toUpperCase());
  await Promise.all([own.store.checkpoint(), other.store.checkpoint()]);
  const image = crashImage(own.path);
  copyFileSync(join(other.path, other.log.segments.list.active.path), join(image, own.log.segments.list.active.path));
  const { store, log } = await open(image);
  await appendTo(log, 41);
  await store.checkpoint();
  expect((await log.verify()).damaged).toMatchObject([{ reason: expect.stringContaining('do not match the seal') }]);
});

test('inspection does not report a seal from before a truncation as corruption', async () => {
  const { path, store, log } = await nearlyFull();
  await appendTo(log, 41);
  await store.checkpoint();
  log.truncate(21);
  await log.flush();
  const { partitions, findings } = await inspectDirectory(crashImage(path), { verify: true });
  expect(partitions[0].segments[0]).toMatchObject({ end: 21, verified: true, seal: 'none' });
  expect(findings.filter(({ severity }) => severity === 'damage')).toEqual([]);
});

test.for([
  ['no marks, as in earlier releases', () => undefined],
  ['marks that end too early', (marks) => marks.slice(0, -1)],
])('a segment whose checkpoint has %s is read once to compute its seal', async ([, edit]) => {
  const { store, path } = await nearlyFull();
  await store.close();
  editSealMarks(path, edit);
  const replica = await open(path);
  await appendTo(replica.log, 41);
  expect(await seal(replica)).toBe(39);
});
