/** What a transactional channel has published and settled since its last commit. Unlike RabbitMQ's, a commit is atomic. */
import { AmqpError } from '../protocol/errors.js';
import type { Envelope } from '../routing/envelope.js';
import type { Publication } from '../routing/router.js';
import type { Channel } from './channel.js';
import type { Outcome, Unacknowledged } from './consumers.js';
import { sendReturn } from './publishing.js';
import { hasCode } from './virtual-host.js';

/** Charged for each message on top of its bytes, so that their number is limited too. */
const MESSAGE_OVERHEAD_BYTES = 512;

export class Transaction {
  readonly #channel: Channel;
  #publications: Publication[] = [];
  #returns: Envelope[] = [];
  #settled: Record<Outcome, Unacknowledged[]> = { ack: [], release: [], reject: [] };
  #bytes = 0;

  constructor(channel: Channel) {
    this.#channel = channel;
  }

  publish(publications: readonly Publication[], returned: Envelope | undefined, bytes: number): void {
    this.#bytes += bytes + MESSAGE_OVERHEAD_BYTES;
    this.#channel.connection.hold(bytes + MESSAGE_OVERHEAD_BYTES);
    this.#publications.push(...publications);
    if (returned !== undefined) this.#returns.push(returned);
  }

  settle(entries: readonly Unacknowledged[], outcome: Outcome): void {
    for (const entry of entries) this.#settled[outcome].push(entry);
  }

  async commit(): Promise<void> {
    const channel = this.#channel;
    const [publish, returns, settled] = [this.#publications, this.#returns, this.#settled];
    const deliveries = (outcome: Outcome) => settled[outcome].map(({ delivery }) => delivery);
    try {
      await channel.host.engine.commit({
        publish,
        ack: deliveries('ack'),
        release: deliveries('release'),
        reject: deliveries('reject'),
      });
    } catch (error) {
      const isRefused = hasCode(error, 'TRANSACTION_ABORTED') || hasCode(error, 'INVALID_ARGUMENT');
      throw isRefused ? new AmqpError('PRECONDITION_FAILED', error.message) : error;
    }
    channel.consumers.forget(this.#clear());
    for (const envelope of returns) sendReturn(channel, envelope);
  }

  /** Settled deliveries become unacknowledged again; they are not requeued. */
  rollback(): void {
    this.#channel.consumers.restore(this.#clear());
  }

  #clear(): Unacknowledged[] {
    const entries = Object.values(this.#settled).flat();
    this.#channel.connection.hold(-this.#bytes);
    this.#publications = [];
    this.#returns = [];
    this.#settled = { ack: [], release: [], reject: [] };
    this.#bytes = 0;
    return entries;
  }
}
