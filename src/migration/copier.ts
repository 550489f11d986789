/**
 * Schedules the work of a copy: it lists both clusters, resumes partitions, fetches for many of them at once, and copies the groups'
 * offsets. A failure delays only the job that met it, and one that will not pass stops only its topic.
 *
 * Memory does not grow with the partitions: at most ROUNDS_MAX fetch responses are held, each until its batches are committed.
 */
import type { TopicSummary } from '../client/admin/topics.js';
import { COPYING, MIGRATION } from '../cluster/partition-settings.js';
import type { GroupOffset } from '../cluster/group-store.js';
import { VarveError } from '../errors/errors.js';
import { inParallel } from '../concurrency/in-parallel.js';
import { groupedBy, PARTITIONS_PER_REQUEST } from '../kafka-client/cluster-reader.js';
import { copiedConfigs } from './configs.js';
import { COPY_AGAIN, expected, mayPass, PATIENCE_MS, patiently, Stop } from './failures.js';
import { GroupCopier } from './group-offsets.js';
import { sourceGroups } from './groups.js';
import type { PartitionCopy } from './partition-copy.js';
import { requireCopyable } from './plan.js';
import { chosen, type Fetched, hasPrefixes, noRecordsAt, type SourceConfigs, type SourceTopic } from './source.js';
import {
  alterCopy,
  type Clusters,
  isSwitched,
  PARALLEL_REQUESTS,
  requireCopy,
  STOPPED,
  targetTopics,
} from './target.js';
import { createCopy, TopicCopy } from './topic-copy.js';

const ROUNDS_MAX = 5;
/** Slightly less than one append, so that most partitions need one. */
const PARTITION_BYTES = 2 ** 20 - 4096;
/** The appends of one round that are under way, which keeps a connection below its limit of requests. */
const PARALLEL_APPENDS = 48;
/** An empty copy has no last batch to check, so more of them can begin at once. */
const PARALLEL_STARTS = 128;
const TICK_MS = 50;
const IDLE_MS = 200;
const RETRY_MS = 500;
const REFRESH_MS = 2000;
const WARN_AFTER_MS = 10_000;
/** A broker that has just started may not know a topic yet. */
const MISSING_MS_MAX = 5000;
const REASON_LENGTH_MAX = 1000;

export interface CopyOptions {
  readonly patterns: readonly string[];
  /** Ends once the records that the source had at the start are copied. */
  readonly isOnce: boolean;
  /** The switch that owns the topics. It copies the groups' offsets and compares the records itself. */
  readonly migration?: string;
  readonly signal?: AbortSignal;
  readonly onProgress?: (topics: readonly TopicProgress[], bytes: number) => void;
}

export interface TopicProgress {
  readonly topic: string;
  /** A topic is `waiting` while one of its partitions is being resumed or cannot be reached. */
  readonly state: 'copying' | 'waiting' | 'switched' | 'stopped';
  /** The offsets that remain; null if that is unknown. */
  readonly lag: number | null;
  readonly problem?: string;
}

/** Work that is repeated, and never overlaps with itself. */
class Job {
  isBusy = false;
  dueMs = 0;
  failure: { readonly sinceMs: number; isReported: boolean } | undefined;
}

/** A topic's job is its refresh. */
class TopicJob extends Job {
  readonly name: string;
  readonly partitions: PartitionJob[] = [];
  /** The topic of this name on Varve, once there is one. */
  found: TopicSummary | undefined;
  /** Whether this command has created the copy. */
  isNew = false;
  copy: TopicCopy | undefined;
  outcome: Pick<TopicProgress, 'state' | 'problem'> | undefined;

  constructor(name: string) {
    super();
    this.name = name;
  }
}

type PartitionJob = Job & { readonly topic: TopicJob; readonly copy: PartitionCopy };

export class Copier {
  readonly #clusters: Clusters;
  readonly #options: CopyOptions;
  readonly #migration: string;
  readonly #groups: GroupCopier;
  readonly #topics = new Map<string, TopicJob>();
  /** The partitions, with those that were served last at the end. */
  readonly #queue = new Set<PartitionJob>();
  readonly #jobs = { refresh: new Job(), groups: new Job(), comparison: new Job() };
  /** The brokers with a fetch under way. One that is frozen thus holds up a single round. */
  readonly #fetching = new Set<number>();
  /** The reasons of stops that are being stored. */
  readonly #storing = new Set<Promise<unknown>>();
  #rounds = 0;
  #resuming = 0;
  #bytes = 0;
  #fatal: unknown;
  #hasEnded = false;
  #wake: (() => void) | undefined;

