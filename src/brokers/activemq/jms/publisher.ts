/**
 * Hands the messages of one connection to the queue engine, in order, and no faster than the node can store their
 * copies.
 *
 * While disks or memory lack room, sends and commits are *held*, as ActiveMQ blocks them. The connection is still read,
 * since its consumers may be the ones to make room. Beyond a limit of held bytes it is no longer read, or if it has
 * consumers, its sends are refused.
 */
import { invariant } from '../../../main.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import type { Client } from './client.js';
import { JmsError } from './errors.js';
import type { Origin } from './message.js';
import type { Publication, Router, Send } from './router.js';

const MAX_HELD_BYTES = { connection: 2 * 2 ** 20, node: 32 * 2 ** 20 };
/** Bytes charged for each held-back send on top of its size, the same as the listener charges for an unanswered frame. */
const HELD_OVERHEAD_BYTES = 4096;
/** After storing this many message copies for subscriptions, the publisher waits until they are confirmed. */
const UNCONFIRMED_COPIES = 20_000;
/** The limit on message copies in a transaction, since a shard applies its part of one in a single step. */
const MAX_TRANSACTION_COPIES = 250_000;

export class Publisher {
  readonly #router: Router;
  readonly #client: Client;
  /** Settles when all held sends have been handed to the engine. Like `#handed`, it never rejects. */
  #released: Promise<unknown> = Promise.resolve();
  /** Settles when the last copy of the last message has been handed to the engine. */
  #handed: Promise<unknown> | undefined;
  #heldBytes = 0;
  #copies = 0;

  constructor(router: Router, client: Client) {
    this.#router = router;
    this.#client = client;
  }

  /** Whether new messages must be held back for lack of disk space or memory. */
  get isBlocked(): boolean {
    return this.#heldBytes > 0 || this.#router.engine.blocked !== undefined;
  }

  /** Publishes one message. @param sends the message's copies @returns false if a queue was full */
  publish(sends: readonly Send[], origin: Origin | undefined, budget: RequestBudget): Promise<boolean> {
    if (!this.isBlocked) return this.#publish(sends, origin, budget);
    return this.#hold(sends[0]!.bytes, () => this.#publish(sends, origin, budget));
  }

  /** Calls `commit` when its messages may be stored. */
  whenUnblocked(commit: () => Promise<void>): Promise<void> {
    if (!this.isBlocked) return commit();
    return this.#hold(0, () => {
      const committed = commit();
      this.#handed = committed.catch(ignore);
      return committed;
    });
  }

  /** Routes the messages of a transaction, and charges the request for the memory to store them. @throws JmsError */
  async route(sends: readonly Send[], budget: RequestBudget): Promise<Publication[]> {
    const publications: Publication[] = [];
    let [copies, bytes] = [0, 0];
    for (const send of sends) {
      const { steps, ...publication } = this.#router.route(send, this.#client.clientId, undefined);
      if (publication.queues.length > 0) publications.push(publication);
      copies += publication.queues.length;
      // A message is copied for each shard that it goes to.
      bytes += send.bytes * (1 + Math.min(publication.queues.length, this.#router.shardCount));
      if (copies > MAX_TRANSACTION_COPIES) {
        const limit = `${MAX_TRANSACTION_COPIES} copies of messages in queues and subscriptions`;
        throw new JmsError('ResourceAllocation', `a transaction may store ${limit}: commit sooner`);
      }
      const wait = budget.pace(steps);
      if (wait !== undefined) await wait;
    }
    if (bytes > 0) await budget.reserve(Math.min(bytes, budget.remainingBytes), 'the transaction');
    return publications;
  }

  #publish(sends: readonly Send[], origin: Origin | undefined, budget: RequestBudget): Promise<boolean> {
    const { engine } = this.#router;
    const writes: Promise<boolean>[] = [];
    /** Hands copies to the engine. @returns a promise if the next copy or frame has to wait */
    const handOn = (): Promise<unknown> | undefined => {
      if (writes.length < sends.length && !engine.topology.isCurrent) return engine.topology.whenCurrent();
      for (let i = writes.length; i < sends.length; i++) {
        // Copies of a message may reach the same queue, so each gets its own producer id to escape deduplication.
        const own = i === 0 ? origin : origin && { ...origin, producer: `${origin.producer}/${i}` };
        const { queues, message, steps } = this.#router.route(sends[i]!, this.#client.clientId, own);
        const write = engine.publish(queues, message, { skipDeleted: true });
        const settled = write.catch(ignore);
        writes.push(write);
        const slice = budget.pace(steps);
        this.#copies += Math.max(queues.length - 1, 0);
        if (this.#copies > UNCONFIRMED_COPIES) {
          this.#copies = 0;
          return settled;
        }
        if (engine.throttled) return engine.whenWritable();
        if (slice !== undefined && i + 1 < sends.length) return slice;
      }
      return undefined;
    };
    const stored = (): Promise<boolean> =>
      writes.length === 1 ? writes[0]! : Promise.all(writes).then((each) => !each.includes(false));
    const first = handOn();
    if (first === undefined) return stored();
    const handed = this.#client.paused(async () => {
      for (let wait: Promise<unknown> | undefined = first; wait !== undefined; wait = handOn()) await wait;
    });
    this.#handed = handed.catch(ignore);
    return handed.then(stored);
  }

  /** @throws JmsError ResourceAllocation */
  #hold<T>(messageBytes: number, store: () => Promise<T>): Promise<T> {
    const router = this.#router;
    invariant(0 <= this.#heldBytes && this.#heldBytes <= router.heldBytes, 'held bytes were released twice');
    const bytes = messageBytes + HELD_OVERHEAD_BYTES;
    const isOverLimit =
      router.heldBytes + bytes > MAX_HELD_BYTES.node ||
      (this.#heldBytes > 0 && this.#heldBytes + bytes > MAX_HELD_BYTES.connection);
    if (isOverLimit && this.#client.hasConsumers) {
      const why = router.engine.blocked ?? 'the cluster was full';
      throw new JmsError('ResourceAllocation', `too many sends are waiting for room (${why}): try again later`);
    }
    this.#heldBytes += bytes;
    router.heldBytes += bytes;
    const begun = this.#released.then(async () => {
      await router.engine.whenUnblocked();
      return [store()] as const;
    });
    const release = async (): Promise<void> => {
      await this.#handed;
      this.#heldBytes -= bytes;
      router.heldBytes -= bytes;
    };
    const released = begun.then(release, release);
    this.#released = released;
    if (isOverLimit) void this.#client.paused(() => released);
    return begun.then(([result]) => result);
  }
}

function ignore(): void {}
