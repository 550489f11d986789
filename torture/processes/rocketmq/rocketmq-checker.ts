/**
 * Checks RocketMQ's guarantees from the events that RocketmqTorture.java prints. An identity is `producer-sequence`.
 *
 * - lost: an acknowledged or committed message is not in its topic at the end.
 * - phantom: a message that nobody sent, or that was rolled back, is delivered or stored.
 * - reordered: an orderly consumer gets a message before its predecessor. Repeats are allowed.
 * - early: a delayed message is stored before its time.
 * - duplicated: a delayed or half message, which is sent once, is stored twice.
 */
import { RunError } from '../../outcome/outcome.js';
import type { BackupContents } from '../load/restore-checker.js';

const SHOWN = 10;

export class RocketmqChecker {
  readonly #sent = new Set<string>();
  readonly #acknowledged = new Set<string>();
  readonly #rolledBack = new Set<string>();
  readonly #delivered = new Set<string>();
  readonly #stored = new Set<string>();
  /** The highest sequence that was delivered, by ordered producer. */
  readonly #positions = new Map<string, number>();

  /** Acknowledged messages that no consumer has finished. */
  get owed(): string[] {
    return [...this.#acknowledged].filter((identity) => !this.#delivered.has(identity));
  }

  /** The expected contents of a backup that starts now. */
  get contents(): BackupContents {
    return {
      confirmed: [...this.#acknowledged],
      isRefused: (identity) => this.#rolledBack.has(identity),
      mayRepeat: (identity) => identity.startsWith('ordered'),
    };
  }

  /** @param earlyMs for a delivery, how long before its due time the message was stored @throws RunError */
  observe(event: string, identity: string, earlyMs = 0): void {
    const [producer = '', sequence] = identity.split('-');
    const isOrdered = producer.startsWith('ordered');
    const fail = (anomaly: string, what: string): never => {
      throw new RunError('correctness', `${anomaly}: ${identity} ${what}`);
    };
    if (event === 'sending') this.#sent.add(identity);
    else if (!this.#sent.has(identity)) fail('phantom', `was ${event}, but never sent`);
    else if (event === 'acknowledged') this.#acknowledged.add(identity);
    else if (event === 'rolled-back') this.#rolledBack.add(identity);
    else if (event === 'stored') {
      if (this.#stored.has(identity) && !isOrdered) fail('duplicated', 'was sent once and stored twice');
      this.#stored.add(identity);
    } else if (event === 'delivered') {
      this.#delivered.add(identity);
      if (earlyMs > 0) fail('early', `was stored ${earlyMs} ms before its time`);
      const last = this.#positions.get(producer) ?? -1;
      if (isOrdered && Number(sequence) > last + 1) fail('reordered', `came after sequence ${last}`);
      this.#positions.set(producer, Math.max(last, Number(sequence)));
    }
    const isVisible = this.#delivered.has(identity) || this.#stored.has(identity);
    if (isVisible && this.#rolledBack.has(identity)) fail('phantom', 'was rolled back, but is visible');
  }

  /** Checks the stored messages. Call this when all queues have been read from their start. @throws RunError */
  checkStored(): void {
    const lost = [...this.#acknowledged].filter((identity) => !this.#stored.has(identity));
    if (lost.length > 0)
      throw new RunError('correctness', `lost: ${lost.length} messages, such as ${lost.slice(0, SHOWN).join(', ')}`);
  }
}
