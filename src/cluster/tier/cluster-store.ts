/**
 * Tells whether the object store that this node sees is the cluster's own, and whether a copy of the cluster uses it too.
 *
 *   clusters/<identity>/<id>.store   the *marker*: the controller records its id once a majority of the nodes has seen it
 *   clusters/<identity>/<id>.claim   a *claim*: a node commits its id to the controller's log, and only then puts it
 *
 * Both are empty. A claim that the controller does not know was made by another history of this cluster, such as a disk snapshot that
 * was started elsewhere. Neither side can tell which is the original, so neither deletes objects. A node claims when it starts, at
 * intervals, and in answer to an unknown claim; before its first deletion, it waits for such an answer.
 */
import { NO_CLIENT } from '../../concurrency/change-origin.js';
import { VarveError } from '../../errors/errors.js';
import { inParallel } from '../../concurrency/in-parallel.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import { EMPTY_BODY, unavailable } from '../../objects/object-store.js';
import type { NodeId } from '../../raft/types.js';
import { type Fingerprint, readIndex } from '../../tier/inventory.js';
import { partitionPrefix } from '../../tier/remote-log.js';
import type { TimedStore } from '../../tier/timed-store.js';
import type { ControlPlane } from '../control/control-plane.js';
import type { Partitions } from '../replica/partitions.js';

export const STORE_CHANNEL = '__object_store';
/** How often a node with tiered topics looks at the marker and the claims. */
export const LOOK_MS = 5000;
const ANSWER_MS = 3 * LOOK_MS;
const RENEWAL_MS = 300_000;
const PARALLEL_READS = 16;

/** Asks a node whether its store has a marker and these objects. */
type StoreQuestion = readonly [marker: string, objects: readonly Fingerprint[]];

interface StoreChannel {
  serve(answer: (question: StoreQuestion) => Promise<boolean>): unknown;
  request(node: NodeId, question: StoreQuestion): Promise<boolean>;
}

export interface ClusterStoreParts {
  readonly self: NodeId;
  readonly plane: ControlPlane;
  readonly partitions: Partitions;
  event(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void;
}

export class ClusterStore {
  /** Whether the store was the cluster's own when it last answered. */
  isOwn = false;
  /** Describes the claims that another history of the cluster has made; empty if there are none. */
  problem = '';
  /** The keys of those claims. */
  foreignKeys: readonly string[] = [];
  /** A time that the store's own clock has passed: that of this node's claim. */
  time = Number.NEGATIVE_INFINITY;
  readonly #store: TimedStore;
  readonly #parts: ClusterStoreParts;
  #channel!: StoreChannel;
  /** The id of the marker that this node has proposed. */
  #candidate: string | undefined;
  #claim = { id: '', renewAt: Number.NEGATIVE_INFINITY };
  /** Since when this node's claim has been in the store without a rival. */
  #aloneSince = Number.POSITIVE_INFINITY;
  #refusedUntil = Number.NEGATIVE_INFINITY;
  #looking: Promise<boolean> | undefined;

  constructor(store: TimedStore, parts: ClusterStoreParts) {
    this.#store = store;
    this.#parts = parts;
  }

