// The leader of a built-in machine raises its version before its first command, and at no other time.
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { FEATURE_LEVEL, MINIMUM_LEVEL } from '../../src/conventions/features.js';
import { openQueues } from '../../src/queue/main.js';
import { ShardMachine } from '../../src/queue/shard/shard-machine.js';
import { TableMachine } from '../../src/table-leader/table-machine.js';
import { TableState } from '../../src/table-state/table-state.js';
import { leave, noSmallDisk, smallDisk } from '../disk/small-disk.js';
import { simulate } from '../queue/simulate.js';
import { SMALL_STORE } from '../store/small-store.js';
import { keysOf, localTable, MIB, put, simulateTable } from '../table/tables.js';
import { temporaryDirectory } from '../temporary-directory.js';

function spyOn(object, method: string) {
  const spy = vi.spyOn(object, method);
  onTestFinished(() => spy.mockRestore());
  return spy;
}

/** @returns the versions under which commands have been applied since the last call */
function watchVersions(machine) {
  const apply = spyOn(machine.prototype, 'apply');
  return () => [...new Set(apply.mock.calls.splice(0).map(([, entry]) => entry.version))];
}

/** Runs `write` as the releases did, which left a new machine at version 1. */
async function atVersion1<T>(machine, write: () => Promise<T>): Promise<T> {
  const versionAt = spyOn(machine.prototype, 'versionAt').mockReturnValue(1);
  return write().finally(() => versionAt.mockRestore());
}

/** @returns the version of the local table that was opened last */
function watchLocalVersion() {
  const attach = spyOn(TableMachine.prototype, 'attach');
  return () => attach.mock.lastCall[0].version;
}

test('each version of a shard and of a table waits for its feature level', () => {
  const versions = (machine) => [8, 9, 10, 11, 12, FEATURE_LEVEL].map((level) => machine.versionAt(level));
  const [shard, table] = [new ShardMachine(0, 1), new TableState()];
  expect(versions(shard)).toEqual([4, 4, 5, 6, 6, shard.version]);
  expect(versions(table)).toEqual([1, 2, 2, 3, 4, table.version]);
});

test('a new local table stores its first command under the latest version', async () => {
  const versions = watchVersions(TableState);
  await localTable().put('a', '1');
  expect(versions()).toEqual([new TableState().version]);
});

test("a cluster's table is raised only as far as the cluster's level allows", async () => {
  const versions = watchVersions(TableState);
  spyOn(TableState.prototype, 'versionAt').mockImplementation((level) => (level === MINIMUM_LEVEL ? 3 : 4));
  const { table } = await simulateTable(3, (id) => (id === 3 ? { featureLevel: MINIMUM_LEVEL } : {}));
  await table.put('a', '1');
  expect(versions()).toEqual([3]);
});

test('opening, reading and closing an old table raise nothing, and its first write does', async () => {
  const [directory, version] = [temporaryDirectory(), watchLocalVersion()];
  await atVersion1(TableState, async () => {
    // Without its last snapshot, the next handle takes one when it closes.
    const beforeClose = spyOn(TableMachine.prototype, 'beforeClose').mockResolvedValue();
    const table = localTable({ directory });
    await table.batch([put('a'), { ...put('expired'), ttlMs: 50 }]);
    await table.close();
    beforeClose.mockRestore();
  });
  await sleep(50);
  const reader = localTable({ directory });
  expect(await reader.keys().all()).toEqual(['a']);
  await reader.close();

  const writer = localTable({ directory });
  expect([await writer.get('a'), version()]).toEqual(['a', 1]);
  const versions = watchVersions(TableState);
  await writer.streams('events', { ordered: true }).append([{ stream: 'a', values: ['record'] }]);
  expect(versions()).toEqual([new TableState().version]);
});

test('a purge may be the first write to an old table', async () => {
  const directory = temporaryDirectory();
  await atVersion1(TableState, async () => {
    const table = localTable({ directory });
    await table.put('a', '1');
    await table.close();
  });
  const table = localTable({ directory });
  await table.purge();
  expect(await table.get('a')).toBe('1');
});

test.skipIf(noSmallDisk)('an old table on a full disk takes deletions', async () => {
  const disk = await smallDisk(64 * MIB);
  const [options, version] = [{ directory: join(disk, 'table'), store: SMALL_STORE }, watchLocalVersion()];
  await atVersion1(TableState, async () => {
    const table = localTable(options);
    for (const key of keysOf(8)) await table.put(key, 'x'.repeat(MIB / 2));
    await table.close();
  });
  const table = localTable(options);
  await table.open();
  await leave(disk, MIB / 4);
  expect(version()).toBe(1);
  await table.del(keysOf(1)[0]);
  await table.clear();
  expect([await table.keys().all(), version()]).toEqual([[], new TableState().version]);
});

test("a new shard's first command has the latest version", () =>
  simulate(1, async (cluster) => {
    const versions = watchVersions(ShardMachine);
    await (await openQueues(cluster.sim(1).node)).declare('first');
    expect(versions()).toEqual([new ShardMachine(0, 1).version]);
  }));

test('an old shard is raised by its first command after a restart, and not by reads', () =>
  simulate(1, async (cluster) => {
    const queue = await atVersion1(ShardMachine, async () => {
      const engine = await openQueues(cluster.sim(1).node);
      const { queue } = await engine.declare('old');
      await engine.publish([queue], { body: Buffer.from('stored') });
      await cluster.sleep(15_000);
      await cluster.sim(1).stop();
      return queue;
    });
    cluster.sim(1).start();
    await cluster.until(() => cluster.sim(1).node);
    const engine = await openQueues(cluster.sim(1).node);
    expect(await engine.stats(queue)).toMatchObject({ ready: 1 });
    expect(await engine.peek(queue, 1)).toHaveLength(1);
    await cluster.sleep(15_000);
    expect(cluster.sim(1).node.machine('__queue_shards', 0).local.version).toBe(1);
    const versions = watchVersions(ShardMachine);
    await engine.purge(queue);
    expect(versions()).toEqual([new ShardMachine(0, 1).version]);
  }));
