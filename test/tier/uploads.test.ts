import { describe, expect, it, vi } from 'vitest';
import type { Partition } from '../../src/main.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { batchOf, simulateCluster, sleep, withNewNode } from '../cluster/harness.js';
import { sized } from '../size.js';
import { eventually, NODES, readAll, TieredCluster, TOPIC, until } from './tiered-cluster.js';

const MIB = 2 ** 20;
const producer = (producerId: number, baseSequence = 0, producerEpoch = 0) => ({
  producerId,
  producerEpoch,
  baseSequence,
});

/** Moves the partition to a new node 4. */
async function moveToNewNode({ cluster }: TieredCluster): Promise<Partition> {
  await withNewNode(cluster, 4);
  await until('node 4 is up', () => cluster.node(1).cluster.view.nodes.some(({ id, isUp }) => id === 4 && isUp));
  await sleep(2000);
  await cluster.node(1).cluster.moveReplicas(TOPIC, 0, [4]);
  await until('node 4 leads', () => cluster.node(4).replica(TOPIC, 0).mayRead);
  return cluster.node(4).partition(TOPIC, 0);
}

describe('uploads', () => {
  it('deletes nothing local while the store is down, reports the lag, and catches up', async () => {
    const tiered = await TieredCluster.start(NODES);
    await tiered.fill(1);
    const starts = () => tiered.replicas.map(({ log }) => log.start);
    const before = starts();
    tiered.store.outage = 'InvalidAccessKeyId';
    for (let i = 0; i < 3; i++) await tiered.append().then(() => tiered.roll());
    await sleep(10_000);
    const { node } = await tiered.leader();
    expect(starts()).toEqual(before);
    expect(node.status().tier).toMatchObject({ error: expect.stringContaining('InvalidAccessKeyId') });
    expect(node.status().tier!.lagBytes).toBeGreaterThan(0);
    expect(node.status().tier!.lagMs).toBeGreaterThan(5000);
    expect(tiered.cluster.events.map(({ event }) => event)).toContain('tier-failed');
    tiered.store.outage = undefined;
    await tiered.offload();
    await tiered.expectWhole();
    await eventually(() => expect(node.status().tier).toMatchObject({ lagBytes: 0, lagMs: 0, error: '' }));
  });

  it('keeps on disk the segments that are not uploaded, and those within the local retention', async () => {
    const tiered = await TieredCluster.start(1, { segmentBytes: MIB, localRetentionBytes: MIB });
    const { replica } = await tiered.leader();
    let puts = 0;
    tiered.store.faultOf = (operation) => (operation === 'put' && ++puts > 1 ? 'hang' : undefined);
    for (let i = 0; i < 5; i++) await tiered.append({ bytes: 0.6 * MIB });
    await until('the second upload hangs', () => tiered.store.hangingCalls > 0);
    expect(replica.log.hidden.toDense(replica.log.start)).toBe(2);
    tiered.store.faultOf = () => undefined;
    tiered.store.release();
    await sleep(3000);
    expect(replica.log.hidden.toDense(replica.log.start)).toBe(6);
    await tiered.expectWhole();
  });

  it('leaves no orphaned object after lost replies and the late upload of a deposed leader', async () => {
    const tiered = await TieredCluster.start(NODES);
    const { store } = tiered;
    await tiered.transferTo(1);
    const faults = ['lost-reply', 'hang'] as const;
    let puts = 0;
    store.faultOf = (operation) => (operation === 'put' ? faults[puts++] : undefined);
    await tiered.append();
    await tiered.roll();
    await until('an upload hangs', () => store.hangingCalls > 0);
    await tiered.transferTo(2);
    await tiered.offload();
    store.release();
    await until('the late upload has arrived', () =>
      tiered.keys.some((key) => key.includes(`-${tiered.written[0].epoch}-`)),
    );
    tiered.age(3_700_000);
    await eventually(() => expect(tiered.keys).toHaveLength(1));
    await tiered.expectWhole();
  });

  it("keeps a successor's objects when a deposed leader's listing returns late", async () => {
    const tiered = await TieredCluster.start(NODES);
    const { store } = tiered;
    await tiered.transferTo(1);
    let lists = 0;
    store.faultOf = (operation) => (operation === 'list' && lists++ === 0 ? 'hang' : undefined);
    await until('a listing hangs', () => store.hangingCalls > 0);
    await tiered.transferTo(2);
    await tiered.fill(2);
    store.release();
    await sleep(1000);
    await tiered.expectWhole();
  });

  it('continues in the middle of a segment if the next leader has rolled its segments at other offsets', async () => {
    const tiered = await TieredCluster.start(NODES, { segmentMs: 60_000, localRetentionBytes: -1 });
    await tiered.transferTo(1);
    await tiered.append();
    const [first, second] = [1, 2].map((id) => tiered.cluster.node(id).replica(TOPIC, 0));
    first.log.reconfigure({ ...first.log.options, segmentMs: 1 });
    first.log.reconfigure({ ...first.log.options, segmentMs: 60_000 });
    await until('it is uploaded', () => second.remote?.objects.length === 1);
    expect(second.log.timedSegments).toHaveLength(1);
    await tiered.append();
    await tiered.transferTo(2);
    await tiered.cluster.node(2).cluster.alterTopic(TOPIC, { localRetentionBytes: 0, segmentMs: 100 });
    await tiered.offload();
    expect(tiered.keys).toHaveLength(2);
    await tiered.expectWhole();
  });

  it('continues where it stopped when tiering is turned on again, also after a deletion in between', async () => {
    const tiered = await TieredCluster.start(sized(1, 3));
    const { cluster } = tiered.cluster.node(1);
    await tiered.fill(2);
    for (const start of [1, 9]) {
      await cluster.alterTopic(TOPIC, { localRetentionBytes: null });
      const { put } = tiered.store.calls;
      for (let i = 0; i < 2; i++) await tiered.append().then(() => tiered.roll());
      await sleep(3000);
      expect(tiered.store.calls.put).toBe(put);
      const { partition } = await tiered.leader();
      await partition.deleteBefore(tiered.written[start].offset);
      await cluster.alterTopic(TOPIC, { localRetentionBytes: 0 });
      await tiered.offload();
      expect(await readAll(partition)).toEqual(tiered.expected().slice(start));
    }
  });

  it('does not undo a deletion that commits during an upload', async () => {
    const tiered = await TieredCluster.start(1);
    const { store } = tiered;
    await tiered.fill(2);
    store.faultOf = (operation) => (operation === 'put' ? 'hang' : undefined);
    await tiered.append().then(() => tiered.roll());
    await until('an upload hangs', () => store.hangingCalls > 0);
    const { partition } = await tiered.leader();
    await partition.deleteBefore(3);
    store.faultOf = () => undefined;
    store.release();
    await tiered.offload();
    expect(await readAll(partition)).toEqual(tiered.expected().slice(3));
  });

  it('uploads nothing from a log that may be corrupted', async () => {
    const tiered = await TieredCluster.start(1);
    await tiered.fill(1);
    await tiered.append();
    const health = vi.spyOn((await tiered.leader()).replica.log, 'health', 'get').mockReturnValue('suspect');
    await tiered.roll();
    await sleep(5000);
    expect(tiered.keys).toHaveLength(1);
    health.mockRestore();
    await tiered.offload();
  });

  it('begins for a static topic once the configuration asks for it', async () => {
    const { cluster, store } = await TieredCluster.start(1, {}, { topics: [{ name: 'events' }] });
    const restartWith = async (settings: object) => {
      await cluster.stopNode(1);
      const node = await cluster.startNode(1, { topics: [{ name: 'events', ...settings }] });
      await until('it leads', () => node.replica('events', 0).mayRead);
      return { partition: node.partition('events', 0), log: node.replica('events', 0).log };
    };
    await cluster.node(1).partition('events', 0).append(batchOf('old'));
    const { partition, log } = await restartWith({ localRetentionBytes: 0, segmentMs: 100 });
    await sleep(200);
    log.reconfigure(log.options);
    await until('the record is remote', () => log.start >= 2);
    expect(store.calls.put).toBeGreaterThan(0);
    expect(await readAll(partition)).toMatchObject([{ value: 'old' }]);
    expect(await readAll((await restartWith({})).partition)).toMatchObject([{ value: 'old' }]);
  });

  it('uploads nothing more for an idle partition, and stops if a node is given another object store', async () => {
    const tiered = await TieredCluster.start(1);
    await tiered.fill(1);
    await sleep(30_000);
    expect(tiered.store.calls.put).toBe(1);
    for (const { objects } of [tiered.store, tiered.markers]) objects.clear();
    await tiered.cluster.stopAll();
    const node = await tiered.cluster.startNode(1);
    await tiered.append();
    await tiered.roll();
    await eventually(() => expect(node.status().tier?.error).toMatch(/the same --object-store/));
    expect(tiered.keys).toEqual([]);
  });
});

