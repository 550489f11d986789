/**
 * What the leader of a tiered partition does in one term: it uploads rolled segments, deletes their local copies, applies retention to
 * the remote log, and audits the objects. docs/internals/tier.md explains the protocol.
 *
 * The steps run one at a time, or collection would take an upload in progress for an orphan.
 */
import { crashPoint } from '../../diagnostics/crash-points.js';
import { crc32c } from '../../disk/addon.js';
import { invariant, VarveError } from '../../errors/errors.js';
import { finalWrittenAt, retentionPoint, type TimedSegment } from '../../log/segments/retention.js';
import { CLOCK_TOLERANCE_MS } from '../../log/segments/store-clock.js';
import { bodyOf, type ObjectBody, unavailable } from '../../objects/object-store.js';
import { type Fingerprint, fingerprintOf, inventoryOf } from '../../tier/inventory.js';
import type { ObjectCache } from '../../tier/object-cache.js';
import {
  dateOf,
  encodePage,
  endOf,
  endPlaceOf,
  fullPageOf,
  keyOf,
  type RemoteObject,
  startAt,
  redate,
  summaryOf,
  withStart,
} from '../../tier/remote-log.js';
import { RemoteReader } from '../../tier/remote-reader.js';
import { segmentObjectOf } from '../../tier/segment-object.js';
import { isTiered, type PartitionSettings } from '../partition-settings.js';
import type { Replica } from '../replica/replica.js';
import { ObjectAudit, type ObjectCheck } from './object-audit.js';
import { type TierHost, TierTerm } from './tier-term.js';

const RETENTION_CHECK_MS = 10_000;
/** The most objects that are checked for one move of the local start. */
const MAX_CHECKED_OBJECTS = 256;

export class TierLeader {
  readonly #term: TierTerm;
  readonly #audit: ObjectAudit;
  readonly #replica: Replica;
  readonly #cache: ObjectCache;
  /** The byte position (`RemoteObject.place`) of the first retained object, as of the last retention check. */
  #startPlace = 0;
  #retention = { dueAt: 0, start: -1 };
  /** The keys of the objects that last failed a check. */
  #unseen: ReadonlySet<string> = new Set();
  /** The rolled segments below this offset hold only Raft's control batches, so they are uploaded with the next records. */
  #emptyTo = -1;
  /** When each segment entered the backlog. The map is weak, so an entry goes when the log deletes its segment. */
  readonly #rolledAt = new WeakMap<TimedSegment, number>();

  constructor(replica: Replica, host: TierHost) {
    this.#replica = replica;
    this.#cache = host.cache;
    this.#term = new TierTerm(replica, host);
    this.#audit = new ObjectAudit(this.#term);
  }

  get isLeading(): boolean {
    return this.#term.isLeading;
  }

  /** @see ObjectAudit.problem */
  get problem(): string {
    return this.#audit.problem;
  }

  get foreignKeys(): string[] {
    return this.#audit.foreignKeys;
  }

