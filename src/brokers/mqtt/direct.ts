/**
 * Direct delivery, from memory. A session that ends with its connection gets a message this way if all its matching
 * subscriptions have QoS 0. The message's own QoS is ignored, so that the messages of one topic stay in order.
 *
 * Such a session still has a queue, which tells every node where the client is and what it has subscribed to, and
 * receives messages from other protocols.
 */
import type { Node } from '../../main.js';
import type { Queue, TopologyEntry } from '../../queue/main.js';
import type { ExchangeAccess, FoundRoute, RoutedMessage } from '../../exchange/exchange-access.js';
import { FilterIndex } from './filter-index.js';
import type { DirectMessage, Mailboxes } from './mailbox.js';
import { type MqttMessage, pack, unpack } from './messages.js';
import { Relay } from './relay.js';
import { directNodeOf } from './session-queues.js';
import { EXCHANGE, topicOf } from './topics.js';

export interface Diverted {
  /** The messages that still have to be stored in queues. */
  readonly routed: readonly RoutedMessage[];
  /** The nodes that were sent the message. */
  readonly nodes: readonly number[];
  /** Set if the publisher should wait before it sends more. */
  readonly waiting?: Promise<void> | undefined;
}

export class DirectDelivery {
  /** The callbacks of this node's subscribers, by the id of their queue. They must not throw. */
  readonly receivers = new Map<number, (message: DirectMessage) => void>();
  readonly mailboxes: Mailboxes = { bytes: 0, waiting: new Set() };
  readonly relay: Relay;
  /** The number of filters in `#stored`. */
  filters = 0;
  readonly #node: Node;
  readonly #exchanges: ExchangeAccess;
  /** For sessions with direct delivery, by queue id: the filters whose messages still go through the queue, such as those with QoS 1. */
  readonly #stored = new Map<number, FilterIndex<{ readonly filter: string }>>();

  constructor(node: Node, exchanges: ExchangeAccess, onDropped: (count: number) => void) {
    const { topology } = exchanges.engine;
    this.#node = node;
    this.#exchanges = exchanges;
    this.relay = new Relay(node, (packet, ...rest) => this.#deliver(unpack(packet), ...rest), onDropped);
    for (const entry of topology.entries()) this.#note(entry, true);
    topology.watch((change) => 'entry' in change && this.#note(change.entry, change.type === 'entry-added'));
  }

  /** Delivers a message from memory to those of its target sessions that use direct delivery. */
  divert(route: FoundRoute, message: MqttMessage, publisher: string): Diverted {
    const byNode = new Map<number, number[]>();
    const queues: Queue[] = [];
    for (const queue of route.queues) {
      const node = directNodeOf(queue);
      if (node === undefined || this.#stored.get(queue.id)?.matching(message.topic).length) queues.push(queue);
      else if (byNode.has(node)) byNode.get(node)!.push(queue.id);
      else byNode.set(node, [queue.id]);
    }
    // This comes first, so that nobody gets a message that is refused.
    const routed = route.publications(queues);
    let packet: Buffer | undefined;
    let waiting: Promise<void> | undefined;
    for (const [node, ids] of byNode) {
      if (node === this.#node.options.nodeId) this.#deliver(message, publisher, ids);
      else {
        packet ??= pack(message);
        waiting = this.relay.send(node, packet, publisher, ids) ?? waiting;
      }
    }
    return { routed, nodes: [...byNode.keys()], waiting };
  }

  #deliver(message: MqttMessage, publisher: string, queues: readonly number[]): void {
    const direct: DirectMessage = { message, publisher, receivedAt: this.#node.environment.now() };
    for (const id of queues) this.receivers.get(id)?.(direct);
  }

  #note(entry: TopologyEntry, isAdded: boolean): void {
    const queue = entry.queue === undefined ? undefined : this.#exchanges.engine.topology.queueById(entry.queue);
    if (queue === undefined || directNodeOf(queue) === undefined) return;
    const binding = this.#exchanges.bindingIn(entry);
    if (binding === undefined || binding.arguments['qos'] === 0) return;
    // An operator's binding to another exchange may deliver any topic, so it counts as the filter `#`.
    const filter = binding.exchange === EXCHANGE ? topicOf(binding.routingKey) : '#';
    const index = this.#stored.get(queue.id) ?? new FilterIndex();
    if (isAdded) index.add({ filter });
    else index.delete(index.get(filter)[0]!);
    this.filters += isAdded ? 1 : -1;
    if (index.size > 0) this.#stored.set(queue.id, index);
    else this.#stored.delete(queue.id);
  }
}
