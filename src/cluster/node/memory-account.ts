/**
 * `node.memory`: the memory that stored state takes on this node, and the alarm that stops it from growing.
 *
 * Components estimate their own size. The heap also holds other nodes and the embedding program, so it counts only as a last resort,
 * while the node runs a state machine that nothing else bounds.
 *
 * Clients of any node fill every replica, so a node that nears its limit tells the others, and all raise the alarm. The alarm differs
 * between nodes and over time: read it before submitting a command, never while applying one.
 */
import { asError, callbackFailed, callSafely } from '../../diagnostics/callback-errors.js';
import { checkCallback, invalid } from '../../errors/arguments.js';
import type { Channel } from '../machine/channels.js';
import type { Metric } from '../../diagnostics/metric.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import type { Cluster } from '../partition/cluster.js';
import { ALARM, type MemoryUsage } from '../status.js';

export const MEMORY_CHANNEL = 'varve-memory';
const SAMPLE_MS = 100;
/** A peer's memory report expires after this long unless it is repeated, so that a frozen node cannot keep the alarm on. */
const REPORT_MS = 5000;
const HOLDERS_SHOWN = 3;

interface Report {
  readonly alarm: string;
  readonly isFull: boolean;
  readonly isHeapFull?: boolean;
}

interface MemoryAccountOptions {
  readonly nodeId: number;
  limitBytes(): number;
  /** As `HeapGauge.shortage`. */
  heapShortage?(now: number): string | undefined;
  event(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void;
}

/** The memory account of a node: docs/reference/broker-api.md. */
export class MemoryAccount {
  readonly #options: MemoryAccountOptions;
  readonly #holders = new Set<{ readonly name: string; readonly bytes: () => number }>();
  readonly #watchers = new Set<(alarm: string | undefined) => void>();
  /** The nodes near their limit, by id. May include this node. */
  readonly #reports = new Map<number, Report & { readonly at: number }>();
  /** The peers that have not yet acknowledged this node's last memory report. */
  readonly #telling = new Set<number>();
  #peers: { readonly cluster: Cluster; readonly channel: Channel<Report | undefined, void> } | undefined;
  /** The kinds of the running machines that nothing bounds, once for each replica. */
  readonly #unbounded: string[] = [];
  #worst: Report | undefined;
  #sampledAt = -Infinity;

  /** @internal */
  constructor(options: MemoryAccountOptions) {
    this.#options = options;
  }

  /** The option `memoryLimitBytes`, or its default. */
  get limitBytes(): number {
    return this.#options.limitBytes();
  }

  /**
   * Describes the memory alarm while any node of the cluster is near its limit: which node, and what holds its memory. Stored state must
   * then not grow.
   */
  get alarm(): string | undefined {
    return this.#worst?.alarm;
  }

  /** Whether a node has reached its memory limit despite the alarm. Even the operations that consumers need are then refused. */
  get isFull(): boolean {
    return this.#worst?.isFull === true;
  }

