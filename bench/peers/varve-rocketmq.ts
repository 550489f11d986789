/** Varve's RocketMQ listener on one node, driven by the same Java client as RocketMQ's row. */
import { compiled } from '../../harness/package-root.js';
import { VERSION } from '../../src/cluster/version.js';
import type { Broker, Row } from './broker.js';
import { rocketmq } from './rocketmq.js';
import { startVarveNodes } from './varve-nodes.js';

const ROW: Row = { name: 'Varve, RocketMQ listener', ack: 'one-disk', settings: 'one node', isDefault: false };

export const varveRocketmq: Broker = {
  name: 'varve-rocketmq',
  role: 'listener',
  driver: rocketmq.driver,
  // For the client's JVM.
  warmUpFactor: rocketmq.warmUpFactor,
  find: () => compiled('src/cli/main.js'),

  async start(_program, context) {
    const { listeners, servers } = await startVarveNodes('rocketmq', 1, context);
    return [{ address: listeners[0]!, servers, version: VERSION, rows: () => [ROW] }];
  },

  external: (address) => ({ address, servers: [], rows: () => [ROW] }),
};
