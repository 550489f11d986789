/** A one-node RocketMQ broker in this process, for test suites. */
import type { Node } from '../../main.js';
import { startEmbedded } from '../shared/embedded.js';
import { listenRocketmq, type RocketmqListener, rocketmqMachines } from './listener.js';
import type { RocketmqOptions } from './server/options.js';

/** Options of `startRocketmq`. */
export interface EmbeddedRocketmqOptions extends RocketmqOptions {
  /** Where the data is kept, also after `close`. Default: a temporary directory that `close` removes. */
  readonly dataDirectory?: string;
}

/** What `startRocketmq` returns. */
export interface EmbeddedRocketmq extends Omit<RocketmqListener, 'ready'> {
  /** `host:port`, for a client's `namesrvAddr`. */
  readonly nameServer: string;
  /** The node behind the listener, for Varve's own API. */
  readonly node: Node;
  /** Stops the listener and the node. Idempotent. */
  close(): Promise<void>;
}

/**
 * Starts a one-node broker in this process, on a free port of 127.0.0.1 unless `listen` says otherwise.
 * @throws VarveError as `Node.start` and `listenRocketmq`
 */
export async function startRocketmq({
  dataDirectory,
  ...options
}: EmbeddedRocketmqOptions = {}): Promise<EmbeddedRocketmq> {
  let listener: RocketmqListener;
  const { hostAndPort, ...broker } = await startEmbedded(
    dataDirectory,
    rocketmqMachines,
    async (node) => (listener = await listenRocketmq(node, { autoCreateTopics: true, ...options })),
    () => listener.ready,
  );
  return { ...broker, nameServer: hostAndPort };
}
