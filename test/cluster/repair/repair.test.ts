// Corrupted replicas report their damage, do not lead, and repair themselves from any peer, even without a leader.
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { Log } from '../../../src/log/log.js';
import { ReadCheck } from '../../../src/log/partition/read-check.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { batchSizeAt, lastOffsetAt } from '../../../src/record/record-batch.js';
import { batchOf, simulateCluster, startCluster, type TestCluster, until } from '../harness.js';

const MIB = 1024 * 1024;
const TOPICS = [{ name: 'events', partitions: 1, segmentBytes: MIB }];
const VALUE = '.'.repeat(50_000);

/** Starts a cluster with this many batches on every replica. A segment holds 20. */
async function filled(length: number, start = simulateCluster): Promise<TestCluster> {
  const cluster = await start(3, { topics: TOPICS });
  const client = await cluster.client(await cluster.leader());
  await Promise.all(Array.from({ length }, (_, i) => client.produce(batchOf(`${i}${VALUE}`))));
  await cluster.settled();
  return cluster;
}

function logFiles(cluster: TestCluster, id: number): string[] {
  const data = cluster.directoryOf(id);
  const directory = join(data, readdirSync(data).find((name) => name.startsWith('events-0.'))!);
  return readdirSync(directory)
    .filter((name) => name.endsWith('.log'))
    .sort()
    .map((name) => join(directory, name));
}

/** Flips one bit in the nth batch of a file. */
function flip(file: string, nth: number): void {
  const bytes = readFileSync(file);
  let position = 0;
  for (let i = 0; i < nth; i++) position += batchSizeAt(bytes, position);
  bytes[position + 100]! ^= 1;
  writeFileSync(file, bytes);
}

/** Flips one bit in the batch that holds the offset. */
function flipAt(files: readonly string[], offset: number): void {
  const baseOf = (file: string): number => Number.parseInt(basename(file), 10);
  const file = files.filter((path) => baseOf(path) <= offset).at(-1)!;
  const bytes = readFileSync(file);
  let nth = 0;
  for (let at = 0; lastOffsetAt(bytes, at) < offset; at += batchSizeAt(bytes, at)) nth++;
  flip(file, nth);
}

function bytesOf(log: Log): Buffer {
  return Buffer.concat(log.viewsFrom(0, 64 * MIB, 'end').views);
}

async function allMended(cluster: TestCluster): Promise<void> {
  await until(
    'every replica is sound',
    () => cluster.replicas().every(({ log }) => log.health === 'sound'),
    () => cluster.events.filter(({ event }) => ['damaged', 'repaired', 'repair-failed'].includes(event)),
  );
  await cluster.leader();
  await cluster.settled();
  const [first, ...others] = cluster.replicas().map(({ log }) => bytesOf(log));
  for (const other of others) expect(other.equals(first!)).toBe(true);
}

test('replicas corrupted at different offsets are all repaired, although none may lead meanwhile', async () => {
  const cluster = await filled(46);
  const before = bytesOf(cluster.replicas()[0]!.log);
  await cluster.stopAll();
  flip(logFiles(cluster, 1)[0]!, 5);
  rmSync(logFiles(cluster, 2)[1]!);
  flip(logFiles(cluster, 3).at(-1)!, 2);
  for (const id of [1, 2, 3]) await cluster.startNode(id);
  await until('all damage was found and mended', () => {
    const mended = cluster.events.filter(({ event }) => event === 'repaired').map(({ node }) => node);
    return new Set(mended).size === 3;
  });
  await allMended(cluster);
  expect(bytesOf(cluster.replicas()[0]!.log).subarray(0, before.length).equals(before)).toBe(true);
});

