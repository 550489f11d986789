/** Ready messages that an operator takes by their places. The operator has read them, so their deliveries are only numbers here. */
import { accepted } from './accepted.js';
import type { Queue } from '../contract/types.js';
import type { ShardSession } from '../sessions/shard-session.js';
import type { Shard } from '../sessions/shards.js';
import type { Place } from '../shard/shard-commands.js';

/** The answer of a `get` that has taken nothing, because more messages must expire first. */
const NOT_YET = 0;

export class TakenMessages {
  readonly #session: ShardSession;
  /** The delivery number for each place, if its message was taken. */
  readonly #deliveries: (number | undefined)[] = [];

  private constructor(session: ShardSession) {
    this.#session = session;
  }

  /** Takes the messages, except those that are gone, or whose group a consumer has. If it fails, it requeues them all. */
  static async take(shard: Shard, queue: Queue, places: readonly Place[]): Promise<TakenMessages> {
    // Deliveries cannot move to another session, so this waits until a renewal has shown whether the present one is still alive.
    await shard.lastSession?.renewal;
    const { session } = shard;
    const taken = new TakenMessages(session);
    // One holder may have several messages of a group.
    const holder = session.newHolder();
    const takeOne = (place: Place, index: number): Promise<unknown> =>
      session.submit<'get'>(['get', queue.id, holder, place]).then((answer) => {
        const number = accepted(queue, answer)?.delivery;
        if (number === NOT_YET) return takeOne(place, index);
        taken.#deliveries[index] = number;
        return undefined;
      });
    const failure = (await Promise.allSettled(places.map(takeOne))).find((result) => result.status === 'rejected');
    if (failure === undefined) return taken;
    await taken.settle('unseen');
    throw failure.reason;
  }

  /** Whether the message at this index of the places was taken. */
  has(index: number): boolean {
    return this.#deliveries[index] !== undefined;
  }

  /** Removes the messages, or requeues them. Never rejects. @returns how many of them this node still held, as far as it knows */
  async settle(outcome: 'ack' | 'unseen'): Promise<number> {
    const numbers = this.#deliveries.filter((number) => number !== undefined);
    if (numbers.length === 0) return 0;
    const missed = await this.#session.submit<'settle'>(['settle', [[outcome, numbers]], true]).catch(() => numbers);
    return numbers.length - missed!.length;
  }
}
