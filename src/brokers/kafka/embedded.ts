/** A one-node Kafka broker in this process, for test suites. */
import type { Node } from '../../main.js';
import { startEmbedded } from '../shared/embedded.js';
import { type KafkaListener, kafkaMachines, listenKafka } from './listener.js';
import type { KafkaOptions } from './server/options.js';

/** Options of `startKafka`. */
export interface EmbeddedKafkaOptions extends KafkaOptions {
  /** Where the data is kept, also after `close`. Default: a temporary directory that `close` removes. */
  readonly dataDirectory?: string;
}

/** What `startKafka` returns. */
export interface EmbeddedKafka extends KafkaListener {
  /** "host:port", for a client's `bootstrap.servers`. */
  readonly bootstrap: string;
  /** The node behind the listener, for Varve's own API. */
  readonly node: Node;
  /** Stops the listener and the node. Idempotent. */
  close(): Promise<void>;
}

/**
 * Starts a one-node broker in this process, on a free port of 127.0.0.1 unless `listen` says otherwise, with `autoCreateTopics`.
 * @throws VarveError as `Node.start` and `listenKafka`
 */
export async function startKafka({ dataDirectory, ...options }: EmbeddedKafkaOptions = {}): Promise<EmbeddedKafka> {
  const { hostAndPort, ...broker } = await startEmbedded(
    dataDirectory,
    kafkaMachines,
    (node) => listenKafka(node, { ...options, autoCreateTopics: options.autoCreateTopics ?? true }),
    (node) => node.cluster.sync(),
  );
  return { ...broker, bootstrap: hostAndPort };
}