describe('replicas of a tiered partition', () => {
  it('remember what was uploaded across a restart', async () => {
    const tiered = await TieredCluster.start(NODES);
    await tiered.fill(2);
    await tiered.cluster.stopAll();
    for (const { id } of tiered.cluster.peers) await tiered.cluster.startNode(id);
    await tiered.expectWhole();
  });

  it('copy only the local part, and still know the producers of the remote part', async () => {
    const tiered = await TieredCluster.start(NODES);
    const { cluster } = tiered;
    const idle = await tiered.append({ producer: producer(1, 0), bytes: MIB / 2 });
    const older = await tiered.append({ producer: producer(2, 0) });
    await tiered.append({ producer: producer(3, 0, 5) });
    await tiered.append({ producer: { ...producer(4, 0), transactional: true } });
    await tiered.roll();
    // The next two batches stay local, but the local log start moves only after they are appended.
    await cluster.node(1).cluster.alterTopic(TOPIC, { segmentMs: 3_600_000 });
    await tiered.append({ producer: producer(2, 2) });
    const { partition: before, replica } = await tiered.leader();
    await before.endTransaction({ producerId: 4, producerEpoch: 0, coordinatorEpoch: 0, result: 'commit' });
    await until('the first segment is remote', () => replica.log.start > 0);
    const { get } = tiered.store.calls;
    expect((await moveToNewNode(tiered)).sizeBytes).toBeLessThan(MIB / 8);
    expect(tiered.store.calls.get).toBe(get);
    const expectKnown = async (): Promise<void> => {
      const { partition } = await tiered.leader();
      expect((await partition.append(idle)).baseOffset).toBe(0);
      expect((await partition.append(older)).baseOffset).toBe(2);
      const zombie = new BatchBuilder();
      zombie.append(0, null, null);
      await expect(partition.append(zombie.finish(producer(3, 2, 4)))).rejects.toMatchObject({
        code: 'PRODUCER_FENCED',
      });
      expect(partition.producer(4)).toMatchObject({ lastSequence: 1, transactionStart: -1 });
      await tiered.expectWhole();
    };
    await expectKnown();
    await cluster.stopNode(4);
    await cluster.startNode(4);
    await expectKnown();
  });
});

