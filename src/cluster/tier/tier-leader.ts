/**
 * What the leader of a tiered partition does in one term: it uploads rolled segments, deletes their local copies, applies retention to
 * the remote log, and collects objects. docs/internals/tier.md explains the protocol.
 *
 * The steps run one at a time, or collection would take an upload in progress for an orphan. The leadership may end at any
 * `await`; a proposal is then refused.
 */
import { crashPoint } from '../../crash-points.js';
import { crc32c } from '../../disk/addon.js';
import type { VarveError } from '../../errors.js';
import { retentionPoint, type TimedSegment, writtenAt } from '../../log/segments/retention.js';
import { bodyOf, type ObjectBody, unavailable } from '../../objects/object-store.js';
import { garbageAmong } from '../../tier/collection.js';
import { type ObjectCache, whenCached } from '../../tier/object-cache.js';
import {
  encodePage,
  endOf,
  endPlaceOf,
  fullPageOf,
  keyOf,
  partitionPrefix,
  type RemoteLog,
  type RemoteObject,
  startAt,
  summaryOf,
  withStart,
} from '../../tier/remote-log.js';
import { RemoteReader } from '../../tier/remote-reader.js';
import { segmentObjectOf } from '../../tier/segment-object.js';
import { isTiered, type PartitionSettings } from '../partition-settings.js';
import type { Replica } from '../replica/replica.js';

const RETENTION_CHECK_MS = 10_000;
/** Garbage collection lists every object, so the pause before the next one grows with their number. */
const COLLECTION_PAUSE = { minMs: 5000, perObjectMs: 20 };
/**
 * The pause between garbage collections while no garbage is expected; it doubles within these bounds. Collection never stops, since a
 * deposed leader's upload may arrive at any time.
 */
export const SWEEP_PAUSE = { minMs: 10_000, maxMs: 24 * 3600 * 1000 };

/** Objects that the remote log no longer refers to, as of its version in the control batch that ends at `logEnd`. */
interface Garbage {
  readonly keys: readonly string[];
  readonly logEnd: number;
}

export class TierLeader {
  readonly term: number;
  readonly #replica: Replica;
  readonly #cache: ObjectCache;
  /** The byte position (`RemoteObject.place`) of the first retained object, as of the last retention check. */
  #startPlace = 0;
  #retention = { dueAt: 0, start: -1 };
  #collection = { allowedAt: 0, dueAt: 0, pauseMs: SWEEP_PAUSE.minMs, start: -1 };
  #garbage: Garbage | undefined;
  /** Whether a listing has shown that this node's store is the one that holds the partition's objects. */
  #isSameStore = false;
  /** The rolled segments below this offset hold only Raft's control batches, so they are uploaded with the next records. */
  #emptyTo = -1;
  /** When each segment entered the backlog. The map is weak, so an entry goes when the log deletes its segment. */
  readonly #rolledAt = new WeakMap<TimedSegment, number>();

  constructor(replica: Replica, cache: ObjectCache) {
    this.#replica = replica;
    this.#cache = cache;
    this.term = replica.term;
  }

  get isLeading(): boolean {
    return this.#replica.mayRead && this.#replica.term === this.term;
  }

  get remoteBytes(): number {
    const objects = this.#replica.remote?.objects ?? [];
    return Math.max(0, endPlaceOf(objects) - Math.max(this.#startPlace, objects[0]?.place ?? 0));
  }

  /** The rolled segments that are not uploaded yet. */
  get backlog(): readonly TimedSegment[] {
    const { log, remote } = this.#replica;
    const from = remote === undefined ? log.start : endOf(remote);
    const segments = log.timedSegments!.filter(({ isActive, end }) => !isActive && end > from);
    return segments.at(-1)?.end === this.#emptyTo ? [] : segments;
  }

  /** How long the oldest segment of the backlog has waited in this term. */
  get waitedMs(): number {
    return this.#now - (this.#rolledAt.get(this.backlog[0]!) ?? this.#now);
  }

  noteRolls(): void {
    for (const segment of this.backlog) if (!this.#rolledAt.has(segment)) this.#rolledAt.set(segment, this.#now);
  }

  /**
   * Applies retention, collects garbage, makes at most one upload, and deletes uploaded local segments.
   * @returns whether an object was uploaded, in which case the next step is due at once
   * @throws VarveError the first failure, unless an upload has succeeded
   */
  async step(settings: PartitionSettings, owner: string): Promise<boolean> {
    const { log, start } = this.#replica;
    if (this.#replica.remote === undefined) {
      if (!isTiered(settings)) return false;
      const first = { at: 0, since: this.term, ...startAt(log, start), objects: [] };
      await this.#propose(() => first, start);
    }
    // Defer errors of retention and garbage collection: a corrupted index page must not stop uploads, or the disk would fill.
    const failures: unknown[] = [];
    await this.enforceRetention().catch((error: unknown) => failures.push(error));
    await this.#collect(owner).catch((error: unknown) => failures.push(error));
    let hasUploaded = false;
    if (isTiered(settings) && this.#isSameStore) {
      hasUploaded = await this.#upload(owner);
      if (hasUploaded || failures.length === 0) await this.#deleteLocal(settings);
    }
    if (failures.length > 0 && !hasUploaded) throw failures[0];
    return hasUploaded;
  }

  /** The committed remote log. @throws VarveError NOT_LEADER */
  get #remote(): RemoteLog {
    const { remote } = this.#replica;
    if (this.isLeading && remote !== undefined) return remote;
    throw this.#replica.notLeader();
  }

  get #now(): number {
    return this.#cache.store.environment.monotonic();
  }

  async #propose(change: (latest: RemoteLog | undefined) => RemoteLog, localStart = 0): Promise<void> {
    if (!this.isLeading) throw this.#replica.notLeader();
    await this.#replica.changeRemote(change, localStart);
  }