  constructor(clusters: Clusters, options: CopyOptions) {
    this.#clusters = clusters;
    this.#options = options;
    this.#migration = options.migration ?? COPYING;
    this.#groups = new GroupCopier(clusters, COPYING);
  }

  /** Ends at the signal, or when no topic is left to copy. */
  async run(): Promise<TopicProgress[]> {
    const { environment } = this.#clusters.target;
    const { signal, isOnce, onProgress } = this.#options;
    try {
      for (let shownMs = 0; !signal?.aborted && !this.#isDone; ) {
        if (this.#fatal !== undefined) throw this.#fatal;
        this.#dispatch();
        const timer = environment.after(TICK_MS, () => this.#wake?.());
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
        environment.cancel(timer);
        if (this.#now - shownMs < IDLE_MS) continue;
        shownMs = this.#now;
        onProgress?.(this.#progress, this.#bytes);
      }
    } finally {
      this.#hasEnded = true;
    }
    const progress = this.#progress;
    await Promise.all(this.#storing);
    if (isOnce && !signal?.aborted && this.#migration === COPYING) {
      for (const { copy } of this.#topics.values()) await copy?.forgetStop().catch(expected);
      await patiently(() => this.#copyGroups());
    }
    return progress;
  }

  get #now(): number {
    return this.#clusters.target.environment.monotonic();
  }

  get #isDone(): boolean {
    const isCopied = ({ copy, failure }: TopicJob): boolean =>
      failure === undefined && copy?.hasReachedGoal === true && !(copy.isSuspect && this.#migration === COPYING);
    const topics = [...this.#topics.values()];
    return (
      topics.length > 0 &&
      topics.every((each) => each.outcome !== undefined || (this.#options.isOnce && isCopied(each)))
    );
  }

  get #progress(): TopicProgress[] {
    return Array.from(this.#topics.values(), (job): TopicProgress => {
      const { name: topic, outcome, partitions } = job;
      if (outcome !== undefined) return { topic, lag: null, ...outcome };
      const isKnown = partitions.length > 0 && partitions.every(({ copy }) => copy.position !== undefined);
      if (!isKnown || job.failure || this.#jobs.refresh.failure) return { topic, state: 'waiting', lag: null };
      return { topic, state: 'copying', lag: partitions.reduce((sum, { copy }) => sum + copy.lag, 0) };
    });
  }

  #dispatch(): void {
    const now = this.#now;
    const isDue = ({ isBusy, dueMs }: Job): boolean => !isBusy && dueMs <= now;
    const { refresh, groups, comparison } = this.#jobs;
    if (isDue(refresh)) this.#repeat(refresh, () => this.#refresh());
    if (isDue(groups) && !this.#options.isOnce && this.#queue.size > 0) this.#repeat(groups, () => this.#copyGroups());
    if (isDue(comparison) && this.#migration === COPYING) {
      const topic = [...this.#topics.values()].find(({ copy }) => copy?.isSuspect && copy.hasReachedGoal);
      if (topic !== undefined) void this.#attempt(comparison, topic, () => topic.copy!.examine());
    }
    const due = [...this.#queue].filter((job) => isDue(job) && !(this.#options.isOnce && job.copy.hasReachedGoal));
    for (const [leader, jobs] of groupedBy(due, ({ copy }) => copy.position?.partition.leader)) {
      if (leader === undefined) {
        for (const job of jobs)
          if (this.#resuming < (job.topic.isNew && !job.copy.end ? PARALLEL_STARTS : PARALLEL_REQUESTS))
            void this.#resume(job);
      } else if (this.#rounds < ROUNDS_MAX && !this.#fetching.has(leader)) {
        void this.#round(leader, jobs.slice(0, PARTITIONS_PER_REQUEST));
      }
    }
  }

  /** The pause grows with the work, so that a large cluster is not asked all the time. */
  #repeat(job: Job, work: () => Promise<void>): void {
    const beganMs = this.#now;
    void this.#attempt(job, undefined, async () => {
      await work();
      job.dueMs = this.#now + Math.min(5 * REFRESH_MS, Math.max(REFRESH_MS, 4 * (this.#now - beganMs)));
    });
  }

  /** Never rejects. */
  async #attempt(job: Job | PartitionJob, topic: TopicJob | undefined, work: () => Promise<void>): Promise<void> {
    job.isBusy = true;
    try {
      await work();
      if (!('topic' in job)) job.failure = undefined;
    } catch (error) {
      if (error instanceof VarveError && error.code !== 'INVARIANT_BROKEN') this.#failed(job, topic, error);
      else this.#fatal ??= error;
    }
    job.isBusy = false;
  }

  #failed(job: Job | PartitionJob, topic: TopicJob | undefined, error: VarveError): void {
    if (this.#hasEnded || topic?.outcome !== undefined || ('topic' in job && !this.#queue.has(job))) return;
    const { isOnce } = this.#options;
    if ('topic' in job) job.copy.interrupt();
    const problem = 'topic' in job ? `partition ${job.copy.index}: ${error.message}` : error.message;
    job.failure ??= { sinceMs: this.#now, isReported: false };
    const failingMs = this.#now - job.failure.sinceMs;
    job.dueMs = this.#now + Math.min(WARN_AFTER_MS, RETRY_MS + failingMs / 4);
    const isFinal = !mayPass(error) || (isOnce && failingMs > PATIENCE_MS);
    if (isFinal && topic !== undefined) {
      this.#stop(topic, problem);
    } else if (isFinal && isOnce) {
      this.#fatal ??= error;
    } else if (failingMs > WARN_AFTER_MS && !job.failure.isReported) {
      job.failure.isReported = true;
      this.#clusters.warn(`${topic === undefined ? '' : `${topic.name}: `}still trying: ${error.message}`);
    }
  }

  /** The reason is kept with the copy, since a forced switch may come months later, from another machine. */
  #stop(topic: TopicJob, problem: string): void {
    const { target, warn } = this.#clusters;
    this.#release(topic);
    topic.outcome = { state: 'stopped', problem };
    if (!this.#options.isOnce) warn(`${topic.name}: stopped: ${problem}`);
    if (topic.found?.properties[MIGRATION] !== this.#migration) return;
    const reason = problem.replace(`. ${COPY_AGAIN}`, '').slice(0, REASON_LENGTH_MAX);
    const stored: Promise<unknown> = alterCopy(target, topic.found, { properties: { [STOPPED]: reason } })
      .catch(expected)
      .finally(() => this.#storing.delete(stored));
    this.#storing.add(stored);
  }

  /** A new job takes the topic's place, so that whatever still fails in the old one is ignored. */
  #startAgain(topic: TopicJob): void {
    this.#release(topic);
    topic.outcome = { state: 'stopped' };
    this.#topics.set(topic.name, new TopicJob(topic.name));
    this.#clusters.warn(`${topic.name}: it was deleted on Varve, and is copied again`);
  }

  #release(topic: TopicJob): void {
    for (const job of topic.partitions.splice(0)) this.#queue.delete(job);
    topic.copy = undefined;
    topic.isNew = false;
  }

  async #refresh(): Promise<void> {
    const { source, target } = this.#clusters;
    const { patterns } = this.#options;
    const copies = await targetTopics(target);
    for (const topic of this.#topics.values()) {
      const copy = copies.get(topic.name);
      if (topic.found === undefined || topic.outcome?.state === 'switched') continue;
      if (copy?.topicId !== topic.found.topicId) {
        if (!this.#options.isOnce) this.#startAgain(topic);
      } else if (isSwitched(copy)) {
        // This needs no answer from the source, which is gone after a forced switch.
        this.#switched(topic);
      }
    }
    const originals = await source.topics(hasPrefixes(patterns) ? null : patterns);
    for (const name of chosen([...originals.values(), ...this.#topics.values()], patterns))
      if (!this.#topics.has(name)) this.#topics.set(name, new TopicJob(name));
    const active = [...this.#topics.values()].filter(({ outcome }) => outcome === undefined);
    const configs = await source.configs(active.map(({ name }) => name));
    await inParallel(active, PARALLEL_REQUESTS, async (topic) => {
      const { name } = topic;
      if (!this.#hasEnded)
        await this.#attempt(topic, topic, () =>
          this.#refreshTopic(topic, originals.get(name), copies.get(name), configs.get(name)!),
        );
    });
  }

  #switched(topic: TopicJob): void {
    this.#release(topic);
    topic.outcome = { state: 'switched' };
  }

  async #refreshTopic(
    topic: TopicJob,
    original: SourceTopic | undefined,
    existing: TopicSummary | undefined,
    given: SourceConfigs | VarveError,
  ): Promise<void> {
    if (original === undefined && topic.copy && this.#now - (topic.failure?.sinceMs ?? this.#now) < MISSING_MS_MAX)
      throw new VarveError('UNKNOWN_TOPIC', 'the source does not list it');
    if (
      topic.found === undefined ? !existing && this.#migration !== COPYING : topic.found.topicId !== existing?.topicId
    )
      throw new Stop('its copy was deleted');
    if (existing !== undefined && !isSwitched(existing)) topic.found = existing;
    requireCopyable(original, existing);
    const configs = copiedConfigs(given);
    const copy = existing ?? (await createCopy(this.#clusters, original, configs));
    requireCopy(copy, original);
    topic.found = copy;
    topic.isNew ||= existing === undefined;
    if (isSwitched(copy)) return this.#switched(topic);
    if (copy.properties[MIGRATION] !== this.#migration) {
      this.#release(topic);
      const why = 'a switch has taken it over. If that was interrupted, repeat it';
      throw this.#options.isOnce ? new Stop(why) : new VarveError('CHANGE_FAILED', why);
    }
    if (topic.outcome !== undefined) return;
    for (const note of configs.notes)
      if (!topic.copy?.configs.notes.includes(note)) this.#clusters.warn(`${topic.name}: ${note}`);
    topic.copy ??= new TopicCopy(this.#clusters, original, copy, configs);
    await topic.copy.update(original, copy, configs);
    await topic.copy?.forgetStop();
    for (const partition of topic.copy?.partitions.slice(topic.partitions.length) ?? []) {
      const job = Object.assign(new Job(), { topic, copy: partition });
      topic.partitions.push(job);
      this.#queue.add(job);
    }
  }

  async #resume(job: PartitionJob): Promise<void> {
    this.#resuming++;
    this.#moveToEnd(job);
    await this.#attempt(job, job.topic, () => job.copy.resume());
    if (--this.#resuming <= PARALLEL_REQUESTS / 2) this.#wake?.();
  }

  async #round(leader: number, jobs: readonly PartitionJob[]): Promise<void> {
    const { source, target } = this.#clusters;
    this.#rounds++;
    this.#fetching.add(leader);
    for (const job of jobs) job.isBusy = true;
    const behind = jobs.filter(({ copy }) => copy.lag > 0).length;
    // A long poll would hold up the other requests on the connection.
    const options = {
      partitionMaxBytes: (behind > 2 ? 1 : 4) * PARTITION_BYTES,
      ...(behind === 0 && { maxWaitMs: 0 }),
    };
    const fetchedAtMs = target.environment.now();
    const answers = await source
      .fetch(
        jobs.map(({ copy }) => copy.position!),
        options,
      )
      .catch((error: Error) => jobs.map(() => error));
    this.#fetching.delete(leader);
    const hasRecords = (i: number): boolean => !(answers[i] instanceof Error) && Boolean(answers[i]?.batches.length);
    const isFull = jobs.some((_, i) => hasRecords(i));
    const served = [...jobs.entries()].filter(([i, job]) => {
      // A partition that did not fit into the response keeps its place at the front.
      job.isBusy = !isFull || job.copy.lag === 0 || hasRecords(i) || answers[i] instanceof Error;
      return job.isBusy;
    });
    this.#wake?.();
    await inParallel(served, PARALLEL_APPENDS, ([i, job]) =>
      this.#attempt(job, job.topic, () => this.#store(job, answers[i], fetchedAtMs)),
    );
    this.#rounds--;
    this.#wake?.();
  }

  async #store(job: PartitionJob, answer: Fetched | Error | undefined, fetchedAtMs: number): Promise<void> {
    if (this.#hasEnded || !this.#queue.has(job)) return;
    this.#moveToEnd(job);
    if (answer instanceof Error) throw expected(answer);
    const wasBehind = job.copy.lag > 0;
    const bytes = answer === undefined ? 0 : await job.copy.store(answer, fetchedAtMs);
    if (answer !== undefined && bytes === 0 && wasBehind && job.copy.lag > 0)
      throw noRecordsAt(job.copy.position!.offset);
    this.#bytes += bytes;
    job.failure = undefined;
    // Idle partitions become due together, so that they share a fetch.
    job.dueMs = answer !== undefined && job.copy.lag > 0 ? 0 : (Math.floor(this.#now / IDLE_MS) + 1) * IDLE_MS;
  }

  #moveToEnd(job: PartitionJob): void {
    if (this.#queue.delete(job)) this.#queue.add(job);
  }

  /** No offset is committed beyond the copy's end, where it would skip new records after a forced switch. */
  async #copyGroups(): Promise<void> {
    const endOf = ({ topic, partition }: GroupOffset): number | undefined =>
      this.#topics.get(topic)?.copy?.partitions[partition]?.end;
    if (this.#queue.size > 0) await this.#groups.copy(await sourceGroups(this.#clusters.source), endOf);
  }
}
