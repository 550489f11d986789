/** Adds a Kafka listener to a node. */
import type { MachineFactory, MachineKind, Node } from '../../main.js';
import { type RunningListener, startListener } from '../../listener/start-listener.js';
import { FAMILIES } from './families.js';
import { LENGTH_BYTES } from './protocol/frames.js';
import { KafkaBroker } from './server/broker.js';
import { KafkaConnection } from './server/connection.js';
import { type Family, KAFKA_LISTENER } from './server/contract.js';
import { type KafkaOptions, resolveKafkaOptions } from './server/options.js';

/** The state machines of the group and transaction coordinators. Every node of the cluster needs them in `NodeOptions.machines`. */
export const kafkaMachines: Readonly<Record<string, MachineFactory | MachineKind>> = Object.freeze(
  Object.assign({}, ...FAMILIES.map(({ machines }) => machines)),
);

/** A running Kafka listener. */
export interface KafkaListener extends RunningListener {}

/**
 * Serves Kafka clients on a node that was started with `machines: kafkaMachines`. Every node of the cluster needs a listener.
 * @throws VarveError INVALID_ARGUMENT, INVALID_CONFIG
 */
export function listenKafka(node: Node, options: KafkaOptions = {}): Promise<KafkaListener> {
  return listenWith(FAMILIES, node, options);
}

export async function listenWith(families: readonly Family[], node: Node, given: KafkaOptions): Promise<KafkaListener> {
  const { options, listener: listenerOptions } = resolveKafkaOptions(given);
  const broker = new KafkaBroker(node, options);
  const { listener } = await startListener(node, listenerOptions, {
    protocol: {
      name: KAFKA_LISTENER,
      maxFrameBytes: LENGTH_BYTES + options.maxRequestBytes,
      idleMs: options.connectionIdleMs,
      renewsLate: true,
      accept: (transport) => new KafkaConnection(broker, transport),
    },
    needs: { kafkaMachines },
    async prepare() {
      for (const family of families) await family.start(broker);
    },
    finish: () => broker.close(),
  });
  return listener;
}