describe('a new replica of a tiered partition', () => {
  it('recognizes the retries of more producers than one batch can describe, and the idle log stops growing', async () => {
    const tiered = await TieredCluster.start(1, { segmentBytes: MIB, maxBatchBytes: 4 * MIB, targetReplicas: 1 });
    const { partition, replica } = await tiered.leader();
    const builder = new BatchBuilder();
    // The state of this many producers, 71 bytes each, is larger than a segment.
    const batches = Array.from({ length: 15_500 }, (_, id) => {
      builder.append(0, null, null);
      return Buffer.from(builder.finish(producer(id)));
    });
    await partition.append(Buffer.concat(batches));
    const uploadedEnd = replica.log.end;
    while (replica.log.start < uploadedEnd) await tiered.append({ bytes: 3.5 * MIB }).then(() => sleep(2500));
    await tiered.roll();
    await sleep(5000);
    const { end } = replica.log;
    await sleep(5000);
    expect(replica.log.end).toBe(end);
    const moved = await moveToNewNode(tiered);
    for (const id of [0, 2499, 2500, 10_000, 15_499]) expect((await moved.append(batches[id])).baseOffset).toBe(id);
    expect(moved.producers()).toHaveLength(batches.length);
  });

  it('recognizes the retry of a batch that was still uncommitted at an earlier move of the local log start', async () => {
    const settings = { localRetentionBytes: -1, segmentMs: 3_600_000, targetReplicas: 1 };
    const tiered = await TieredCluster.start(1, settings);
    const { partition, replica } = await tiered.leader();
    const { log } = replica;
    const roll = (): number => {
      log.reconfigure({ ...log.options, segmentMs: 1 });
      log.reconfigure({ ...log.options, segmentMs: settings.segmentMs });
      return log.end;
    };
    const whenUploaded = (end: number) => until('it is uploaded', () => replica.remote?.objects.at(-1)?.end === end);
    await tiered.append({ producer: producer(1) });
    const firstEnd = roll();
    await whenUploaded(firstEnd);
    await sleep(2);
    const builder = new BatchBuilder();
    builder.append(0, null, null);
    const batch = Buffer.from(builder.finish(producer(1, 2)));
    const appending = partition.append(batch);
    const secondEnd = roll();
    await replica.changeRemote((latest) => latest!, firstEnd);
    const { baseOffset } = await appending;
    await whenUploaded(secondEnd);
    await replica.changeRemote((latest) => latest!, secondEnd);
    expect((await (await moveToNewNode(tiered)).append(batch)).baseOffset).toBe(baseOffset);
  });
});

