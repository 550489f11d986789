import { join } from 'node:path';
import { expect, test } from 'vitest';
import { systemRuntime } from '../../src/cluster/node/node-runtime.js';
import { createBackup, restoreBackup } from '../../src/main.js';
import { freePorts, untilVoters, withNewNode } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { smallCluster } from './small-cluster.js';

test('neither a restored copy of a grown cluster nor the nodes that join it ever dial the original', async () => {
  const original = await smallCluster(1, { topics: [] });
  for (const id of [2, 3]) await withNewNode(original, id);
  await untilVoters(original, [1, 2, 3], '__controller');
  const directory = join(temporaryDirectory(), 'backup');
  await createBackup({ brokers: original.brokers, directory });

  const dialled = new Set<number>();
  const transport = Object.create(systemRuntime.transport);
  transport.connect = (host, port, onConnect) => {
    dialled.add(port);
    return systemRuntime.transport.connect(host, port, onConnect);
  };
  const runtime = { ...systemRuntime, transport };
  const copy = await smallCluster(0, { clusterId: 'copy', topics: [] });
  // Use higher ids than the original's, since a node dials those with lower ids.
  const ids = [4, 5, 6];
  await restoreBackup({ directory, dataDirectory: copy.directoryOf(4), clusterId: 'copy', nodeId: 4 });
  for (const [i, port] of (await freePorts(3)).entries()) {
    copy.peers.push({ id: ids[i], host: '127.0.0.1', port });
    await copy.startNode(ids[i], { peers: [...copy.peers] }, runtime);
    if (i > 0) await copy.admin().addNode(ids[i], { host: '127.0.0.1', port });
  }
  await untilVoters(copy, ids, '__controller');
  const known = (id: number) => copy.node(id).cluster.view.nodes.map((node) => node.id);
  for (const id of ids) await copy.node(id).cluster.sync();
  expect(ids.map(known)).toEqual([ids, ids, ids]);
  await copy.stopAll();
  for (const id of ids) await copy.startNode(id, {}, runtime);
  await copy.leader('__controller');
  expect(dialled).toContain(copy.peers[0].port);
  expect(original.peers.filter(({ port }) => dialled.has(port))).toEqual([]);
});
