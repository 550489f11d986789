/**
 * The leader's comparison of a partition's remote log with a listing of its objects. It has missing objects uploaded again while the
 * disks have their records, reports the others, and deletes the objects that are no longer needed.
 */
import { backoffMs } from '../../concurrency/backoff.js';
import { invariant } from '../../errors/errors.js';
import { EMPTY_BODY, type StoredObject } from '../../objects/object-store.js';
import { classify, notedStartOf, startNoteKey } from '../../tier/collection.js';
import { fingerprintOf, type Inventory, inventoryOf, rootsBefore } from '../../tier/inventory.js';
import { keyOf, parseKey, partitionPrefix, type RemoteObject, startAt, withStart } from '../../tier/remote-log.js';
import type { TimedStore } from '../../tier/timed-store.js';
import type { TierTerm } from './tier-term.js';

/** An audit lists every object, so the pause before the next one grows with their number. */
const AUDIT_PAUSE = { minMs: 5000, perObjectMs: 20 };
/**
 * The pause between listings while no garbage is expected; it doubles within these bounds. Listings never stop, since a deposed leader's
 * upload may arrive at any time.
 */
export const SWEEP_PAUSE = { minMs: 10_000, maxMs: 24 * 3600 * 1000 };
const ORPHAN_GRACE_MS = 3_600_000;
const MAX_LOGGED_KEYS = 100;

export const OBJECT_CHECK_CHANNEL = '__object_check';

/** The result of a check that an operator has asked for. */
export interface ObjectCheck {
  /** The number of recorded objects. Those that a missing index page lists are unknown, and not counted. */
  readonly objects: number;
  /** How many of them are missing, or have another size. */
  readonly missing: number;
  /** The keys of the first missing objects. */
  readonly keys: readonly string[];
  /** What the missing objects mean, and what to do; empty if there are none. */
  readonly problem: string;
}

/** Objects that the remote log no longer refers to, as of its version in the control batch that ends at `logEnd`. */
interface Garbage {
  readonly expired: readonly StoredObject[];
  readonly orphans: readonly StoredObject[];
  readonly oldNotes: readonly StoredObject[];
  readonly start: number;
  readonly logEnd: number;
}

export class ObjectAudit {
  /** What the last audit found that needs an operator; empty if nothing. */
  problem = '';
  readonly #term: TierTerm;
  readonly #store: TimedStore;
  #schedule = { allowedAt: 0, dueAt: 0, calmAudits: 0, start: -1 };
  #foreignKeys: ReadonlySet<string> = new Set();
  #hasOrphans = false;
  #garbage: Garbage | undefined;

  constructor(term: TierTerm) {
    this.#term = term;
    this.#store = term.host.cache.store;
  }

