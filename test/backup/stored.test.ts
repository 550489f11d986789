// Incremental backups in an object store, and pruning them.
import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { Prng } from '../../harness/prng.js';
import type { BackupTarget, LogSink } from '../../src/backup/backup-target.js';
import { pruneBackups } from '../../src/backup/prune-backups.js';
import { storeTarget } from '../../src/backup/store-target.js';
import { chunkKeysOf, findBackup, listBackups, MANIFESTS, RUNNING } from '../../src/backup/stored-backups.js';
import { systemEnvironment } from '../../src/system/environment.js';
import { BatchBuilder, createBackup, type ObjectStore, restoreBackup, verifyBackup } from '../../src/main.js';
import { FileStore } from '../../src/objects/file-store.js';
import { bodyOf } from '../../src/objects/object-store.js';
import { TwinObjectStore } from '../../torture/twin/twin-object-store.js';
import { varve } from '../cli/varve.js';
import { type TestCluster, until } from '../cluster/harness.js';
import { keysOf } from '../objects/store-contract.js';
import { seedsOf, sized } from '../size.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { adminOf, brokersOf, consume, produce } from './clients.js';
import { smallCluster } from './small-cluster.js';

const KIB = 1024;

function newStore() {
  const root = temporaryDirectory();
  const store = new FileStore(root);
  const backUp = (cluster: TestCluster) =>
    createBackup({ brokers: brokersOf(...cluster.nodes), directory: store.location });
  return { root, store, url: store.location, backUp };
}

function fill(cluster: TestCluster, count: number, bytes: number, topic = 'events') {
  const records = Array.from({ length: count }, () => ({ topic, value: randomBytes(bytes / 2).toString('hex') }));
  return produce(cluster.node(1), records);
}

async function restored(url: string, topic: string, options = {}) {
  const dataDirectory = join(temporaryDirectory(), 'data');
  await restoreBackup({ directory: url, dataDirectory, clusterId: 'restored', ...options });
  const cluster = await smallCluster(1, () => ({ clusterId: 'restored', topics: [], dataDirectory }));
  return consume(cluster.node(1), topic);
}

test('an incremental backup uploads only new data, and every backup restores unchanged after retention and pruning', async () => {
  const { store, url, backUp } = newStore();
  const cluster = await smallCluster(1);
  const admin = adminOf(...cluster.nodes);
  await admin.createTopic('dense', { offsets: 'dense' });
  const count = sized(4, 20);
  await fill(cluster, count, 512 * KIB, 'dense');
  const first = await backUp(cluster);
  const atFirst = await consume(cluster.node(1), 'dense');
  // A second chunk, which the next backup compares in order to inherit the first.
  await fill(cluster, 2, 512 * KIB, 'dense');
  const between = await backUp(cluster);
  await fill(cluster, 1, 100 * KIB, 'dense');
  await admin.deleteRecords('dense', 0, 3);
  const second = await backUp(cluster);

  expect(first.uploadedBytes).toBeGreaterThan(count * 512 * KIB);
  expect(second.uploadedBytes).toBeLessThan(110 * KIB);
  expect(await verifyBackup(url)).toEqual(second);
  expect(await restored(url, 'dense', { backup: first.id })).toEqual(atFirst);
  expect((await pruneBackups(store, 1)).deleted.sort()).toEqual([first.id, between.id]);
  const atSecond = await consume(cluster.node(1), 'dense');
  expect(atSecond).toHaveLength(count);
  expect(await restored(url, 'dense')).toEqual(atSecond);

  await admin.deleteRecords('dense', 0, count + 3);
  await backUp(cluster);
  expect((await pruneBackups(store, 1)).freedBytes).toBeGreaterThan((count + 2) * 512 * KIB);
  // Logs with identical bytes share a chunk, such as two that hold only a leader change from the same millisecond.
  const needed = new Set(chunkKeysOf(await findBackup(store, undefined)));
  expect(await keysOf(store, 'backups/chunks/')).toEqual([...needed].sort());
});

