/** Records and checks what the clients of a queue simulation observe. A message is identified by its queue and text. */
import assert from 'node:assert/strict';

/** Whether a half message (a transactional message, whose text here is a number) is to be committed. */
export function isCommitted(text: string): boolean {
  return Number(text) % 4 > 0;
}

export class QueueLedger {
  readonly #count: (what: string) => void;
  readonly #deposited: string[] = [];
  readonly #confirmed = new Set<string>();
  /** By message, the redelivery counts that its deliveries carried. */
  readonly #deliveries = new Map<string, Set<number>>();
  /** Messages that a client has tried to acknowledge. */
  readonly #settling = new Set<string>();
  /** By message, the redelivery count of the delivery whose acknowledgement was confirmed. */
  readonly #acknowledged = new Map<string, number>();
  readonly #forbidden = new Set<string>();
  /** Each transaction's output, by input. */
  readonly #outputs = new Map<string, string>();

  constructor(count: (what: string) => void) {
    this.#count = count;
  }

  /** Records a confirmed message, which must eventually be acknowledged, from this queue or as a dead letter. */
  confirmed(queue: string, text: string): void {
    if (!this.#confirmed.has(`${queue} ${text}`)) this.#count('acknowledged');
    this.#confirmed.add(`${queue} ${text}`);
  }

  /** Records a message that must never be delivered: it was refused, or its transaction was aborted. */
  forbidden(queue: string, text: string): void {
    this.#forbidden.add(`${queue} ${text}`);
  }

  delivered(queue: string, text: string, redeliveries: number): void {
    const key = `${queue} ${text}`;
    const seen = this.#deliveries.get(key) ?? new Set();
    assert(!seen.has(redeliveries), `${key} was delivered twice with ${redeliveries} redeliveries`);
    this.#deliveries.set(key, seen.add(redeliveries));
    this.#count(redeliveries === 0 ? 'deliveries' : 'redeliveries');
  }

  settling(queue: string, text: string): void {
    this.#settling.add(`${queue} ${text}`);
  }

  acknowledged(queue: string, text: string, redeliveries: number): void {
    this.#acknowledged.set(`${queue} ${text}`, redeliveries);
  }

  /** Records that a transaction consumed `input` and published `output`. */
  transformed(input: string, output: string): void {
    assert.equal(this.#outputs.get(input) ?? output, output, `two transactions have consumed ${input}`);
    this.#outputs.set(input, output);
  }

  deposited(text: string): void {
    this.#deposited.push(text);
  }

  /** Runs the final checks, once all queues are empty. @param appended the committed half messages that were found in their topic */
  checkEnd(deadQueue: string, appended: readonly string[]): void {
    const found = new Set<string>();
    for (const text of appended) {
      assert(isCommitted(text), `half message ${text} was rolled back, but appended`);
      assert(!found.has(text), `half message ${text} was appended twice`);
      found.add(text);
      this.#count('half messages appended');
    }
    for (const text of this.#deposited.filter(isCommitted)) assert(found.has(text), `half message ${text} is lost`);
    for (const key of this.#confirmed) {
      assert(this.#settling.has(key) || this.#settling.has(`${deadQueue} ${key}`), `${key} was confirmed, and is lost`);
    }
    for (const key of this.#forbidden) assert(!this.#deliveries.has(key), `${key} was refused, but delivered`);
    for (const [key, count] of this.#acknowledged) {
      assert.equal(Math.max(...this.#deliveries.get(key)!), count, `${key} was delivered after its acknowledgement`);
    }
  }
}
