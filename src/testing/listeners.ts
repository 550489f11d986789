/** The listeners that a test broker can have, with the defaults that suit a test. The code of each is loaded only when used. */
import type { AmqpOptions } from '../brokers/amqp/server/options.js';
import type { KafkaOptions } from '../brokers/kafka/server/options.js';
import type { ListenerOptions } from '../listener/options.js';
import type { RunningListener } from '../listener/start-listener.js';
import type { Node, NodeOptions } from '../main.js';

export interface LoadedListener {
  readonly machines: NonNullable<NodeOptions['machines']>;
  listen(node: Node, options: ListenerOptions): Promise<RunningListener & { readonly ready?: Promise<void> }>;
  /** Resolves when the listener can serve clients. Needed only if the listener's own `ready` resolves earlier. */
  whenReady?(node: Node): Promise<unknown>;
  /** Removes the messages that the listener keeps outside topics and queues. */
  purge?(node: Node): Promise<void>;
}

async function activeMq(listen: 'listenOpenWire' | 'listenStomp'): Promise<LoadedListener> {
  const listener = await import('../brokers/activemq/listener.js');
  const { routerOf } = await import('../brokers/activemq/jms/router.js');
  return { machines: listener.activeMqMachines, listen: listener[listen], whenReady: routerOf };
}

export const LISTENERS = {
  async kafka() {
    const { kafkaMachines, listenKafka } = await import('../brokers/kafka/listener.js');
    const listen = (node: Node, options: KafkaOptions): Promise<RunningListener> =>
      listenKafka(node, { ...options, autoCreateTopics: options.autoCreateTopics ?? true });
    return { machines: kafkaMachines, listen };
  },
  async amqp() {
    const { amqpMachines, listenAmqp } = await import('../brokers/amqp/listener.js');
    const { routerOf } = await import('../exchange/open.js');
    const listen = (node: Node, options: AmqpOptions): Promise<RunningListener> => {
      const hasLogins = options.requireLogin || (options.users ?? (options.tls || undefined)?.caFile) !== undefined;
      return listenAmqp(node, { ...options, guest: options.guest ?? (!hasLogins && !options.allowAnonymous) });
    };
    return { machines: amqpMachines, listen, whenReady: routerOf };
  },
  openwire: () => activeMq('listenOpenWire'),
  stomp: () => activeMq('listenStomp'),
  async mqtt() {
    const { clearRetained, listenMqtt, mqttMachines } = await import('../brokers/mqtt/listener.js');
    return { machines: mqttMachines, listen: listenMqtt, purge: clearRetained };
  },
  async rocketmq() {
    const { listenRocketmq, rocketmqMachines } = await import('../brokers/rocketmq/listener.js');
    return {
      machines: rocketmqMachines,
      listen: (node, options) => listenRocketmq(node, { autoCreateTopics: true, ...options }),
    };
  },
} satisfies Record<string, () => Promise<LoadedListener>>;

export type ListenerName = keyof typeof LISTENERS;
export const LISTENER_NAMES = Object.keys(LISTENERS) as ListenerName[];
