// Table handles and nodes of the release and of the build in dist/, in every pairing. Opt-in, as rolling-upgrade.test.ts.
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { freePorts } from '../../harness/free-ports.js';
import { SMALL_STORE } from '../store/small-store.js';
import { keysOf, MIB, put } from '../table/tables.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { buildRelease, loadPackage, ROOT } from './release.mjs';
import { onRequest } from '../requirements.js';

test('a table works throughout a rolling upgrade', { ...onRequest('UPGRADE'), timeout: 600_000 }, async () => {
  const release = buildRelease();
  const folder = temporaryDirectory();
  const peers = (await freePorts(3)).map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  const brokers = peers.map(({ host, port }) => `${host}:${port}`);
  const nodes = [];
  const problems = [];
  const restart = async (nodeId: number, root: string) => {
    await nodes[nodeId]?.close();
    const { host, port } = peers[nodeId - 1];
    nodes[nodeId] = await loadPackage(root).Node.start({
      clusterId: 'upgrade',
      nodeId,
      peers,
      listen: { host, port },
      dataDirectory: join(folder, `${nodeId}`),
      formatIfMissing: true,
      balanceAfterMs: 0,
      store: SMALL_STORE,
      onEvent: ({ level, event }) => level === 'error' && problems.push(event),
    });
  };
  onTestFinished(() => Promise.all(nodes.map((node) => node.close())));
  await Promise.all([1, 2, 3].map((id) => restart(id, release)));
  const admin = new (loadPackage(ROOT).Admin)({ brokers });
  const [old, current] = [release, ROOT].map(
    (root) => new (loadPackage(root, 'varve/table').Table)({ brokers, name: 'kv', replicas: 3, segmentBytes: MIB }),
  );
  onTestFinished(() => Promise.all([admin, old, current].map((client) => client.close())));
  await Promise.all([old.open(), current.open()]);
  const watches = [old, current].map((table) => table.watch({ prefix: 'last', after: 0 }));
  const keys = keysOf(5000);

  /** Both watches wait during `write`, whose last step puts the key `last`. */
  const watched = async (table, write) => {
    const next = Promise.all(watches.map((watch) => watch.next()));
    const [updates] = await Promise.all([next, write()]);
    const { revision } = await table.getEntry('last');
    for (const { value } of updates) expect(value).toEqual({ revision, changes: [put('last')] });
  };

  const append = () => current.streams('events', { ordered: true }).append([{ stream: 'a', values: ['record'] }]);
  const exercise = async (leader: number) => {
    await vi.waitFor(() => admin.transferLeadership('kv', 0, leader), 60_000);
    for (const [table, other] of [
      [old, current],
      [current, old],
    ]) {
      // The value is larger than the history. A watch that is not waiting meanwhile must therefore have seen the latest revision.
      await watched(table, async () => {
        const large = `${leader}${table === old}`.padEnd(5 * MIB, 'x');
        await table.put('large', large);
        expect((await other.get('large')) === large).toBe(true);
        await table.put('last', 'last');
      });
      await watched(table, async () => {
        await table.clear({ lt: 'l' });
        await Promise.all([table.put('mixed', ''), table.keys({ limit: 1 }).all()]);
        await using snapshot = table.snapshot();
        const [, values, scanned] = await Promise.all([
          table.batch([...keys, 'last'].map((key) => put(key))),
          table.getMany(keys),
          table.values({ lt: 'l' }).all(),
        ]);
        expect([values, scanned]).toEqual([keys, keys]);
        expect(await table.get(keys[0], { snapshot })).toBeUndefined();
      });
    }
    await Promise.all([append(), current.put('beside', '')]);
    // The clear above has deleted the record of the previous round.
    expect(await old.streams('events').read('a')).toMatchObject([{ value: 'record' }]);
    // This compares the replicas' answers first.
    await nodes[leader].machine('kv', 0).local.snapshot();
  };

  await exercise(1);
  await restart(2, ROOT);
  await exercise(2);
  // The release restores a snapshot of the new code.
  await restart(3, release);
  await exercise(3);
  for (const id of [1, 3]) await restart(id, ROOT);
  await exercise(1);
  expect(problems).toEqual([]);
});