test('a new cluster with the same cluster and topic names reuses no data from the backups of the old one', async () => {
  const { url, backUp } = newStore();
  const old = await smallCluster(1);
  for (const _ of [1, 2]) await fill(old, 3, 400 * KIB).then(() => backUp(old));
  const anew = await smallCluster(1);
  for (const count of [3, 3, 1]) await fill(anew, count, 400 * KIB);
  const { id } = await backUp(anew);
  expect(await restored(url, 'events', { backup: id })).toEqual(await consume(anew.node(1), 'events'));
});

test('after a node has come back empty, a restore asks which backup is meant, and verify takes the newest', async () => {
  const { url, backUp } = newStore();
  const [lost, empty] = [await smallCluster(1), await smallCluster(1)];
  await fill(lost, 1, KIB);
  const [full, newest] = [await backUp(lost), await backUp(empty)];
  const choices = new RegExp(`--backup: ${newest.id} .*, ${full.id} `);
  await expect(restored(url, 'events')).rejects.toThrow(choices);
  const topics = await varve('backup', 'restore-topics', url, '--broker', empty.brokers[0]);
  expect(topics).toMatchObject({ code: 1, stderr: expect.stringMatching(choices) });
  expect(await verifyBackup(url)).toEqual(newest);
  expect(await restored(url, 'events', { backup: full.id })).toHaveLength(1);
});

test('pruning keeps the last backup of a lost cluster until it is named', async () => {
  const { url, backUp } = newStore();
  const ids: string[] = [];
  for (const count of [1, 3]) {
    const cluster = await smallCluster(1);
    // The second cluster's logs are longer, so only its identity or its contents give it away.
    for (let i = 0; i < count; i++) await fill(cluster, 1, KIB);
    for (const _ of [1, 2]) {
      const { id, clusterIdentity } = await backUp(cluster);
      expect(clusterIdentity).toBeDefined();
      ids.push(id);
    }
  }
  const prune = (...flags: string[]) => varve('backup', 'prune', url, '--keep', '1', '--json', ...flags);
  expect((await prune('--delete', 'x')).stderr).toContain('no complete backup "x"');
  const { stdout, stderr } = await prune();
  expect(JSON.parse(stdout)).toMatchObject({ deleted: [ids[0], ids[2]], spared: [ids[1]] });
  expect(stderr).toContain(`--delete ${ids[1]}`);
  await verifyBackup(url, { backup: ids[1] });
  expect(JSON.parse((await prune('--delete', ids[1])).stdout)).toMatchObject({ deleted: [ids[1]], spared: [] });
  await verifyBackup(url);
});

test('a corrupted or missing chunk is reported, and the next backup replaces a missing one', async () => {
  const { root, store, url, backUp } = newStore();
  const cluster = await smallCluster(1);
  for (const _ of [1, 2]) await fill(cluster, 3, 400 * KIB).then(() => backUp(cluster));
  const { logs, chunks } = await findBackup(store, undefined);
  const [{ backup, sha256 }] = chunks[`${logs.find(({ topic }) => topic === 'events')!.topicId}-0.batches`];
  const path = join(root, 'backups/chunks', backup, sha256);
  // Corrupt the first batch's leader epoch, which its CRC does not cover.
  writeFileSync(path, readFileSync(path).fill(7, 15, 16));
  await expect(verifyBackup(url)).rejects.toThrow(/\(events-0\) is corrupted: its SHA-256/);
  rmSync(path);
  await expect(restored(url, 'events')).rejects.toThrow('(events-0) is missing');
  expect((await backUp(cluster)).uploadedBytes).toBeLessThan(1300 * KIB);
  await verifyBackup(url);
});

