/** Adds a Kafka listener to a node. */
import { type Address, type MachineFactory, type MachineKind, type Node, VarveError } from '../../main.js';
import { BrokerListener } from '../shared/listener.js';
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
export interface KafkaListener {
  /** The port that it is bound to. */
  readonly port: number;
  /** The address that clients are told to connect to. */
  readonly address: Address;
  /** Closes its connections and leaves the node running. It also closes when the node stops. Idempotent. */
  close(): Promise<void>;
}

/**
 * Serves Kafka clients on a node that was started with `machines: kafkaMachines`. Every node of the cluster needs a listener.
 * @throws VarveError INVALID_ARGUMENT, INVALID_CONFIG
 */
export function listenKafka(node: Node, options: KafkaOptions = {}): Promise<KafkaListener> {
  return listenWith(FAMILIES, node, options);
}

export async function listenWith(families: readonly Family[], node: Node, given: KafkaOptions): Promise<KafkaListener> {
  if (Object.keys(kafkaMachines).some((kind) => !(kind in node.options.machines))) {
    throw new VarveError('INVALID_ARGUMENT', 'a Kafka listener needs Node.start({ machines: kafkaMachines })');
  }
  const { options, listener: listenerOptions } = resolveKafkaOptions(given);
  const broker = new KafkaBroker(node, options);
  let listener: BrokerListener;
  try {
    for (const family of families) await family.start(broker);
    listener = await BrokerListener.open(
      node,
      {
        name: KAFKA_LISTENER,
        maxFrameBytes: LENGTH_BYTES + options.maxRequestBytes,
        idleMs: options.connectionIdleMs,
        accept: (transport) => new KafkaConnection(broker, transport),
      },
      listenerOptions,
    );
  } catch (error) {
    await broker.close();
    throw error;
  }
  let closing: Promise<void> | undefined;
  const close = (): Promise<void> => {
    closing ??= listener.close().then(() => broker.close());
    return closing;
  };
  node.stopped
    .then(close)
    .catch((error: Error) => broker.event('error', 'kafka-close-failed', { message: error.message }));
  return { port: listener.port, address: listener.address, close };
}
