/**
 * Keeps the settings of a shard's queues in line with the broker's policies (`QueueAdjuster`). The shard's leader
 * compares the two, and so corrects whatever a former leader or a node with older policies has written.
 */
import { isDeepStrictEqual } from 'node:util';
import { type Node, Pacer } from '../../main.js';
import type { Queue, QueueAdjuster } from '../contract/types.js';
import type { Lifetime } from '../contract/waiting.js';
import type { QueueState } from '../shard/queue-state.js';
import type { ShardMachine } from '../shard/shard-machine.js';
import type { Shard } from '../sessions/shards.js';

/** How many queues are corrected at a time. */
const PAGE = 128;

export class Adjustments {
  readonly #shard: Shard;
  readonly #node: Node;
  readonly #lifetime: Lifetime;
  readonly #pacer: Pacer;
  #adjuster: QueueAdjuster | undefined;
  /** Queues whose settings were verified since the policies last changed. An adjusted queue is a new object, so it is verified again. */
  #checked = new WeakSet<Queue>();

  constructor(shard: Shard, node: Node, lifetime: Lifetime) {
    this.#shard = shard;
    this.#node = node;
    this.#lifetime = lifetime;
    this.#pacer = new Pacer(node.environment);
  }

  /** Rechecks the settings of all queues, if this node leads the shard. */
  async follow(adjuster: QueueAdjuster): Promise<void> {
    this.#adjuster = adjuster;
    this.#checked = new WeakSet();
    for (let running = this.#shard.handle.local; running?.isLeading; running = this.#shard.handle.local) {
      const queues = await this.next(running.machine);
      if (queues.length === 0 || this.#lifetime.isClosed) return;
      await this.correct(queues);
    }
  }

  /** Finds the queues whose settings differ from the policies. */
  async next({ state }: ShardMachine): Promise<QueueState[]> {
    const found: QueueState[] = [];
    if (this.#adjuster === undefined || !this.#node.access.isCurrent) return found;
    let seen = 0;
    for (const each of state.queues.values()) {
      if (++seen % PAGE === 0) await this.#pacer.pace(PAGE / 8);
      if (!this.#checked.has(each.queue)) found.push(each);
    }
    return this.#pacer.filter(found, (each) => this.#commandsFor([each]).length > 0);
  }

  async correct(queues: readonly QueueState[]): Promise<void> {
    for (let at = 0; at < queues.length; at += PAGE) {
      // Fetch the latest cluster metadata first: a stale limit from a removed policy would drop messages.
      await this.#node.cluster.sync();
      const commands = this.#commandsFor(queues.slice(at, at + PAGE));
      await Promise.all(commands.map((command) => this.#shard.session.submit<'adjust'>(command)));
    }
  }

  #commandsFor(queues: readonly QueueState[]) {
    return (this.#node.access.isCurrent ? queues : []).flatMap(({ queue, declared, adjustment }) => {
      const wanted = this.#adjuster!(declared);
      if (!isDeepStrictEqual(wanted, adjustment)) return [['adjust', queue.id, wanted] as const];
      this.#checked.add(queue);
      return [];
    });
  }
}