test('an unreadable partition makes a backup incomplete, and that backup displaces no complete one', async () => {
  const { store, url, backUp } = newStore();
  const objects = temporaryDirectory();
  const cluster = await smallCluster(1, { objectStore: new FileStore(objects) });
  await fill(cluster, 2, KIB);
  const complete = await backUp(cluster);
  await adminOf(...cluster.nodes).createTopic('logs', { localRetentionBytes: 0, segmentMs: 1 });
  const [last] = await fill(cluster, 1, KIB, 'logs');
  const { log } = cluster.node(1).replica('logs', 0);
  await until('the record has left the disk', () => {
    log.reconfigure(log.options);
    return log.start > last;
  });
  for (const name of readdirSync(objects, { recursive: true, encoding: 'utf8' })) {
    const path = join(objects, name);
    if (name.endsWith('.segment')) writeFileSync(path, readFileSync(path).fill(7, 0, 9));
  }
  await fill(cluster, 1, KIB);
  for (const _ of [1, 2]) await expect(backUp(cluster)).rejects.toThrow(/incomplete: .* of logs-0 \(.*\.segment/);

  const [, first, second] = await listBackups(store);
  expect([first.state, second.state]).toEqual(['incomplete', 'incomplete']);
  expect((await pruneBackups(store, 1)).deleted).toEqual([first.id]);
  expect(await verifyBackup(url)).toEqual(complete);
  await expect(verifyBackup(url, { backup: second.id })).rejects.toThrow('the backup is incomplete');
  expect(await restored(url, 'events', { backup: second.id })).toEqual(await consume(cluster.node(1), 'events'));
  const { logs } = await findBackup(store, second.id);
  expect(logs.find(({ topic }) => topic === 'logs')!.start).toBeGreaterThan(last);
});

test('a backup of chosen topics restores only those, and displaces no backup of all topics', async () => {
  const { store, url, backUp } = newStore();
  const cluster = await smallCluster(1);
  await adminOf(...cluster.nodes).createTopic('orders');
  await Promise.all([fill(cluster, 1, 100 * KIB), fill(cluster, 2, KIB, 'orders')]);
  const whole = await backUp(cluster);
  const options = { brokers: brokersOf(...cluster.nodes), directory: url };
  await expect(createBackup({ ...options, topics: ['order'] })).rejects.toThrow('"order": it does not exist');
  const { id } = await createBackup({ ...options, topics: ['orders'] });
  expect((await pruneBackups(store, 1)).deleted).toEqual([]);
  expect(await verifyBackup(url)).toEqual(whole);
  expect(await restored(url, 'orders', { backup: id })).toEqual(await consume(cluster.node(1), 'orders'));
  await expect(restored(url, 'events', { backup: id })).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
  expect((await backUp(cluster)).uploadedBytes).toBeLessThan(10 * KIB);
  expect((await pruneBackups(store, 1)).deleted).toEqual([whole.id, id]);
});

test('a backup retries a failed upload, and an aborted backup leaves no objects after pruning', async () => {
  const { store, url, backUp } = newStore();
  const cluster = await smallCluster(1);
  await fill(cluster, 1, KIB);
  const abort = new AbortController();
  const options = { brokers: brokersOf(...cluster.nodes), directory: url, signal: abort.signal };
  await expect(createBackup({ ...options, onProgress: () => abort.abort() })).rejects.toThrow('aborted');
  await pruneBackups(store, 1);
  expect(await keysOf(store)).toEqual([]);

  const { put } = FileStore.prototype;
  const failed = new Set<string>();
  const down = new TwinObjectStore(systemEnvironment);
  down.outage = 'SlowDown';
  const spy = vi.spyOn(FileStore.prototype, 'put').mockImplementation(function (key, ...rest) {
    if (key.includes('running') || failed.has(key)) return put.call(this, key, ...rest);
    failed.add(key);
    return down.put(key, ...rest);
  });
  onTestFinished(() => spy.mockRestore());
  expect(await backUp(cluster)).toEqual(await verifyBackup(url));
  expect(failed.size).toBeGreaterThan(2);
});

test('the backup commands create, list, verify and prune backups, and ask for the cluster if it is ambiguous', async () => {
  const { root, url } = newStore();
  const [a, b] = [await smallCluster(1), await smallCluster(1, () => ({ clusterId: 'other' }))];
  expect((await varve('backup', 'list', url)).stdout).toBe('no backups\n');
  expect((await varve('backup', 'verify', url)).stderr).toContain('has no complete backup');
  for (const cluster of [b, a, a]) {
    const { stdout } = await varve('backup', 'create', url, '--broker', brokersOf(...cluster.nodes)[0]);
    expect(stdout).toMatch(/^created backup \d{8}T\d{9}Z-\w{4} of cluster .* uploaded\n$/);
  }
  expect((await varve('backup', 'verify', url)).stderr).toContain('several clusters');
  expect((await varve('backup', 'verify', root)).stderr).toContain('name it with file://');
  expect((await varve('backup', 'verify', url, '--backup', '../x')).stderr).toContain('no complete backup "../x"');
  expect((await varve('backup', 'prune', url, '--keep', '0')).code).toBe(2);
  expect((await varve('backup', 'prune', url, '--keep', '1')).stdout).toMatch(/^deleted 1 backup,/);
  const left = JSON.parse((await varve('backup', 'list', url, '--json')).stdout);
  expect(left.map(({ clusterId }) => clusterId)).toEqual(['other', 'test']);
  expect((await varve('backup', 'verify', url, '--backup', left[0].id)).stdout).toContain('of cluster "other"');

  writeFileSync(join(root, `backups/manifests/${left[0].id}.json`), '{}');
  expect((await varve('backup', 'list', url)).stdout).toContain(`${left[0].id}  unreadable`);
  expect((await varve('backup', 'prune', url, '--keep', '1')).stderr).toContain('cannot tell which chunks are needed');
});

describe('without a cluster', () => {
  const LOG = { topic: 't', topicId: 'a'.repeat(32), partition: 0, start: 0, hiddenBelow: 0 };

  function batchAt(offset: number, bytes: number): Buffer {
    const builder = new BatchBuilder();
    builder.append(0, null, Buffer.alloc(bytes));
    const batch = builder.finish();
    batch.writeBigInt64BE(BigInt(offset));
    return batch;
  }

  /** Backs up one log. @returns the result, with the offset from which the log was read */
  async function backUp(store: ObjectStore, batches: Buffer[], compacted: string[] = []) {
    return copyTo(await storeTarget(store, 'c', new Set(compacted), undefined), batches);
  }

  async function copyTo(target: BackupTarget, batches: Buffer[]) {
    const sink: LogSink = target.sinkOf(LOG);
    const from = sink.begin(0, batches.length);
    expect(await sink.append(Buffer.concat(batches.slice(from)), true)).toBe(true);
    await sink.sync();
    const logs = [{ ...LOG, end: batches.length, ...sink.summary }];
    const { id, uploadedBytes } = await target.finish({ clusterId: 'c', startedAt: '', finishedAt: '', logs });
    return { id, uploadedBytes, from };
  }

  // Each backup gets a later id than the one before.
  beforeEach(() => {
    let now = Date.now();
    const spy = vi.spyOn(Date, 'now').mockImplementation(() => ++now);
    return () => spy.mockRestore();
  });

  test('an incremental backup rereads only the end of a log, unless the log is or was compacted', async () => {
    const store = new TwinObjectStore(systemEnvironment);
    const batches = [0, 1, 2].map((offset) => batchAt(offset, KIB * KIB));
    for (const count of [1, 2, 3]) await backUp(store, batches.slice(0, count));
    expect(await backUp(store, batches)).toMatchObject({ from: 2, uploadedBytes: 0 });
    expect(await backUp(store, batches, [LOG.topicId])).toMatchObject({ from: 0, uploadedBytes: 0 });
    const sink = (await storeTarget(store, 'c', new Set(), undefined)).sinkOf(LOG);
    expect(await sink.append(batches[sink.begin(0, 3)], false)).toBe(false);
  });

  test('a log is cut into chunks of at most 8 MiB', async () => {
    const store = new TwinObjectStore(systemEnvironment);
    await backUp(
      store,
      Array.from({ length: 9 }, (_, offset) => batchAt(offset, 1000 * KIB)),
    );
    const [chunks] = Object.values((await findBackup(store, undefined)).chunks);
    expect(chunks.map(({ start, end }) => `${start}-${end}`)).toEqual(['0-8', '8-9']);
  });

  test.each(['was killed', 'failed'])('a backup reuses the chunks of one that %s', async (end) => {
    const store = new TwinObjectStore(systemEnvironment);
    const batches = Array.from({ length: 9 }, (_, offset) => batchAt(offset, 1000 * KIB));
    const interrupted = await storeTarget(store, 'c', new Set(), undefined);
    const sink = interrupted.sinkOf(LOG);
    await sink.append(Buffer.concat(batches.slice(sink.begin(0, 9))), true);
    await sink.pause();
    if (end === 'failed') await interrupted.abandon!();
    const resumed = await storeTarget(store, 'c', new Set(), undefined);
    // The first backup's record expires, so only the second one's protects the chunk.
    await store.delete([(await keysOf(store, RUNNING))[0]]);
    await pruneBackups(store, 1);
    expect((await copyTo(resumed, batches)).uploadedBytes).toBe(batches[8].length);
  });

  test('frequent backups of a quiet log do not pile up chunks', async () => {
    const store = new TwinObjectStore(systemEnvironment);
    const batches: Buffer[] = [];
    while (batches.length < 20) {
      batches.push(batchAt(batches.length, 9));
      await backUp(store, batches);
    }
    expect(chunkKeysOf(await findBackup(store, undefined))).toHaveLength(4);
  });

  test('a backup is not replaced by a newer one that ends earlier or lacks a chunk', async () => {
    const store = new TwinObjectStore(systemEnvironment);
    const batches = [0, 1, 2].map((offset) => batchAt(offset, 9));
    const { id } = await backUp(store, batches.slice(0, 2));
    await backUp(store, batches.slice(0, 1));
    expect(await pruneBackups(store, 1)).toMatchObject({ deleted: [], spared: [id] });
    await backUp(store, batches);
    await store.delete(chunkKeysOf(await findBackup(store, undefined)).slice(-1));
    expect((await pruneBackups(store, 1)).deleted).toEqual([]);
    await backUp(store, batches);
    expect((await pruneBackups(store, 1)).deleted).toHaveLength(3);
  });

  test.each(['chunks', 'manifests'])('a backup fails if the store acknowledges its %s and drops them', async (kind) => {
    const store = new TwinObjectStore(systemEnvironment);
    const put = store.put.bind(store);
    store.put = async (key, body) => (key.includes(kind) ? undefined : put(key, body));
    await expect(backUp(store, [batchAt(0, 9)])).rejects.toThrow('was written, but is missing');
  });

  test('pruning keeps the chunks of a killed, unfinished backup for a week, even if its own clock is ahead', async () => {
    const { root, store } = newStore();
    const sink = (await storeTarget(store, 'c', new Set(), undefined)).sinkOf(LOG);
    sink.begin(0, 1);
    await sink.append(batchAt(0, 9), true);
    await sink.sync();
    vi.mocked(Date.now).mockReturnValue(Date.now() + 30 * 86_400_000);
    expect(await pruneBackups(store, 1)).toMatchObject({ freedBytes: 0 });
    const [{ id, state }] = await listBackups(store);
    expect(state).toBe('unfinished');
    utimesSync(join(root, `backups/running/${id}.json`), 0, 0);
    await pruneBackups(store, 1);
    expect(await keysOf(store)).toEqual([]);
  });

  test("a folder's listing shows a manifest or its successor, even if pruning deletes the first meanwhile", async () => {
    const { store } = newStore();
    const put = (id: string) => store.put(`${MANIFESTS}${id}`, bodyOf(Buffer.alloc(1)));
    for (const id of ['a', 'b']) await put(id);
    const listed: string[] = [];
    for await (const { key } of store.list(MANIFESTS)) {
      if (listed.push(key) > 1) continue;
      await put('c');
      await store.delete([`${MANIFESTS}a`, `${MANIFESTS}b`].filter((other) => other !== key));
    }
    expect(listed.slice(1)).toEqual([`${MANIFESTS}c`]);
  });

  test('an incremental backup whose base is pruned switches to another, and two concurrent prunings keep its chunks', async () => {
    const store = new TwinObjectStore(systemEnvironment);
    /** A view of the store in which each listing of the manifests waits until the test lets it continue. */
    const stepped = () => {
      const waiting: (() => void)[] = [];
      const view: ObjectStore = {
        location: store.location,
        put: (...args) => store.put(...args),
        get: (...args) => store.get(...args),
        delete: (...args) => store.delete(...args),
        async *list(prefix) {
          if (prefix === MANIFESTS && isStepping) await new Promise<void>((resume) => waiting.push(resume));
          yield* store.list(prefix);
        },
      };
      let isStepping = true;
      const whenWaiting = () => until('a listing waits', () => waiting.length > 0);
      const step = () =>
        whenWaiting()
          .then(() => waiting.pop()!())
          .then(whenWaiting);
      const finish = (): void => {
        isStepping = false;
        waiting.pop()!();
      };
      return { view, step, finish };
    };
    const [creator, pruner] = [stepped(), stepped()];
    const batches = [batchAt(0, 2)];
    await backUp(store, [batchAt(0, 1)]);
    const starting = storeTarget(creator.view, 'c', new Set(), undefined);
    await creator.step();
    await backUp(store, batches);
    await pruneBackups(store, 1);
    // This pruning reads the record that names the first base, and waits before it reads the manifests.
    const pruning = pruneBackups(pruner.view, 1);
    await pruner.step();
    creator.finish();
    const target = await starting;
    await backUp(store, [batchAt(0, 3)]);
    await pruneBackups(store, 1);
    pruner.finish();
    await pruning;

    const { id, uploadedBytes } = await copyTo(target, batches);
    expect(uploadedBytes).toBe(0);
    expect(await keysOf(store)).toEqual(expect.arrayContaining(chunkKeysOf(await findBackup(store, id))));
    expect(await keysOf(store, RUNNING)).toEqual([]);
  });

  test('no order of concurrent backups and prunings leaves a manifest without its chunks', async () => {
    const [shared, other] = [[batchAt(0, 1)], [batchAt(0, 2)]];
    for (const seed of seedsOf(process.env['PRUNE_SEEDS'] ?? sized(40, 200))) {
      const prng = new Prng(seed);
      // Object store calls take effect one at a time, after random delays of which some are long.
      const due: { turn: number; task: () => void }[] = [];
      let turn = 0;
      const nextTurn = (task: () => void) => void due.push({ turn: turn + 1 / prng.next() ** 2, task });
      const store = new TwinObjectStore({ ...systemEnvironment, nextTurn });
      const needed = new Map<string, string[]>();
      let isDone = false;
      const work = (async () => {
        await backUp(store, shared);
        const prune = () => pruneBackups(store, 1);
        const [reuse, replace] = [() => backUp(store, shared), () => backUp(store, other)];
        await Promise.all([reuse().then(reuse), replace().then(prune), replace().then(prune), prune().then(prune)]);
      })().finally(() => (isDone = true));
      while (!isDone) {
        const [next] = due.sort((a, b) => a.turn - b.turn).splice(0, 1);
        turn = next?.turn ?? turn;
        next?.task();
        await new Promise(setImmediate);
        for (const [key, { bytes }] of store.objects) {
          if (!key.includes('manifests')) continue;
          if (!needed.has(key)) needed.set(key, chunkKeysOf(JSON.parse(String(bytes)).backup));
          if (!needed.get(key).every((chunk) => store.objects.has(chunk)))
            expect.fail(`seed ${seed}: ${key} lacks a chunk`);
        }
      }
      await work;
    }
  });
});