  connect(channel: StoreChannel): void {
    this.#channel = channel;
    channel.serve(async ([marker, objects]) => (await this.#absent(objects)).size === 0 && this.#has(marker));
  }

  /**
   * Checks the marker and the claims.
   * @returns whether this node may delete objects now; @throws VarveError OBJECT_STORE_UNAVAILABLE, also for another store
   */
  look(): Promise<boolean> {
    this.#looking ??= this.#look().finally(() => (this.#looking = undefined));
    return this.#looking;
  }

  /** Whether a look taken now allows this node to delete objects. A refusal is remembered, since many partitions keep asking. */
  async mayDelete(): Promise<boolean> {
    const now = this.#store.environment.monotonic();
    if (now < this.#refusedUntil) return false;
    if (await this.look()) return true;
    this.#refusedUntil = Math.min(now + LOOK_MS, this.#aloneSince + ANSWER_MS);
    return false;
  }

  /** The keys of those objects that the cluster's store lacks now. @throws VarveError OBJECT_STORE_UNAVAILABLE, also for another store */
  async missingAmong(objects: readonly Fingerprint[]): Promise<ReadonlySet<string>> {
    const missing = await this.#absent(objects);
    // The marker is read last, so whoever removes it and then copies the store has all objects that passed this check.
    if (this.#state.storeId !== '') await this.#requireMarker();
    return missing;
  }

  /** The first of the other `nodes` to answer that it sees these objects in the cluster's store; undefined if none does. */
  async witnessAmong(nodes: readonly NodeId[], objects: readonly Fingerprint[] = []): Promise<NodeId | undefined> {
    const { storeId } = this.#state;
    return storeId === '' ? undefined : (await this.#ask(nodes, [this.#markerKey(storeId), objects], 1))[0];
  }

  get #state(): ControlPlane['controller']['state'] {
    return this.#parts.plane.controller.state;
  }

  get #prefix(): string {
    return `clusters/${this.#state.identity}/`;
  }

  #markerKey(id: string): string {
    return `${this.#prefix}${id}.store`;
  }

  #claimKey(id: string): string {
    return `${this.#prefix}${id}.claim`;
  }

  async #look(): Promise<boolean> {
    // The marker's key needs the cluster's identity.
    if (!this.#parts.plane.controller.hasBegun) return false;
    if (this.#state.storeId === '') await this.#record();
    await this.#requireMarker();
    if (this.#candidate !== undefined && this.#candidate !== this.#state.storeId)
      await this.#store.delete([this.#markerKey(this.#candidate)]);
    this.#candidate = undefined;
    return this.#compareClaims();
  }

  async #record(): Promise<void> {
    const { controller, nodes } = this.#parts.plane;
    this.isOwn = false;
    await this.#requireOldObjects();
    this.#candidate ??= this.#store.environment.randomBytes(16).toString('hex');
    const marker = this.#markerKey(this.#candidate);
    await this.#store.put(marker, EMPTY_BODY);
    const [ids, needed] = [nodes.map(({ id }) => id), Math.floor(nodes.length / 2)];
    if ((await this.#has(marker)) && (await this.#ask(ids, [marker, []], needed)).length >= needed)
      await controller.submit({ type: 'record-store', storeId: this.#candidate }, NO_CLIENT);
    if ((await controller.query(({ storeId }) => storeId)) !== '') return;
    throw this.#refusal('a majority of the nodes does not see what this node writes there');
  }

  /** Until a store is recorded, as after an upgrade or a recovery, the right one is known only by the objects in it. */
  async #requireOldObjects(): Promise<void> {
    let prefix: string | undefined;
    for (const { log, remote } of [...this.#parts.partitions.replicas]) {
      if (remote === undefined || remote.start >= log.start) continue;
      prefix = partitionPrefix(log, remote.objects.at(-1)!.owner);
      if ((await this.#store.list(prefix)).length > 0) return;
    }
    if (prefix !== undefined)
      throw this.#refusal(`the recorded objects in ${prefix} are missing`, 'delete those records');
  }

  async #requireMarker(): Promise<void> {
    const marker = this.#markerKey(this.#state.storeId);
    this.isOwn = await this.#has(marker);
    if (this.isOwn) return;
    this.#aloneSince = Number.POSITIVE_INFINITY;
    throw this.#refusal(`it lacks the cluster's marker ${marker}`, 'create the marker as an empty object');
  }

  #refusal(why: string, remedy?: string): VarveError {
    const advice = 'Give every node the same --object-store, and check that it is mounted';
    const otherwise = remedy === undefined ? '' : `. If this is the right store, ${remedy}`;
    return unavailable(this.#store.location, 'keep tiered topics', `${why}. ${advice}${otherwise}`);
  }

  async #compareClaims(): Promise<boolean> {
    const { environment } = this.#store;
    const listedAt = environment.monotonic();
    const listed = await this.#store.list(this.#prefix);
    const own = listed.find(({ key }) => key === this.#claimKey(this.#claim.id));
    this.time = own?.modifiedMs ?? this.time;
    const keys = listed.map(({ key }) => key).filter((key) => key.endsWith('.claim'));
    const unknown = (): string[] => {
      const known = new Set([...this.#state.storeClaims.values()].flat().map((id) => this.#claimKey(id)));
      return keys.filter((key) => !known.has(key));
    };
    // This node's copy of the controller's state may lack a peer's latest claim.
    const rivals = unknown().length === 0 ? [] : await this.#parts.plane.controller.query(unknown);
    if (rivals.length > 0 && this.problem === '') this.#claim.renewAt = listedAt;
    this.#report(rivals.sort());
    // A listing without this node's claim proves nothing about the claims of others.
    if (rivals.length > 0 || own === undefined) this.#aloneSince = Number.POSITIVE_INFINITY;
    await this.#keepClaim(keys);
    if (rivals.length === 0) this.#aloneSince = Math.min(this.#aloneSince, environment.monotonic());
    return listedAt - this.#aloneSince >= ANSWER_MS;
  }

  #report(keys: readonly string[]): void {
    const what = `a copy of this cluster, such as a disk snapshot, has used the object store ${this.#store.location}`;
    const message = `${what}, so no object is deleted. Once only one of the two is left, delete ${this.#prefix}*.claim`;
    if (keys.length > 0 && this.problem === '') this.#parts.event('warn', 'tier-other-writer', { message, keys });
    this.problem = keys.length > 0 ? message : '';
    this.foreignKeys = keys;
  }

  /** Renews this node's claim if that is due, puts it if it is not among the listed `keys`, and deletes its earlier ones. */
  async #keepClaim(keys: readonly string[]): Promise<void> {
    const { self: node, plane } = this.#parts;
    const { environment } = this.#store;
    const stored = (this.#state.storeClaims.get(node) ?? []).filter((id) => keys.includes(this.#claimKey(id)));
    if (stored.includes(this.#claim.id))
      await this.#store.delete(stored.filter((id) => id !== this.#claim.id).map((id) => this.#claimKey(id)));
    if (environment.monotonic() >= this.#claim.renewAt) {
      const claim = environment.randomBytes(16).toString('hex');
      await plane.controller.submit({ type: 'claim-store', node, claim, stored }, NO_CLIENT);
      this.#claim = { id: claim, renewAt: environment.monotonic() + RENEWAL_MS };
    }
    if (!stored.includes(this.#claim.id)) await this.#store.put(this.#claimKey(this.#claim.id), EMPTY_BODY);
  }

  async #has(key: string): Promise<boolean> {
    return (await this.#store.find(key, 0, 1)) !== undefined;
  }

  async #absent(objects: readonly Fingerprint[]): Promise<Set<string>> {
    const keys = new Set<string>();
    await inParallel(objects, PARALLEL_READS, async (object) => {
      if ((await readIndex(this.#store, object)) === undefined) keys.add(object[0]);
    });
    return keys;
  }

  /** The other `nodes` that answer yes. It resolves as soon as there are `enough`, so that a frozen node delays nothing. */
  #ask(nodes: readonly NodeId[], question: StoreQuestion, enough: number): Promise<NodeId[]> {
    return new Promise((resolve, reject) => {
      const agreed: NodeId[] = [];
      const ask = async (node: NodeId): Promise<void> => {
        try {
          if ((await this.#channel.request(node, question)) && agreed.push(node) >= enough) resolve(agreed);
        } catch (error) {
          if (!(error instanceof VarveError)) throw error;
        }
      };
      Promise.all(nodes.filter((node) => node !== this.#parts.self).map(ask)).then(() => resolve(agreed), reject);
    });
  }
}
