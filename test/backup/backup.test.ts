// Backups of a running cluster, their verification, and restores as a new cluster.
import { cpSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { restoreTopics } from '../../src/backup/restore-topics.js';
import { fileOf } from '../../src/backup/manifest.js';
import { ClusterClient } from '../../src/client/cluster-client.js';
import { BatchBuilder, createBackup, restoreBackup, VarveError, verifyBackup } from '../../src/main.js';
import { openQueues, type QueueEngine, queueMachines } from '../../src/queue/main.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { type Overrides, type TestCluster, until, untilVoters, withNewNode } from '../cluster/harness.js';
import { onLeader } from '../cluster/partition/partitions.js';
import { Ledger } from '../machine/ledger.js';
import { Authority } from '../security/authority.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { adminOf, brokersOf, consume, produce, values } from './clients.js';
import { smallCluster } from './small-cluster.js';

const records = (topic: string, ...list: string[]) => list.map((value) => ({ topic, value }));

async function backUp(cluster: TestCluster, options = {}) {
  const directory = join(temporaryDirectory(), 'backup');
  const manifest = await createBackup({ brokers: brokersOf(...cluster.nodes), directory, ...options });
  return { directory, manifest };
}

/** Restores a backup, and starts a cluster named "restored" with node 1 on that directory. */
async function restore(directory: string, overrides: Overrides = {}, options = {}): Promise<TestCluster> {
  const dataDirectory = join(temporaryDirectory(), 'data');
  await restoreBackup({ directory, dataDirectory, clusterId: 'restored', ...options });
  return smallCluster(1, (id) => ({
    clusterId: 'restored',
    topics: [],
    ...(id === 1 && { dataDirectory }),
    ...overrides,
  }));
}

/** Runs `action` just before the first request for the batches of a topic that lie after `offset`. */
function beforeRead(topic: string, action: () => Promise<unknown>, offset = -1): void {
  const original = ClusterClient.prototype.requestLeader;
  onTestFinished(() => {
    ClusterClient.prototype.requestLeader = original;
  });
  let hasRun = false;
  ClusterClient.prototype.requestLeader = async function (...args) {
    const [name, , type, header] = args;
    const isRead = name === topic && type === FrameType.ReadLog && typeof header === 'function';
    if (!hasRun && isRead && Number(header(this.topicIdOf(topic)!)[3]) > offset) {
      hasRun = true;
      await action();
    }
    return original.apply(this, args);
  };
}

test('a restore has the records, offsets, timestamps, settings, committed offsets and state machines of the original', async () => {
  const topics = [{ name: 'events' }, { name: 'ledger' }];
  const original = await smallCluster(3, { topics });
  const [first, admin] = [original.node(1), adminOf(...original.nodes)];
  const ledgers = original.nodes.map((node) => node.runMachine('ledger', 0, new Ledger()));
  await admin.createTopic('dense', {
    partitions: 2,
    offsets: 'dense',
    retentionBytes: 1 << 30,
    properties: { a: 'b' },
  });
  await admin.createTopic('empty', { replicas: 1 });
  await produce(first, [
    ...records('events', 'a', 'b'),
    ...['c', 'd', 'e'].map((value) => ({ topic: 'dense', partition: 0, value, timestamp: 1234 })),
  ]);
  await consume(first, 'events', 'group');
  await produce(first, records('events', 'unread'));
  await admin.deleteRecords('dense', 0, 1);
  await until('a ledger leads', () => ledgers.some(({ isLeading }) => isLeading));
  const ledger = ledgers.find(({ isLeading }) => isLeading)!;
  await ledger.submit({ id: 1 });
  await ledger.snapshot();
  await ledger.submit({ id: 2 });

  const { directory, manifest } = await backUp(original);
  expect(await verifyBackup(directory)).toEqual(manifest);
  const restored = await restore(directory, { topics });
  const node = restored.node(1);
  const restoredLedger = node.runMachine('ledger', 0, new Ledger());

  for (const topic of ['events', 'dense', 'empty'])
    expect(await consume(node, topic)).toEqual(await consume(first, topic));
  expect(values(await consume(node, 'dense'))).toEqual(['d', 'e']);
  expect(values(await consume(node, 'events', 'group'))).toEqual(['unread']);
  await restoredLedger.whenLeading();
  expect(restoredLedger.machine.lines).toEqual(ledger.machine.lines);
  expect(await adminOf(node).listTopics()).toMatchObject([
    {
      name: 'dense',
      settings: { offsets: 'dense', retentionBytes: 1 << 30, targetReplicas: 3 },
      properties: { a: 'b' },
    },
    { name: 'empty' },
    { name: 'events', isConfigured: true },
    { name: 'ledger' },
  ]);
  // If the restored cluster reused a producer id of the original, this record would be dropped as a duplicate.
  expect(await produce(node, [{ topic: 'dense', partition: 0, value: 'f' }])).toEqual([3]);
  expect(node.status()).toMatchObject({ peers: [], unknownPartitions: [] });

  for (const id of [2, 3]) await withNewNode(restored, id);
  for (const topic of ['__controller', '__positions', 'events', 'dense', 'ledger'])
    await untilVoters(restored, [1, 2, 3], topic);
  await untilVoters(restored, [1, 2, 3], 'dense', 1);
  // A restored log does not know the epoch before its start, so a new replica cannot vote until it has some records.
  const ofDense = restored.events.filter(({ node, details }) => node === 2 && details['partition'] === 'dense-0');
  expect(ofDense.map(({ event }) => event)).toEqual(expect.arrayContaining(['reset', 'forgetful', 'whole-again']));
  await restored.stopNode(1);
  expect(values(await consume(restored.node(2), 'dense'))).toEqual(['d', 'e', 'f']);
  expect(values(await consume(first, 'dense'))).toEqual(['d', 'e']);
  expect([...original.events, ...restored.events].filter(({ details }) => details['code'] === 'WRONG_CLUSTER')).toEqual(
    [],
  );
});

test('a restored cluster cannot take the cluster id of the original, nor connect to it', async () => {
  const original = await smallCluster(1);
  await withNewNode(original, 2);
  const { directory } = await backUp(original);
  const dataDirectory = join(temporaryDirectory(), 'data');
  await expect(restoreBackup({ directory, dataDirectory, clusterId: 'test' })).rejects.toMatchObject({
    code: 'INVALID_ARGUMENT',
  });
  await restoreBackup({ directory, dataDirectory, clusterId: 'restored', nodeId: 2 });
  await expect(restoreBackup({ directory, dataDirectory, clusterId: 'other' })).rejects.toMatchObject({
    code: 'DIRECTORY_MISMATCH',
  });

  // Simulate an operator who reuses the original cluster's configuration by mistake.
  await original.stopNode(2);
  await expect(original.startNode(2, { dataDirectory })).rejects.toMatchObject({ code: 'DIRECTORY_MISMATCH' });
  const node = await original.startNode(2, { dataDirectory, clusterId: 'restored' });
  await until('it is refused', () => original.events.some(({ details }) => details['code'] === 'WRONG_CLUSTER'));
  expect(node.figures().connectedPeers).toBe(0);
});

test('open and aborted transactions stay invisible after a restore', async () => {
  const original = await smallCluster(1);
  await original.leader();
  const partition = original.node(1).partition('events', 0);
  for (const [id, result] of [
    [1, 'abort'],
    [2, 'commit'],
    [3, undefined],
  ] as const) {
    const builder = new BatchBuilder();
    builder.append(1, null, `${result}`);
    await partition.append(builder.finish({ producerId: id, producerEpoch: 0, baseSequence: 0, transactional: true }));
    if (result) await partition.endTransaction({ producerId: id, producerEpoch: 0, coordinatorEpoch: 0, result });
  }
  const restored = await restore((await backUp(original)).directory);
  await restored.leader();
  const [before, after] = await Promise.all(
    [partition, restored.node(1).partition('events', 0)].map((each) => each.read(0, { isolation: 'read_committed' })),
  );
  expect(before!.abortedTransactions).toHaveLength(1);
  expect(after).toMatchObject({
    abortedTransactions: before!.abortedTransactions,
    lastStableOffset: before!.lastStableOffset,
  });
});

test("a restore can clear retention, overriding the node's configuration, and no node starts on an interrupted one", async () => {
  const topics = [{ name: 'events', retentionMs: 1e9, segmentMs: 1e8 }];
  const { directory } = await backUp(await smallCluster(1, { topics }));
  const [dataDirectory, interrupted] = [temporaryDirectory(), temporaryDirectory()];
  const onProgress = ({ topic }) => topic === 'events' && cpSync(dataDirectory, interrupted, { recursive: true });
  const restored = await restore(
    directory,
    { topics, dataDirectory },
    { clearRetention: true, dataDirectory, onProgress },
  );
  expect(restored.replicas()[0]!.log.options).toMatchObject({ retentionMs: -1, segmentMs: 1e8 });
  await restored.stopNode(1);
  await expect(restored.startNode(1, { dataDirectory: interrupted })).rejects.toThrow(/left unfinished/);
});

describe('changes during the backup', () => {
  test('a committed offset never points beyond the end of its partition', async () => {
    const original = await smallCluster(1);
    const node = original.node(1);
    await produce(node, records('events', 'a'));
    await consume(node, 'events', 'group');
    beforeRead('events', () => produce(node, records('events', 'b')).then(() => consume(node, 'events', 'group')));
    const restored = (await restore((await backUp(original)).directory)).node(1);
    await produce(restored, records('events', 'c'));
    expect(values(await consume(restored, 'events'))).toEqual(['a', 'c']);
    expect(values(await consume(restored, 'events', 'group'))).toEqual(['c']);
  });

  test('records and topics that are deleted during a backup are left out', async () => {
    const original = await smallCluster(1);
    const [node, admin] = [original.node(1), adminOf(original.node(1))];
    await admin.createTopic('gone');
    const offsets = await produce(node, [...records('events', 'a', 'b'), ...records('gone', 'x')]);
    beforeRead('events', () => admin.deleteRecords('events', 0, offsets[1]!));
    beforeRead('gone', async () => {
      await admin.deleteTopic('gone');
      await admin.createTopic('gone', { partitions: 2 });
      await produce(node, records('gone', 'y'));
    });
    const overtaken: string[] = [];
    const { directory, manifest } = await backUp(original, { onOvertaken: ({ topic }) => overtaken.push(topic) });
    expect(overtaken).toEqual(['events']);
    expect(readdirSync(directory).sort()).toEqual([...manifest.logs.map(fileOf), 'manifest.json'].sort());
    const restored = (await restore(directory)).node(1);
    expect(values(await consume(restored, 'events'))).toEqual(['b']);
    expect(values(await consume(restored, 'gone'))).toEqual(['y']);
  });

  test('compaction between two reads loses no key', async () => {
    const original = await smallCluster(1, { topics: [{ name: 'events', cleanup: 'compact' }] });
    const node = original.node(1);
    const keyed = (value) => Array.from({ length: 5 }, (_, key) => ({ topic: 'events', key: `${key}`, value }));
    const [first] = await produce(node, keyed(Buffer.alloc(900_000, 'x')));
    beforeRead('events', () => produce(node, keyed('new')).then(() => original.replicas()[0]!.log.compact()), first);
    const { directory, manifest } = await backUp(original);
    expect(manifest.isConsistent).toBe(true);
    const restored = await restore(directory);
    const latest = new Map(
      (await consume(restored.node(1), 'events')).map(({ key, value }) => [key, value!.slice(0, 3)]),
    );
    expect([...latest.values()]).toEqual(Array(5).fill('new'));
  });

  test('a backup drops transactional records whose marker is removed between two reads', async () => {
    const topic = { name: 'events', cleanup: 'compact', deleteRetentionMs: 0, maxBatchBytes: 4 << 20 } as const;
    const original = await smallCluster(1, { topics: [topic] });
    const partition = await onLeader(original);
    const producer = { producerId: 1, producerEpoch: 0 };
    const write = (key: string, bytes: number, baseSequence?: number) => {
      const builder = new BatchBuilder();
      builder.append(Date.now(), key, Buffer.alloc(bytes));
      const transactional = { ...producer, baseSequence: baseSequence!, transactional: true };
      return partition.append(builder.finish(baseSequence === undefined ? undefined : transactional));
    };
    const { baseOffset } = await write('aborted', 2 << 20, 0);
    await write('plain', 2 << 20);
    await partition.endTransaction({ ...producer, coordinatorEpoch: 0, result: 'abort' });
    await write('committed', 1, 1);
    await partition.endTransaction({ ...producer, coordinatorEpoch: 0, result: 'commit' });
    const { log } = original.replicas()[0]!;
    const compact = vi.fn(() => log.compact().then(() => log.compact()));
    beforeRead('events', compact, baseOffset);
    const restored = await restore((await backUp(original)).directory);
    expect(compact).toHaveBeenCalledOnce();
    expect((await consume(restored.node(1), 'events')).map(({ key }) => key)).toEqual(['plain', 'committed']);
  });

  test('a state machine trims its log only after the backup has copied it', async () => {
    const original = await smallCluster(1);
    const ledger = original.node(1).runMachine('events', 0, new Ledger());
    await ledger.whenLeading();
    await ledger.submit({ id: 1 });
    const { highWatermark: end, log } = original.replicas()[0]!;
    beforeRead('events', () =>
      ledger
        .submit({ id: 2 })
        .then(() => ledger.snapshot())
        .then(() => ledger.submit({ id: 3 })),
    );
    const { manifest } = await backUp(original);
    expect(manifest.logs.find(({ topic }) => topic === 'events')).toMatchObject({ start: 0, end });
    await until('it is trimmed', () => log.start > end);
  });

  test("if a state machine's log is trimmed during the copy, every log is extended to a later cut", async () => {
    const topics = [{ name: 'events' }, { name: 'ledger' }];
    const original = await smallCluster(1, { topics });
    const ledger = original.node(1).runMachine('ledger', 0, new Ledger());
    await ledger.whenLeading();
    await produce(original.node(1), records('events', 'a'));
    beforeRead('ledger', async () => {
      const replica = original.replicas('ledger')[0]!;
      replica.trimHold!.end();
      await produce(original.node(1), records('events', 'b'));
      await ledger.submit({ id: 1 });
      await ledger.snapshot();
      await until('it is trimmed', () => replica.log.start > 0);
    });
    const restored = (await restore((await backUp(original)).directory, { topics })).node(1);
    const restoredLedger = restored.runMachine('ledger', 0, new Ledger());
    await restoredLedger.whenLeading();
    expect(restoredLedger.machine.lines).toEqual(ledger.machine.lines);
    expect(values(await consume(restored, 'events'))).toEqual(['a', 'b']);
  });

  test('queue messages that move between shards during a backup are restored exactly once, and later ones still move', async () => {
    const options = { machines: queueMachines(), queueShards: 2 };
    const open = async (cluster: TestCluster) => {
      const engine = await openQueues(cluster.node(1));
      onTestFinished(() => engine.close());
      return engine;
    };
    const original = await smallCluster(1, options);
    const engine = await open(original);
    const names = ['a', 'b', 'c', 'd', 'e', 'f'];
    for (const name of names) await engine.declare(name, { ttlMs: 0, deadLetter: { queue: 'target' } });
    const send = (via: QueueEngine, id: number) =>
      via.publish([via.topology.queue(names[id % names.length]!)!], { body: Buffer.from(`${id}`) });
    let [sent, isSending] = [0, true];
    const sending = (async () => {
      for (; isSending; sent++) await send(engine, sent);
    })();
    await until('some are confirmed', () => sent >= 20);
    const confirmed = sent;
    const { directory } = await backUp(original).finally(() => (isSending = false));
    await sending;

    const restored = await open(await restore(directory, options));
    const later = names.map((_, i) => sent + i);
    for (const id of later) await send(restored, id);
    const seen: number[] = [];
    await restored.consume(restored.topology.queue('target')!, {
      prefetch: 10_000,
      onDelivery: ({ message }) => void seen.push(Number(message.body)),
    });
    await until('the last of each queue has moved', () => later.every((id) => seen.includes(id)));
    const earlier = seen.filter((id) => id < sent).sort((a, b) => a - b);
    expect(earlier.length).toBeGreaterThanOrEqual(confirmed);
    expect(earlier).toEqual([...earlier.keys()]);
  });

  test('a backup continues copying from the new leader after a leader change', async () => {
    const original = await smallCluster(3);
    await produce(original.node(1), records('events', 'a', 'b'));
    beforeRead('events', async () => original.stopNode(await original.leader()));
    const restored = await restore((await backUp(original)).directory);
    expect(values(await consume(restored.node(1), 'events'))).toEqual(['a', 'b']);
  });
});

test('an incomplete or corrupted backup is refused, and its restore leaves nothing behind', async () => {
  const original = await smallCluster(1);
  await produce(original.node(1), records('events', 'a', 'b'));
  const { directory: intact, manifest } = await backUp(original);
  const events = fileOf(manifest.logs.find(({ topic }) => topic === 'events')!);
  const flip = (path: string, at: number) => {
    const bytes = readFileSync(path);
    bytes[(at + bytes.length) % bytes.length]! ^= 1;
    writeFileSync(path, bytes);
  };
  const edit = (path: string) => writeFileSync(path, readFileSync(path, 'utf8').replace('"start": 0', '"start": 1'));
  const faults: [string, (path: string) => void, RegExp][] = [
    ['manifest.json', rmSync, /incomplete backup/],
    ['manifest.json', (path) => truncateSync(path, 100), /manifest.json is corrupted/],
    ['manifest.json', edit, /manifest.json is corrupted/],
    [events, rmSync, /events-0.*ENOENT/],
    [events, (path) => truncateSync(path, 100), /events-0.*has 100 bytes/],
    [events, (path) => flip(path, -2), /events-0.*CRC32C/],
    [events, (path) => flip(path, 8), /events-0.*invalid length/],
    // The leader epoch is outside the batch's CRC.
    [events, (path) => flip(path, 15), /events-0.*is corrupted/],
  ];
  for (const [file, damage, message] of faults) {
    const [directory, dataDirectory] = [temporaryDirectory(), temporaryDirectory()];
    cpSync(intact, directory, { recursive: true });
    damage(join(directory, file));
    const refusal = { code: 'INVALID_BACKUP', message: expect.stringMatching(message) };
    await expect(verifyBackup(directory)).rejects.toMatchObject(refusal);
    await expect(restoreBackup({ directory, dataDirectory, clusterId: 'restored' })).rejects.toMatchObject(refusal);
    expect(readdirSync(dataDirectory)).toEqual([]);
  }
  await expect(verifyBackup(temporaryDirectory())).rejects.toThrow(/is not a backup/);
  await expect(verifyBackup(join(intact, 'missing'))).rejects.toThrow(/missing does not exist: name a backup's/);
  await expect(backUp(original, { directory: intact })).rejects.toThrow(/is not empty/);

  const [directory, aborter] = [temporaryDirectory(), new AbortController()];
  mkdirSync(join(directory, 'lost+found'));
  await expect(
    backUp(original, { directory, signal: aborter.signal, onProgress: () => aborter.abort() }),
  ).rejects.toThrow(/aborted/);
  await expect(verifyBackup(directory)).rejects.toThrow(/incomplete backup/);
});

describe('a partition without a leader', () => {
  /** Node 3 is one of the two replicas of "pair". */
  async function withPair() {
    const cluster = await smallCluster(3);
    const admin = adminOf(...cluster.nodes);
    await until('level 7 has begun', () => cluster.nodes.every((node) => node.cluster.view.featureLevel >= 7));
    await admin.createTopic('pair');
    await admin.moveReplicas('pair', 0, [2, 3]);
    for (const topic of ['events', 'pair', '__controller', '__positions'])
      await admin.transferLeadership(topic, 0, topic === 'pair' ? 3 : 1);
    await produce(cluster.node(1), records('events', 'a'));
    const [offset] = await produce(cluster.node(1), records('pair', 'b'));
    const directory = join(temporaryDirectory(), 'backup');
    return { cluster, offset, options: { directory } };
  }

  /** Ends the client's waits for a leader of "pair" at once, and leaves its other requests their time. */
  function skipWaits(isLeaderless: () => boolean): void {
    const { requestAny, withLeader } = ClusterClient.prototype;
    onTestFinished(() => void Object.assign(ClusterClient.prototype, { requestAny, withLeader }));
    ClusterClient.prototype.requestAny = function (what, type, header) {
      const needsAll = what === 'a consistent cut' && header[2][1] === null;
      if (needsAll && isLeaderless()) return Promise.reject(new VarveError('TIMEOUT', 'pair-0 has no leader'));
      return requestAny.call(this, what, type, header);
    };
    ClusterClient.prototype.withLeader = function (topic, partition, timeoutMs, ask) {
      return withLeader.call(this, topic, partition, topic === 'pair' && isLeaderless() ? 1 : timeoutMs, ask);
    };
  }

  test.each(['before', 'during'])('makes the backup incomplete if it loses its leader %s the copy', async (when) => {
    const { cluster, offset, options } = await withPair();
    let isBackingUp = true;
    skipWaits(() => isBackingUp && cluster.nodes.length < 3);
    if (when === 'before') await cluster.stopNode(3);
    else beforeRead('pair', () => cluster.stopNode(3));
    await expect(backUp(cluster, options)).rejects.toThrow(/incomplete: it lacks the records of pair-0 \(/);
    isBackingUp = false;
    await expect(verifyBackup(options.directory)).rejects.toThrow('the backup is incomplete');
    const restored = (await restore(options.directory)).node(1);
    expect(values(await consume(restored, 'events'))).toEqual(['a']);
    expect((await produce(restored, records('pair', 'c')))[0]).toBeGreaterThan(offset);
    expect((await backUp(cluster, { topics: ['events'] })).manifest.unreadable).toBeUndefined();
  });
});

describe('an interrupted backup in a directory', () => {
  const large = (letter: string, length: number) =>
    Array.from({ length }, (_, i) => ({ topic: 'events', value: `${i}`.padEnd(900_000, letter) }));

  async function interrupted() {
    const cluster = await smallCluster(1);
    await adminOf(cluster.node(1)).createTopic('gone');
    const offsets = await produce(cluster.node(1), large('a', 12));
    const { directory, manifest } = await backUp(cluster);
    renameSync(join(directory, 'manifest.json'), join(directory, 'LOCK'));
    const path = join(directory, fileOf(manifest.logs.find(({ topic }) => topic === 'events')!));
    return { cluster, offsets, directory, path };
  }

  /** Resumes the backup, and compares it with a new one. @returns the first offset of "events" that was read */
  async function resume(cluster: TestCluster, directory: string): Promise<number> {
    const spy = vi.spyOn(ClusterClient.prototype, 'requestLeader');
    const { manifest } = await backUp(cluster, { directory });
    const reads = spy.mock.calls.filter(([topic, , type]) => topic === 'events' && type === FrameType.ReadLog);
    spy.mockRestore();
    const eventsIn = ({ logs }) => logs.find(({ topic }) => topic === 'events');
    expect(eventsIn(await verifyBackup(directory))).toEqual(eventsIn((await backUp(cluster)).manifest));
    expect(readdirSync(directory).sort()).toEqual([...manifest.logs.map(fileOf), 'manifest.json'].sort());
    return Math.min(...reads.map(([, , , header]) => header(eventsIn(manifest).topicId)[3]));
  }

  test('keeps its intact batches, also if the start has moved and a topic is gone', async () => {
    const { cluster, offsets, directory, path } = await interrupted();
    const admin = adminOf(cluster.node(1));
    writeFileSync(path, readFileSync(path).fill(0, 10_000_000, 10_000_100));
    await Promise.all([admin.deleteRecords('events', 0, offsets[2]), admin.deleteTopic('gone')]);
    expect(await resume(cluster, directory)).toBeGreaterThan(offsets[5]);
  });

  test('keeps nothing of another history', async () => {
    const { directory } = await interrupted();
    const other = await smallCluster(1);
    await produce(other.node(1), large('b', 12));
    expect(await resume(other, directory)).toBe(0);
  });

  test('is refused while it runs, and resumed after an abort', async () => {
    const cluster = await smallCluster(1);
    const [directory, aborter] = [temporaryDirectory(), new AbortController()];
    beforeRead('events', async () => {
      await expect(backUp(cluster, { directory })).rejects.toThrow('is in use');
      aborter.abort();
    });
    await expect(backUp(cluster, { directory, signal: aborter.signal })).rejects.toThrow(/aborted/);
    expect((await backUp(cluster, { directory })).manifest).toEqual(await verifyBackup(directory));
    // A finished backup whose manifest has not been copied yet is not taken for an interrupted one.
    rmSync(join(directory, 'manifest.json'));
    await expect(backUp(cluster, { directory })).rejects.toThrow('is not empty');
  });
});

test('a backup needs admin on the cluster and consume on every topic', async () => {
  const authority = new Authority();
  const allowed: Record<string, string[]> = {
    'CN:admin': ['admin'],
    'CN:reader': ['consume'],
    'CN:both': ['admin', 'consume'],
  };
  const original = await smallCluster(1, {
    tls: authority.node(1),
    authorize: ({ names, operation }) => allowed[names[0]!]!.includes(operation),
  });
  for (const name of ['admin', 'reader']) {
    await expect(backUp(original, { tls: authority.client(name) })).rejects.toMatchObject({ code: 'NOT_AUTHORIZED' });
  }
  expect((await backUp(original, { tls: authority.client('both') })).manifest.logs).toHaveLength(3);
});

test('a restore into a running cluster needs admin and produce', async () => {
  const authority = new Authority();
  const cluster = await smallCluster(1, {
    tls: authority.node(1),
    authorize: ({ names, operation }) => names[0] !== `CN:no-${operation}`,
  });
  await until('level 7 has begun', () => cluster.node(1).cluster.view.featureLevel >= 7);
  const source = { origin: 'a test', settings: {}, partitions: [{ bytes: 0, read: async () => 5 }] };
  const restoreAs = (name: string) =>
    restoreTopics({ brokers: cluster.brokers, tls: authority.client(name), topics: new Map([['copy', source]]) });
  for (const name of ['no-produce', 'no-admin']) {
    await expect(restoreAs(name)).rejects.toMatchObject({ code: 'NOT_AUTHORIZED' });
    expect(cluster.node(1).partition('copy', 0).lastStableOffset).toBe(0);
  }
  expect(await restoreAs('all')).toMatchObject([{ partitions: [{ start: 5, end: 5 }] }]);
});
