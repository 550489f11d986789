/** Adds an MQTT listener to a node. */

import { type RunningListener, startListener } from '../../listener/kit.js';
import type { Metric, Node, NodeOptions } from '../../main.js';
import { queueMachines } from '../../queue/main.js';
import { Broker } from './broker.js';
import { type Host, MqttConnection } from './connection.js';
import { runDuties } from './duties.js';
import { MqttMachine } from './machine.js';
import { MACHINE_KIND } from './machine-topic.js';
import { type MqttOptions, type MqttSettings, resolveMqttSettings } from './options.js';

const CHECK_MS = 1000;

/** The state machines of MQTT and of the queue engine. Every node of the cluster needs them in `NodeOptions.machines`. */
export const mqttMachines: NonNullable<NodeOptions['machines']> = {
  ...queueMachines(),
  [MACHINE_KIND]: { create: ({ node }) => createMachine(node), sessionTimeoutMs: 5000 },
};

/** The log event is attached at once, since a session can expire as soon as the replica leads. */
function createMachine(node: Node): MqttMachine {
  const machine = new MqttMachine();
  machine.onExpiry = (queue, offlineMs) =>
    node.options.onEvent({ level: 'info', event: 'mqtt-session-expired', details: { queue, offlineMs } });
  return machine;
}

/** A running MQTT listener. */
export interface MqttListener extends RunningListener {
  /** Resolves when the listener can serve clients, which takes a quorum. */
  readonly ready: Promise<void>;
}

/** One broker per node, shared by its listeners. */
const brokers = new WeakMap<Node, Promise<Broker>>();

function brokerOf(node: Node, settings: MqttSettings): Promise<Broker> {
  if (!brokers.has(node)) {
    const opening = Broker.open(node, settings);
    brokers.set(node, opening);
    opening.then(
      (broker) => {
        node.addMetrics(() => metricsOf(broker));
        runDuties(broker);
      },
      () => brokers.delete(node),
    );
  }
  return brokers.get(node)!;
}

/** Deletes all retained messages, for the test fixture. */
export async function clearRetained(node: Node): Promise<void> {
  await (await brokers.get(node))?.submit(['clear-retained']);
}

/**
 * Serves MQTT 3.1, 3.1.1 and 5, over TCP and WebSocket on one port, on a node that was started with `machines: mqttMachines`.
 * Every node of the cluster needs a listener. It listens at once; clients wait until the cluster has a quorum.
 * @throws VarveError INVALID_ARGUMENT, INVALID_CONFIG
 */
export async function listenMqtt(node: Node, options: MqttOptions = {}): Promise<MqttListener> {
  const { maxPacketBytes, maxRetainedBytes, maxSessionExpiryMs, allowedOrigins, ...shared } = options;
  const { maxConnections = 4 * node.options.maxConnections } = options;
  const { environment } = node;
  const settings = resolveMqttSettings(options);
  const connections = new Set<MqttConnection>();
  const host: Host = {
    promptStamp: 0,
    node,
    settings,
    connections,
    broker: () => brokerOf(node, settings),
  };
  /** All input that arrived before this time has been read, so a client's silence is known only up to it. */
  let readUpTo = environment.monotonic();
  const check = (hasAccessChanged: boolean): void => {
    for (const connection of connections) connection.check(readUpTo, hasAccessChanged);
  };
  // The check is deferred, so that waiting input is read first. Its time is taken before that, since the node may freeze in between.
  const timer = environment.every(CHECK_MS, () => {
    const now = environment.monotonic();
    environment.nextTurn(() => {
      readUpTo = now;
      check(false);
    });
  });
  timer.unref();
  const unwatch = node.access.watch(() => environment.nextTurn(() => check(true)));
  const { listener, opened } = await startListener(
    node,
    { ...shared, maxConnections },
    {
      protocol: {
        name: 'mqtt',
        maxFrameBytes: settings.maxPacketBytes,
        idleMs: 0,
        webSocket: settings.webSocket,
        clientsLeaveEarly: true,
        accept: (transport) => new MqttConnection(host, transport),
      },
      needs: { mqttMachines },
      // Wills are published whether or not a client is connected.
      async open() {
        const broker = await host.broker();
        broker.maxSessionExpiryMs = Math.max(broker.maxSessionExpiryMs, settings.maxSessionExpiryMs);
        return broker;
      },
      finish() {
        environment.cancel(timer);
        unwatch();
        return Promise.all(Array.from(connections, (connection) => connection.release()));
      },
    },
  );
  const ready = opened.then(() => {});
  ready.catch(() => {});
  return { ...listener, ready };
}

/** Only the leader reports the replicated state, so each of those series exists once in a cluster. */
function metricsOf({ counts, handle: { local } }: Broker): Metric[] {
  const machine = local?.isLeading ? local.machine : undefined;
  const metric = (name: string, help: string, value: number | undefined): Metric => ({
    name: `varve_mqtt_${name}`,
    type: name.endsWith('_total') ? 'counter' : 'gauge',
    help,
    samples: value === undefined ? [] : [[value]],
  });
  return [
    metric('received_messages_total', 'PUBLISH packets from clients', counts.received),
    metric('sent_messages_total', 'PUBLISH packets to clients', counts.sent),
    metric(
      'dropped_messages_total',
      'Messages without room or a valid topic, or too large or too many for a client',
      counts.dropped,
    ),
    metric('sessions', 'Sessions in the cluster, connected or not', machine?.sessions.size),
    metric('retained_messages', 'Retained messages in the cluster', machine?.retained.all.length),
    metric('retained_bytes', 'Their memory, which counts towards the limit', machine?.retained.bytes),
  ];
}
