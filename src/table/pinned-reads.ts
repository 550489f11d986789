/**
 * A handle's reads of one revision over several requests. A pin is taken by a call, so it sees exactly the handle's earlier writes. Later
 * reads name the pin and its revision, and need no place in the order. The leader's side is table-leader/pins.ts.
 */
import { AbstractSnapshot } from 'abstract-level';
import { invalid } from '../errors/arguments.js';
import { turn } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { type Answer, type Found, fetchAnswer } from './answers.js';
import { type CallQueue, prepareRead } from './call-queue.js';
import { MAX_CALLS, PAGE_KEYS, type Range, type Read } from '../table-state/table-calls.js';
import { rangeAfter } from './table-iterator.js';
import { GOODBYE_MS, randomId } from './table-link.js';

export interface SnapshotOption {
  readonly snapshot?: AbstractSnapshot | undefined;
}

/** Pins the table, and reads no key. */
const NO_KEYS: Read = ['scan', [Buffer.alloc(0), null, false, 0], false];
/** A `get` names one key more than a page holds, so that its result is partial, and so pinned, whenever keys are left. */
const GET = { keys: PAGE_KEYS + 1, bytes: 2 * 1024 * 1024 };
/** Further reads at pins wait, so that a node's limit on a connection's requests leaves room for the handle's calls. */
const MAX_READS = 16;
/** Well below the five minutes after which a leader drops a pin that is not read. */
const RENEW_MS = 30_000;

export class PinnedReads {
  readonly queue: CallQueue;
  #lastId: number;
  #reading = 0;
  readonly #waiting: (() => void)[] = [];
  /** The reads of several pages that level does not wait for when it closes. */
  readonly #unfinished = new Set<Promise<unknown>>();
  readonly #released: number[] = [];
  #releasing: Promise<void> | undefined;

  constructor(queue: CallQueue) {
    this.queue = queue;
    this.#lastId = randomId(queue.link);
  }

