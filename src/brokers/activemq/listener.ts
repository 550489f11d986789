/** Adds ActiveMQ's listeners to a node. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Address, type Node, type NodeOptions, VarveError } from '../../main.js';
import { queueMachines } from '../../queue/main.js';
import type { Protocol } from '../shared/connection.js';
import { BrokerListener, type ListenerOptions } from '../shared/listener.js';
import { routerOf } from './jms/router.js';
import { MAX_FRAME_BYTES, OpenWireConnection } from './openwire/connection.js';
import { StompConnection } from './stomp/connection.js';
import { MAX_FRAME_BYTES as MAX_STOMP_FRAME_BYTES } from './stomp/frames.js';

/** How long closing waits for messages to be given back. Without a quorum, the end of the node's sessions does that later. */
const FINISH_MS = 2000;

/** The state machines of the queue engine. Every node of the cluster needs them in `NodeOptions.machines`. */
export const activeMqMachines: NonNullable<NodeOptions['machines']> = queueMachines();

/** A running listener for ActiveMQ's clients. */
export interface ActiveMqListener {
  /** The port that it is bound to. */
  readonly port: number;
  /** The address that the node advertises for it. */
  readonly address: Address;
  /** Closes its connections, gives back their messages, and leaves the node running. It also closes when the node stops. Idempotent. */
  close(): Promise<void>;
}

/**
 * Serves OpenWire clients on a node that was started with `machines: activeMqMachines`. Every node of the cluster needs a listener.
 * It listens at once; clients wait until the cluster has a quorum.
 * @throws VarveError INVALID_ARGUMENT, INVALID_CONFIG
 */
export function listenOpenWire(node: Node, options: ListenerOptions = {}): Promise<ActiveMqListener> {
  return listenJms(node, options, (onFinishing) => ({
    name: 'openwire',
    maxFrameBytes: MAX_FRAME_BYTES,
    idleMs: 0,
    accept: (transport) => new OpenWireConnection(node, transport, onFinishing),
  }));
}

/**
 * As `listenOpenWire`, for STOMP 1.0 to 1.2. Both reach the same queues and topics.
 * @throws VarveError INVALID_ARGUMENT, INVALID_CONFIG
 */
export function listenStomp(node: Node, options: ListenerOptions = {}): Promise<ActiveMqListener> {
  return listenJms(node, options, (onFinishing) => ({
    name: 'stomp',
    maxFrameBytes: MAX_STOMP_FRAME_BYTES,
    idleMs: 0,
    accept: (transport) => new StompConnection(node, transport, onFinishing),
  }));
}

/** @param protocolOf its connections report the work that goes on after their sockets have closed */
async function listenJms(
  node: Node,
  options: ListenerOptions,
  protocolOf: (onFinishing: (work: Promise<void>) => void) => Protocol,
): Promise<ActiveMqListener> {
  const finishing = new Set<Promise<void>>();
  const protocol = protocolOf((work) => {
    finishing.add(work);
    void work.then(() => finishing.delete(work));
  });
  if (Object.keys(activeMqMachines).some((kind) => !(kind in node.options.machines))) {
    const message = `the ${protocol.name} listener needs Node.start({ machines: activeMqMachines })`;
    throw new VarveError('INVALID_ARGUMENT', message);
  }
  const listener = await BrokerListener.open(node, protocol, options);
  // Dead letters and scheduled messages are routed whether or not a client is connected.
  routerOf(node).catch(({ code, message }: VarveError) => {
    if (code !== 'CLOSED') node.options.onEvent({ level: 'error', event: 'queues-unavailable', details: { message } });
  });
  const close = async (): Promise<void> => {
    await listener.close();
    const timer = new AbortController();
    await Promise.race([Promise.all(finishing), sleep(FINISH_MS, undefined, { signal: timer.signal })]);
    timer.abort();
  };
  return { port: listener.port, address: listener.address, close };
}
