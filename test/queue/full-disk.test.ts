/** Queues on disks that really fill up. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { ADMIN_CHANNEL, type QueueSummary } from '../../src/queue/operators/administration.js';
import type { Engine } from '../../src/queue/engine/engine.js';
import { openQueues, type Queue, type QueueEngine, queueMachines } from '../../src/queue/main.js';
import { batchOf, startCluster, until } from '../cluster/harness.js';
import { leave, noSmallDisk, smallDisk } from '../disk/small-disk.js';
import { sized } from '../size.js';

const MIB = 2 ** 20;
/** The disk's size in MiB. The amounts that fill it are in proportion. */
const DISK = sized(32, 64);
/** Left free on a full disk. If `leave` hit ENOSPC, its next attempt would also take the space that the node has released. */
const SLACK = MIB / 4;
const body = Buffer.alloc(MIB / 4, 'x');
const diskTest = test.skipIf(noSmallDisk);
const numbered = (i: number) => ({ body, id: `${i}` });

async function start(size: number) {
  const disks = await Promise.all(Array.from({ length: size }, () => smallDisk(DISK * MIB)));
  const cluster = await startCluster(size, (id) => ({
    dataDirectory: join(disks[id - 1]!, 'node'),
    machines: queueMachines(),
    heartbeatMs: 200,
    electionMs: 1000,
    store: { journalFileBytes: MIB },
  }));
  const open = (id: number) => openQueues(cluster.node(id), { shards: 1 });
  const engines = await Promise.all(disks.map((_, i) => open(i + 1)));
  const declare = async (name: string) => (await engines[0]!.declare(name)).queue;
  return { cluster, disks, engines, open, declare };
}

async function publish(engine: QueueEngine, queues: Queue[], count: number): Promise<void> {
  for (let i = 0; i < count; i++) await engine.publish(queues, numbered(i));
}

async function expectWhole(engine: QueueEngine, queue: Queue, count: number): Promise<void> {
  const found = (await engine.peek(queue, 1000)).map(({ message }) => message.body.equals(body) && message.id);
  expect(found).toEqual(Array.from({ length: count }, (_, i) => `${i}`));
}

diskTest('a backlog blocks its publishers, and a purge frees its disk space although older messages stay', async () => {
  const { cluster, engines, declare } = await start(1);
  const engine = engines[0]!;
  const parked = await Promise.all(['a', 'b', 'c', 'd'].map(declare));
  const backlog = await declare('backlog');
  const told: (string | undefined)[] = [];
  engine.watchBlocked((reason) => told.push(reason));
  const send = (sequence: number) => engine.publish([backlog], { body, producer: 'p', sequence });
  await send(1);
  await publish(engine, parked, DISK);
  while ((await cluster.node(1).keepHeadroom([])).level === 'ample') await publish(engine, [backlog], 1);
  await until('publishers are told', () => told.length > 0);
  await publish(engine, [backlog], 1);
  // Each publish now waits for a measurement of the disk.
  const flood = async () => {
    for (let i = 0; i < 128; i++) await engine.publish([backlog], { body: Buffer.concat([body, body]) });
  };
  await expect(flood()).rejects.toMatchObject({ code: 'DISK_FULL' });
  await expect(send(2)).rejects.toMatchObject({ code: 'DISK_FULL' });
  const list = (await cluster.node(1).channel(ADMIN_CHANNEL).request(1, ['list', 'b'])) as QueueSummary[];
  expect(list[0]).toMatchObject({ name: 'backlog', deadLetters: 0 });
  expect(list[0]!.storedBytes).toBeGreaterThan(list[0]!.ready * body.length);

  await engine.purge(backlog);
  await engine.whenUnblocked();
  expect(told).toEqual([expect.stringContaining('the disk of node 1 is nearly full'), undefined]);
  for (const sequence of [3, 2, 2]) await send(sequence);
  expect(await engine.stats(backlog)).toMatchObject({ ready: 2 });
  await expectWhole(engine, parked[3]!, DISK);
});

diskTest('consuming frees space on a disk that others have filled, also after a restart', async () => {
  const { cluster, disks, engines, open, declare } = await start(1);
  const [parked, backlog] = [await declare('parked'), await declare('backlog')];
  const [kept, consumed] = [DISK / 4, sized(40, 88)];
  await publish(engines[0]!, [parked], kept);
  await publish(engines[0]!, [backlog], consumed);
  await cluster.node(1).keepHeadroom([]);
  let engine = engines[0]!;
  await leave(disks[0]!, SLACK);
  await until('the headroom is in use', () => (engine as Engine).alarm.reaches('short'));
  const append = () => cluster.node(1).partition('events', 0).append(batchOf('x'));
  await expect(append()).rejects.toMatchObject({ code: 'DISK_FULL' });
  await expect(engine.commit({ publish: [{ queues: [parked], message: { body } }] })).rejects.toMatchObject({
    code: 'DISK_FULL',
  });

  await cluster.stopNode(1);
  await cluster.startNode(1);
  engine = await open(1);
  for (let i = 0; i < consumed; i++) expect(await (await engine.get(backlog))!.delivery.ack()).toBe(true);
  await engine.whenUnblocked();
  await append();
  await expectWhole(engine, parked, kept);
});

diskTest('one full disk of three blocks no publisher, and two block publishers on every node', async () => {
  const { cluster, disks, engines, declare } = await start(3);
  const queue = await declare('jobs');
  const full = cluster.node(1).machine('__queue_shards', 0).leader - 1;
  const [second, healthy] = [(full + 1) % 3, engines[(full + 2) % 3]!];
  await leave(disks[full]!, SLACK);
  await publish(healthy, [queue], 32);
  expect(healthy.blocked).toBe(undefined);
  expect(cluster.node(second + 1).machine('__queue_shards', 0).leader).not.toBe(full + 1);

  await leave(disks[second]!, (DISK / 16) * MIB);
  await until('every node blocks', () => engines.every(({ blocked }) => blocked !== undefined));
  await rm(join(disks[second]!, 'ballast'));
  await Promise.all(engines.map((engine) => engine.whenUnblocked()));
  await expectWhole(healthy, queue, 32);

  // A node cannot close cleanly while its journal waits for space.
  await rm(join(disks[full]!, 'ballast'));
  await until('the first node has space again', () => !cluster.node(full + 1).status().store.full);
  expect(cluster.node(full + 1).status().diskFailure).toBe('');
});
