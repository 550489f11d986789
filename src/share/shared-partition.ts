/**
 * One group's consumption of one partition, from any node. An acquisition reads the log first and then claims the
 * records that it has read, so records are never locked before they are in hand. This node's copy of the state only
 * chooses where to read: if it is stale, the claim gets fewer records, and its response carries the current state.
 */
import { NO_CLIENT } from '../concurrency/change-origin.js';
import {
  type DecodedPage,
  decodePage,
  type Isolation,
  type Node,
  type Pacer,
  type Partition,
  type PartitionRead,
  type Record,
  sleep,
  VarveError,
} from '../main.js';
import { Offer } from './offer.js';
import type { ShareAnswer, ShareCommand, ShareKey, Sighting } from './share-machine.js';
import { hashOf, type ShareShard } from './share-shard.js';
import { type Delivery, NO_KEY, type Settlement } from './share-state.js';
import type { PageCache } from './page-cache.js';

const DEFAULT_MAX_PENDING = 10_000;
const DEFAULT_MAX_BYTES = 1024 * 1024;
const PAGE_BYTES = 256 * 1024;
const SCANNED_BYTES_PER_STEP = 256;
/** The most reads in one call that may find nothing to deliver. */
const MAX_ROUNDS = 8;
/** How often the state is polled when this node gets no notification of changes. */
const POLL_MS = 200;
const REMOTE_WAIT_MS = 5000;

/** Where a group begins in a partition. */
export type Start = 'start' | 'end' | { readonly time: number } | { readonly offset: number };

export interface AcquireOptions {
  /** Only this holder id can settle the records, from any node. */
  readonly holder: string;
  /** The records are released after this long. */
  readonly durationMs: number;
  readonly maxRecords: number;
  /** The most bytes to read, although at least one record is returned. Default 1 MiB. */
  readonly maxBytes?: number;
  /** Where to begin if the group has no state in this partition. A partition that was added since the group began is read from its start. */
  readonly start: Start | (() => Promise<Start>);
  /** No new record is given out while this many are unfinished. Default 10,000. */
  readonly maxPending?: number;
  /** A record released after this many deliveries is dropped. Default: never, so the caller can dead-letter it. */
  readonly maxDeliveries?: number;
  /** The isolation level of the read. Default 'read_committed'. */
  readonly isolation?: Isolation;
  /** The leader epoch, for protocols in which only the partition's leader acquires. Records held since another epoch are released first. */
  readonly epoch?: number;
  /** No two records with the same order key are given out together. Default false. */
  readonly onePerKey?: boolean;
}

export interface ReceiveOptions extends AcquireOptions {
  /** A record that the filter rejects is finished for the whole group. */
  readonly filter?: (record: Record) => boolean | Promise<boolean>;
  /** A record is not delivered while an earlier record with the same key is unfinished, unless both go out together. */
  readonly orderKey?: (record: Record) => string | undefined;
}

export interface Received {
  readonly record: Record;
  /** How often the record has been delivered, including this time. */
  readonly deliveries: number;
  /** When the hold ends, in milliseconds since 1970. */
  readonly until: number;
}

export interface Acquisition<Read> {
  /** The result of the `reader` function passed to `acquire`. */
  readonly read: Read;
  readonly granted: readonly Delivery[];
  readonly until: number;
}

/** Counts of records, by what happened to them through this node. */
export type ShareCounts = { [Event in 'acquire' | 'redeliver' | Settlement['action']]: number };

export interface ShareHost {
  readonly node: Node;
  readonly counts: ShareCounts;
  readonly pages: PageCache;
  readonly decoding: Pacer;
}

export class SharedPartition {
  /** A partition handle that forwards requests to the leader. */
  readonly partition: Partition;
  readonly #host: ShareHost;
  readonly #shard: ShareShard;
  readonly #key: ShareKey;
  /** The latest state returned by the shard's leader, which the local replica may not have reached yet. */
  #answered: { readonly sighting: Sighting; readonly at: number } | undefined;
  /** Serializes acquisitions, which would otherwise read the same records. */
  #turn: Promise<unknown> = Promise.resolve();
  /** The options of the last acquisition. */
  #maxPending = DEFAULT_MAX_PENDING;
  #isolation: Isolation = 'read_committed';
  #epoch: number | null = null;
  /** Whether the state listed available records that the log did not have. */
  #isStuck = false;
  /** The log end that long polls of a remote leader have reported. `#pollingAt` is the offset of the pending poll. */
  #remoteEnd = 0;
  #pollingAt: number | undefined;
  readonly #watchers = new Set<() => void>();

  constructor(host: ShareHost, shard: ShareShard, group: string, partition: Partition) {
    this.#host = host;
    this.#shard = shard;
    this.#key = [group, partition.topicId, partition.index];
    this.partition = partition;
  }

