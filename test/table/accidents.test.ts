// A table through lost, corrupted and full disks, outages and a restore.
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { createBackup, restoreBackup } from '../../src/main.js';
import { Table } from '../../src/table/main.js';
import { smallCluster } from '../backup/small-cluster.js';
import { until } from '../cluster/harness.js';
import { NO_QUEUES, SimulatedCluster } from '../cluster/simulated-cluster.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { clientTable, codeOf, keysOf, MIB } from './tables.js';

const OLD = 'an old and unique value';
const LARGE = 'x'.repeat(MIB / 4);

function simulate(scenario: (cluster: SimulatedCluster, table: Table, leader: number) => Promise<void>, size = 3) {
  const run = async (cluster: SimulatedCluster) => {
    const admin = cluster.admin();
    const table = new Table(
      ...cluster.client({ name: 'kv', replicas: size, segmentBytes: MIB, requestTimeoutMs: 5000 }),
    );
    await table.put('old', OLD);
    await scenario(cluster, table, await admin.waitForLeader('kv', 0));
  };
  const options = { ...NO_QUEUES, topics: [], healAfterMs: 5000, heartbeatMs: 200, electionMs: 1000 };
  return SimulatedCluster.run(1, run, options, { size });
}

function corrupt(cluster: SimulatedCluster, id: number): void {
  const { fileSystem } = cluster.sim(id).machine;
  const [path] = [...fileSystem.files()].find(([name]) => /kv.*\/0{20}[^/]*\.log$/.test(name));
  const { bytes } = fileSystem.find(path, 'stat');
  const at = Buffer.from(bytes).indexOf(OLD);
  expect(at).toBeGreaterThan(0);
  bytes[at] ^= 1;
}

test('healing gives a node with a new disk the whole table', () =>
  simulate(async (cluster, table, leader) => {
    for (let i = 0; i < 20; i++) await table.put('large', LARGE);
    await cluster.until(() => cluster.sim(leader).node.replica('kv', 0).log.start > 0);
    cluster.sim(leader).loseDisk();
    cluster.sim(leader).start();
    const admin = cluster.admin();
    await cluster.until(() => cluster.events.some(({ event }) => event === 'healing-started'));
    while ((await codeOf(admin.transferLeadership('kv', 0, leader))) !== 'ok') await cluster.sleep(1000);
    expect(await table.values().all()).toEqual([LARGE, OLD]);
    expect(cluster.sim(leader).node.machine('kv', 0).local.isLeading).toBe(true);
  }));

test('a value that is corrupted on the leader is read from an intact copy', () =>
  simulate(async (cluster, table, leader) => {
    for (const key of keysOf(5)) await table.put(key, LARGE);
    await cluster.sleep(6000);
    corrupt(cluster, leader);
    expect(await Promise.all([table.get('old'), table.put('old', 'new')])).toEqual([OLD, undefined]);
  }));

test('a corrupted value without another copy fails only the calls that read it', () =>
  simulate(async (cluster, table) => {
    for (const key of keysOf(5)) await table.put(key, LARGE);
    await cluster.sleep(6000);
    corrupt(cluster, 1);
    const calls = [table.get('old'), table.get('k000004'), table.put('new', '')];
    expect(await Promise.all(calls.map(codeOf))).toEqual(['CORRUPT_LOG', 'ok', 'ok']);
  }, 1));

test('a corrupted value that stops the reclaiming is a finding, until its key is deleted', () =>
  simulate(async (cluster, table) => {
    for (const key of keysOf(12)) await table.put(key, LARGE);
    await cluster.sleep(6000);
    corrupt(cluster, 1);
    await table.clear({ lt: 'l' });
    const { node } = cluster.sim(1);
    const finding = () => node.status().health.findings?.find(({ code }) => code === 'table-not-reclaimed');
    await cluster.until(() => finding() !== undefined);
    expect(finding().message).toMatch(/table "kv" cannot reclaim disk space: the value of 'old' is corrupted/);
    await table.del('old');
    await cluster.until(() => finding() === undefined && node.replica('kv', 0).log.start > 0);
  }, 1));