  /** Pins the table after the handle's earlier calls. */
  pin(isExplicit = false): Pin {
    return new Pin(this, ++this.#lastId, isExplicit);
  }

  /** @throws VarveError INVALID_ARGUMENT */
  pinOf(options: SnapshotOption | undefined): Pin | undefined {
    const snapshot = options?.snapshot ?? undefined;
    if (snapshot === undefined) return undefined;
    if (snapshot instanceof TableSnapshot && snapshot.pin.reads === this) return snapshot.pin;
    throw invalid('snapshot', snapshot, 'an open snapshot of this handle');
  }

  /** Reads any number of keys at one revision. @param keys must not change */
  get(keys: readonly Buffer[], withValues: boolean, options: SnapshotOption | undefined): Promise<Answer> {
    const shared = this.pinOf(options);
    if (shared === undefined && keys.length <= 1) return this.queue.add(prepareRead(['get', keys, withValues]));
    options?.snapshot?.ref();
    const read =
      shared === undefined
        ? this.#getInOrder(keys, withValues)
        : getRest(keys, withValues, [], (page) => shared.read(page));
    this.#unfinished.add(read);
    return read.finally(() => {
      this.#unfinished.delete(read);
      options?.snapshot?.unref();
    });
  }

  /**
   * Reads a range at one revision. The revision is pinned only if the range exceeds one reply, since a pin makes later writes copy index
   * pages.
   */
  async scan(range: Range): Promise<Found[]> {
    const read: Read = ['scan', range, true];
    let id = 0;
    const first = await this.queue.run({
      first: () => prepareRead(read),
      next: ({ isPartial }) => {
        if (!isPartial || id > 0) return undefined;
        id = ++this.#lastId;
        return prepareRead(read, id);
      },
    });
    if (id === 0) return first.found;
    const rest = this.#scanRest(id, range, first);
    this.#unfinished.add(rest);
    return rest.finally(() => {
      this.#unfinished.delete(rest);
      this.release(id);
    });
  }

  /** Reads a range, and then what fits into one reply, at one revision. */
  scanBoth(range: Range, other: Read): Promise<[Found[], Found[]]> {
    const id = ++this.#lastId;
    const both = this.queue.add(prepareRead(['scan', range, true], id)).then(async (first) => {
      const reads = Promise.all([this.#scanRest(id, range, first), this.readAt(id, first.revision, other)]);
      const [found, answer] = await reads;
      return [found, answer.found] as [Found[], Found[]];
    });
    this.#unfinished.add(both);
    return both.finally(() => {
      this.#unfinished.delete(both);
      this.release(id);
    });
  }

  /** @throws VarveError SESSION_EXPIRED if the pin is lost */
  async readAt(pin: number, revision: number, read: Read, mayBeText = false): Promise<Answer> {
    const { link } = this.queue;
    if (++this.#reading > MAX_READS) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      // A local read waits for no I/O, so a long scan would otherwise keep the event loop to itself.
      await turn(link.environment);
      const reply = await link.send(
        mayBeText && link.isLocal ? ['read', pin, revision, read, true] : ['read', pin, revision, read],
      );
      const answer = reply === 'lost' ? reply : await fetchAnswer(link, reply);
      if (answer !== 'lost') return answer;
    } finally {
      this.#reading--;
      this.#waiting.shift()?.();
    }
    const why =
      'the leader has changed, or the iterator or snapshot was idle for too long, or kept too much memory or disk';
    throw new VarveError(
      'SESSION_EXPIRED',
      `table "${link.name}": revision ${revision} is no longer pinned: ${why}. Start the read again`,
    );
  }

  release(pin: number): void {
    this.#released.push(pin);
    this.#releasing ??= this.#sendReleases();
  }

  async close(): Promise<void> {
    await Promise.allSettled(this.#unfinished);
    await this.#releasing;
  }

  async #getInOrder(keys: readonly Buffer[], withValues: boolean): Promise<Answer> {
    const first = pageOf(keys, 0);
    if (first.length < Math.min(keys.length, GET.keys)) {
      // The keys are so long that the first result may be complete, although keys are left.
      const pin = this.pin();
      return getRest(keys, withValues, [], (page) => pin.read(page)).finally(() => pin.release());
    }
    const id = ++this.#lastId;
    const { revision, found } = await this.queue.add(prepareRead(['get', first, withValues], id));
    if (found.length === keys.length) return { revision, isPartial: false, found };
    return getRest(keys, withValues, found, (page) => this.readAt(id, revision, page)).finally(() => this.release(id));
  }

  async #scanRest(pin: number, range: Range, first: Answer): Promise<Found[]> {
    const found = [...first.found];
    for (let page = first; page.isPartial; found.push(...page.found))
      page = await this.readAt(pin, first.revision, ['scan', rangeAfter(range, found), true]);
    return found;
  }

  async #sendReleases(): Promise<void> {
    const { link } = this.queue;
    while (this.#released.length > 0) {
      await turn(link.environment);
      // A pin that is not released expires.
      await link.send(['unpin', this.#released.splice(0, MAX_CALLS)], { timeoutMs: GOODBYE_MS }).catch(() => {});
    }
    this.#releasing = undefined;
  }
}

export class Pin {
  readonly reads: PinnedReads;
  readonly #id: number;
  readonly #isExplicit: boolean;
  /** The call that takes the pin. An iterator's first page takes its place, if it is asked for before the call is sent. */
  #call: Read | undefined;
  readonly #taken: Promise<Answer>;
  #readAt = 0;

  constructor(reads: PinnedReads, id: number, isExplicit: boolean) {
    this.reads = reads;
    this.#id = id;
    this.#isExplicit = isExplicit;
    this.#taken = reads.queue.run({
      first: () => {
        this.#call ??= NO_KEYS;
        return prepareRead(this.#call, id);
      },
    });
    // The reads report a failure.
    this.#taken.catch(() => {});
  }

  /** @param mayBeText whether the caller only calls `toString` on the values, so that strings do as well as bytes */
  async read(read: Read, mayBeText = false): Promise<Answer> {
    this.#readAt = this.reads.queue.link.environment.monotonic();
    if (this.#call === undefined && read[0] === 'scan' && !this.#isExplicit) {
      this.#call = read;
      return this.#taken;
    }
    const { revision } = await this.#taken;
    return this.reads.readAt(this.#id, revision, read, mayBeText);
  }

  /** Keeps the pin from expiring while its reader works through a page. The next read reports a failure. */
  renew(): void {
    const { isLocal, environment } = this.reads.queue.link;
    if (!isLocal && environment.monotonic() - this.#readAt > RENEW_MS) this.read(NO_KEYS).catch(() => {});
  }

  release(): void {
    const release = (): void => this.reads.release(this.#id);
    this.#taken.then(release, release);
  }
}

export class TableSnapshot extends AbstractSnapshot {
  readonly pin: Pin;

  constructor(reads: PinnedReads, options: object) {
    // @ts-expect-error: level's declarations lack the argument that its constructor requires
    super(options);
    this.pin = reads.pin(true);
  }

  async _close(): Promise<void> {
    this.pin.release();
  }
}

/** Reads the keys that `found` does not cover yet, a page at a time, and adds the results to it. */
async function getRest(
  keys: readonly Buffer[],
  withValues: boolean,
  found: Found[],
  read: (page: Read) => Promise<Answer>,
): Promise<Answer> {
  for (;;) {
    const { revision, found: more } = await read(['get', pageOf(keys, found.length), withValues]);
    if (found.push(...more) === keys.length) return { revision, isPartial: false, found };
  }
}

function pageOf(keys: readonly Buffer[], from: number): Buffer[] {
  let end = from;
  for (let bytes = 0; end < Math.min(keys.length, from + GET.keys) && bytes < GET.bytes; end++)
    bytes += keys[end]!.length;
  return keys.slice(from, end);
}
