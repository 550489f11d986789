/** One node with both listeners, for all tests of a file. */
import { beforeAll, onTestFinished } from 'vitest';
import { listenOpenWire, listenStomp } from '../../../src/exports/activemq.js';
import { FEATURE_LEVEL } from '../../../src/conventions/features.js';
import type { Node, NodeOptions } from '../../../src/main.js';
import { openQueues, type QueueEngine, queueMachines } from '../../../src/queue/main.js';
import { RawStomp } from '../../clients/activemq/raw-stomp.mjs';
import { TestCluster, until } from '../../cluster/harness.js';
import { OpenWireClient } from './openwire-client.js';

export function sharedBroker(options: Partial<NodeOptions> = {}) {
  const ports = { openwire: 0, stomp: 0 };
  const broker = {
    node: undefined as unknown as Node,
    engine: undefined as unknown as QueueEngine,
    /** The warnings and errors of the node. */
    events: [] as string[],
    openWire: (info?) => OpenWireClient.connect(ports.openwire, info),
    async stomp(headers = {}): Promise<RawStomp> {
      const client = await RawStomp.open(`127.0.0.1:${ports.stomp}`, headers);
      onTestFinished(() => void client.socket.destroy());
      return client;
    },
    stats: (name: string) => broker.engine.stats(broker.engine.topology.queue(name)!),
    async contents(name: string): Promise<string[]> {
      const queue = broker.engine.topology.queue(name);
      return queue === undefined ? [] : (await broker.engine.peek(queue, 1000)).map(({ message }) => `${message.body}`);
    },
  };
  beforeAll(async () => {
    const cluster = await TestCluster.start(1, {
      ...{ topics: [], heartbeatMs: 1000, electionMs: 5000, store: { journalFileBytes: 2 ** 20 } },
      machines: queueMachines({ sessionTimeoutMs: 120_000 }),
      onEvent: ({ level, event }) => void (level !== 'info' && broker.events.push(event)),
      ...options,
    });
    const node = cluster.node(1);
    broker.node = node;
    broker.engine = await openQueues(node, { shards: 2 });
    ports.openwire = (await listenOpenWire(node, { frameTimeoutMs: 120_000 })).port;
    ports.stomp = (await listenStomp(node, { frameTimeoutMs: 120_000 })).port;
    await until('all features are on', () => node.cluster.view.featureLevel >= FEATURE_LEVEL);
    return () => cluster.close();
  });
  return broker;
}
