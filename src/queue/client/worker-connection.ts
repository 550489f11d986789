/**
 * A client's worker session on one shard (shard/worker-sessions.ts). All its workers of that shard's queues share one long poll, which also
 * renews the lease. Deliveries are pulled by number, so a change of leader neither repeats nor skips one.
 */
import { corruptedDelivery } from '../contract/corrupted-messages.js';
import { AttemptLimit } from '../../concurrency/backoff.js';
import { PendingCalls } from '../../concurrency/closing.js';
import { VarveError } from '../../main.js';
import type { DeliveryPage, SentDelivery, SessionName } from '../contract/client-calls.js';
import { withRevision } from '../contract/revisions.js';
import type { Queue } from '../contract/types.js';
import {
  addSettlement,
  type CommandOf,
  type MessageRow,
  type Outcome,
  type Settlement,
  shardOf,
} from '../shard/shard-commands.js';
import { type DeliveryHost, HeldDelivery, SETTLE_DELIVERIES } from '../sessions/shard-session.js';
import type { JobListener, Subscription } from '../consumers/worker.js';
import { ClientConsumer } from './client-consumer.js';
import type { Answer, Call, CallOptions, QueueLink } from './queue-link.js';

/** How long a poll waits for deliveries. With jobs it is short, since the lease of a host that dies in silence counts from its end. */
const POLL_MS = { busy: 1000, idle: 10_000 };
/** How much longer than its wait a poll may take, before it goes to another node. */
const POLL_SLACK_MS = 3000;

/** Settlements that leave together, at the end of this turn of the event loop. */
interface Settlements {
  readonly list: Settlement[];
  count: number;
  /** Resolves with the positions of those that had no effect; with undefined if the session has ended. */
  readonly missed: Promise<ReadonlySet<number> | undefined>;
}

export class WorkerConnection implements DeliveryHost {
  isEnded = false;
  readonly #link: QueueLink;
  readonly #name: SessionName;
  readonly #leaseMs: number;
  readonly #onError: (error: Error) => void;
  readonly #consumers = new Map<number, ClientConsumer>();
  /** The drained consumers whose successors have not begun yet. */
  readonly #replaced = new Set<number>();
  /** The calls that have no answer yet, except for the poll. None rejects. */
  readonly #pending = new PendingCalls();
  /** Those of the calls that carry a job's result, together with the other sessions'. */
  readonly #results: PendingCalls;
  readonly #opened: Promise<void>;
  #lastConsumer = 0;
  /** Deliveries up to this number have been received. */
  #after = 0;
  #unsent: Settlements | undefined;

