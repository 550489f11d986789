/** Adds a RocketMQ listener to a node. */
import type { Node, NodeOptions } from '../../main.js';
import { queueMachines } from '../../queue/main.js';
import { shareMachines } from '../../share/main.js';
import type { Protocol } from '../../listener/connection.js';
import { type RunningListener, startListener } from '../../listener/start-listener.js';
import { DualConnection } from './dual-connection.js';
import { Service } from './grpc/service.js';
import { RocketmqConnection } from './server/connection.js';
import { Broker, ROCKETMQ_LISTENER } from './server/broker.js';
import { type RocketmqOptions, resolveRocketmqOptions } from './server/options.js';
import { withVipPort } from './server/vip.js';
import { GroupMachine } from './storage/group-machine.js';
import { GROUP_MACHINE } from './storage/groups.js';

/** The largest frame, as in RocketMQ. */
const MAX_FRAME_BYTES = 16 * 1024 * 1024;
const IDLE_MS = 120_000;

/** The state machines of consumer groups and of the queue engine. Every node of the cluster needs them in `NodeOptions.machines`. */
export const rocketmqMachines: NonNullable<NodeOptions['machines']> = {
  ...queueMachines(),
  ...shareMachines,
  [GROUP_MACHINE]: () => new GroupMachine(),
};

/** A running RocketMQ listener. */
export interface RocketmqListener extends RunningListener {
  /** Resolves when clients are served, which takes a majority of the nodes. */
  readonly ready: Promise<void>;
}

/**
 * Serves RocketMQ clients, as name server, broker and gRPC proxy, on a node that was started with `machines: rocketmqMachines`. Every node of
 * the cluster needs one listener. It listens at once; requests wait until it is `ready`.
 * @throws VarveError INVALID_ARGUMENT, INVALID_CONFIG
 */
export async function listenRocketmq(node: Node, options: RocketmqOptions = {}): Promise<RocketmqListener> {
  const { settings, listener: listenerOptions } = resolveRocketmqOptions(options);
  let connections = 0;
  let grpc: Service | undefined;
  const protocol: Protocol = {
    name: ROCKETMQ_LISTENER,
    maxFrameBytes: MAX_FRAME_BYTES,
    signsFrames: true,
    alpn: ['h2'],
    idleMs: IDLE_MS,
    accept: (transport): DualConnection => {
      const port = transport.listener.includes('.') ? transport.local.port : listener.port;
      const remoting = new RocketmqConnection(opened, transport, ++connections, port);
      return new DualConnection(transport, remoting, () => grpc!);
    },
  };
  const { listener, opened } = await startListener<Broker>(node, listenerOptions, {
    protocol,
    needs: { rocketmqMachines },
    open: async (address) => {
      const broker = await Broker.open(node, settings, address);
      grpc = new Service(broker);
      return broker;
    },
    finish: (broker) => broker?.then((each) => Promise.all([each.close(), grpc!.close()])).catch(() => {}),
  });
  const ready = opened.then(() => {});
  // Avoid an unhandled rejection. The failure is also reported as an event.
  ready.catch(() => {});
  const running = settings.vip ? await withVipPort(node, listener, protocol, listenerOptions) : listener;
  const close = async (): Promise<void> => {
    if (grpc?.farewells.size) await grpc.endConnections();
    await running.close();
  };
  return { ...running, ready, close };
}
