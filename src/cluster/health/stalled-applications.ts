/**
 * Notices consumer groups that lag and do not advance, and queues whose oldest message keeps ageing, or that nobody consumes
 * (idle-queues.ts). A node watches the groups and queues that it leads, so a new leader counts from the start. It counts samples, not time,
 * so a pause of the process proves nothing.
 */
import type { Environment, Timer } from '../../system/environment.js';
import type { Metric } from '../../diagnostics/metric.js';
import { Pacer } from '../../concurrency/scheduler.js';
import type { DiskSpace } from '../../controller/balance/room.js';
import {
  type AskNode,
  type LeaderActivity,
  listActivity,
  type QueueActivity,
  type QueueFigures,
  queueFigures,
} from '../activity.js';
import { type Finding, found } from '../finding.js';
import type { LedGroup } from '../group-store.js';
import type { Cluster } from '../partition/cluster.js';
import { lagOf } from '../partition/lag.js';
import type { MemoryUsage } from '../status.js';
import { idleQueueFindings } from './idle-queues.js';

const SAMPLE_MS = 30_000;
const STALLED_MS = 5 * 60_000;
/** The limits on lagging offsets that are watched, on reads in one sample, and on the findings and series of each kind. */
const MAX = { offsets: 100_000, reads: 1000, findings: 10, series: 1000 };

export interface StalledApplicationsParts {
  readonly environment: Environment;
  readonly cluster: Cluster;
  readonly ask: AskNode;
  groups(): Iterable<LedGroup>;
  queues(): Promise<readonly QueueActivity[]>;
  memory(): MemoryUsage;
  /** Null if the free space is unknown. */
  disk(): Promise<DiskSpace | null>;
}

interface Stall<Label extends string> {
  readonly labels: Readonly<Record<Label, string>>;
  readonly ms: number;
}

type GroupStall = Stall<'group' | 'protocol' | 'topic'>;

/** A committed offset below its partition's end. */
interface Lagging {
  readonly offset: number;
  /** For how long records are known to have waited at this offset; 0 until a read has found some. */
  ms: number;
  /** The end at which a read found only control batches, which no consumer commits past. */
  emptyUntil?: number;
}

export class StalledApplications {
  readonly #parts: StalledApplicationsParts;
  readonly #pacer: Pacer;
  #timer: Timer | undefined;
  #offsets = new Map<string, Lagging>();
  /** By queue id: the age of its oldest message, for how long that has grown, its size, and its oldest delivery. */
  #ages = new Map<number, { ageMs: number; ms: number; depth: number; held: number | null }>();
  #groups: GroupStall[] = [];
  #queues: Stall<'queue'>[] = [];
  #idle: Finding[] = [];
  #failure = '';

