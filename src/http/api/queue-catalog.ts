/** Lists of the queues, exchanges and bindings in the topology. Each list is rebuilt on first use after a change. */
import { describeBindings, describeExchanges, vhostOfQueue } from '../../exchange/routing/descriptions.js';
import { qualify, unqualify } from '../../exchange/routing/names.js';
import { argumentsInForce } from '../../exchange/routing/policies.js';
import { isStream } from '../../exchange/routing/queue-declaration.js';
import type { Router } from '../../exchange/routing/router.js';
import { topicNameOf } from '../../exchange/streams/topics.js';
import { DEAD_LETTER_QUEUE } from '../../brokers/activemq/jms/destinations.js';
import type { Node } from '../../cluster/node/node.js';
import { placeOf } from '../../access/queue-names.js';
import type { Queue } from '../../queue/main.js';
import type { BindingRow, ExchangeRow, QueueKind, QueueRow } from './contract.js';
import { compare } from './lists.js';

export interface KnownQueue extends Omit<QueueRow, 'counts'> {
  readonly queue: Queue;
}

export class QueueCatalog {
  readonly #node: Node;
  readonly #router: Router;
  #lists: { queues?: KnownQueue[]; exchanges?: ExchangeRow[]; bindings?: BindingRow[] } = {};

  constructor(node: Node, router: Router, closing: AbortSignal, onChange: () => void) {
    this.#node = node;
    this.#router = router;
    const forget = (): void => {
      this.#lists = {};
      onChange();
    };
    // Watch access changes too, since a policy can change where dead letters go.
    for (const unwatch of [router.engine.topology.watch(forget), node.access.watch(forget)]) {
      closing.addEventListener('abort', unwatch);
    }
  }

  /** The queues, sorted by name. */
  get queues(): readonly KnownQueue[] {
    if (this.#lists.queues !== undefined) return this.#lists.queues;
    const queues = [...this.#router.engine.topology.queues()].sort((a, b) => compare(a.name, b.name));
    const targets = this.#deadLetterTargets(queues);
    this.#lists.queues = queues.map((queue) => {
      const { name, owner } = queue;
      const isDeadLetterTarget = targets.has(name) || isSetAside(name, this.#router);
      const stream = isStream(queue) && { topic: topicNameOf(queue) };
      return { queue, name, ...namesOf(name), ...stream, isExclusive: owner !== undefined, isDeadLetterTarget };
    });
    return this.#lists.queues;
  }

  get exchanges(): readonly ExchangeRow[] {
    this.#lists.exchanges ??= describeExchanges(this.#router);
    return this.#lists.exchanges;
  }

  get bindings(): readonly BindingRow[] {
    this.#lists.bindings ??= describeBindings(this.#router);
    return this.#lists.bindings;
  }

  /** The queues that receive dead letters. Every queue that is bound to a dead-letter exchange counts, whatever its routing key. */
  #deadLetterTargets(queues: readonly Queue[]): Set<string> {
    const targets = new Set([DEAD_LETTER_QUEUE]);
    const exchanges = new Set<string>();
    for (const queue of queues) {
      const { deadLetter } = queue.settings;
      if (deadLetter !== undefined && 'queue' in deadLetter) targets.add(deadLetter.queue);
      const args = argumentsInForce(queue, this.#node.access);
      const [exchange, key] = [args.get('x-dead-letter-exchange')?.text, args.get('x-dead-letter-routing-key')?.text];
      if (exchange === undefined) continue;
      const { vhost } = unqualify(queue.name);
      if (exchange !== '') exchanges.add(qualify(vhost, exchange));
      else if (key !== undefined) targets.add(qualify(vhost, key));
    }
    for (const { vhost, source, queue } of exchanges.size === 0 ? [] : this.bindings) {
      if (queue !== null && exchanges.has(qualify(vhost, source))) targets.add(queue);
    }
    return targets;
  }
}

export function namesOf(name: string): { label: string; vhost: string; kind: QueueKind } {
  const place = placeOf(name);
  if (place !== undefined) return { label: place.name, vhost: place.vhost, kind: 'queue' };
  const [, type, label] = /^@jms:(durable|subscription|temp-queue)\/(.*)$/s.exec(name) ?? [];
  if (label === undefined) return { label: name, vhost: vhostOfQueue(name), kind: 'internal' };
  return { label, vhost: '/', kind: type === 'temp-queue' ? 'temporary' : 'subscription' };
}

/** Whether this is a queue to which the engine moves dead letters that cannot be routed. */
function isSetAside(name: string, { engine }: Router): boolean {
  return name.endsWith('/refused') && engine.topology.queue(name.slice(0, -'/refused'.length)) !== undefined;
}