test('independently compacted replicas, corrupted at different offsets, repair each other', async () => {
  const topics = [{ name: 'events', partitions: 1, segmentBytes: MIB, cleanup: 'compact' as const }];
  const cluster = await simulateCluster(3, { topics });
  const client = await cluster.client(await cluster.leader());
  const last = new Map<string, string>();
  for (let i = 0; i < 60; i++) {
    const builder = new BatchBuilder();
    const key = `${i % 40}`;
    builder.append(i, key, `${i} ${VALUE}`);
    last.set(key, `${i}`);
    await client.produce(Buffer.from(builder.finish()));
    // One replica is compacted now, another at the end, and the third never.
    if (i === 49) await cluster.node(1).replica('events', 0).log.compact();
  }
  await cluster.settled();
  await cluster.node(2).replica('events', 0).log.compact();
  await cluster.stopAll();
  for (const id of [1, 2, 3]) flipAt(logFiles(cluster, id), 20 + 5 * id);
  await Promise.all([1, 2, 3].map((id) => cluster.startNode(id)));
  await until('all damage was found and mended', () => {
    const mended = cluster.events.filter(({ event }) => event === 'repaired').map(({ node }) => node);
    return new Set(mended).size === 3 && cluster.replicas().every(({ log }) => log.health === 'sound');
  });
  await cluster.leader();
  await cluster.settled();
  for (const { log } of cluster.replicas()) {
    const found = new Map<string, string>();
    for (const { key, value } of (await log.read(0, { maxBytes: 64 * MIB })).records) {
      found.set(String(key), String(value).split(' ')[0]!);
    }
    expect(new Map([...found].sort())).toEqual(new Map([...last].sort()));
  }
});

test('the only electable replica leads only after it is repaired', async () => {
  const cluster = await filled(6);
  // One follower misses the last record, so it cannot be elected.
  const behind = (await cluster.leader()) === 1 ? 3 : 1;
  await cluster.stopNode(behind);
  const client = await cluster.client(await cluster.leader());
  await client.produce(batchOf('the end'));
  await cluster.settled();
  const ahead = 2;
  await cluster.stopAll();
  flip(logFiles(cluster, ahead)[0]!, 3);
  cluster.events.length = 0;
  await cluster.startNode(ahead);
  await until('the damage is known', () => cluster.node(ahead).replica('events', 0).log.health === 'damaged');
  expect(cluster.node(ahead).status().partitions[0]).toMatchObject({ health: 'damaged', damaged: [{ baseOffset: 3 }] });
  await cluster.startNode(behind);
  expect(await cluster.leader()).toBe(ahead);
  const events = cluster.events
    .filter(({ node, details }) => node === ahead && details['partition'] === 'events-0')
    .map(({ event, details }) => details['role'] ?? event);
  expect(events.indexOf('repaired')).toBeGreaterThan(events.indexOf('damaged'));
  expect(events.indexOf('leader')).toBeGreaterThan(events.indexOf('repaired'));
  expect(await (await cluster.client(ahead)).readAll()).toContain('the end');
});

test('a leader that finds corruption hands over and is repaired, while consumers keep reading', async () => {
  const cluster = await filled(23, startCluster);
  const leader = await cluster.leader();
  const { log } = cluster.node(leader).replica('events', 0);
  const values = await (await cluster.client(leader)).readAll();
  flip(logFiles(cluster, leader)[0]!, 7);
  await log.verify();
  await until('another node leads', () => {
    const next = cluster.nodes.find((node) => node.replica('events', 0).mayRead);
    return next !== undefined && next.options.nodeId !== leader;
  });
  expect(await (await cluster.client(await cluster.leader())).readAll()).toEqual(values);
  await allMended(cluster);
});

test('a leader that sends batches with a bad CRC is notified, and another leader serves the follower', async () => {
  const cluster = await filled(1, startCluster);
  const follower = (await cluster.leader()) === 1 ? 2 : 1;
  await cluster.stopNode(follower);
  const leader = await cluster.leader();
  const client = await cluster.client(leader);
  for (let i = 0; i < 5; i++) await client.produce(batchOf(`${i}${VALUE}`));
  await cluster.settled();
  // Skip read verification, as for a batch that was just appended.
  const unchecked = vi.spyOn(ReadCheck.prototype, 'keepIntact').mockImplementation(() => {});
  onTestFinished(() => unchecked.mockRestore());
  flipAt(logFiles(cluster, leader), cluster.node(leader).replica('events', 0).log.end - 2);
  await cluster.startNode(follower);
  await until('the leader was told', () => cluster.events.some(({ event }) => event === 'bad-batches'));
  await allMended(cluster);
  expect(cluster.events.find(({ event }) => event === 'bad-batches')).toMatchObject({
    node: leader,
    details: { peer: follower, rottenHere: true },
  });
});