  get remoteBytes(): number {
    const objects = this.#replica.remote?.objects ?? [];
    return Math.max(0, endPlaceOf(objects) - Math.max(this.#startPlace, objects[0]?.place ?? 0));
  }

  /** The rolled segments that are not uploaded yet. */
  get backlog(): readonly TimedSegment[] {
    const { log, remote } = this.#replica;
    const from = remote === undefined ? log.start : endOf(remote);
    const segments = log.timedSegments.filter(({ isActive, end }) => !isActive && end > from);
    return segments.at(-1)?.end === this.#emptyTo ? [] : segments;
  }

  /** How long the oldest segment of the backlog has waited in this term. */
  get waitedMs(): number {
    return this.#now - (this.#rolledAt.get(this.backlog[0]!) ?? this.#now);
  }

  checkObjects(): Promise<ObjectCheck> {
    return this.#audit.check();
  }

  noteRolls(): void {
    for (const segment of this.backlog) if (!this.#rolledAt.has(segment)) this.#rolledAt.set(segment, this.#now);
  }

  /**
   * Applies retention, audits the objects, makes at most one upload, and deletes uploaded local segments.
   * @returns whether an object was uploaded, in which case the next step is due at once
   * @throws VarveError the first failure, unless an upload has succeeded
   */
  async step(settings: PartitionSettings, owner: string): Promise<boolean> {
    const { log, start } = this.#replica;
    if (this.#replica.remote === undefined) {
      if (!isTiered(settings)) return false;
      const first = { at: 0, since: this.#term.number, ...startAt(log, start), objects: [] };
      await this.#term.propose(() => first, start);
    }
    // Defer errors of retention and of the audit: a corrupted index page must not stop uploads, or the disk would fill.
    const failures: unknown[] = [];
    await this.enforceRetention().catch((error: unknown) => failures.push(error));
    const { clusterStore } = this.#term.host;
    const end = endOf(this.#term.remote);
    if (clusterStore.isOwn) await this.#audit.step(owner, this.#unseen).catch((error: unknown) => failures.push(error));
    if (endOf(this.#term.remote) < end) this.#emptyTo = -1;
    let hasUploaded = false;
    if (isTiered(settings) && clusterStore.isOwn) {
      hasUploaded = await this.#upload(owner);
      await this.#deleteLocal(settings).catch((error: unknown) => failures.push(error));
    }
    for (const failure of failures) if (isBug(failure)) throw failure;
    if (failures.length > 0 && !hasUploaded) throw failures[0];
    return hasUploaded;
  }

  get #now(): number {
    return this.#cache.store.environment.monotonic();
  }

  /** Uploads from the end of the remote log, which may lie inside a segment, since replicas roll at different offsets. */
  async #upload(owner: string): Promise<boolean> {
    const { log } = this.#replica;
    const { store } = this.#cache;
    const remote = this.#term.remote;
    const { segments, isFull } = this.#nextSegments();
    if (segments.length === 0 || log.health !== 'sound') return false;
    const { end } = segments.at(-1)!;
    const { body, summary, hasRecords, hasUndatedRecords } = await segmentObjectOf(
      log,
      endOf(remote),
      end,
      store.environment,
    );
    // Skip segments without records. Recording an upload appends a control batch, so an idle log would otherwise upload for ever.
    if (!hasRecords && !isFull) {
      this.#emptyTo = end;
      return false;
    }
    let unproposed: string[] = [];
    const put = async (fields: Omit<RemoteObject, 'owner' | 'term' | 'nonce'>, bytes: ObjectBody) => {
      const object = {
        ...fields,
        owner,
        term: this.#term.number,
        nonce: store.environment.randomBytes(8).toString('hex'),
      };
      unproposed.push(keyOf(log, object));
      await store.put(keyOf(log, object), bytes);
      await this.#see([fingerprintOf(log, object)]);
      return object;
    };
    try {
      // The summary's timestamp leaves out control batches, which in an imported log are younger than its records.
      const newest =
        this.#isImported && !hasUndatedRecords && summary.maxTimestamp >= 0 ? summary.maxTimestamp : undefined;
      const times = segments.map((segment) => finalWrittenAt(segment, store.environment.testClock?.advancedMs, newest));
      const fields = { ...summary, place: endPlaceOf(remote.objects), writtenAt: Math.max(...times) };
      const objects = [...remote.objects, await put(fields, body)];
      for (let full = fullPageOf(objects); full !== undefined; full = fullPageOf(objects)) {
        const page = encodePage(full);
        const index = { indexAt: 0, indexBytes: page.length, indexCrc: crc32c(page, 0, page.length) };
        objects.splice(-full.length, full.length, await put({ ...summaryOf(full), ...index }, bodyOf(page)));
      }
      crashPoint('upload');
      unproposed = [];
      // Keep the latest start of the remote log, which is all that can have changed during the upload.
      await this.#term.propose((latest) => withStart({ ...latest!, objects }, latest!));
      return true;
    } catch (error) {
      // No log can name these objects, and retries would pile them up. If this fails too, they are collected as orphans.
      store.delete(unproposed).catch(() => {});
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

  get #isImported(): boolean {
    const { policy } = this.#replica;
    return policy.isRestoring() || policy.wasRestored();
  }

  /** Applies local retention: moves the local log start of all replicas, but only past records that were just seen in the store. */
  async #deleteLocal({ localRetentionMs = -1, localRetentionBytes = -1 }: PartitionSettings): Promise<void> {
    const { log } = this.#replica;
    const { now, testClock } = this.#cache.store.environment;
    // A segment that cannot be read keeps the date that it has.
    if (this.#isImported)
      await log.dateByRecords(localRetentionMs).catch((error) => isBug(error) && Promise.reject(error));
    const options = { ...log.options, retentionMs: localRetentionMs, retentionBytes: localRetentionBytes };
    const uploaded = { start: log.start, highWatermark: endOf(this.#term.remote) };
    const point = retentionPoint(log.timedSegments, options, uploaded, now(), undefined, testClock?.advancedMs);
    const bytes = log.timedSegments.reduce((sum, { end, length }) => sum + (end <= point ? length : 0), 0);
    if (point <= this.#replica.start || bytes < log.producerState.minBytesToOffload) return;
    const from = this.#replica.start;
    const inventory = await inventoryOf(this.#cache.store, log, this.#term.remote.objects, from, point);
    this.#requireSeen(new Set([...inventory.unreadable].map((page) => keyOf(log, page))));
    const objects = inventory.objects.slice(0, MAX_CHECKED_OBJECTS);
    const segments = objects.filter(({ level }) => level === 0);
    const seenBy = await this.#see(objects.map((object) => fingerprintOf(log, object)));
    const isCovered = segments.length > 0 && segments.every(({ base }, i) => base <= (segments[i - 1]?.end ?? from));
    invariant(isCovered, `${this.#replica.name}: only records that were seen in the object store leave the disks`);
    const end = Math.min(point, segments.at(-1)!.end);
    if (end <= this.#replica.start) return;
    const range = { from: log.hidden.toDense(log.start), to: log.hidden.toDense(end), objects: objects.length };
    await this.#term.propose((latest) => latest!, end);
    this.#term.deleted('local-retention', { ...range, seenBy, localRetentionMs, localRetentionBytes });
  }

  /** Checks that the store has these objects, here and through another voter if there is one. @returns the nodes that saw them */
  async #see(objects: readonly Fingerprint[]): Promise<number[]> {
    const { clusterStore } = this.#term.host;
    const { host, membership } = this.#replica;
    this.#requireSeen(await clusterStore.missingAmong(objects));
    const { voters, outgoing } = membership.configuration;
    const nodes = [...new Set([...voters, ...outgoing].map(({ id }) => id))];
    if (nodes.length === 1) return [host.self.id];
    const witness = await clusterStore.witnessAmong(nodes, objects);
    if (witness !== undefined) return [host.self.id, witness];
    const why = 'no other replica sees it, so its records stay on the disks. Give every node the same --object-store';
    throw unavailable(this.#cache.store.location, `confirm ${objects.at(-1)![0]}`, why);
  }

  #requireSeen(unseen: ReadonlySet<string>): void {
    const [key] = unseen;
    if (key === undefined) return;
    this.#unseen = unseen;
    this.#audit.hasten();
    const why = 'it is missing or corrupted, so its records stay on the disks';
    throw unavailable(this.#cache.store.location, `confirm ${key}`, why);
  }

  /** Moves the remote log's start past expired objects. Once all remaining records are local, the log's own retention applies instead. */
  async enforceRetention(): Promise<void> {
    const { log } = this.#replica;
    const now = log.acceptedNow;
    if (now !== undefined && this.#term.remote.objects.some(({ writtenAt }) => writtenAt > now + CLOCK_TOLERANCE_MS))
      await this.#term.propose((latest) => redate(latest!, now));
    const remote = this.#term.remote;
    const isCopy = this.#replica.policy.migration() !== undefined;
    const retentionMs = isCopy ? -1 : this.#replica.policy.retentionMs(log);
    const retentionBytes = isCopy ? -1 : log.options.retentionBytes;
    const isDue = (retentionMs >= 0 || retentionBytes >= 0) && this.#now >= this.#retention.dueAt;
    if (remote.start >= log.start || (!isDue && remote.start === this.#retention.start)) return;
    if (!this.#replica.host.mayCleanUp(this.#replica)) return;
    const localOnly = log.timedSegments.filter(({ base }) => base >= endOf(remote));
    const endPlace = localOnly.reduce((sum, { length }) => sum + length, endPlaceOf(remote.objects));
    const time = log.agesAt;
    const isKept = (object: RemoteObject): boolean =>
      (retentionMs < 0 || time - dateOf(remote, object) <= retentionMs) &&
      (retentionBytes < 0 || endPlace - object.place - object.bytes < retentionBytes);
    const reader = new RemoteReader(this.#cache, log, remote);
    const first = await reader.find(isKept);
    const start = first?.base ?? endOf(remote);
    const kept = first && { start, denseStart: first.denseBase, startEpoch: first.firstEpoch };
    if (start > remote.start) {
      await this.#term.propose((latest) => withStart(latest!, kept ?? startAt(log, start)), start);
      const range = { from: remote.denseStart, to: this.#replica.firstOffset };
      this.#term.deleted('retention', { ...range, now: time, retentionMs, retentionBytes });
    }
    this.#startPlace = first?.place ?? 0;
    this.#retention = { dueAt: this.#now + RETENTION_CHECK_MS, start: Math.max(start, remote.start) };
  }
}

export function isBug(error: unknown): boolean {
  return !(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN';
}

/** Whether an error only says that the leadership or the records are gone, which is no failure of tiering. */
export function isInterruption({ code }: VarveError): boolean {
  return ['NOT_LEADER', 'OUTCOME_UNKNOWN', 'OFFSET_OUT_OF_RANGE', 'UNKNOWN_TOPIC', 'CLOSED'].includes(code);
}
