/**
 * The background duties of a shard's leader. Each duty reads committed state and is idempotent, so a deposed leader may
 * safely still be running it when the next one begins.
 */
import { Pacer, type RunningMachine } from '../../main.js';
import type { Adjustments } from './adjustments.js';
import { firstBySize } from '../contract/arguments.js';
import { LetterMover, type MoverOptions } from './dead-letters.js';
import { LogReclaimer } from './log-reclaimer.js';
import type { Notice } from '../shard/shard-commands.js';
import type { ShardMachine } from '../shard/shard-machine.js';
import type { ShardState, Transaction } from '../shard/shard-state.js';
import type { Shard } from '../sessions/shards.js';
import type { TopologyCopy } from '../topology/topology-copy.js';
import { completeTransaction } from '../sessions/transactions.js';
import { isRecoverable, type Signal } from '../contract/waiting.js';
import { WaitingLetters } from './waiting-letters.js';

const IDLE_MS = 1000;
const NOTICE_BYTES = 256 * 1024;
/**
 * Notices that the topology has received are cleared in bulk, at this count or age, so that clearing does not delay a client's next write.
 */
const SENT_NOTICES = { count: 32, ms: 10_000 };
/** A transaction that stays open this long counts as abandoned, even if its session is alive. */
const TRANSACTION_MS = 60_000;
/** How often to look for expired producers, and how many queues one `forget` command covers. */
const FORGET = { everyMs: 60_000, queues: 32 };

export interface DutiesOptions extends MoverOptions {
  readonly topology: TopologyCopy;
}

type Running = RunningMachine<ShardMachine>;

export class ShardDuties {
  readonly #shard: Shard;
  readonly #options: DutiesOptions;
  readonly #firstSeen = new WeakMap<Transaction, number>();
  #forgotAt = -Infinity;
  /** When this node sent each notice to the topology. A new leader sends them again, and the topology ignores repeats. */
  readonly #sentAt = new WeakMap<Notice, number>();

  constructor(shard: Shard, options: DutiesOptions) {
    this.#shard = shard;
    this.#options = options;
  }

  start(adjustments: Adjustments): void {
    const mover = new LetterMover(this.#shard, this.#options);
    const waiting = new WaitingLetters(this.#shard, mover, this.#options.topology, this.#options.lifetime);
    const reclaimer = new LogReclaimer(this.#shard, this.#options);
    void this.#repeat(
      ({ state }) => (state.workers.size > 0 ? [state] : []),
      (_, running) => this.#shard.leases.enforce(running),
    );
    void this.#repeat(
      (machine) => adjustments.next(machine),
      (queues) => adjustments.correct(queues),
    );
    void this.#repeat(
      (machine) => waiting.next(machine),
      (queues, running) => waiting.look(queues, running),
    );
    void this.#repeat(
      ({ state }) => firstBySize(state.notices, this.#sentCount(state), NOTICE_BYTES),
      (notices) => this.#sendNotices(notices),
      (machine) => machine.hasNotices,
    );
    void this.#repeat(
      ({ state }) => this.#removableNotices(state),
      (notices) => this.#shard.session.submit<'noticed'>(['noticed', notices.at(-1)![0]]),
      (machine) => machine.hasNotices,
    );
    void this.#repeat(
      (machine) => mover.next(machine),
      (moves, running) => mover.start(moves, running),
      (machine) => machine.hasLetters,
    );
    void this.#repeat(
      (machine) => reclaimer.next(machine),
      ([step], running) => step!(running),
      (machine) => machine.hasGrown,
    );
    void this.#repeat(
      ({ state }) => (this.#isTimeToForget ? [state] : []),
      (_, running) => this.#forgetProducers(running),
    );
    void this.#repeat(
      ({ state }) => this.#abandoned(state),
      (abandoned) =>
        Promise.all(abandoned.map(({ id, shards }) => completeTransaction(id, shards, false, this.#options.shards))),
    );
  }

  /** Calls `work` as long as `find` returns items, and otherwise waits for the signal or for a second. */
  async #repeat<Item>(
    find: (machine: ShardMachine) => Item[] | Promise<Item[]>,
    work: (items: Item[], running: Running) => Promise<unknown>,
    signalOf?: (machine: ShardMachine) => Signal,
  ): Promise<void> {
    const { lifetime, onError } = this.#options;
    for (let failures = 0; !lifetime.isClosed; ) {
      try {
        const running = this.#shard.handle.local;
        if (running === undefined) {
          await this.#options.shards.whenHosted(this.#shard);
          continue;
        }
        const found = running.isLeading ? find(running.machine) : [];
        // Do not await a result that is already there, since a signal could be missed during the extra microtask.
        const items = Array.isArray(found) ? found : await found;
        await (items.length > 0 ? work(items, running) : lifetime.wait(IDLE_MS, signalOf?.(running.machine)));
        failures = 0;
      } catch (error) {
        if (!isRecoverable(error)) onError(error as Error);
        await (isRecoverable(error) ? lifetime.pause(failures++) : lifetime.wait(IDLE_MS));
      }
    }
  }

  get #isTimeToForget(): boolean {
    return Math.abs(this.#options.node.environment.now() - this.#forgotAt) >= FORGET.everyMs;
  }

  /** Drops expired producer sequences. A queue does so itself only when a new producer publishes, which the memory alarm prevents. */
  async #forgetProducers({ machine, clock }: Running): Promise<void> {
    const { environment } = this.#options.node;
    const { queues, archive } = machine.state;
    const now = clock.now();
    this.#forgotAt = environment.now();
    const stale = await new Pacer(environment).filter(queues.values(), ({ producers }) => producers.hasExpired(now));
    if (stale.length === 0 && !archive.hasExpired(now)) return;
    do {
      const ids = stale.splice(-FORGET.queues).map(({ queue }) => queue.id);
      await this.#shard.session.submit<'forget'>(['forget', ids]);
    } while (stale.length > 0);
  }

  async #sendNotices(notices: Notice[]): Promise<void> {
    for (const [, queue] of notices) if (typeof queue === 'number') await this.#options.topology.removeEntriesOf(queue);
    await this.#options.topology.handle.submit(['notices', this.#shard.index, notices]);
    for (const notice of notices) this.#sentAt.set(notice, this.#options.node.environment.monotonic());
  }

  #sentCount({ notices }: ShardState): number {
    const firstUnsent = notices.findIndex((notice) => !this.#sentAt.has(notice));
    return firstUnsent < 0 ? notices.length : firstUnsent;
  }

  #removableNotices(state: ShardState): Notice[] {
    const sent = state.notices.slice(0, this.#sentCount(state));
    if (sent.length === 0 || sent.length >= SENT_NOTICES.count) return sent;
    return this.#options.node.environment.monotonic() - this.#sentAt.get(sent[0]!)! >= SENT_NOTICES.ms ? sent : [];
  }

  #abandoned({ transactions, sessions }: ShardState): Transaction[] {
    const now = this.#options.lifetime.environment.monotonic();
    return [...transactions.values()].filter((transaction) => {
      if (!this.#firstSeen.has(transaction)) this.#firstSeen.set(transaction, now);
      return !sessions.has(transaction.session) || now - this.#firstSeen.get(transaction)! > TRANSACTION_MS;
    });
  }
}
