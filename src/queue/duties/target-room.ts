/** Tracks how many more dead letters the queues that reject on overflow can take. Each queue is asked once, and then counted locally. */
import type { QueueEngine } from '../contract/engine-types.js';
import type { VarveError } from '../../main.js';
import type { Message, Queue, QueueSettings } from '../contract/types.js';

export interface LimitedQueues extends Pick<QueueEngine, 'stats'> {
  settingsInForce(queue: Queue): QueueSettings;
}

interface Free {
  messages: number;
  bytes: number;
}

export class TargetRoom {
  /** How often `take` has returned false. */
  refusals = 0;
  readonly #engine: LimitedQueues;
  readonly #free = new Map<number, Free>();

  constructor(engine: LimitedQueues) {
    this.#engine = engine;
  }

  /** Reserves room for the message in all of the queues, or in none. Await it before the next call. */
  async take(queues: readonly Queue[], { body }: Message): Promise<boolean> {
    for (const queue of queues) if (!this.#free.has(queue.id)) this.#free.set(queue.id, await this.#measure(queue));
    const all = queues.map(({ id }) => this.#free.get(id)!);
    if (all.some(({ messages, bytes }) => messages < 1 || bytes < body.length)) {
      this.refusals++;
      return false;
    }
    for (const free of all) {
      free.messages--;
      free.bytes -= body.length;
    }
    return true;
  }

  async #measure(queue: Queue): Promise<Free> {
    const unlimited = { messages: Infinity, bytes: Infinity };
    const { overflow = 'drop-head', maxLength = Infinity, maxBytes = Infinity } = this.#engine.settingsInForce(queue);
    if (overflow === 'drop-head' || (maxLength === Infinity && maxBytes === Infinity)) return unlimited;
    try {
      const { ready, readyBytes } = await this.#engine.stats(queue);
      return { messages: maxLength - ready, bytes: maxBytes - readyBytes };
    } catch (error) {
      if ((error as VarveError).code === 'UNKNOWN_QUEUE') return unlimited;
      throw error;
    }
  }
}
