/**
 * Keeps a node's writes for one queue in call order. A shard's session orders the commands that it is given, so most calls begin at once.
 * A call that names its queue waits while the topology is not current, or does not show an earlier declaration or deletion yet. Later
 * calls for that queue then wait behind it.
 */
import { PendingCalls } from '../../concurrency/closing.js';
import { check } from '../../errors/arguments.js';
import type { Environment } from '../../main.js';
import { idOf, NAME } from '../contract/arguments.js';
import { laterQueue, unknownQueue } from '../contract/refusals.js';
import type { Queue } from '../contract/types.js';
import type { TopologyCopy } from '../topology/topology-copy.js';

/** How long a call that names its queue waits for a current topology. */
const CURRENT_MS = 30_000;

/** A name for which calls are unfinished. */
interface Lane {
  /** Resolves when the calls that have had to wait are no longer in the way. */
  waiting: Promise<unknown> | undefined;
  /** Resolves when the declarations and deletions that have begun are over. */
  changing: Promise<unknown> | undefined;
  /** The queue that the last of these declarations has resolved to. */
  declaredId: number | undefined;
}

/**
 * What a call does to its queue:
 *
 * | Kind      | Later calls wait until it has | If it has waited, and the name has come to mean another queue |
 * | --------- | ----------------------------- | ------------------------------------------------------------- |
 * | 'adds'    | begun                         | it goes to that queue                                         |
 * | 'removes' | begun                         | it is refused                                                 |
 * | 'moves'   | ended, since it takes steps   | it is refused                                                 |
 *
 * A move learns its targets only from its messages, so it begins after the earlier calls for every queue.
 */
type Kind = 'adds' | 'removes' | 'moves';

export class CallOrder {
  /** The calls that have had to wait, and the declarations, deletions and moves. */
  readonly pending = new PendingCalls();
  readonly #topology: TopologyCopy;
  readonly #environment: Environment;
  readonly #lanes = new Map<string, Lane>();

  constructor(topology: TopologyCopy, environment: Environment) {
    this.#topology = topology;
    this.#environment = environment;
  }

  /** The queue that a caller means, if a call for it can begin now. */
  now(given: string | Queue): Queue | undefined {
    if (typeof given !== 'string') return this.#isWaiting(given) ? undefined : (given ?? (idOf(given) as never));
    check('queue name', given, NAME);
    return this.#topology.isCurrent && !this.#lanes.has(given) ? this.#topology.queue(given) : undefined;
  }

  /** Whether a call for these queues has to wait. */
  holdsBack(queues: readonly Queue[]): boolean {
    return this.#lanes.size > 0 && queues.some((queue) => this.#isWaiting(queue));
  }

  /**
   * Makes a call in its turn.
   * @param ifMissing is made instead if no queue has the name
   * @throws VarveError UNKNOWN_QUEUE, CHANGE_FAILED; TIMEOUT without a majority
   */
  run<T>(
    given: string | Queue,
    kind: Kind,
    call: (queue: Queue) => Promise<T>,
    ifMissing = (name: string): Promise<T> => Promise.reject(unknownQueue(name)),
  ): Promise<T> {
    const queue = this.now(given);
    if (queue !== undefined && kind !== 'moves') return call(queue);
    if (typeof given !== 'string') return this.after([given.name], () => call(given), kind);
    const deadline = this.#environment.monotonic() + CURRENT_MS;
    const idAtCall = this.#topology.queue(given)?.id;
    const lane = this.#laneOf(given);
    const find = async (): Promise<Queue | undefined> => {
      await lane.changing;
      await this.#topology.whenCurrent({}, deadline - this.#environment.monotonic());
      const found = this.#topology.queue(given);
      if (found === undefined) return undefined;
      if (kind !== 'adds' && found.id !== idAtCall && found.id !== lane.declaredId) throw laterQueue(given);
      return found;
    };
    return this.#inTurn([given], kind, find, (found) => (found === undefined ? ifMissing(given) : call(found)));
  }

  /** Makes a call behind those that wait for these names. */
  after<T>(names: readonly string[], call: () => Promise<T>, kind: Kind = 'adds'): Promise<T> {
    return this.#inTurn(names, kind, async () => {}, call);
  }

  /** Makes a declaration in its turn. */
  declare<T extends { readonly queue: Queue }>(name: string, call: () => Promise<T>): Promise<T> {
    const begin = (): Promise<T> => {
      const lane = this.#laneOf(name);
      const declared = call().then((declaration) => {
        lane.declaredId = declaration.queue.id;
        return declaration;
      });
      return this.noteChange(name, declared);
    };
    return this.#lanes.get(name)?.waiting === undefined ? begin() : this.after([name], begin);
  }

  /** Makes later calls that name the queue wait for this declaration or deletion, which has begun. */
  noteChange<T>(name: string, change: Promise<T>): Promise<T> {
    this.#extend(name, 'changing', Promise.allSettled([this.#laneOf(name).changing, change]));
    return this.pending.track(change);
  }

  #isWaiting(queue: Queue): boolean {
    return this.#lanes.get(queue?.name)?.waiting !== undefined;
  }

  #inTurn<Found, T>(
    names: readonly string[],
    kind: Kind,
    find: () => Promise<Found>,
    call: (found: Found) => Promise<T>,
  ): Promise<T> {
    const earlier = kind === 'moves' ? this.pending.settled() : undefined;
    const begun = Promise.all([earlier, ...names.map((name) => this.#laneOf(name).waiting)])
      .then(find)
      .then((found) => ({ result: call(found) }));
    const ended = begun.then(({ result }) => result);
    const passed = (kind === 'moves' ? ended : begun).catch(() => {});
    for (const name of names) this.#extend(name, 'waiting', passed);
    return this.pending.track(ended);
  }

  #laneOf(name: string): Lane {
    if (!this.#lanes.has(name))
      this.#lanes.set(name, { waiting: undefined, changing: undefined, declaredId: undefined });
    return this.#lanes.get(name)!;
  }

  /** @param until never rejects */
  #extend(name: string, field: 'waiting' | 'changing', until: Promise<unknown>): void {
    const lane = this.#laneOf(name);
    // The result is dropped, or a chain of calls would keep every earlier one's.
    const done = until.then(() => {
      if (lane[field] !== done) return;
      lane[field] = undefined;
      if (lane.waiting === undefined && lane.changing === undefined) this.#lanes.delete(name);
    });
    lane[field] = done;
  }
}