  constructor(parts: StalledApplicationsParts) {
    this.#parts = parts;
    this.#pacer = new Pacer(parts.environment);
    parts.cluster.closing.addEventListener('abort', () => parts.environment.cancel(this.#timer));
    this.#schedule();
  }

  get findings(): Finding[] {
    const minutes = (ms: number): number => Math.floor(ms / 60_000);
    return [
      ...this.#groups
        .slice(0, MAX.findings)
        .flatMap(({ labels: { group, topic }, ms }) =>
          found('group-stalled', [group], { detail: `${topic} for ${minutes(ms)} minutes` }),
        ),
      ...this.#queues
        .slice(0, MAX.findings)
        .flatMap(({ labels, ms }) => found('queue-stalled', [labels.queue], { detail: minutes(ms) })),
      ...this.#idle,
      ...found('other', this.#failure !== '', { severity: 'notice', detail: this.#failure }),
    ];
  }

  metrics(): Metric[] {
    return [
      {
        name: 'varve_group_stalled_seconds',
        type: 'gauge',
        help: 'How long a consumer group has lagged in a partition of the topic without advancing there; omitted below 5 minutes',
        samples: this.#groups.map(({ labels, ms }) => [ms / 1000, labels]),
      },
      {
        name: 'varve_queue_stalled_seconds',
        type: 'gauge',
        help: 'How long the oldest ready or unacknowledged message of a queue with consumers has kept ageing; omitted below 5 minutes',
        samples: this.#queues.map(({ labels, ms }) => [ms / 1000, labels]),
      },
    ];
  }

  #schedule(): void {
    if (this.#parts.cluster.closing.aborted) return;
    this.#timer = this.#parts.environment.after(SAMPLE_MS, () => void this.#sample());
    this.#timer.unref();
  }

  async #sample(): Promise<void> {
    try {
      const queues = await this.#pacer.map(await this.#parts.queues(), queueFigures);
      this.#queues = longest(await this.#sampleQueues(queues));
      this.#idle = await this.#sampleIdle(queues);
      this.#groups = longest(await this.#sampleGroups());
      this.#failure = '';
    } catch (error) {
      // The groups and queues come from brokers, whose mistakes must not stop the node.
      this.#groups = [];
      this.#queues = [];
      this.#idle = [];
      this.#failure = `it is unknown whether groups or queues are stalled: ${String(error)}`;
    }
    this.#schedule();
  }

  async #sampleIdle(queues: readonly QueueFigures[]): Promise<Finding[]> {
    const idle = queues.filter(({ gauges }) => gauges.consumers === 0);
    return idle.length === 0 ? [] : idleQueueFindings(idle, this.#parts.memory(), await this.#parts.disk());
  }

  async #sampleQueues(queues: readonly QueueFigures[]): Promise<Stall<'queue'>[]> {
    const before = this.#ages;
    const now = this.#parts.environment.now();
    const stalls: Stall<'queue'>[] = [];
    this.#ages = new Map();
    await this.#pacer.each(queues, ({ id, name, gauges, oldestHold }) => {
      const [held = null, heldStoredAt] = oldestHold ?? [];
      const oldestAt = Math.min(gauges.oldestAt ?? now, heldStoredAt ?? now);
      const [ageMs, depth] = [now - oldestAt, gauges.ready + gauges.unacknowledged];
      // Dead letters and the messages of offline subscribers age by design.
      if (ageMs <= 0 || gauges.consumers + gauges.unacknowledged === 0) return;
      const last = before.get(id);
      // The messages of one burst also age while they are worked off, but then the queue shrinks and its oldest delivery changes.
      const isShrinking = depth < (last?.depth ?? 0) && (held === null || held !== last?.held);
      const ms = last !== undefined && ageMs > last.ageMs && !isShrinking ? last.ms + SAMPLE_MS : 0;
      this.#ages.set(id, { ageMs, ms, depth, held });
      if (Math.min(ms, ageMs) >= STALLED_MS) stalls.push({ labels: { queue: name }, ms });
    });
    return stalls;
  }

  async #sampleGroups(): Promise<GroupStall[]> {
    const [{ groups, cluster }, before] = [this.#parts, this.#offsets];
    const stalls: GroupStall[] = [];
    let leaders: Map<string, LeaderActivity[]> | undefined;
    let reads = 0;
    this.#offsets = new Map();
    for (const [protocol, group, offsets] of groups()) {
      leaders ??= await this.#leadersByTopic();
      const committed = new Map(offsets.map(({ topic, partition, offset }) => [`${topic} ${partition}`, offset]));
      for (const topic of new Set(offsets.map((each) => each.topic))) {
        const partitions = leaders.get(topic) ?? [];
        await this.#pacer.pace(1 + partitions.length);
        let ms = 0;
        for (const [, partition, start, end] of partitions) {
          const [key, offset] = [
            `${protocol} ${topic} ${partition} ${group}`,
            committed.get(`${topic} ${partition}`) ?? 0,
          ];
          if (Math.max(start, offset) >= end || this.#offsets.has(key) || this.#offsets.size >= MAX.offsets) continue;
          const last = before.get(key);
          this.#offsets.set(key, last?.offset === offset ? last : { offset, ms: 0 });
          if (last?.offset !== offset) continue;
          if (last.ms > 0) last.ms += SAMPLE_MS;
          else if (last.emptyUntil !== end && reads++ < MAX.reads) {
            const lag = await lagOf(cluster, topic, partition, offset);
            if (lag === 0) last.emptyUntil = end;
            else if (lag !== undefined) last.ms = SAMPLE_MS;
          }
          ms = Math.max(ms, last.ms);
        }
        if (ms >= STALLED_MS) stalls.push({ labels: { group, protocol, topic }, ms });
      }
    }
    return stalls;
  }

  /** One request to each node, which wakes no partition. Those without a leader are left out, since their consumers are not at fault. */
  async #leadersByTopic(): Promise<Map<string, LeaderActivity[]>> {
    const { cluster, ask } = this.#parts;
    const up = cluster.view.nodes.filter(({ isUp }) => isUp);
    const lists = await Promise.all(
      up.map(({ id }) => listActivity<LeaderActivity>(ask, id, 'leaders').catch(() => [])),
    );
    const byTopic = new Map<string, LeaderActivity[]>();
    for (const leader of lists.flat()) {
      if (!byTopic.has(leader[0])) byTopic.set(leader[0], []);
      byTopic.get(leader[0])!.push(leader);
    }
    return byTopic;
  }
}

function longest<Each extends { readonly ms: number }>(stalls: Each[]): Each[] {
  return stalls.sort((a, b) => b.ms - a.ms).slice(0, MAX.series);
}
