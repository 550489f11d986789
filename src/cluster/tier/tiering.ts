/**
 * A node's part in tiered storage: it runs the steps of the tiered partitions that it leads, a few at a time, and as the controller's
 * leader removes the objects of deleted topics. It hands those partitions over if its store is not the cluster's.
 * Without such topics it has no timer.
 */
import { type Backoff, backoffMs } from '../../concurrency/backoff.js';
import { NO_CLIENT } from '../../concurrency/change-origin.js';
import type { Environment, Timer } from '../../system/environment.js';
import { invariant, VarveError } from '../../errors/errors.js';
import type { Metric, Sample } from '../../diagnostics/metric.js';
import type { ObjectStore } from '../../objects/object-store.js';
import { ObjectCache } from '../../tier/object-cache.js';
import { topicPrefix } from '../../tier/remote-log.js';
import { TimedStore } from '../../tier/timed-store.js';
import { type Finding, found } from '../finding.js';
import { isTiered } from '../partition-settings.js';
import { handOver } from '../replica/leadership-handover.js';
import type { Replica } from '../replica/replica.js';
import type { NodeStatus } from '../status.js';
import { ClusterStore, type ClusterStoreParts, LOOK_MS } from './cluster-store.js';
import { type ObjectCheck, SWEEP_PAUSE } from './object-audit.js';
import { ReadFailures } from './read-failures.js';
import { isBug, isInterruption, TierLeader } from './tier-leader.js';
import type { TierHost } from './tier-term.js';

type TierStatus = NonNullable<NodeStatus['tier']>;

const TICK_MS = 1000;
const PARALLEL_STEPS = 4;
/** Local retention rolls a segment no more often than this, or a producer of old timestamps would get an object for each second. */
const MIN_ROLL_MS = 10_000;
const REPORTED_KEYS = 10;
const BACKOFF: Backoff = { minMs: TICK_MS / 4, maxMs: 16_000 };
const MAX_CACHE_BYTES = 256 * 1024 * 1024;
/** The share of the node's memory limit that the cache may take. */
const CACHE_SHARE = 1 / 8;

export interface TieringParts extends ClusterStoreParts {
  readonly environment: Environment;
  readonly objectStore: ObjectStore | undefined;
  memoryLimitBytes(): number;
  onFatal(error: unknown): void;
}

/** The work for one partition, for one deleted topic, or for the store as a whole. */
class Job {
  readonly name: string;
  /** @returns the delay until the job should run again, in milliseconds; 0 means at once */
  readonly run: () => Promise<number>;
  dueAt = 0;
  isQueued = false;
  failures = 0;
  error = '';

  constructor(name: string, run: () => Promise<number>) {
    this.name = name;
    this.run = run;
  }
}