  /** Where the next acquisition would read, as far as this node knows. */
  get nextOffset(): number | undefined {
    const view = this.#known?.view;
    return view?.ready[0]?.[0] ?? view?.end;
  }

  /**
   * Acquires and decodes records, without waiting for new ones.
   * @throws VarveError the errors of `acquire`; CORRUPT_BATCH, UNSUPPORTED_CODEC
   */
  async receive(options: ReceiveOptions): Promise<Received[]> {
    const { filter, orderKey, maxBytes = DEFAULT_MAX_BYTES, isolation = 'read_committed' } = options;
    const acquired = await this.acquire(options, async (offer) => {
      const page = await this.#pageAt(offer.from, isolation, options.maxRecords);
      const offered = new Map<number, Record>();
      let bytes = 0;
      for (const record of page.records) {
        if (record.offset < offer.from) continue;
        if (offer.isFull) break;
        const matches = filter?.(record) ?? true;
        if (!(typeof matches === 'boolean' ? matches : await matches)) {
          offer.skipTo(record.offset + 1);
          continue;
        }
        bytes += (record.key?.length ?? 0) + (record.value?.length ?? 0);
        if (bytes > maxBytes && offer.count > 0) return offered;
        const key = orderKey?.(record);
        offer.add(record.offset, record.offset, key === undefined ? NO_KEY : hashOf(key));
        offered.set(record.offset, record);
      }
      offer.skipTo(page.nextOffset);
      return offered;
    });
    if (acquired === undefined) return [];
    const { read, granted, until } = acquired;
    return granted.flatMap(([first, last, deliveries]) =>
      Array.from({ length: last - first + 1 }, (_, i) => ({ record: read.get(first + i)!, deliveries, until })),
    );
  }

  /**
   * Acquires records for a caller that reads the log itself, without waiting for new ones.
   * @param reader reads from `offer.from` on, and adds what it finds
   * @throws VarveError OVERLOADED if the state is full; the errors of a read and of a machine
   * session
   */
  acquire<Read>(
    options: AcquireOptions,
    reader: (offer: Offer) => Promise<Read>,
  ): Promise<Acquisition<Read> | undefined> {
    const acquisition = this.#turn.then(() => this.#acquire(options, reader));
    this.#turn = acquisition.then(ignore, ignore);
    return acquisition;
  }

  /**
   * Resolves when the settlements are replicated.
   * @param settlements ordered and disjoint
   * @returns false, and nothing has changed, unless the holder has all of the records
   * @throws VarveError INVALID_ARGUMENT, OVERLOADED; those of a session
   */
  async settle(holder: string, settlements: readonly Settlement[]): Promise<boolean> {
    let next = 0;
    for (const { first, last, durationMs = 0 } of settlements) {
      if (
        ![first, last, last + 1, durationMs].every(Number.isSafeInteger) ||
        first < next ||
        last < first ||
        durationMs < 0
      )
        throw new VarveError(
          'INVALID_ARGUMENT',
          `cannot settle offsets ${first} to ${last}: expected ascending ranges`,
        );
      next = last + 1;
    }
    const { outcome } = await this.#submit({ type: 'settle', key: this.#key, holder, settlements });
    if (outcome !== 'done') return false;
    for (const { first, last, action } of settlements) this.#host.counts[action] += last - first + 1;
    return true;
  }

  /**
   * Releases a holder's records, including any being acquired, unless another node has begun a new epoch.
   * @param wasDelivered false if the records never left this node, so that their delivery does not count
   */
  async abandon(holder: string, wasDelivered = true): Promise<void> {
    await this.#turn;
    await this.#submit({ type: 'abandon', key: this.#key, holder, epoch: this.#epoch, wasDelivered });
  }

