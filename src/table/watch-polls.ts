/**
 * Carries all watches of a handle in one long poll, which names only the watches that have begun or stopped waiting since the last one.
 * The leader's side, and the protocol, are in table-leader/watch-groups.ts.
 */
import { abortable } from '../concurrency/abort.js';
import { turn } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { type Answer, type Found, fetchAnswer } from './answers.js';
import {
  type Cursor,
  type Delivery,
  MAX_CALLS,
  type PollRequest,
  type Refusal,
  type Result,
  type Sent,
} from '../table-state/table-calls.js';
import { randomId, type TableLink } from './table-link.js';

/** Longer than the leader keeps a poll waiting, which `requestTimeoutMs` need not be. */
const WAIT = { timeoutMs: 10_000 };
/** A poll adds no further watch beyond this many bytes of prefixes. */
const PREFIX_BYTES = 256 * 1024;

interface Page {
  readonly result: Result<Sent> | Refusal;
  readonly steps: number;
}

/** A watch that waits for its next page. */
interface Waiter {
  readonly id: number;
  readonly prefix: Buffer;
  cursor: Cursor;
  readonly resolve: (page: Page) => void;
  readonly reject: (error: unknown) => void;
}

/** What the leader knew of this handle's watches at its last reply. */
interface Group {
  readonly id: number;
  token: number;
  /** The waiters up to this id have no changes up to the revision `quietTo`. */
  lastWaiter: number;
  quietTo: number;
  readonly cancelled: number[];
}

export class WatchPolls {
  isClosed = false;
  readonly #link: TableLink;
  /** Both are in the order of their ids. */
  readonly #waiters = new Map<number, Waiter>();
  #unsent = new Set<Waiter>();
  #lastId = 0;
  #group: Group;
  /** In the state 'waiting', the poll must be interrupted to tell the leader anything. */
  #state: 'stopped' | 'busy' | 'waiting' = 'stopped';

  constructor(link: TableLink) {
    this.#link = link;
    this.#group = this.#newGroup();
  }

  /** @returns the next changes in whole revisions, and the revision up to which they are complete; none if the handle was closed */
  async changes(prefix: Buffer, after: number, signal: AbortSignal | undefined): Promise<Answer> {
    const pages: Found[][] = [];
    for (let cursor: Cursor = [after, 0]; !this.isClosed; ) {
      try {
        const { result, steps } = await this.#nextPage(prefix, cursor, signal);
        const whole = await abortable(fetchAnswer(this.#link, result), signal);
        // The next poll tells whether the history still has the change.
        if (whole === 'lost') continue;
        const { revision: reached } = whole;
        pages.push(whole.found);
        if (reached > after || steps === 0) {
          const found = pages.flat().filter(({ revision }) => revision <= reached);
          return { revision: reached, isPartial: false, found };
        }
        cursor = [reached, steps];
      } catch (error) {
        if (signal?.aborted || !(this.isClosed || isTimeout(error))) throw error;
      }
    }
    return { revision: after, isPartial: false, found: [] };
  }

  close(): void {
    this.isClosed = true;
    this.#rejectAll(new VarveError('CLOSED', `table "${this.#link.name}" was closed`));
  }

  #nextPage(prefix: Buffer, cursor: Cursor, signal: AbortSignal | undefined): Promise<Page> {
    const id = ++this.#lastId;
    const page = new Promise<Page>((resolve, reject) => {
      const waiter = { id, prefix, cursor, resolve, reject };
      this.#waiters.set(id, waiter);
      this.#unsent.add(waiter);
    });
    if (this.#state === 'stopped') void this.#pollAll();
    else this.#interrupt();
    return abortable(page, signal, () => {
      if (this.#take(id) !== undefined) this.#group.cancelled.push(id);
    });
  }

  #interrupt(): void {
    if (this.#state !== 'waiting') return;
    this.#state = 'busy';
    // If this fails, the poll still returns by itself.
    this.#link.send(['interrupt', this.#group.id], WAIT).catch(() => {});
  }

  async #pollAll(): Promise<void> {
    for (;;) {
      this.#state = 'busy';
      // Watches that have just been answered ask for more in this turn.
      await turn(this.#link.environment);
      if (this.#waiters.size === 0) break;
      try {
        await this.#poll();
      } catch (error) {
        if (!isTimeout(error)) this.#rejectAll(error);
        this.#regroup();
      }
    }
    this.#state = 'stopped';
  }

  async #poll(): Promise<void> {
    const group = this.#group;
    const added = this.#takeUnsent();
    const cancelled = group.cancelled.splice(0, MAX_CALLS);
    // A group cannot be interrupted before the leader knows it.
    const mayWait = group.token !== 0 && this.#unsent.size + group.cancelled.length === 0;
    if (mayWait) this.#state = 'waiting';
    const reply = await this.#link
      .send(['poll', group.id, group.token, added, cancelled, mayWait], WAIT)
      .finally(() => {
        this.#state = 'busy';
      });
    if (reply === 'lost') return this.#regroup();
    if ('code' in reply) throw new VarveError(reply.code, reply.message);
    const [token, quietTo, deliveries] = reply;
    group.token = token;
    group.quietTo = quietTo;
    for (const [id] of added) group.lastWaiter = id;
    for (const delivery of deliveries) this.#deliver(delivery);
  }

  #takeUnsent(): PollRequest[3] {
    const added = [];
    let bytes = 0;
    for (const waiter of this.#unsent) {
      if (added.length === MAX_CALLS || bytes > PREFIX_BYTES) break;
      this.#unsent.delete(waiter);
      added.push([waiter.id, waiter.prefix, waiter.cursor] as const);
      bytes += waiter.prefix.length;
    }
    return added;
  }

  #deliver([all, steps, receivers]: Delivery): void {
    for (const [ids, indexes] of receivers) {
      const result = selected(all, indexes);
      for (const id of ids) this.#take(id)?.resolve({ result, steps });
    }
  }

  /** Gives up the group, since the leader may have lost it, or answered watches in a reply that was lost. */
  #regroup(): void {
    const { lastWaiter, quietTo } = this.#group;
    for (const waiter of this.#waiters.values()) {
      const [after] = waiter.cursor;
      if (waiter.id <= lastWaiter && quietTo > after) waiter.cursor = [quietTo, 0];
    }
    this.#unsent = new Set(this.#waiters.values());
    this.#group = this.#newGroup();
  }

  #newGroup(): Group {
    return { id: randomId(this.#link), token: 0, lastWaiter: 0, quietTo: 0, cancelled: [] };
  }

  #take(id: number): Waiter | undefined {
    const waiter = this.#waiters.get(id);
    this.#waiters.delete(id);
    if (waiter !== undefined) this.#unsent.delete(waiter);
    return waiter;
  }

  #rejectAll(error: unknown): void {
    for (const id of this.#waiters.keys()) this.#take(id)!.reject(error);
  }
}

/** One watch's part of a result for several. */
function selected(all: Page['result'], indexes: readonly number[]): Page['result'] {
  if ('code' in all) return all;
  const [revision, isPartial, items] = all;
  return [revision, isPartial, indexes.map((index) => items[index]!)];
}

function isTimeout(error: unknown): boolean {
  return error instanceof VarveError && error.code === 'TIMEOUT';
}
