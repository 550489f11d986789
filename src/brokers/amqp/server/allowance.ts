/** Accounts for one connection's use of the node: memory that only its client can release, CPU work, and room in the queues. */
import { VarveError } from '../../../main.js';
import type { QueueEngine } from '../../../queue/main.js';
import type { BrokerConnection } from '../../../listener/connection.js';
import { AmqpError } from '../../../exchange/format/errors.js';
import type { Pace } from '../../../exchange/routing/pacing.js';
import type { Link } from './link.js';

const HELD = 'incomplete messages and uncommitted transactions';
/** Work below this many steps is not counted, since the listener's fixed charge per frame covers it. */
const COUNTED_STEPS = 32;
/** Reading stops while the connection's unconfirmed messages have more than this many copies in queues. */
const UNCONFIRMED_COPIES_MAX = 50_000;
/** While publishing is blocked, reading continues until this many frames wait, so other channels can consume. */
const BLOCKED_FRAMES_MAX = 100;
const CONSUMERS_MAX = 20_000;

/** How long a client may be silent in the middle of a large message: normally, and while others wait for memory. */
const SILENCE_MS_MAX = { usual: 60_000, inShortage: 4000 };

export interface MemoryShortage {
  waitingConnections: number;
}

export class Allowance {
  /** Set when the connection has used up its event-loop time slice; resolves at the next one. Deferred commands wait for it too. */
  yielding: Promise<void> | undefined;
  readonly #transport: BrokerConnection;
  readonly #link: Link;
  readonly #shortage: MemoryShortage;
  #unconfirmedCopies = 0;
  #consumers = 0;
  #blockedFrames = 0;
  #unblocked: Promise<void> | undefined;
  #abandon: ((error: VarveError) => void) | undefined;
  #ended: VarveError | undefined;

  /** @param shortage the memory shortage state that the connections of a listener share */
  constructor(transport: BrokerConnection, link: Link, shortage: MemoryShortage) {
    this.#shortage = shortage;
    this.#transport = transport;
    this.#link = link;
  }

  get silenceMsMax(): number {
    return this.#shortage.waitingConnections > 0 ? SILENCE_MS_MAX.inShortage : SILENCE_MS_MAX.usual;
  }

  readonly pace: Pace = (steps) => {
    const waiting = steps < COUNTED_STEPS ? undefined : this.#transport.pace(steps);
    if (waiting === undefined) return undefined;
    const yielding = waiting.then(() => {
      if (this.yielding === yielding) this.yielding = undefined;
    });
    this.yielding = yielding;
    return yielding;
  };

  /** @throws AmqpError RESOURCE_ERROR */
  hold(bytes: number): void {
    try {
      this.#transport.retained.charge(bytes, HELD);
    } catch (error) {
      throw refusal(error);
    }
  }

  /** Like `hold`, but a connection that holds no memory stops reading until there is room. @returns a promise if it has to wait */
  reserve(bytes: number): Promise<void> | undefined {
    try {
      const waiting = this.#transport.retained.reserve(bytes, HELD);
      if (waiting === undefined) return undefined;
      this.#shortage.waitingConnections++;
      void waiting.then(() => this.#shortage.waitingConnections--);
      return this.#link.pauseUntil(this.#link.announce('the node is low on memory', waiting));
    } catch (error) {
      throw refusal(error);
    }
  }

  release(bytes: number): void {
    if (bytes > 0) this.#transport.retained.release(bytes);
  }

  /** @throws AmqpError RESOURCE_ERROR */
  checkConsumers(): void {
    if (this.#consumers < CONSUMERS_MAX) return;
    throw new AmqpError('RESOURCE_ERROR', `a connection may have ${CONSUMERS_MAX} consumers: open another`);
  }

  countConsumers(change: 1 | -1): void {
    this.#consumers += change;
  }

  /** Stops reading while too many queue copies of messages are unconfirmed. The engine's backpressure counts per shard, not per queue. */
  countCopies(copies: number, stored: Promise<unknown>): void {
    if (copies < COUNTED_STEPS) return;
    void this.pace(copies);
    this.#unconfirmedCopies += copies;
    const uncount = (): void => {
      this.#unconfirmedCopies -= copies;
    };
    const answered = stored.then(uncount, uncount);
    if (this.#unconfirmedCopies > UNCONFIRMED_COPIES_MAX) void this.#link.pauseUntil(answered);
  }

  /** Tells the client that its messages wait for disk space. @throws VarveError CLOSED if the connection ends first */
  whenUnblocked(engine: QueueEngine): Promise<void> {
    if (this.#ended !== undefined) return Promise.reject(this.#ended);
    if (this.#unblocked !== undefined) return this.#unblocked;
    let unwatch: () => void;
    const unblocked = new Promise<void>((resolve, reject) => {
      this.#abandon = reject;
      unwatch = engine.watchBlocked((reason) => reason === undefined && resolve());
    });
    this.#unblocked = this.#link.announce(engine.blocked!, unblocked, 0).finally(() => {
      unwatch();
      this.#unblocked = undefined;
    });
    return this.#unblocked;
  }

  /** @param done settles when a waiting frame has been handled; never rejects */
  countWaiting(done: Promise<void>): void {
    if (this.#unblocked === undefined) return;
    void done.then(() => this.#blockedFrames--);
    if (++this.#blockedFrames >= BLOCKED_FRAMES_MAX) void this.#link.pauseUntil(done);
  }

  /** Drops, unconfirmed, the messages that wait for disk space, so that the connection can requeue its deliveries. */
  end(): void {
    this.#ended ??= new VarveError('CLOSED', 'the connection has ended');
    this.#abandon?.(this.#ended);
  }
}

function refusal(error: unknown): unknown {
  return error instanceof VarveError ? new AmqpError('RESOURCE_ERROR', error.message, { cause: error }) : error;
}
