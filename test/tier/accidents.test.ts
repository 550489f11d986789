/** No record is lost to an object store that is the wrong one, loses objects or lies, or that a copy of the cluster uses too. */
import { cpSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { bodyOf } from '../../src/objects/object-store.js';
import type { TwinObjectStore } from '../../torture/twin/twin-object-store.js';
import { simulateCluster, sleep } from '../cluster/harness.js';
import { SimulatedHost } from '../cluster/simulated-host.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { eventually, joined, newStore, readAll, TieredCluster, TOPIC, until } from './tiered-cluster.js';

const KEEP_LOCAL = { localRetentionBytes: -1 };
const segmentsIn = ({ objects }: TwinObjectStore) => [...objects.keys()].filter((key) => key.endsWith('.segment'));
const markerOf = ({ markers }: TieredCluster) => [...markers.objects.keys()].find((key) => key.endsWith('.store'))!;
const errorOf = ({ cluster }: TieredCluster, id = 1) => cluster.node(id).status().tier?.error;

function copyOf({ store, markers }: TieredCluster): TwinObjectStore {
  const copy = newStore();
  for (const [key, object] of [...store.objects, ...markers.objects]) copy.objects.set(key, object);
  return copy;
}

async function restart({ cluster }: TieredCluster, id: number, options = {}): Promise<void> {
  await cluster.stopNode(id);
  const node = await cluster.startNode(id, options);
  await until('it has a leader', () => node.replicas.some(({ log, leader }) => log.topic === TOPIC && leader > 0));
}

/** Uploads `count` objects, whether or not their records stay on the disks. */
async function upload(tiered: TieredCluster, count: number): Promise<void> {
  const { replica } = await tiered.leader();
  for (let i = 0; i < count; i++) {
    await tiered.append().then(() => tiered.roll());
    await until('it is uploaded', () => replica.remote?.objects.at(-1)?.denseEnd === tiered.written.length);
  }
}

describe('a store that loses objects', () => {
  it.each([
    ['missing', () => undefined],
    ['shortened', (bytes: Buffer) => bytes.subarray(0, -1)],
    ['lengthened', (bytes: Buffer) => Buffer.concat([bytes, bytes])],
    ['zeroed', (bytes: Buffer) => Buffer.alloc(bytes.length)],
  ])('gets a %s object again before its local copy is deleted', async (_, damage) => {
    const tiered = await TieredCluster.start(1, KEEP_LOCAL);
    await upload(tiered, 3);
    const [{ store }, [, key]] = [tiered, tiered.keys];
    const bytes = damage(store.objects.get(key)!.bytes);
    await (bytes === undefined ? store.delete([key]) : store.put(key, bodyOf(bytes)));
    await tiered.cluster.node(1).cluster.alterTopic(TOPIC, { localRetentionBytes: 0 });
    await tiered.offload();
    await tiered.expectWhole();
    expect(tiered.eventsOf('tier-uploading-again')).toMatchObject([{ key, from: 2 }]);
  });

  it.each(['.page1', '.segment'])('gets a missing %s of a full page again, without local retention', async (end) => {
    const tiered = await TieredCluster.start(1, KEEP_LOCAL);
    await upload(tiered, 16);
    tiered.store.objects.delete(tiered.keys.findLast((key) => key.endsWith(end))!);
    const from = end === '.page1' ? 0 : 30;
    await eventually(() => expect(tiered.eventsOf('tier-uploading-again')).toMatchObject([{ from }]));
    await tiered.cluster.node(1).cluster.alterTopic(TOPIC, { localRetentionBytes: 0 });
    await tiered.offload();
    await tiered.expectWhole();
  });

  it('is reported if the records have left the disks, and an orphan that has them is kept', async () => {
    const tiered = await TieredCluster.start(1);
    await tiered.fill(2);
    const [{ objects }, [key]] = [tiered.store, tiered.keys];
    objects.set(key.replace(/\w+\.segment/, 'ab.segment'), { ...objects.get(key)!, modifiedMs: 0 });
    objects.delete(key);
    // A start note that this cluster has not made does not excuse the loss.
    await tiered.store.put(key.replace(/[^/]+$/, '1000.start'), bodyOf(Buffer.alloc(0)));
    await sleep(40_000);
    expect(errorOf(tiered)).toContain('delete the records before offset 2');
    expect(tiered.eventsOf('tier-objects-lost')).toMatchObject([{ keys: [key] }]);
    const { partition } = await tiered.leader();
    expect([partition.start, tiered.keys.length]).toEqual([0, 2]);
    await partition.deleteBefore(2);
    await eventually(() => expect(errorOf(tiered)).toBe(''));
    expect(await readAll(partition)).toEqual(tiered.expected().slice(2));
  });

  it("is found out by an operator's check, which gives no verdict on a store that does not answer", async () => {
    const tiered = await TieredCluster.start(1, KEEP_LOCAL);
    await upload(tiered, 17);
    const { node, replica } = await tiered.leader();
    const check = () => node.tiering.checkObjects([replica.log.topicId, 0]);
    expect(await check()).toEqual({ objects: 18, missing: 0, keys: [], problem: '' });
    tiered.store.outage = 'AccessDenied (HTTP 403)';
    await expect(check()).rejects.toThrow('HTTP 403');
    tiered.store.outage = undefined;
    const key = segmentsIn(tiered.store)[15];
    tiered.store.objects.delete(key);
    expect(await check()).toMatchObject({ keys: [key], problem: expect.stringContaining('still on the disks') });
    await until('it is uploaded again', () => tiered.eventsOf('tier-uploading-again').length > 0);
    expect(await check()).toMatchObject({ missing: 0 });
  });

  it('does not get an upload recorded that it has acknowledged and dropped', async () => {
    const tiered = await TieredCluster.start(1, KEEP_LOCAL);
    tiered.store.put = async () => {};
    await tiered.append().then(() => tiered.roll());
    await eventually(() => expect(errorOf(tiered)).toContain('missing or corrupted'));
    expect(tiered.replicas[0].remote!.objects).toEqual([]);
    expect(tiered.eventsOf('tier-uploading-again')).toEqual([]);
  });
});

describe("a store that is not the cluster's", () => {
  it('gets no upload, and its node hands the partition over', async () => {
    const tiered = await TieredCluster.start(3);
    const objectStore = newStore();
    await restart(tiered, 1, { objectStore });
    await tiered.fill(1);
    await tiered.transferTo(1);
    await tiered.fill(1);
    expect((await tiered.leader()).node.options.nodeId).not.toBe(1);
    expect(segmentsIn(objectStore)).toEqual([]);
    expect(errorOf(tiered)).toContain(`lacks the cluster's marker ${markerOf(tiered)}`);
    await tiered.cluster.stopNode(1);
    await tiered.fill(1);
    await tiered.expectWhole();
    const { seenBy } = tiered.eventsOf('data-deleted').findLast(({ reason }) => reason === 'local-retention')!;
    expect(seenBy.toSorted()).toEqual([2, 3]);
  });

  it('is found out through the other replicas if it has a copy of the marker', async () => {
    const tiered = await TieredCluster.start(3);
    await tiered.fill(1);
    await restart(tiered, 1, { objectStore: copyOf(tiered) });
    await tiered.transferTo(1);
    await tiered.append().then(() => tiered.roll());
    await eventually(() => expect(errorOf(tiered)).toContain('no other replica sees it'));
    await tiered.cluster.stopNode(1);
    await tiered.offload();
    await tiered.expectWhole();
  });

  it("becomes the cluster's by the guide's steps for changing buckets, while records are written and read", async () => {
    const tiered = await TieredCluster.start(3);
    const work = () => tiered.append().then(() => tiered.roll().then(() => tiered.expectWhole()));
    await tiered.fill(2);
    const [marker, old] = [markerOf(tiered), tiered.store];
    // One upload is under way, and reaches the old bucket only after the copy.
    old.faultOf = (operation) => (operation === 'put' ? 'hang' : undefined);
    await work();
    await until('an upload hangs', () => old.hangingCalls > 0);
    await tiered.markers.delete([marker]);
    const objectStore = copyOf(tiered);
    old.release();
    await sleep(2000);
    for (const id of [1, 2, 3]) await restart(tiered, id, { objectStore }).then(work);
    expect(segmentsIn(objectStore)).toHaveLength(2);
    await objectStore.put(marker, bodyOf(Buffer.alloc(0)));
    old.objects.clear();
    await tiered.offload();
    await tiered.expectWhole();
    await (await tiered.leader()).partition.deleteBefore(tiered.written.length);
    await eventually(() => expect(segmentsIn(objectStore)).toEqual([]));
  });
});

describe('a started snapshot of the disk', () => {
  /** Takes a snapshot, lets the original upload more objects, and starts the snapshot beside it. */
  async function withCopy(uploads: number, sharesClaims = true) {
    const tiered = await TieredCluster.start(1);
    await tiered.fill(2);
    await tiered.cluster.stopAll();
    const dataDirectory = temporaryDirectory();
    cpSync(tiered.cluster.directoryOf(1), dataDirectory, { recursive: true });
    const markersBefore = copyOf(tiered);
    await tiered.cluster.startNode(1);
    await tiered.fill(uploads);
    tiered.age(86_400_000);
    const objectStore = joined(tiered.store, sharesClaims ? tiered.markers : markersBefore);
    const options = { dataDirectory, objectStore, topics: [], heartbeatMs: 1000, electionMs: 5000 };
    const copy = new TieredCluster(await simulateCluster(1, options), tiered.store, tiered.markers);
    return { tiered, copy, keys: tiered.keys, cluster: (await copy.leader()).node.cluster };
  }

  it.each([
    ['retention', 0, 'with'],
    ['topic deletion', 0, 'with'],
    ['retention', 2, 'without'],
  ])("deletes no object by its %s, after %i later uploads %s the original's claims", async (how, uploads, claims) => {
    const { tiered, copy, keys, cluster } = await withCopy(uploads, claims === 'with');
    await (how === 'retention' ? cluster.alterTopic(TOPIC, { retentionMs: 1 }) : cluster.deleteTopic(TOPIC));
    await sleep(40_000);
    expect(tiered.keys).toEqual(keys);
    expect(copy.eventsOf('tier-other-writer')).toHaveLength(1);
    expect(errorOf(copy)).toContain('copy of this cluster');
    await tiered.expectWhole();
  });

  it("stops the original's deletions until it is gone and the claims are removed", async () => {
    const { tiered, copy, keys } = await withCopy(0);
    const { objects } = tiered.markers;
    const removeClaims = () => tiered.markers.delete([...objects.keys()].filter((key) => key.endsWith('.claim')));
    await eventually(() => expect(errorOf(tiered)).toMatch(/delete clusters\/\w+\/\*\.claim/));
    await (await tiered.leader()).partition.deleteBefore(2);
    await removeClaims();
    await sleep(30_000);
    expect(tiered.keys).toEqual(keys);
    await copy.cluster.stopAll();
    await removeClaims();
    await eventually(() => expect([errorOf(tiered), tiered.keys]).toEqual(['', keys.slice(1)]));
  });
});

it.each([90, -90])(
  'uploaded records do not expire because a lone node ran with its clock off by %i days',
  async (days) => {
    const tiered = await TieredCluster.start(1, { retentionMs: 7 * 86_400_000, segmentBytes: 2 ** 20 });
    await tiered.fill(1);
    await tiered.cluster.stopAll();
    const runtime = SimulatedHost.current!.startProcess();
    const now = () => runtime.environment.now() + days * 86_400_000;
    await tiered.cluster.startNode(1, {}, { ...runtime, environment: { ...runtime.environment, now } });
    for (const _ of [1, 2]) await tiered.append({ bytes: 600_000 });
    await sleep(30_000);
    expect(tiered.keys.length).toBeGreaterThan(1);
    await tiered.expectWhole();
    // The first object would otherwise shield the later ones, since records expire in order.
    await (await tiered.leader()).partition.deleteBefore(2);
    tiered.written.splice(0, 2);
    await restart(tiered, 1);
    await sleep(30_000);
    await tiered.expectWhole();
  },
);

it("an orphan stays for an hour, by the store's clock as well as the node's", async () => {
  const tiered = await TieredCluster.start(1);
  await tiered.fill(1);
  const [{ objects }, [key]] = [tiered.store, tiered.keys];
  const orphan = key.replace(/\w+\.segment/, 'ab.segment');
  objects.set(orphan, objects.get(key)!);
  // The store's clock is a day behind the node's.
  for (const object of tiered.markers.objects.values()) object.modifiedMs -= 86_400_000;
  tiered.age(86_400_000 + 3_500_000);
  await sleep(30_000);
  expect(tiered.keys).toContain(orphan);
  tiered.age(200_000);
  await eventually(() => expect(tiered.keys).toEqual([key]));
  expect(tiered.eventsOf('data-deleted').at(-1)).toMatchObject({ reason: 'collection', orphans: 1, firstKey: orphan });
});