  /** The reported objects of another history of the partition. */
  get foreignKeys(): string[] {
    return this.problem === '' ? [] : [...this.#foreignKeys];
  }

  /** Makes the next audit due as early as is allowed. */
  hasten(): void {
    this.#schedule.start = -1;
  }

  /** Looks for every recorded object now. It changes nothing, and so may run beside a step. */
  async check(): Promise<ObjectCheck> {
    const { replica } = this.#term;
    const { log, name } = replica;
    // A deposed leader might not know the latest objects.
    await replica.readIndex();
    if (replica.remote === undefined) return { objects: 0, missing: 0, keys: [], problem: '' };
    const { objects, start } = this.#term.remote;
    const inventory = await inventoryOf(this.#store, log, objects, start);
    const listings: StoredObject[][] = [];
    for (const owner of new Set(inventory.objects.map((object) => object.owner)))
      listings.push(await this.#store.list(partitionPrefix(log, owner)));
    const found = await this.#missing(inventory, listings.flat(), new Set());
    // Retention may have deleted objects meanwhile.
    const missing = found.filter(({ end }) => end > this.#term.remote.start);
    const keys = missing.slice(0, MAX_LOGGED_KEYS).map((object) => keyOf(log, object));
    const lost = this.#lostAmong(missing);
    const onDisks = `${name}: the object store lacks ${keys[0]}. Its records are still on the disks, and are uploaded again`;
    const problem = lost.length > 0 ? this.#describeLoss(lost) : missing.length > 0 ? onDisks : '';
    if (missing.length > 0) this.hasten();
    return { objects: inventory.objects.length, missing: missing.length, keys, problem };
  }

  /** @param suspected keys that could not be read, although a listing may show them with the right size */
  async step(owner: string, suspected: ReadonlySet<string>): Promise<void> {
    const { environment } = this.#store;
    const [{ start }, last] = [this.#term.remote, this.#schedule];
    const hasReason = last.start !== start;
    if (environment.monotonic() >= (hasReason ? last.allowedAt : last.dueAt)) {
      const count = await this.#audit(owner, suspected);
      const allowedAt = environment.monotonic() + Math.max(AUDIT_PAUSE.minMs, count * AUDIT_PAUSE.perObjectMs);
      const isCalm = !hasReason && this.problem === '' && !this.#hasOrphans;
      const calmAudits = isCalm ? last.calmAudits + 1 : 0;
      this.#schedule = { allowedAt, dueAt: allowedAt + backoffMs(SWEEP_PAUSE, calmAudits), calmAudits, start };
    }
    if (this.#garbage !== undefined) await this.#collect(owner, this.#garbage);
  }

  /** @returns the number of listed objects */
  async #audit(owner: string, suspected: ReadonlySet<string>): Promise<number> {
    const { replica, remote, number: term } = this.#term;
    const { log } = replica;
    // A corrupted part of the log may hold a later version of the remote log.
    const isLatest = log.health === 'sound';
    // The new log start must be durable here before the objects below it are deleted.
    await replica.idle();
    const inventory = await inventoryOf(this.#store, log, remote.objects, remote.start);
    // A recovered cluster also names objects of the cluster that it came from.
    const listings = new Map<string, StoredObject[]>();
    for (const each of new Set([owner, ...inventory.objects.map((object) => object.owner)]))
      listings.set(each, await this.#store.list(partitionPrefix(log, each)));
    const [own, all] = [listings.get(owner)!, [...listings.values()].flat()];
    if (!isLatest) return all.length;
    const missing = await this.#missing(inventory, all, suspected);
    // The log of a deposed leader may have been truncated meanwhile.
    if (!this.#term.isLeading) throw replica.notLeader();
    const history = { term, log, remote, recorded: inventory.objects, foreignKeys: this.#foreignKeys };
    const { expired, orphans, foreign } = classify(own, history);
    this.#foreignKeys = new Set(foreign.map(({ key }) => key));
    this.#hasOrphans = orphans.length > 0;
    if (foreign.length > 0) {
      this.#garbage = undefined;
      // This fails for a deposed leader, which has only seen the objects of its successor.
      await replica.readIndex();
    } else {
      // An orphan may be the last copy of a missing object's records, or be listed by a missing page.
      const ripe = this.#afterGrace(missing.length === 0 ? orphans : []);
      const oldNotes = own.filter((object) => notedStartOf(object) > 0 && notedStartOf(object) < remote.start);
      // Earlier garbage goes first, or a replica that is always one version behind would hold back all of it.
      if (expired.length + ripe.length > 0)
        this.#garbage ??= { expired, orphans: ripe, oldNotes, start: remote.start, logEnd: remote.at + 1 };
    }
    // Without a recovery, such a note is the work of an undetected copy, and the operator may be able to restore the objects.
    const inherited =
      replica.status().uncleanRecovery === null ? missing.filter((each) => each.owner !== owner) : missing;
    await this.#skipDeleted(inventory, inherited, listings);
    this.#report(await this.#uploadAgain(inventory, missing), foreign);
    return all.length;
  }

  /** The recorded objects that are missing or have another size. A listing alone is not believed. */
  async #missing(inventory: Inventory, listed: readonly StoredObject[], suspected: ReadonlySet<string>) {
    const { log } = this.#term.replica;
    const sizes = new Map(listed.map(({ key, size }) => [key, size]));
    const doubtful = inventory.objects
      .map((object) => fingerprintOf(log, object))
      .filter(([key, indexAt, indexBytes]) => sizes.get(key) !== indexAt + indexBytes || suspected.has(key));
    if (doubtful.length + inventory.unreadable.size === 0) return [];
    const keys = await this.#term.host.clusterStore.missingAmong(doubtful);
    return inventory.objects.filter((object) => inventory.unreadable.has(object) || keys.has(keyOf(log, object)));
  }

  /** The orphans that are older than the grace period, both by this node's clock and by the store's. */
  #afterGrace(orphans: readonly StoredObject[]): StoredObject[] {
    const now = Math.min(this.#store.environment.now(), this.#term.host.clusterStore.time);
    return orphans.filter(({ modifiedMs }) => now - modifiedMs >= ORPHAN_GRACE_MS);
  }

  /**
   * Moves the start past the first objects if they are missing, and a start note says that they were deleted on purpose. That happens
   * after an unclean recovery from a replica that had been moved away, for which the deletion did not wait.
   */
  async #skipDeleted(inventory: Inventory, missing: readonly RemoteObject[], listings: Map<string, StoredObject[]>) {
    const { replica, remote } = this.#term;
    const notes = new Map([...listings].map(([owner, listed]) => [owner, listed.map(notedStartOf).filter(Boolean)]));
    const deleted = new Set(missing.filter(({ owner, end }) => notes.get(owner)!.some((start) => end <= start)));
    if (deleted.size === 0) return;
    const leaves = inventory.objects.filter((object) => object.level === 0 || inventory.unreadable.has(object));
    const first = leaves.find((object) => !deleted.has(object));
    const kept =
      first !== undefined && first.base < replica.start
        ? { start: first.base, denseStart: first.denseBase, startEpoch: first.firstEpoch }
        : startAt(replica.log, replica.start);
    if (kept.start <= remote.start) return;
    await this.#term.propose((latest) => withStart(latest!, kept));
    this.#term.deleted('start-note', { from: remote.denseStart, to: kept.denseStart });
  }

  /**
   * Cuts the remote log back to the first missing object whose records are all on the disks, so that uploads continue from there.
   * @returns the missing objects that cannot be replaced
   */
  async #uploadAgain(inventory: Inventory, missing: readonly RemoteObject[]): Promise<RemoteObject[]> {
    const { replica, remote, host } = this.#term;
    const needed = missing.filter(({ end }) => end > remote.start);
    const lost = this.#lostAmong(needed);
    const first = needed[lost.length];
    if (first === undefined) return lost;
    const objects = rootsBefore(inventory, first.base);
    await this.#term.propose((latest) => withStart({ ...latest!, objects }, latest!));
    const details = { partition: replica.name, key: keyOf(replica.log, first), from: first.denseBase };
    host.event('warn', 'tier-uploading-again', details);
    return lost;
  }

  /** The missing objects whose records have left the disks. */
  #lostAmong(missing: readonly RemoteObject[]): RemoteObject[] {
    const { replica, remote } = this.#term;
    return missing.filter(({ base }) => Math.max(base, remote.start) < replica.start);
  }

  #describeLoss(lost: readonly RemoteObject[]): string {
    const { name, log, start } = this.#term.replica;
    const end = Math.min(lost.at(-1)!.denseEnd, log.hidden.toDense(start));
    const what = `has lost ${lost.length} of the objects whose records have left the disks, first ${keyOf(log, lost[0]!)}`;
    const remedy = `delete the records before offset ${end}, the intact ones too: "varve partition delete-records ${name} --before ${end}"`;
    return `${name}: the object store ${this.#store.location} ${what}. Restore them, or ${remedy}`;
  }

  #report(lost: readonly RemoteObject[], foreign: readonly StoredObject[]): void {
    const { replica, host } = this.#term;
    const { name: partition, log } = replica;
    const where = `${partition}: the object store ${this.#store.location}`;
    const problems: string[] = [];
    if (lost.length > 0) {
      const keys = lost.slice(0, MAX_LOGGED_KEYS).map((object) => keyOf(log, object));
      const message = this.#describeLoss(lost);
      if (!this.problem.includes(message)) host.event('warn', 'tier-objects-lost', { partition, message, keys });
      problems.push(message);
    }
    if (foreign.length > 0) {
      const keys = foreign
        .map(({ key }) => key)
        .sort()
        .slice(0, MAX_LOGGED_KEYS);
      const what = `has objects with records that this log lacks, first ${keys[0]}, so none is deleted`;
      const message = `${where} ${what}. Stop any copy of this cluster, and move those objects away if nobody needs them`;
      if (!this.problem.includes(message)) host.event('warn', 'tier-other-writer', { partition, message, keys });
      problems.push(message);
    }
    this.problem = problems.join('; ');
  }

  /**
   * Deletes unreferenced objects once every replica has durably stored the version of the remote log that omits them. An unclean recovery
   * may continue from any replica, and an older or uncommitted version there could still refer to those objects.
   */
  async #collect(owner: string, { expired, orphans, oldNotes, start, logEnd }: Garbage): Promise<void> {
    const { replica, remote, host, number: term } = this.#term;
    // Until a recovery has its replicas again, the next one may continue from a former replica.
    if (replica.policy.recoveringReplicas()) return;
    if (!replica.haveAllReached(logEnd, 'durable')) {
      // Append an unchanged version: with a relaxed flush mode, followers report durable offsets only when they acknowledge a batch.
      if (replica.haveAllReached(replica.log.end, 'written')) await this.#term.propose((latest) => latest!);
      return;
    }
    if (!(await host.clusterStore.mayDelete())) return;
    const prefix = partitionPrefix(replica.log, owner);
    const objects = [...expired, ...orphans];
    const roots = new Set(remote.objects.map((object) => keyOf(replica.log, object)));
    invariant(start <= remote.start && logEnd <= replica.highWatermark, 'collection follows a committed remote log');
    for (const { key } of objects) {
      invariant(key.startsWith(prefix) && parseKey(key)!.term <= term, `${key} is not this leader's to delete`);
      invariant(!roots.has(key), `${key} is still recorded`);
    }
    if (start > 0) await this.#store.put(startNoteKey(prefix, start), EMPTY_BODY);
    await this.#store.delete([...objects, ...oldNotes].map(({ key }) => key));
    this.#garbage = undefined;
    // More garbage may have been found while this waited.
    this.hasten();
    const bytes = objects.reduce((sum, { size }) => sum + size, 0);
    const counts = { expired: expired.length, orphans: orphans.length, bytes };
    this.#term.deleted('collection', { ...counts, firstKey: objects[0]!.key, start, durableOnAll: logEnd });
  }
}
