/** What a transactional channel has published and settled since its last commit. Unlike RabbitMQ's, a commit is atomic. */
import type { Queue } from '../../../queue/main.js';
import { AmqpError } from '../../../exchange/format/errors.js';
import { authorizeNamed, authorizeRouted } from '../../../exchange/routing/queue-rights.js';
import type { Envelope } from '../../../exchange/routing/envelope.js';
import { isStream } from '../../../exchange/routing/queue-declaration.js';
import type { Publication } from '../../../exchange/routing/router.js';
import type { Channel } from './channel.js';
import type { Outcome, Unacknowledged } from './consumers.js';
import { sendReturn } from './publishing.js';
import { hasCode } from '../../../exchange/virtual-host.js';

/** Charged for each message on top of its bytes, so that their number is limited too. */
const MESSAGE_OVERHEAD_BYTES = 512;
/** Bytes charged for each of a message's queues and headers, since a commit handles them all without yielding. */
const ITEM_BYTES = 128;
/** A commit copies a body for each shard. At most this many copies are charged, so that the largest message still fits. */
const BODY_COPIES_MAX = 3;

export class Transaction {
  readonly #channel: Channel;
  #publications: Publication[] = [];
  #returns: Envelope[] = [];
  /** The queues of the publications, by the exchange to which they were published. */
  readonly #targets = new Map<string, Set<Queue>>();
  #settled: Record<Outcome, Unacknowledged[]> = { ack: [], release: [], postpone: [], reject: [] };
  #bytes = 0;

  constructor(channel: Channel) {
    this.#channel = channel;
  }

  /** @throws AmqpError RESOURCE_ERROR */
  publish(publications: readonly Publication[], envelope: Envelope, isReturned: boolean): void {
    const size = envelope.properties.length + envelope.body.length;
    let bytes = MESSAGE_OVERHEAD_BYTES + (isReturned ? size : 0);
    for (const { queues, message } of publications) {
      const headers = message.properties === undefined ? 0 : Object.keys(message.properties).length;
      bytes += size * Math.min(queues.length, BODY_COPIES_MAX) + ITEM_BYTES * (queues.length + headers);
    }
    this.#channel.connection.allowance.hold(bytes);
    this.#bytes += bytes;
    this.#publications.push(...publications);
    const targets = this.#targets.get(envelope.exchange) ?? new Set<Queue>();
    this.#targets.set(envelope.exchange, targets);
    for (const { queues } of publications) for (const queue of queues) targets.add(queue);
    if (isReturned) this.#returns.push(envelope);
  }

  settle(entries: readonly Unacknowledged[], outcome: Outcome): void {
    for (const entry of entries) this.#settled[outcome].push(entry);
  }

  async commit(): Promise<void> {
    const channel = this.#channel;
    const [publish, returns, settled] = [this.#publications, this.#returns, this.#settled];
    const { engine } = channel.host;
    while (publish.length > 0 && engine.blocked !== undefined) await channel.connection.allowance.whenUnblocked(engine);
    this.#authorize();
    const deliveries = (outcome: Outcome) =>
      settled[outcome].map(({ delivery }) => delivery).filter(({ queue }) => !isStream(queue));
    try {
      await engine.commit({
        isBorrowed: true,
        publish,
        ack: deliveries('ack'),
        release: deliveries('release'),
        postpone: deliveries('postpone'),
        reject: deliveries('reject'),
        skipDeleted: true,
      });
    } catch (error) {
      const isRefused =
        hasCode(error, 'TRANSACTION_ABORTED') || hasCode(error, 'INVALID_ARGUMENT') || hasCode(error, 'DISK_FULL');
      throw isRefused ? new AmqpError('PRECONDITION_FAILED', error.message) : error;
    }
    for (const { delivery } of Object.values(settled).flat()) if (isStream(delivery.queue)) void delivery.ack();
    channel.consumers.forget(this.#clear());
    for (const envelope of returns) sendReturn(channel, envelope);
  }

  /** Rolls back the transaction. Settled deliveries become unacknowledged again; they are not requeued. */
  rollback(): void {
    this.#channel.consumers.restore(this.#clear());
  }

  /** Checks the rights again, since a transaction may stay open for any time. @throws AmqpError ACCESS_REFUSED */
  #authorize(): void {
    const { host } = this.#channel;
    for (const [exchange, queues] of this.#targets) {
      host.authorize('write', 'exchange', exchange);
      (exchange === '' ? authorizeNamed : authorizeRouted)(host, [...queues]);
    }
  }

  #clear(): Unacknowledged[] {
    const entries = Object.values(this.#settled).flat();
    this.#channel.connection.allowance.release(this.#bytes);
    this.#publications = [];
    this.#returns = [];
    this.#targets.clear();
    this.#settled = { ack: [], release: [], postpone: [], reject: [] };
    this.#bytes = 0;
    return entries;
  }
}
