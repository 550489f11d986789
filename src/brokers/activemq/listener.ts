/** Adds ActiveMQ's listeners to a node. */
import type { Node, NodeOptions } from '../../main.js';
import { queueMachines } from '../../queue/main.js';
import type { Protocol } from '../../listener/connection.js';
import type { ListenerOptions } from '../../listener/listener.js';
import { type RunningListener, startListener } from '../../listener/start-listener.js';
import { type WebSocketOptions, webSocketProtocol } from '../../listener/websocket.js';
import { routerOf } from './jms/router.js';
import { MAX_FRAME_BYTES, OpenWireConnection } from './openwire/connection.js';
import { StompConnection } from './stomp/connection.js';
import { MAX_FRAME_BYTES as MAX_STOMP_FRAME_BYTES } from './stomp/frames.js';

/** The state machines of the queue engine. Every node of the cluster needs them in `NodeOptions.machines`. */
export const activeMqMachines: NonNullable<NodeOptions['machines']> = queueMachines();

/** A running listener for ActiveMQ's clients. */
export interface ActiveMqListener extends RunningListener {}

/** Options of `listenStomp`. */
export interface StompOptions extends ListenerOptions, WebSocketOptions {}

/** @throws VarveError INVALID_CONFIG */
export function stompWebSocket(options: WebSocketOptions): NonNullable<Protocol['webSocket']> {
  const subprotocols = ['v12.stomp', 'v11.stomp', 'v10.stomp', 'stomp'];
  return webSocketProtocol('stomp', options, { subprotocols, prefersText: true });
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
    clientsLeaveEarly: true,
    accept: (transport) => new OpenWireConnection(node, transport, onFinishing),
  }));
}

/**
 * As `listenOpenWire`, for STOMP 1.0 to 1.2, over TCP and WebSocket on one port. Both reach the same queues and topics.
 * @throws VarveError INVALID_ARGUMENT, INVALID_CONFIG
 */
export function listenStomp(node: Node, options: StompOptions = {}): Promise<ActiveMqListener> {
  const { allowedOrigins, ...shared } = options;
  return listenJms(node, shared, (onFinishing) => ({
    name: 'stomp',
    webSocket: stompWebSocket(options),
    maxFrameBytes: MAX_STOMP_FRAME_BYTES,
    idleMs: 0,
    clientsLeaveEarly: true,
    accept: (transport) => new StompConnection(node, transport, onFinishing),
  }));
}

/** @param protocolOf builds the protocol, whose connections report the work that continues after their sockets have closed */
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
  const { listener } = await startListener(node, options, {
    protocol,
    needs: { activeMqMachines },
    // Dead letters and scheduled messages are routed whether or not a client is connected.
    open: () => routerOf(node),
    unavailableEvent: 'queues-unavailable',
    finish: () => Promise.all(finishing),
  });
  return listener;
}
