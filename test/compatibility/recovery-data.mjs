/**
 * The fixtures in which a release was killed in the middle of a recovery. The partition was on nodes 1 and 2, node 2 was stopped, and
 * self-healing continued from node 1 towards node 3. See cluster-data.mjs for `varve`.
 */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { inSync, produce, readPartition } from './cluster-data.mjs';
import { LOG_OPTIONS, largeRecord, STORE_OPTIONS } from './workload.mjs';

export const TOPIC = 'pair';

export async function startHealing(varve, directory, ports, ids, options) {
  const peers = ports.map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  const nodes = new Map();
  const start = async (id) => {
    const node = await varve.Node.start({
      ...{
        nodeId: id,
        clusterId: 'compatibility',
        dataDirectory: join(directory, `node-${id}`),
        formatIfMissing: true,
      },
      ...{ listen: { host: '127.0.0.1', port: ports[id - 1] }, peers, store: STORE_OPTIONS },
      ...{ heartbeatMs: 150, electionMs: 1000, balanceAfterMs: 0, healAfterMs: 5000, ...options },
    });
    nodes.set(id, node);
  };
  await Promise.all(ids.map(start));
  const brokers = ports.map((port) => `127.0.0.1:${port}`);
  const admin = new varve.Admin({ brokers });
  const close = () => Promise.all([admin, ...nodes.values()].map((each) => each.close()));
  return { varve, nodes, brokers, admin, start, close };
}

/**
 * Runs on the release only, so it may use the release's internals.
 * @param stage 'fenced': before the takeover; 'refilling': node 3 has a part of the log
 * @returns the records that both replicas have, and those that only the survivor has
 */
export async function interruptRecovery(cluster, stage) {
  const { nodes, admin } = cluster;
  while ([...nodes.values()].some((node) => node.cluster.view.featureLevel < 9)) await sleep(50);
  await admin.createTopic(TOPIC, { ...LOG_OPTIONS, assignments: [[1, 2]] });
  for (let i = 0; i < 30; i++) await produce(cluster, TOPIC, [largeRecord(`record ${i}`)]);
  await inSync(admin, TOPIC, 0);
  const { records: onBoth } = await readPartition(cluster, TOPIC, 0);
  const survivor = nodes.get(1).replica(TOPIC, 0);
  await nodes.get(2).close();
  if (stage === 'fenced') {
    await new Promise((resolve) => {
      survivor.recovery.takeOver = () => new Promise(() => resolve());
    });
    return { onBoth, onSurvivor: [] };
  }
  const copied = () => nodes.get(3).replicas.find(({ log }) => log.topic === TOPIC)?.log.durable ?? 0;
  while (copied() < 10) await sleep(20);
  assert(copied() < 25);
  // A survivor takes no writes until its copy is complete. In the fixture of 0.4.0, it has taken one.
  return { onBoth, onSurvivor: [] };
}