test('a table that has filled its disk can be read and emptied, and then takes writes again', () =>
  simulate(async (cluster, table) => {
    const { fileSystem } = cluster.sim(1).machine;
    await cluster.sleep(2000);
    fileSystem.foreignBytes +=
      fileSystem.freeSpace().freeBytes - Math.min(512 * MIB, fileSystem.freeSpace().totalBytes / 6) - 32 * MIB;
    let keys = 0;
    while ((await codeOf(table.put(`k${keys++}`, LARGE))) === 'ok') await cluster.sleep(50);
    expect(keys).toBeGreaterThan(20);
    fileSystem.foreignBytes += fileSystem.freeSpace().freeBytes;
    await cluster.sleep(3000);
    const calls = [table.put('more', LARGE), table.get('k0'), table.clear({ lt: 'l' })];
    expect(await Promise.all(calls.map(codeOf))).toEqual(['DISK_FULL', 'ok', 'ok']);
    await cluster.until(() => cluster.sim(1).node.replica('kv', 0).log.sizeBytes < 5 * MIB);
    fileSystem.foreignBytes = 0;
    while ((await codeOf(table.put('more', LARGE))) !== 'ok') await cluster.sleep(500);
    expect(await table.values().all()).toEqual([LARGE, OLD]);
  }, 1));

test('an outage fails the waiting calls, and says which may have been applied', () =>
  simulate(async (cluster, table) => {
    for (const { machine } of cluster.nodes) machine.process.pause();
    const sent = codeOf(table.put('sent', ''));
    await cluster.sleep(100);
    expect(await Promise.all([sent, codeOf(table.put('unsent', ''))])).toEqual(['OUTCOME_UNKNOWN', 'TIMEOUT']);
    for (const { machine } of cluster.nodes) machine.process.resume();
    await table.put('sent', 'later');
    expect(await table.values().all()).toEqual([OLD, 'later']);
  }));

test('the handles of a node whose disk has failed report that, and clients go on', () =>
  simulate(async (cluster, table, leader) => {
    const sim = cluster.sim(leader);
    const own = new Table({ node: sim.node, name: 'kv' });
    await own.put('a', '');
    const machine = sim.node.machine('kv', 0);
    sim.faults = ({ operation }) => (operation === 'sync' ? 'EIO' : undefined);
    await table.put('b', '');
    const calls = [own.put('c', ''), own.get('a'), machine.ask('anything')];
    expect(await Promise.all(calls.map(codeOf))).toEqual(['DISK_FAILED', 'DISK_FAILED', 'DISK_FAILED']);
  }));

test('a client with a short timeout leaves a frozen leader', () =>
  simulate(async (cluster, _, leader) => {
    cluster.sim(leader).machine.process.pause();
    const brokers = [`n${(leader % 3) + 1}:1000`];
    const table = new Table(...cluster.client({ name: 'kv', brokers, requestTimeoutMs: 700 }));
    const codes = [];
    while (codes.length < 10) codes.push(await codeOf(table.get('old')));
    expect([codes[0], codes[9]]).toEqual(['TIMEOUT', 'ok']);
  }));

test('a restored cluster has the values and revisions of a table whose log was trimmed', async () => {
  const original = await smallCluster(1);
  const table = clientTable(original);
  await table.put('old', OLD);
  for (let i = 0; i < 20; i++) await table.put('large', LARGE);
  await until('the log is trimmed', () => original.node(1).replica('kv', 0).log.start > 0);
  const [directory, dataDirectory] = [join(temporaryDirectory(), 'backup'), join(temporaryDirectory(), 'data')];
  await createBackup({ brokers: original.brokers, directory });
  await restoreBackup({ directory, dataDirectory, clusterId: 'restored' });
  const restored = clientTable(await smallCluster(1, { clusterId: 'restored', topics: [], dataDirectory }));
  expect(await restored.values().all()).toEqual([LARGE, OLD]);
  // The original may have given out revision 22.
  expect(await restored.batchIf([{ key: 'old', revision: 1 }], [])).toBe(1_000_000_022);
});
