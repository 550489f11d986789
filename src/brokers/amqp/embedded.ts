/** A one-node AMQP broker in this process, for test suites. */
import type { Node } from '../../main.js';
import { startEmbedded } from '../shared/embedded.js';
import { type AmqpListener, amqpMachines, listenAmqp, routerOf } from './listener.js';
import type { AmqpOptions } from './server/options.js';

/** Options of `startAmqp`. */
export interface EmbeddedAmqpOptions extends AmqpOptions {
  /** Where the data is kept, also after `close`. Default: a temporary directory that `close` removes. */
  readonly dataDirectory?: string;
}

/** What `startAmqp` returns. */
export interface EmbeddedAmqp extends AmqpListener {
  /** `amqp://host:port`, or `amqps://` with `tls`. */
  readonly url: string;
  /** The node behind the listener, for Varve's own API. */
  readonly node: Node;
  /** Stops the listener and the node. Idempotent. */
  close(): Promise<void>;
}

/**
 * Starts a one-node broker in this process, on a free port of 127.0.0.1 unless `listen` says otherwise. Without `users`,
 * `tls.caFile` and `allowAnonymous` it admits `guest`, which is what clients log in as by default.
 * @throws VarveError as `Node.start` and `listenAmqp`
 */
export async function startAmqp({ dataDirectory, ...options }: EmbeddedAmqpOptions = {}): Promise<EmbeddedAmqp> {
  const guest =
    options.guest ?? ((options.users ?? (options.tls || undefined)?.caFile) === undefined && !options.allowAnonymous);
  const { hostAndPort, ...broker } = await startEmbedded(
    dataDirectory,
    amqpMachines,
    (node) => listenAmqp(node, { ...options, guest }),
    routerOf,
  );
  return { ...broker, url: `${options.tls ? 'amqps' : 'amqp'}://${hostAndPort}` };
}