  /** Creates the group's state in this partition, unless it exists. */
  async open(start: AcquireOptions['start']): Promise<void> {
    if ((await this.#sighting())?.view === undefined) await this.#open(start);
  }

  /** The group's first unfinished offset, and the first that it has never acquired. Undefined if it has no state here. */
  async bounds(): Promise<{ readonly start: number; readonly end: number } | undefined> {
    return (await this.#shard.ask<Sighting>({ type: 'sighting', key: this.#key }))?.view;
  }

  /** Whether the record was accepted, rejected, dropped or skipped. */
  async isFinished(offset: number): Promise<boolean> {
    return (await this.#shard.ask({ type: 'is-finished', key: this.#key, offset })) === true;
  }

  /**
   * Reads one record, whatever its state; undefined if the log no longer has it.
   * @throws VarveError the errors of a read
   */
  async read(offset: number): Promise<Record | undefined> {
    try {
      const { records, nextOffset } = decodePage(await this.#read(offset, 'read_committed', 1), 1, { zeroCopy: true });
      if (nextOffset <= offset) throw new VarveError('TIMEOUT', `offset ${offset} is not readable yet: try again`);
      return records[0]?.offset === offset ? records[0] : undefined;
    } catch (error) {
      if (isOutOfRange(error)) return undefined;
      throw error;
    }
  }

  /** Calls back once, in a later task, when an acquisition may succeed. @returns a function that ends the watch */
  watch(onReady: () => void): () => void {
    if (typeof onReady !== 'function') throw new VarveError('INVALID_ARGUMENT', 'invalid onReady: expected a function');
    const { environment } = this.#host.node;
    let isDue = false;
    const check = (): void => {
      if (isDue) return;
      isDue = true;
      // Defer the callback, to run it outside `apply` and once per batch of commands.
      queueMicrotask(() => {
        isDue = false;
        if (this.#watchers.has(check) && this.#mayHaveRecords()) ready();
      });
    };
    const ready = (): void => {
      stop();
      onReady();
    };
    const { local } = this.#shard;
    const mustPoll = this.#isStuck || (local === undefined && this.#known?.view?.pending !== 0);
    const timer = mustPoll ? environment.after(POLL_MS, ready) : undefined;
    const stops = [this.partition.watch(check), local?.watch(this.#key, check)];
    const stop = (): void => {
      this.#watchers.delete(check);
      environment.cancel(timer);
      for (const each of stops.splice(0)) each?.();
    };
    this.#watchers.add(check);
    check();
    return stop;
  }

  async #acquire<Read>(
    options: AcquireOptions,
    reader: (offer: Offer) => Promise<Read>,
  ): Promise<Acquisition<Read> | undefined> {
    const { holder, durationMs, maxDeliveries = 0, onePerKey = false, epoch } = options;
    if (![durationMs, options.maxRecords].every((number) => Number.isSafeInteger(number) && number > 0))
      throw new VarveError('INVALID_ARGUMENT', 'the duration and the number of records must be positive integers');
    this.#maxPending = options.maxPending ?? DEFAULT_MAX_PENDING;
    this.#isolation = options.isolation ?? 'read_committed';
    this.#epoch = epoch ?? null;
    this.#isStuck = false;
    const key = this.#key;
    let sighting = await this.#sighting();
    for (let round = 0; round < MAX_ROUNDS; round++) {
      if (sighting?.view === undefined) {
        sighting = await this.#open(options.start);
        continue;
      }
      const { view } = sighting;
      if (epoch !== undefined && epoch !== view.epoch) {
        // A lower epoch is valid only after a restore. Otherwise this node is a deposed leader, and must not release held records.
        if (epoch < view.epoch && !(await this.#leadsIn(epoch))) return undefined;
        ({ sighting } = await this.#submit({ type: 'fence', key, epoch }));
        continue;
      }
      const offer = Offer.of(view, this.#roomOf(sighting), options.maxRecords);
      if (offer === undefined || (offer.from === this.#pollingAt && !this.#isLeader)) return undefined;
      let read: Read | undefined;
      try {
        read = await reader(offer);
      } catch (error) {
        if (!isOutOfRange(error)) throw error;
        const [start, end] = await Promise.all([this.partition.offsetFor('start'), this.partition.offsetFor('end')]);
        offer.skipTo(start.offset);
        if (end.offset < offer.from) {
          ({ sighting } = await this.#submit({ type: 'truncate', key, end: end.offset }));
          continue;
        }
      }
      if (offer.to === offer.from) {
        this.#remoteEnd = 0;
        this.#isStuck = offer.from < view.end;
        return undefined;
      }
      const stretch = { from: offer.from, to: offer.to, records: offer.records };
      const claim = { holder, durationMs, maxRecords: offer.count, maxDeliveries, onePerKey };
      const { granted = [], time = 0, sighting: after } = await this.#submit({ type: 'acquire', key, stretch, claim });
      for (const [first, last, deliveries] of granted)
        this.#host.counts[deliveries > 1 ? 'redeliver' : 'acquire'] += last - first + 1;
      // The hold has only just begun, also if the log's time is ahead.
      const until = Math.min(time, this.#host.node.environment.now()) + durationMs;
      if (granted.length > 0) return { read: read!, granted, until };
      sighting = after;
    }
    return undefined;
  }

  async #open(given: AcquireOptions['start']): Promise<Sighting | undefined> {
    const { partition } = this;
    const start = typeof given === 'function' ? await given() : given;
    const found =
      typeof start === 'string'
        ? await partition.offsetFor(start, this.#isolation)
        : 'offset' in start
          ? start
          : await partition.offsetFor(Math.max(0, start.time), this.#isolation);
    const { offset } = found ?? (await partition.offsetFor('end', this.#isolation));
    const { topic, topicId, index } = partition;
    const named = this.#host.node.cluster.view.topic(topic);
    const formerIds = named?.properties['formerIds']?.split(' ') ?? [];
    const at = { topic, topicId, partition: index, partitions: named?.partitions.length ?? index + 1, offset };
    return (await this.#submit({ type: 'open', group: this.#key[0], at, formerIds })).sighting;
  }

  /** Many groups may ask for the same page at once. The first one decodes it. */
  async #pageAt(offset: number, isolation: Isolation, records: number): Promise<DecodedPage> {
    const { pages, decoding } = this.#host;
    const find = (): DecodedPage | undefined => pages.find(this.partition, isolation, offset, records);
    let page = find();
    if (page !== undefined) return page;
    const read = await this.#read(offset, isolation);
    while (read.bytes > 0 && decoding.isSpent) await decoding.nextSlice();
    page = find();
    if (page !== undefined) return page;
    page = decodePage(read, PAGE_BYTES, { zeroCopy: true });
    decoding.add(page.records.length + page.scannedBytes / SCANNED_BYTES_PER_STEP);
    return pages.keep(this.partition, isolation, offset, page);
  }

  #read(offset: number, isolation: Isolation, maxBytes = PAGE_BYTES): Promise<PartitionRead> {
    return this.partition.read(offset, { maxBytes, isolation });
  }

  async #submit(command: ShareCommand): Promise<ShareAnswer> {
    const answer = await this.#shard.submit(command, NO_CLIENT);
    if (answer.sighting !== undefined) this.#note(answer.sighting);
    // The response to a settlement does not include the group's delivery state, so the cached copy is now stale. Drop it, unless a local
    // replica will supply a newer one.
    else if (this.#shard.local === undefined) this.#note(undefined);
    return answer;
  }

  #note(sighting: Sighting | undefined): void {
    this.#answered = sighting && { sighting, at: this.#host.node.environment.monotonic() };
    for (const check of this.#watchers) check();
  }

  get #known(): Sighting | undefined {
    const [local, answered] = [this.#shard.local?.sighting(this.#key), this.#answered?.sighting];
    return local === undefined || (answered !== undefined && answered.asOf > local.asOf) ? answered : local;
  }

  /** The group's current state. Asks the leader, unless the local replica seems up to date or the leader has just answered. */
  async #sighting(): Promise<Sighting | undefined> {
    const known = this.#known;
    if (known !== this.#answered?.sighting) return known;
    if (this.#answered !== undefined && this.#host.node.environment.monotonic() - this.#answered.at < POLL_MS)
      return known;
    const sighting = await this.#shard.ask<Sighting>({ type: 'sighting', key: this.#key });
    this.#note(sighting);
    return sighting;
  }

  get #isLeader(): boolean {
    return this.partition.leader === this.#host.node.options.nodeId;
  }

  /** Whether this node leads in the epoch. A leader reports its log end only after a majority has confirmed its leadership. */
  async #leadsIn(epoch: number): Promise<boolean> {
    await this.partition.offsetFor('end');
    return this.#isLeader && this.partition.epoch === epoch;
  }

  #roomOf({ view, isFull }: Sighting): number {
    return isFull ? 0 : this.#maxPending - view!.pending;
  }

  #mayHaveRecords(): boolean {
    if (this.#isStuck) return false;
    const { partition } = this;
    const sighting = this.#known;
    if (sighting?.view === undefined || sighting.view.ready.length > 0 || partition.isDeleted) return true;
    if (this.#roomOf(sighting) <= 0) return false;
    const { end } = sighting.view;
    if (this.#isLeader)
      return (this.#isolation === 'read_committed' ? partition.lastStableOffset : partition.highWatermark) > end;
    if (this.#remoteEnd > end) return true;
    if (this.#pollingAt === undefined) void this.#pollRemote(end);
    return false;
  }

  /** Long-polls the remote leader once, on behalf of all waiters on this node. */
  async #pollRemote(offset: number): Promise<void> {
    this.#pollingAt = offset;
    try {
      const options = { maxBytes: 1, isolation: this.#isolation, maxWaitMs: REMOTE_WAIT_MS };
      this.#remoteEnd = (await this.partition.read(offset, options)).nextOffset;
    } catch {
      // Ignore the error and pause: the next acquisition will report it.
      await sleep(this.#host.node.environment, POLL_MS);
      this.#remoteEnd = Number.POSITIVE_INFINITY;
    }
    this.#pollingAt = undefined;
    for (const check of this.#watchers) check();
  }
}

function ignore(): void {}

function isOutOfRange(error: unknown): boolean {
  return error instanceof VarveError && error.code === 'OFFSET_OUT_OF_RANGE';
}