  /** The alarm of a node whose heap is nearly full. This node's own does not wait for the next sample. @internal */
  get heapAlarm(): string | undefined {
    return (this.#heapReport() ?? (this.#worst && [...this.#reports.values()].find(({ isHeapFull }) => isHeapFull)))
      ?.alarm;
  }

  /** Makes a nearly full heap raise the alarm. @returns a function that undoes this @internal */
  guardHeap(kind: string): () => void {
    this.#unbounded.push(kind);
    return () => void this.#unbounded.splice(this.#unbounded.indexOf(kind), 1);
  }

  /**
   * Registers a component's memory usage. `bytes` is called ten times a second, so it should read a counter. An
   * exception counts as 0, and the first is logged. Components with the same name are added up.
   * @returns a function that unregisters the component
   */
  track(name: string, bytes: () => number): () => void {
    if (typeof name !== 'string' || name === '') throw invalid('memory holder', name, 'a name');
    checkCallback('memory estimate', bytes);
    let hasFailed = false;
    const measure = (): number => {
      try {
        return bytes();
      } catch (thrown) {
        if (!hasFailed) this.#report('memory.track', asError(thrown));
        hasFailed = true;
        return 0;
      }
    };
    const holder = { name, bytes: measure };
    this.#holders.add(holder);
    return () => void this.#holders.delete(holder);
  }

  /** Calls back when the alarm begins or ends. @returns a function that ends the watch */
  watch(onChange: (alarm: string | undefined) => void): () => void {
    checkCallback('memory watcher', onChange);
    const watcher = (alarm: string | undefined): void =>
      callSafely(
        () => onChange(alarm),
        (error) => this.#report('memory.watch', error),
      );
    this.#watchers.add(watcher);
    return () => void this.#watchers.delete(watcher);
  }

  /** This node's current memory usage. */
  usage(): MemoryUsage {
    const byName = new Map<string, number>();
    for (const { name, bytes } of this.#holders) byName.set(name, (byName.get(name) ?? 0) + Math.ceil(bytes() || 0));
    const holders = Array.from(byName, ([name, bytes]) => ({ name, bytes })).sort((a, b) => b.bytes - a.bytes);
    return {
      usedBytes: holders.reduce((sum, { bytes }) => sum + bytes, 0),
      limitBytes: this.limitBytes,
      alarm: this.#reports.get(this.#options.nodeId)?.alarm ?? '',
      holders,
    };
  }

  /** @internal */
  connect(cluster: Cluster, channel: Channel<Report | undefined, void>): void {
    this.#peers = { cluster, channel };
    channel.serve((report, from) => this.#note(from, report));
  }

  /** @param now the monotonic time @internal */
  tick(now: number): void {
    if (now - this.#sampledAt < SAMPLE_MS) return;
    this.#sampledAt = now;
    const { nodeId } = this.#options;
    const usage = this.usage();
    const wasNear = this.#reports.has(nodeId);
    const isNear = usage.usedBytes >= usage.limitBytes * (wasNear ? ALARM.until : ALARM.from);
    const own = isNear ? reportOf(nodeId, usage) : undefined;
    const report = this.#heapReport(own?.isFull) ?? own;
    if (report !== undefined || wasNear) this.#tell(report);
    if (report !== undefined || this.#reports.size > 0) this.#note(nodeId, report);
  }

  /** @internal */
  metrics(): Metric[] {
    const { holders, limitBytes, alarm } = this.usage();
    return [
      {
        name: 'varve_memory_held_bytes',
        type: 'gauge',
        help: 'Estimated memory of stored state, by what holds it',
        samples: holders.map(({ name, bytes }) => [bytes, { holder: name }]),
      },
      {
        name: 'varve_memory_limit_bytes',
        type: 'gauge',
        help: 'Memory that stored state may take',
        samples: [[limitBytes]],
      },
      {
        name: 'varve_memory_alarm',
        type: 'gauge',
        help: '1 while this node is near its memory limit, which blocks queue publishers on all nodes',
        samples: [[alarm === '' ? 0 : 1]],
      },
    ];
  }

  #heapReport(isFull = false): Report | undefined {
    const { nodeId, heapShortage } = this.#options;
    const shortage = this.#unbounded.length > 0 ? heapShortage?.(this.#sampledAt) : undefined;
    if (shortage === undefined) return undefined;
    const kinds = [...new Set(this.#unbounded)].join('", "');
    const remedy = `raise --max-old-space-size, or give the state machine "${kinds}" memoryBytes() and grows, and shrink it`;
    return { alarm: `the heap of node ${nodeId} is nearly full (${shortage}): ${remedy}`, isFull, isHeapFull: true };
  }

  #tell(report: Report | undefined): void {
    const { cluster, channel } = this.#peers!;
    for (const { id, isUp } of cluster.view.nodes) {
      if (!isUp || id === this.#options.nodeId || (report !== undefined && this.#telling.has(id))) continue;
      const done = (): void => void this.#telling.delete(id);
      this.#telling.add(id);
      channel.request(id, report).then(done, done);
    }
  }

  #report(callback: string, error: Error): void {
    const { level, event, details } = callbackFailed(callback, error);
    this.#options.event(level, event, details);
  }

  #note(node: number, report: Report | undefined): void {
    if (report === undefined) this.#reports.delete(node);
    else this.#reports.set(node, { ...report, at: this.#sampledAt });
    for (const [id, { at }] of this.#reports) if (this.#sampledAt - at > REPORT_MS) this.#reports.delete(id);
    const wasRaised = this.#worst !== undefined;
    const reports = [...this.#reports.values()];
    this.#worst = reports.find(({ isFull }) => isFull) ?? reports[0];
    const { alarm } = this;
    if (wasRaised === (alarm !== undefined)) return;
    if (alarm === undefined) this.#options.event('info', 'memory-alarm-ended', {});
    else this.#options.event('warn', 'memory-alarm', { message: alarm });
    for (const watcher of this.#watchers) watcher(alarm);
  }
}

function reportOf(nodeId: number, { usedBytes, limitBytes, holders }: MemoryUsage): Report {
  const mib = (bytes: number): string => (bytes / 2 ** 20).toFixed(1);
  const largest = holders.slice(0, HOLDERS_SHOWN).filter(({ bytes }) => bytes >= usedBytes / 100);
  const held = largest.map(({ name, bytes }) => `${name} ${mib(bytes)}`).join(', ');
  return {
    alarm: `node ${nodeId} is low on memory (${mib(usedBytes)} of ${mib(limitBytes)} MiB: ${held}): consume, purge or delete what holds it`,
    isFull: usedBytes >= limitBytes,
  };
}