describe('deleting tiered records', () => {
  it('moves the log start into an object with deleteBefore, and removes the objects below it', async () => {
    const tiered = await TieredCluster.start(NODES);
    await tiered.fill(3);
    const { partition } = await tiered.leader();
    expect(await partition.deleteBefore(3)).toBe(3);
    await expect(partition.read(2)).rejects.toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
    expect(await partition.offsetFor('start')).toEqual({ offset: 3, timestamp: -1, epoch: partition.epoch });
    expect((await partition.offsetFor(0))!.offset).toBe(3);
    expect(await readAll(partition)).toEqual(tiered.expected(({ offset }) => offset >= 3));
    await eventually(() => expect(tiered.keys).toHaveLength(2));
    expect(tiered.replicas.map(({ firstOffset }) => firstOffset)).toEqual(Array(NODES).fill(3));
    expect(await partition.deleteBefore(6)).toBe(6);
    await eventually(() => expect(tiered.keys).toEqual([]));
    await tiered.fill(1);
    expect(await readAll(partition)).toEqual(tiered.expected(({ offset }) => offset >= 6));
  });

  it('applies retentionBytes and retentionMs to the whole log', async () => {
    const tiered = await TieredCluster.start(1);
    for (let i = 0; i < 4; i++) await tiered.append({ bytes: 100_000 }).then(() => tiered.offload());
    const { partition, node } = await tiered.leader();
    await node.cluster.alterTopic(TOPIC, { retentionBytes: 150_000 });
    await eventually(() => expect([partition.start, tiered.keys.length]).toEqual([4, 2]));
    expect(await readAll(partition)).toEqual(tiered.expected(({ offset }) => offset >= 4));
    await node.cluster.alterTopic(TOPIC, { retentionMs: 1000 });
    await eventually(() => expect([partition.start, tiered.keys.length]).toEqual([8, 0]));
  });

  it('expires records in log order, also if the local ones have older timestamps', async () => {
    const tiered = await TieredCluster.start(1);
    await tiered.fill(1);
    const { partition, node } = await tiered.leader();
    tiered.store.outage = 'down';
    for (let i = 0; i < 3; i++) await tiered.append().then(() => tiered.roll());
    await node.cluster.alterTopic(TOPIC, { retentionMs: 3_600_000 });
    const { log } = node.replica(TOPIC, 0);
    for (const segment of log.timedSegments) Object.assign(segment, { maxTimestamp: 1 });
    await sleep(11_000);
    expect(log.retentionPoint()).toBeGreaterThan(log.start);
    expect(partition.start).toBe(0);
  });

  it('removes the objects of a deleted topic, including late uploads, but not those of a new topic with its name', async () => {
    const tiered = await TieredCluster.start(1);
    const { store } = tiered;
    await tiered.fill(1);
    const [old] = tiered.keys;
    store.faultOf = (operation) => (operation === 'put' ? 'hang' : undefined);
    await tiered.append().then(() => tiered.roll());
    await until('an upload hangs', () => store.hangingCalls > 0);
    store.faultOf = () => undefined;
    const { cluster } = tiered.cluster.node(1);
    await cluster.deleteTopic(TOPIC);
    await eventually(() => expect(tiered.keys).toEqual([]));
    store.release();
    await until('the upload has arrived', () => tiered.keys.length > 0);
    await cluster.createTopic(TOPIC, { localRetentionMs: 0, segmentMs: 100 });
    tiered.written.length = 0;
    await tiered.fill(1);
    await eventually(() => expect(tiered.keys.map((key) => key.split('/')[1] === old.split('/')[1])).toEqual([false]));
    await tiered.expectWhole();
  });
});

describe('the settings of a tiered topic', () => {
  it('cannot be combined with compaction or state machines, even after tiering is turned off', async () => {
    const tiered = await TieredCluster.start(1);
    await tiered.fill(1);
    const { cluster } = tiered.cluster.node(1);
    await expect(cluster.createTopic('c', { cleanup: 'compact', localRetentionMs: 1 })).rejects.toThrow(
      /compacted topic cannot be tiered/,
    );
    await expect(cluster.createTopic('m', { machine: 'm', localRetentionMs: 1 })).rejects.toThrow(
      /machine's topic cannot be tiered/,
    );
    await expect(cluster.createTopic('n', { localRetentionMs: -2 })).rejects.toThrow(/localRetentionMs/);
    await cluster.createTopic('c', { cleanup: 'compact' });
    await expect(cluster.alterTopic('c', { localRetentionMs: 1 })).rejects.toThrow(/both compacted and tiered/);
    await cluster.alterTopic(TOPIC, { localRetentionBytes: null });
    await expect(cluster.alterTopic(TOPIC, { cleanup: 'compact' })).rejects.toThrow(/both compacted and tiered/);
    await tiered.append().then(() => tiered.roll());
    await sleep(3000);
    expect(tiered.keys).toHaveLength(1);
    await tiered.expectWhole();
  });

  it('need an object store', async () => {
    const tiered = { localRetentionMs: 1 };
    const plain = await simulateCluster(1);
    await expect(plain.node(1).cluster.createTopic('t', tiered)).rejects.toThrow(/needs an object store/);
    await expect(simulateCluster(1, { topics: [{ name: 't', ...tiered }] })).rejects.toThrow(/needs an object store/);
  });
});
