/** Adds an AMQP listener to a node. */
import type { Node, NodeOptions } from '../../main.js';
import { queueMachines } from '../../queue/main.js';
import { type RunningListener, startListener } from '../../listener/start-listener.js';
import { OVERHEAD_BYTES } from './protocol/frames.js';
import { type AmqpBroker, AmqpConnection } from './server/connection.js';
import { TUNE } from './server/handshake.js';
import { type AmqpOptions, listenerOptionsOf, memoryFactorOf, resolveAmqpSettings } from './server/options.js';
import { Owners } from '../../exchange/owners.js';
import { routerOf } from '../../exchange/open.js';

/** The state machines of the queue engine. Every node of the cluster needs them in `NodeOptions.machines`. */
export const amqpMachines: NonNullable<NodeOptions['machines']> = queueMachines();

/** A running AMQP listener. */
export interface AmqpListener extends RunningListener {}

/**
 * Serves AMQP 0-9-1 clients on a node that was started with `machines: amqpMachines`. Every node of the cluster needs a listener.
 * It needs users, a CA for client certificates, `guest` or `allowAnonymous`. It listens at once;
 * clients wait in their handshake until the cluster has a quorum.
 * @throws VarveError INVALID_ARGUMENT, INVALID_CONFIG
 */
export async function listenAmqp(node: Node, options: AmqpOptions = {}): Promise<AmqpListener> {
  const settings = resolveAmqpSettings(options);
  const broker: AmqpBroker = {
    node,
    settings,
    owners: Owners.of(node),
    async router() {
      const router = await routerOf(node);
      router.engine.allowBodyBytes(settings.maxMessageBytes);
      return router;
    },
    shortage: { waitingConnections: 0 },
    finishing: new Set(),
  };
  const unlist = node.access.addVirtualHosts(broker.settings.vhosts);
  const { listener } = await startListener(node, listenerOptionsOf(options), {
    protocol: {
      name: 'amqp',
      // As in RabbitMQ, a frame may exceed `frameMax` by the framing overhead, which some clients do not count.
      maxFrameBytes: TUNE.frameMax + OVERHEAD_BYTES,
      memoryFactor: memoryFactorOf(settings),
      idleMs: 0,
      clientsLeaveEarly: true,
      accept: (transport) => new AmqpConnection(broker, transport),
    },
    needs: { amqpMachines },
    // Dead letters and delayed messages are routed whether or not a client is connected.
    open: broker.router,
    unavailableEvent: 'queues-unavailable',
    finish() {
      unlist();
      return Promise.all(broker.finishing);
    },
  });
  return listener;
}
