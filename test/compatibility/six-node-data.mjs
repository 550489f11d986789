/**
 * The fixture of six nodes in three racks, whose controller has no snapshot. A start therefore places every partition again, and with more
 * than three nodes that shows if a rule of replay has changed. See cluster-data.mjs for `varve`.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { inSync, produce, readPartition } from './cluster-data.mjs';
import { LOG_OPTIONS, STORE_OPTIONS } from './workload.mjs';

const RACKS = ['a', 'b', 'c', 'a', 'b', 'a'];
const TOPICS = ['all-up', 'rack-down'];
const PARTITIONS = 6;

export async function startSixNodes(varve, directory, ports, formatIfMissing = false) {
  const peers = ports.map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  const errors = [];
  const start = ({ id, host, port }) =>
    varve.Node.start({
      nodeId: id,
      clusterId: 'compatibility',
      dataDirectory: join(directory, `node-${id}`),
      listen: { host, port },
      peers,
      rack: RACKS[id - 1],
      formatIfMissing,
      heartbeatMs: 150,
      electionMs: 1000,
      balanceAfterMs: 0,
      store: STORE_OPTIONS,
      onEvent: (event) => event.level === 'error' && errors.push(event),
    });
  const nodes = await Promise.all(peers.map(start));
  const brokers = ports.map((port) => `127.0.0.1:${port}`);
  const admin = new varve.Admin({ brokers });
  const whileDown = async (id, action) => {
    await nodes[id - 1].close();
    await action();
    nodes[id - 1] = await start(peers[id - 1]);
  };
  const close = async () => {
    await admin.close();
    await Promise.all(nodes.map((node) => node.close()));
  };
  return { varve, brokers, admin, errors, whileDown, close };
}

export async function writeSixNodes(cluster) {
  const create = async (topic) => {
    // The controller begins its feature level, and notices a stopped node, a moment later.
    await sleep(4000);
    await cluster.admin.createTopic(topic, { ...LOG_OPTIONS, partitions: PARTITIONS, replicas: 3 });
    const records = Array.from({ length: PARTITIONS }, (_, partition) => ({
      partition,
      value: `${topic}-${partition}`,
    }));
    await produce(cluster, topic, records);
  };
  await create(TOPICS[0]);
  // Self-healing would spread the partitions that are crowded into two racks.
  await cluster.admin.pauseHealing();
  await cluster.whileDown(3, () => create(TOPICS[1]));
}

export async function readSixNodes(cluster) {
  const contents = {};
  for (const topic of TOPICS) {
    for (let partition = 0; partition < PARTITIONS; partition++) {
      const { replicas } = await inSync(cluster.admin, topic, partition);
      const { records } = await readPartition(cluster, topic, partition);
      contents[`${topic}-${partition}`] = { nodes: replicas.map(({ node }) => node).sort(), records };
    }
  }
  return contents;
}
