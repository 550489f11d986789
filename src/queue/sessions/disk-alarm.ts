/**
 * Tracks the free disk space of the queue shards. Each node measures its own disk, and reports to the others while it
 * is not 'ample'. A shard's level is that of the majority that must store its commands, so one full disk among three
 * blocks nobody. Publishers also wait for the node's memory alarm, so `reason` and its watchers cover both.
 */
import type { AbortOptions, Channel, DiskLevel, Node } from '../../main.js';
import { check, FUNCTION } from '../../errors/arguments.js';
import { type Lifetime, Signal } from '../contract/waiting.js';
import { SHARD_TOPIC } from './shard-reader.js';

export const TOPOLOGY_TOPIC = '__queue_topology';
export const QUEUE_TOPICS: readonly string[] = [SHARD_TOPIC, TOPOLOGY_TOPIC];
const LEVELS: readonly DiskLevel[] = ['ample', 'low', 'short', 'tight', 'full'];
const POLL_MS = 200;
/** A node's disk report expires unless it is repeated within this time. */
const REPORT_MS = 3000;

export class DiskAlarm {
  diskReason: string | undefined;
  readonly #node: Node;
  readonly #lifetime: Lifetime;
  readonly #onError: (error: Error) => void;
  readonly #channel: Channel<DiskLevel, void>;
  readonly #reports = new Map<number, { readonly rank: number; readonly until: number }>();
  /** The nodes that have yet to answer this node's last disk report. */
  readonly #telling = new Set<number>();
  readonly #watchers = new Set<(reason: string | undefined) => void>();
  readonly #cleared = new Signal();
  readonly #measured = new Signal();
  /** Each shard's disk level, and the highest of them, as indexes into `LEVELS`. */
  #ranks: readonly number[] = [];
  #worst = 0;
  /** What this node's disk lacks. Other nodes report only their level. */
  #shortfall: string | undefined;
  #wasBlocked: boolean;

  constructor(node: Node, lifetime: Lifetime, onError: (error: Error) => void) {
    this.#node = node;
    this.#lifetime = lifetime;
    this.#onError = onError;
    this.#channel = node.channel('queue-disk');
    this.#channel.serve((level, from) => this.#note(from, level));
    this.#wasBlocked = this.reason !== undefined;
    node.memory.watch(() => this.#announce());
    void this.#measure();
  }

  /** Why publishers are blocked; undefined if they are not. */
  get reason(): string | undefined {
    return this.diskReason ?? this.#node.memory.alarm;
  }

  /** Whether the given shard (by default, any shard) is at this disk level or a worse one. */
  reaches(level: DiskLevel, shard?: number): boolean {
    const rank = shard === undefined ? this.#worst : (this.#ranks[shard] ?? 0);
    return rank > 0 && rank >= LEVELS.indexOf(level);
  }

  watch(onChange: (reason: string | undefined) => void): () => void {
    check('onChange', onChange, FUNCTION);
    const watcher = (reason: string | undefined): void => onChange(reason);
    this.#watchers.add(watcher);
    return () => void this.#watchers.delete(watcher);
  }

  whenClear(options?: AbortOptions): Promise<void> {
    return this.#lifetime.until(() => this.reason === undefined, REPORT_MS, this.#cleared, options);
  }

  /** Resolves after the next disk measurement, so that a writer cannot outrun the measurements. */
  whenMeasured(): Promise<void> {
    return this.#lifetime.wait(REPORT_MS, this.#measured);
  }

  async #measure(): Promise<void> {
    for (let last: DiskLevel = 'ample'; !this.#lifetime.isClosed; await this.#lifetime.wait(POLL_MS)) {
      // Errors are ignored here, since the node reports disk failures itself.
      const room = await this.#node.keepHeadroom(QUEUE_TOPICS).catch(() => undefined);
      const level: DiskLevel = room?.level ?? last;
      this.#shortfall = room?.shortfall;
      if (this.#lifetime.isClosed) return;
      this.#note(this.#node.options.nodeId, level);
      if (level !== 'ample' || last !== 'ample') this.#tell(level);
      last = level;
      this.#measured.fire();
    }
  }

  #tell(level: DiskLevel): void {
    for (const { id, isUp } of this.#node.cluster.view.nodes) {
      if (!isUp || id === this.#node.options.nodeId || this.#telling.has(id)) continue;
      const done = (): void => void this.#telling.delete(id);
      this.#telling.add(id);
      this.#channel.request(id, level).then(done, done);
    }
  }

  #note(node: number, level: DiskLevel): void {
    const now = this.#lifetime.environment.monotonic();
    this.#reports.set(node, { rank: LEVELS.indexOf(level), until: now + REPORT_MS });
    for (const [id, { rank, until }] of this.#reports) if (rank <= 0 || until <= now) this.#reports.delete(id);
    if (this.#reports.size === 0 && this.#worst === 0) return;
    const partitions = this.#node.cluster.view.topic(SHARD_TOPIC)?.partitions ?? [];
    this.#ranks = partitions.map(({ replicas }) => this.#rankOf(replicas));
    this.#worst = Math.max(0, ...this.#ranks);
    const nodes = [...this.#reports.keys()].sort((a, b) => a - b);
    const disks = nodes.length === 1 ? `the disk of node ${nodes[0]} is` : `the disks of nodes ${nodes.join(', ')} are`;
    const here = this.#shortfall === undefined ? '' : ` (on node ${this.#node.options.nodeId}, ${this.#shortfall})`;
    this.diskReason =
      this.#worst === 0 ? undefined : `${disks} nearly full: consume or purge queues, or free other space${here}`;
    this.#announce();
  }

  /** A shard's disk level: the worst within the majority of its replicas that has the most free space. Nodes that are down are left out. */
  #rankOf(replicas: readonly number[]): number {
    const { nodes } = this.#node.cluster.view;
    const up = replicas.filter((id) => nodes.some((node) => node.id === id && node.isUp));
    const ranks = up.map((id) => this.#reports.get(id)?.rank ?? 0).sort((a, b) => a - b);
    return ranks[replicas.length >> 1] ?? ranks.at(-1) ?? 0;
  }

  #announce(): void {
    if (this.#wasBlocked === (this.reason !== undefined)) return;
    this.#wasBlocked = !this.#wasBlocked;
    if (this.reason === undefined) this.#cleared.fire();
    for (const watcher of this.#watchers) {
      try {
        watcher(this.reason);
      } catch (error) {
        this.#onError(error as Error);
      }
    }
  }
}
