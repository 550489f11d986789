/** Varve's Kafka listener on three nodes, driven by the same Java client as Kafka's rows. */
import { compiled } from '../../harness/package-root.js';
import { VERSION } from '../../src/cluster/version.js';
import type { Broker, Row } from './broker.js';
import { kafka } from './kafka.js';
import { startVarveNodes } from './varve-nodes.js';

const NODES = 3;

const ROW: Row = {
  name: 'Varve, Kafka listener',
  ack: 'majority-disk',
  settings: 'min.insync.replicas=2',
  isDefault: false,
  options: { replicas: NODES, 'min.insync.replicas': 2 },
};

export const varveKafka: Broker = {
  name: 'varve-kafka',
  role: 'listener',
  driver: kafka.driver,
  // For the client's JVM.
  warmUpFactor: 3,
  find: () => compiled('src/cli/main.js'),

  async start(_, context) {
    const { listeners, servers } = await startVarveNodes('kafka', NODES, context);
    return [{ address: listeners.join(','), servers, version: VERSION, rows: () => [ROW] }];
  },

  external: (address) => ({ address, servers: [], rows: () => [ROW] }),
};