  constructor(
    link: QueueLink,
    firstQueue: Queue,
    leaseMs: number,
    results: PendingCalls,
    onError: (error: Error) => void,
  ) {
    const shard = shardOf(firstQueue.id);
    this.#link = link;
    this.#name = [shard, link.lifetime.environment.randomBytes(12).toString('hex')];
    this.#leaseMs = leaseMs;
    this.#results = results;
    this.#onError = onError;
    this.#opened = link.call<'open'>(['open', this.#name, leaseMs, firstQueue.name], { shard }).then((after) => {
      this.#after = after;
      void this.#poll();
    });
    this.#opened.catch(() => (this.isEnded = true));
  }

  async subscribe(queue: Queue, listener: JobListener): Promise<Subscription> {
    let id = ++this.#lastConsumer;
    const consumer: ClientConsumer = new ClientConsumer(queue, listener, this.#link.lifetime, {
      drain: (lastSeen) => this.#tell<'drain'>(['drain', this.#name, id, lastSeen]),
      cancel: (lastSeen) => this.#cancel(id, lastSeen),
      resume: (lastSeen) => {
        const drained = id;
        id = ++this.#lastConsumer;
        return this.#pending.track(this.#replace(consumer, drained, id, lastSeen));
      },
    });
    this.#consumers.set(id, consumer);
    try {
      await this.#opened;
      await this.#link.call<'consume'>(['consume', this.#name, id, queue.id, listener.concurrency], {
        shard: this.#name[0],
      });
    } catch (error) {
      void this.#cancel(id, 0);
      throw error;
    }
    consumer.begin();
    return consumer;
  }

  async submit(command: CommandOf<'reject'> | CommandOf<'extend'>, body?: Buffer): Promise<boolean> {
    const [name, delivery, ms = null] = command;
    const answer =
      name === 'reject'
        ? this.#results.track(this.#tell<'reject'>(['reject', this.#name, delivery, body!]))
        : this.#tell<'extend'>(['extend', this.#name, delivery, ms]);
    return (await answer) === true;
  }

  settle(
    outcome: Outcome,
    number: number,
    _mayWait?: boolean,
    _sharesAnswer?: boolean,
    isExcused?: true,
  ): Promise<boolean> {
    if (this.#unsent === undefined || this.#unsent.count === SETTLE_DELIVERIES)
      this.#unsent = this.#collectSettlements();
    const { list, missed } = this.#unsent;
    const position = this.#unsent.count++;
    addSettlement(list, outcome, number, isExcused);
    return missed.then((positions) => positions?.has(position) === false);
  }

  idle(): Promise<void> {
    return this.#pending.settled();
  }

  /** Ends the session once the results so far are stored. Deliveries that are still unsettled then count as failed. Never rejects. */
  async close(): Promise<void> {
    if (this.isEnded) return;
    this.isEnded = true;
    await Promise.all([...this.#consumers.values()].map((consumer) => consumer.drain()));
    await this.idle();
    await this.#tell<'end'>(['end', this.#name, this.#after]);
  }

  /** Makes a call until the leader answers, also through a full disk. @returns undefined if the session has ended */
  #tell<N extends 'settle' | 'reject' | 'extend' | 'drain' | 'cancel' | 'end'>(
    call: Call<N>,
  ): Promise<Answer<N> | undefined> {
    // The session lives for as long as no leader ends it, so a result is worth sending after an outage of any length.
    const answer = this.#link.call(call, { shard: this.#name[0], timeoutMs: Infinity }).catch((error: VarveError) => {
      if (error.code !== 'SESSION_EXPIRED' && error.code !== 'CLOSED') this.#onError(error);
      return undefined;
    });
    return this.#pending.track(answer);
  }

  #collectSettlements(): Settlements {
    const list: Settlements['list'] = [];
    const due = new Promise<void>((resolve) => this.#link.lifetime.environment.nextTurn(resolve));
    const missed = due.then(async () => {
      if (this.#unsent?.list === list) this.#unsent = undefined;
      const positions = await this.#tell<'settle'>(['settle', this.#name, list]);
      return positions && new Set(positions);
    });
    return { list, count: 0, missed: this.#results.track(this.#pending.track(missed)) };
  }

  /**
   * A client cannot resume a consumer that it has drained, so another takes its place. That one begins first, since an `autoDelete` queue
   * goes with its last consumer. Never rejects.
   */
  async #replace(consumer: ClientConsumer, drained: number, id: number, lastSeen: number): Promise<void> {
    this.#consumers.delete(drained);
    this.#consumers.set(id, consumer);
    this.#replaced.add(drained);
    // The result of the handler that has just ended goes first, since it may free a group whose job has the next turn.
    await this.#unsent?.missed;
    try {
      const call = ['consume', this.#name, id, consumer.queue.id, consumer.listener.concurrency] as const;
      await this.#link.call<'consume'>(call, { shard: this.#name[0], timeoutMs: Infinity });
    } catch (error) {
      const { code } = error as VarveError;
      if (!this.isEnded)
        consumer.end(code === 'UNKNOWN_QUEUE' ? 'deleted' : code === 'NOT_AUTHORIZED' ? 'denied' : 'lost');
      void this.#cancel(id, lastSeen);
    }
    this.#replaced.delete(drained);
    void this.#cancel(drained, lastSeen);
  }

  async #cancel(id: number, lastSeen: number): Promise<void> {
    const corrupted = this.#consumers.get(id)?.corrupted ?? [];
    this.#consumers.delete(id);
    await this.#tell<'cancel'>(['cancel', this.#name, id, lastSeen]);
    // Nobody else could settle them, and a purge leaves deliveries alone.
    if (corrupted.length > 0) await Promise.all(corrupted.map((number) => this.settle('unseen', number)));
    if (this.#consumers.size === 0) await this.close();
  }

  async #poll(): Promise<void> {
    const { lifetime } = this.#link;
    const { monotonic } = lifetime.environment;
    let heardAt = monotonic();
    const onFailure = (): void => {
      if (this.isEnded) throw new VarveError('CLOSED', 'the session has ended');
      if (monotonic() - heardAt > this.#leaseMs)
        for (const { listener } of this.#consumers.values()) listener.onCutOff();
    };
    while (!this.isEnded) {
      const isBusy = [...this.#consumers.values()].some(({ listener }) => listener.hasJobs());
      const waitMs = Math.floor(Math.min(isBusy ? POLL_MS.busy : POLL_MS.idle, this.#leaseMs / 3));
      const limit = new AttemptLimit(lifetime.environment, waitMs + Math.min(POLL_SLACK_MS, this.#leaseMs / 3));
      const options = { shard: this.#name[0], limit, timeoutMs: Infinity, onFailure };
      try {
        const page = await this.#link.call<'poll'>(['poll', this.#name, this.#after, waitMs], options);
        heardAt = monotonic();
        await this.#receive(page, options);
      } catch (error) {
        const { code } = error as VarveError;
        if (code === 'SESSION_EXPIRED' || code === 'CLOSED') break;
        this.#onError(error as Error);
        await lifetime.wait(POLL_MS.busy);
      }
    }
    this.isEnded = true;
    for (const consumer of this.#consumers.values()) consumer.end('lost');
  }

  async #receive({ deliveries, after, revisions, ended }: DeliveryPage, options: CallOptions): Promise<void> {
    const queues = new Map<ClientConsumer, Queue>();
    for (const delivery of deliveries) {
      const [number, id, storedAt, failures, interruptions, ticket, pieceCount, pieces] = delivery;
      const isHeld = pieces.length === pieceCount || (await this.#readRest(delivery, options));
      if (this.isEnded) return;
      const consumer = this.#consumers.get(id);
      // A late copy of a request may have started a consumer again after it was cancelled.
      if (consumer === undefined) {
        if (!this.#replaced.has(id)) void this.#cancel(id, number - 1);
      } else if (isHeld) {
        const { queue } = consumer;
        if (!queues.has(consumer))
          queues.set(consumer, withRevision(queue, revisions.find(([each]) => each === queue.id)?.[1]));
        const row: MessageRow = [[], storedAt, failures, 0, ticket, interruptions];
        const stored = pieces.length === 1 ? pieces[0]! : pieces;
        consumer.receive(new HeldDelivery(this, { options: {} }, queues.get(consumer)!, [number, id, 0, row], stored));
      }
      this.#after = number;
    }
    this.#after = after;
    // The next poll waits until the shard has forgotten these consumers, or it would report them again at once.
    await Promise.all(
      ended.map(([id, reason]) => {
        this.#consumers.get(id)?.end(reason);
        return this.#cancel(id, after);
      }),
    );
  }

  /** Adds the remaining pieces of a message to its delivery. @returns false if the session no longer holds it, or it is beyond repair */
  async #readRest(delivery: SentDelivery, options: CallOptions): Promise<boolean> {
    const [number, id, _storedAt, _failures, _interruptions, _ticket, pieceCount, pieces] = delivery;
    const isBeyondRepair = pieces.length === 0;
    try {
      while (pieces.length < pieceCount) {
        const more = await this.#link.call<'read'>(['read', this.#name, number, pieces.length], options);
        if (more === null) return false;
        pieces.push(...more);
      }
      return true;
    } catch (error) {
      if (!isBeyondRepair || (error as VarveError).code !== 'CORRUPT_LOG') throw error;
      const consumer = this.#consumers.get(id);
      consumer?.corrupted.push(number);
      if (consumer !== undefined) this.#onError(corruptedDelivery(consumer.queue.name, error as VarveError));
      return false;
    }
  }
}