export class Tiering implements TierHost {
  readonly cache: ObjectCache;
  readonly clusterStore: ClusterStore;
  readonly event: TierHost['event'];
  readonly #parts: TieringParts;
  readonly #store: TimedStore;
  readonly #readFailures: ReadFailures;
  /** The partitions that this node leads. An entry stays until its step has ended, so that no replica runs two steps at once. */
  readonly #led = new Map<Replica, { readonly leader: TierLeader; readonly job: Job }>();
  /** The jobs that remove the objects of deleted topics, by topic id. */
  #sweeps = new Map<string, Job>();
  readonly #watch = new Job('clusters/', () =>
    this.clusterStore.look().then(() => (this.clusterStore.isOwn ? LOOK_MS : 1)),
  );
  readonly #queue: Job[] = [];
  #running = 0;
  #failures = 0;
  #timer: Timer | undefined;

  constructor(parts: TieringParts) {
    this.#parts = parts;
    this.#store = new TimedStore(parts.objectStore, parts.environment);
    this.clusterStore = new ClusterStore(this.#store, parts);
    this.event = parts.event;
    this.#readFailures = new ReadFailures(parts.environment, parts.event);
    this.cache = new ObjectCache(
      this.#store,
      () => Math.min(MAX_CACHE_BYTES, CACHE_SHARE * parts.memoryLimitBytes()),
      (key, error) => this.#readFailures.note(key, error),
    );
  }

  /** Starts the timer if any topic is tiered. Called when the node starts, and whenever the controller's state has changed. */
  look(): void {
    if (this.#timer !== undefined || !this.#parts.plane.controller.state.hasTiers) return;
    if (this.#store.closing.aborted) return;
    this.#timer = this.#parts.environment.after(TICK_MS, () => this.#tick());
    this.#timer.unref();
  }

  stop(): void {
    this.#parts.environment.cancel(this.#timer);
    this.#store.close();
  }

  /** The tiering totals; undefined if this node leads no tiered partition, and has no trouble with the store. */
  status(): TierStatus | undefined {
    const all = [...this.#byTopic().values()];
    const error = this.#watch.error || this.clusterStore.problem;
    const total = all.reduce(sum, { lagBytes: 0, lagMs: 0, remoteBytes: 0, error });
    const status = { ...total, error: total.error || this.#readFailures.problem };
    return all.length === 0 && status.error === '' ? undefined : status;
  }

  /** Trouble with the store is only a warning: the node still serves producers, and the other nodes have the same store. */
  get findings(): Finding[] {
    const detail = this.status()?.error ?? '';
    if (detail === '') return [];
    const leaders = [...this.#led.values()].flatMap(({ leader }) => (leader.isLeading ? leader : []));
    const objects = [this.clusterStore, ...leaders].flatMap(({ foreignKeys }) => foreignKeys).slice(0, REPORTED_KEYS);
    const hasOtherWriter = this.#watch.error === '' && objects.length > 0;
    return found('object-store', true, { detail, ...(hasOtherWriter && { action: 'move-objects', objects }) });
  }

  /** Answers an operator who asks whether a partition's objects exist. @throws VarveError NOT_LEADER, OBJECT_STORE_UNAVAILABLE */
  checkObjects(request: unknown): Promise<ObjectCheck> {
    const [topicId, partition] = Array.isArray(request) ? request : [];
    const replica = [...this.#parts.partitions.ofTopic(topicId)].find(({ log }) => log.partition === partition);
    if (!replica?.mayRead) throw new VarveError('NOT_LEADER', `node ${this.#parts.self} does not lead the partition`);
    const known = this.#led.get(replica)?.leader;
    return (known?.isLeading ? known : new TierLeader(replica, this)).checkObjects();
  }

  metrics(): Metric[] {
    const topics = [...this.#byTopic()];
    const gauge = (name: string, help: string, of: (status: TierStatus) => number): Metric => {
      const samples = topics.map(([topic, status]): Sample => [of(status), { topic }]);
      return { name, type: 'gauge', help: `${help}, in the partitions that this node leads`, samples };
    };
    return [
      gauge('varve_tier_upload_lag_bytes', 'Rolled segments that are not uploaded yet', ({ lagBytes }) => lagBytes),
      {
        name: 'varve_tier_upload_lag_seconds',
        type: 'gauge',
        help: 'The longest that one of those segments has waited',
        samples: [[topics.reduce((most, [, { lagMs }]) => Math.max(most, lagMs), 0) / 1000]],
      },
      gauge('varve_tier_remote_bytes', 'Record batches in the object store', ({ remoteBytes }) => remoteBytes),
      {
        name: 'varve_tier_problem',
        type: 'gauge',
        help: '1 while the object store fails, is the wrong one, has lost objects, or has another writer',
        samples: [[this.status()?.error ? 1 : 0]],
      },
      {
        name: 'varve_tier_failures_total',
        type: 'counter',
        help: 'Failed attempts to upload or delete objects of tiered topics',
        samples: [[this.#failures]],
      },
      this.#readFailures.metric(),
    ];
  }

  #byTopic(): Map<string, TierStatus> {
    const topics = new Map<string, TierStatus>();
    for (const [{ log }, { leader, job }] of this.#led) {
      const settings = this.#parts.plane.topicOf(log.topicId)?.partitionSettings;
      if (!leader.isLeading || settings === undefined) continue;
      const backlog = isTiered(settings) ? leader.backlog : [];
      const status = {
        lagBytes: backlog.reduce((bytes, { length }) => bytes + length, 0),
        lagMs: backlog.length === 0 ? 0 : leader.waitedMs,
        remoteBytes: leader.remoteBytes,
        error: leader.problem || job.error,
      };
      topics.set(log.topic, topics.has(log.topic) ? sum(topics.get(log.topic)!, status) : status);
    }
    return topics;
  }

  #tick(): void {
    const { plane, partitions, environment } = this.#parts;
    const { state, replica: controller } = plane.controller;
    this.#timer = undefined;
    for (const [replica, { leader, job }] of this.#led)
      if (!leader.isLeading && !job.isQueued) this.#led.delete(replica);
    let hasTopics = false;
    for (const { topicId, partitionSettings } of plane.topics.values()) {
      if (!isTiered(partitionSettings) && state.topicOf(topicId)?.tierOwner === undefined) continue;
      hasTopics = true;
      const { localRetentionMs = -1 } = partitionSettings;
      for (const replica of partitions.ofTopic(topicId)) {
        if (localRetentionMs >= 0) this.#roll(replica, localRetentionMs);
        if (!replica.mayRead || replica.isMachine || this.#led.has(replica)) continue;
        const leader = new TierLeader(replica, this);
        this.#led.set(replica, { leader, job: new Job(replica.name, () => this.#step(replica, leader)) });
      }
    }
    if (!hasTopics) this.#watch.error = '';
    else if (plane.controller.wasCurrent) void this.#watchStore();
    const deleted = controller.isLeader && plane.controller.wasCurrent ? [...state.deletedTiers] : [];
    this.#sweeps = new Map(deleted.map(([id, owner]) => [id, this.#sweeps.get(id) ?? this.#sweepOf(id, owner)]));
    const now = environment.monotonic();
    for (const { leader, job } of this.#led.values()) {
      leader.noteRolls();
      if (job.dueAt <= now && leader.isLeading) this.#enqueue(job);
    }
    // Clean up only a few deleted topics per tick, so that thousands of them do not delay uploads.
    const sweeps = [...this.#sweeps.values()];
    for (const job of sweeps.filter(({ dueAt }) => dueAt <= now).slice(0, PARALLEL_STEPS)) this.#enqueue(job);
    if (hasTopics || state.deletedTiers.size > 0 || this.#led.size > 0) this.look();
  }

  /** Only rolled segments are uploaded and deleted, so every replica rolls a quiet partition's once it is past local retention. */
  #roll({ log, host, stopped }: Replica, localRetentionMs: number): void {
    try {
      if (stopped === undefined) log.rollIfOlder(localRetentionMs, MIN_ROLL_MS);
    } catch (error) {
      if (error instanceof VarveError && error.code === 'DISK_FAILED') host.onDiskFailed(error);
      else host.onFatal(error);
    }
  }

  /** Looks at the store if that is due. It does not wait behind uploads, since a copy of the cluster waits only so long for an answer. */
  async #watchStore(): Promise<void> {
    const [job, { environment }] = [this.#watch, this.#parts];
    const now = environment.monotonic();
    if (job.isQueued || now < job.dueAt) return;
    job.isQueued = true;
    job.dueAt = now + Math.min(LOOK_MS, await this.#attempt(job));
    job.isQueued = false;
  }

  /** Hands a partition to a voter that sees the cluster's store. Without one, this node keeps leading, so that producers can go on. */
  async #handOver(replica: Replica): Promise<void> {
    const witness = await this.clusterStore.witnessAmong(replica.inSyncReplicas);
    await handOver([replica], 0, (id) => id === witness);
  }

  async #step(replica: Replica, leader: TierLeader): Promise<number> {
    const { plane, environment } = this.#parts;
    const { topicId } = replica.log;
    const { state } = plane.controller;
    const [topic, record] = [plane.topicOf(topicId), state.topicOf(topicId)];
    const isReady = leader.isLeading && plane.controller.hasBegun && plane.hasItsSettings(replica);
    if (!isReady || topic === undefined || record === undefined) return TICK_MS;
    const isAstray = !this.clusterStore.isOwn && this.#watch.error !== '';
    if (isAstray) await this.#handOver(replica);
    if (record.tierOwner)
      return (await leader.step(topic.partitionSettings, record.tierOwner)) ? 0 : isAstray ? LOOK_MS : 1;
    await plane.controller.submit(
      { type: 'begin-tier', topicId, owner: environment.randomBytes(8).toString('hex') },
      NO_CLIENT,
    );
    return 1;
  }

  /**
   * The job that removes a deleted topic's objects. It repeats for as long as the controller remembers the topic, since an upload may
   * arrive after the deletion.
   */
  #sweepOf(topicId: string, owner: string): Job {
    const prefix = topicPrefix(topicId, owner);
    let sweeps = 0;
    return new Job(prefix, async () => {
      const objects = await this.#store.list(prefix);
      if (objects.length > 0) {
        if (!(await this.clusterStore.mayDelete())) return LOOK_MS;
        const { state } = this.#parts.plane.controller;
        invariant(state.topicOf(topicId)?.tierOwner !== owner, `${prefix} belongs to a topic that exists`);
        await this.#store.delete(objects.map(({ key }) => key));
        const bytes = objects.reduce((total, { size }) => total + size, 0);
        const details = { partition: prefix, topic: state.nameOfDeleted(topicId), objects: objects.length, bytes };
        this.event('info', 'data-deleted', { reason: 'collection', ...details });
      }
      return backoffMs(SWEEP_PAUSE, sweeps++);
    });
  }

  #enqueue(job: Job): void {
    if (job.isQueued) return;
    job.isQueued = true;
    this.#queue.push(job);
    if (this.#running < PARALLEL_STEPS) void this.#work();
  }

  async #work(): Promise<void> {
    this.#running++;
    for (let job = this.#queue.shift(); job !== undefined && !this.#store.closing.aborted; job = this.#queue.shift()) {
      const pauseMs = await this.#attempt(job);
      job.dueAt = this.#parts.environment.monotonic() + pauseMs;
      if (pauseMs === 0) this.#queue.push(job);
      else job.isQueued = false;
    }
    this.#running--;
  }

  async #attempt(job: Job): Promise<number> {
    try {
      const pauseMs = await job.run();
      job.failures = 0;
      job.error = '';
      return pauseMs;
    } catch (thrown) {
      const error = thrown as VarveError;
      if (isBug(error)) this.#parts.onFatal(error);
      else if (!isInterruption(error)) {
        this.#failures++;
        job.error = error.message;
        // Only failures 1, 2, 4 … are reported, so that a long outage does not fill the log.
        if ((++job.failures & (job.failures - 1)) === 0)
          this.#parts.event('warn', 'tier-failed', { partition: job.name, code: error.code, message: error.message });
      }
      return backoffMs(BACKOFF, job.failures);
    }
  }
}

function sum(a: TierStatus, b: TierStatus): TierStatus {
  return {
    lagBytes: a.lagBytes + b.lagBytes,
    lagMs: Math.max(a.lagMs, b.lagMs),
    remoteBytes: a.remoteBytes + b.remoteBytes,
    error: a.error || b.error,
  };
}