  /** Uploads from the end of the remote log, which may lie inside a segment, since replicas roll at different offsets. */
  async #upload(owner: string): Promise<boolean> {
    const { log } = this.#replica;
    const { store } = this.#cache;
    const remote = this.#remote;
    const { segments, isFull } = this.#nextSegments();
    if (segments.length === 0 || log.health !== 'sound') return false;
    const { end } = segments.at(-1)!;
    const { body, summary, hasRecords } = await segmentObjectOf(log, endOf(remote), end, store.environment);
    // Skip segments without records. Recording an upload appends a control batch, so an idle log would otherwise upload for ever.
    if (!hasRecords && !isFull) {
      this.#emptyTo = end;
      return false;
    }
    const put = async (fields: Omit<RemoteObject, 'owner' | 'term' | 'nonce'>, bytes: ObjectBody) => {
      const object = { ...fields, owner, term: this.term, nonce: store.environment.randomBytes(8).toString('hex') };
      await store.put(keyOf(log, object), bytes);
      return object;
    };
    try {
      const times = segments.map((segment) => writtenAt(segment, store.environment.testClock?.advancedMs));
      const fields = { ...summary, place: endPlaceOf(remote.objects), writtenAt: Math.max(...times) };
      const objects = [...remote.objects, await put(fields, body)];
      for (let full = fullPageOf(objects); full !== undefined; full = fullPageOf(objects)) {
        const page = encodePage(full);
        const index = { indexAt: 0, indexBytes: page.length, indexCrc: crc32c(page, 0, page.length) };
        objects.splice(-full.length, full.length, await put({ ...summaryOf(full), ...index }, bodyOf(page)));
      }
      crashPoint('upload');
      // Keep the latest start of the remote log, which is all that can have changed during the upload.
      await this.#propose((latest) => withStart({ ...latest!, objects }, latest!));
      return true;
    } catch (error) {
      // A failed upload may have left an unreferenced object, so run the next garbage collection early.
      this.#collection.start = -1;
      throw error;
    }
  }

  /** The oldest segments of the backlog that lie below the last stable offset, up to `segmentBytes` in all. */
  #nextSegments(): { readonly segments: readonly TimedSegment[]; readonly isFull: boolean } {
    const { lastStableOffset, options } = this.#replica.log;
    const segments: TimedSegment[] = [];
    let bytes = 0;
    for (const segment of this.backlog) {
      if (segment.end > lastStableOffset) break;
      if (segments.length > 0 && bytes + segment.length > options.segmentBytes) return { segments, isFull: true };
      segments.push(segment);
      bytes += segment.length;
    }
    return { segments: segments.at(-1)?.end === this.#emptyTo ? [] : segments, isFull: false };
  }

  /** Applies local retention: moves the local log start of all replicas, but never beyond what is recorded as uploaded. */
  async #deleteLocal({ localRetentionMs = -1, localRetentionBytes = -1 }: PartitionSettings): Promise<void> {
    const { log } = this.#replica;
    const { now, testClock } = this.#cache.store.environment;
    const options = { ...log.options, retentionMs: localRetentionMs, retentionBytes: localRetentionBytes };
    const uploaded = { start: log.start, highWatermark: endOf(this.#remote) };
    const point = retentionPoint(log.timedSegments!, options, uploaded, now(), undefined, testClock?.advancedMs);
    const bytes = log.timedSegments!.reduce((sum, { end, length }) => sum + (end <= point ? length : 0), 0);
    if (point > log.start && bytes >= log.producerState.minBytesToOffload)
      await this.#propose((latest) => latest!, point);
  }

  /** Moves the remote log's start past expired objects. Once all remaining records are local, the log's own retention applies instead. */
  async enforceRetention(): Promise<void> {
    const { log } = this.#replica;
    const remote = this.#remote;
    const { retentionMs, retentionBytes } = log.options;
    const isDue = (retentionMs >= 0 || retentionBytes >= 0) && this.#now >= this.#retention.dueAt;
    if (remote.start >= log.start || (!isDue && remote.start === this.#retention.start)) return;
    const localOnly = log.timedSegments!.filter(({ base }) => base >= endOf(remote));
    const endPlace = localOnly.reduce((sum, { length }) => sum + length, endPlaceOf(remote.objects));
    const time = this.#cache.store.environment.now();
    const isKept = ({ place, bytes, writtenAt }: RemoteObject): boolean =>
      (retentionMs < 0 || time - writtenAt <= retentionMs) &&
      (retentionBytes < 0 || endPlace - place - bytes < retentionBytes);
    const reader = new RemoteReader(this.#cache, log, remote);
    const first = await whenCached(() => reader.find(isKept));
    const start = first?.base ?? endOf(remote);
    const kept = first && { start, denseStart: first.denseBase, startEpoch: first.firstEpoch };
    if (start > remote.start) await this.#propose((latest) => withStart(latest!, kept ?? startAt(log, start)), start);
    this.#startPlace = first?.place ?? 0;
    this.#retention = { dueAt: this.#now + RETENTION_CHECK_MS, start: Math.max(start, remote.start) };
  }

  /**
   * Deletes unreferenced objects once every replica has durably stored the version of the remote log that omits them. An unclean recovery
   * may continue from any replica, and an older or uncommitted version there could still refer to those objects.
   */
  async #collect(owner: string): Promise<void> {
    this.#garbage ??= await this.#findGarbage(owner);
    if (this.#garbage === undefined) return;
    const { keys, logEnd } = this.#garbage;
    if (!this.isLeading) throw this.#replica.notLeader();
    if (keys.length === 0 || this.#replica.haveAllReached(logEnd, 'durable')) {
      await this.#cache.store.delete(keys);
      this.#garbage = undefined;
    } else if (this.#replica.haveAllReached(this.#replica.log.end, 'written')) {
      // Append an unchanged version: with a relaxed flush mode, followers report durable offsets only when they acknowledge a batch.
      await this.#propose((latest) => latest!);
    }
  }

  /** Lists the partition's objects and returns the unreferenced ones; undefined if no garbage collection is due. */
  async #findGarbage(owner: string): Promise<Garbage | undefined> {
    const { log } = this.#replica;
    const { store } = this.#cache;
    const remote = this.#remote;
    // A corrupted part of the log may hold a later version of the remote log.
    const isLatest = log.health === 'sound';
    const last = this.#collection;
    const hasReason = last.start !== remote.start;
    if (this.#now < (hasReason ? last.allowedAt : last.dueAt)) return undefined;
    // The new log start must be durable here before the objects below it are deleted.
    await this.#replica.idle();
    const prefix = partitionPrefix(log, owner);
    const keys = await store.list(prefix);
    const recorded = remote.objects.filter((object) => object.owner === owner).map((object) => keyOf(log, object));
    const listed = new Set(keys);
    this.#isSameStore = recorded.length === 0 || recorded.some((key) => listed.has(key));
    if (!this.#isSameStore) {
      const why = 'its recorded objects are missing. Give every node the same --object-store, or delete those records';
      throw unavailable(store.location, `continue ${prefix}`, why);
    }
    const garbage = isLatest ? await garbageAmong(keys, new RemoteReader(this.#cache, log, remote), this.term) : [];
    const allowedAt = this.#now + Math.max(COLLECTION_PAUSE.minMs, keys.length * COLLECTION_PAUSE.perObjectMs);
    const pauseMs = hasReason ? SWEEP_PAUSE.minMs : Math.min(2 * last.pauseMs, SWEEP_PAUSE.maxMs);
    this.#collection = { allowedAt, dueAt: allowedAt + pauseMs, pauseMs, start: remote.start };
    return { keys: garbage, logEnd: remote.at + 1 };
  }
}

/** Whether an error only says that the leadership or the records are gone, which is no failure of tiering. */
export function isInterruption({ code }: VarveError): boolean {
  return ['NOT_LEADER', 'OUTCOME_UNKNOWN', 'OFFSET_OUT_OF_RANGE', 'UNKNOWN_TOPIC', 'CLOSED'].includes(code);
}
