/** A one-node broker for ActiveMQ's clients in this process, for test suites. */
import type { Node } from '../../main.js';
import { startEmbedded } from '../shared/embedded.js';
import type { ListenerOptions } from '../shared/listener.js';
import { routerOf } from './jms/router.js';
import { type ActiveMqListener, activeMqMachines, listenOpenWire, listenStomp } from './listener.js';

/** Options of `startOpenWire` and `startStomp`. */
export interface EmbeddedActiveMqOptions extends ListenerOptions {
  /** Where the data is kept, also after `close`. Default: a temporary directory that `close` removes. */
  readonly dataDirectory?: string;
}

/** What `startOpenWire` and `startStomp` return. */
export interface EmbeddedActiveMq extends ActiveMqListener {
  /** `tcp://host:port`, or `ssl://` with `tls`. */
  readonly url: string;
  /** The node behind the listener, for Varve's own API or a further listener. */
  readonly node: Node;
  /** Stops the listener and the node. Idempotent. */
  close(): Promise<void>;
}

/**
 * Starts a one-node OpenWire broker in this process, on a free port of 127.0.0.1 unless `listen` says otherwise.
 * @throws VarveError as `Node.start` and `listenOpenWire`
 */
export function startOpenWire(options: EmbeddedActiveMqOptions = {}): Promise<EmbeddedActiveMq> {
  return start(listenOpenWire, options);
}

/**
 * As `startOpenWire`, for STOMP.
 * @throws VarveError as `Node.start` and `listenStomp`
 */
export function startStomp(options: EmbeddedActiveMqOptions = {}): Promise<EmbeddedActiveMq> {
  return start(listenStomp, options);
}

async function start(
  listenWith: typeof listenOpenWire,
  { dataDirectory, ...options }: EmbeddedActiveMqOptions,
): Promise<EmbeddedActiveMq> {
  const listen = (node: Node): Promise<ActiveMqListener> => listenWith(node, options);
  const { hostAndPort, ...broker } = await startEmbedded(dataDirectory, activeMqMachines, listen, routerOf);
  return { ...broker, url: `${options.tls ? 'ssl' : 'tcp'}://${hostAndPort}` };
}
