/** Measures the process's memory, CPU time, event-loop delay and utilization, and garbage collection pauses. */
import { cpus, loadavg } from 'node:os';
import {
  constants,
  type IntervalHistogram,
  monitorEventLoopDelay,
  type PerformanceEntry,
  PerformanceObserver,
  performance,
} from 'node:perf_hooks';
import { systemEnvironment, type Timer } from '../../system/environment.js';
import { defaultMemoryLimitBytes } from '../../system/memory-limit.js';
import type { NodeStatus } from '../status.js';
import { HeapGauge } from './heap-gauge.js';

/** How often the event-loop delay is sampled. Each sample wakes a process that may be idle. */
export const PROBE_MS = 50;
/** The event loop's utilization covers the last full period and the current one, so it does not depend on who asked before. */
const UTILIZATION_PERIOD_MS = 10_000;

export type LoadFigures = Pick<
  NodeStatus,
  'pid' | 'memory' | 'cpu' | 'eventLoopDelay' | 'eventLoopUtilization' | 'garbageCollection'
>;

/** The load monitors of all nodes that run on this heap. */
const running = new Set<ProcessLoad>();

export class ProcessLoad {
  readonly heap = new HeapGauge();
  readonly #memoryLimitBytes = defaultMemoryLimitBytes();
  readonly #loopDelay: IntervalHistogram = monitorEventLoopDelay({ resolution: PROBE_MS });
  readonly #collections = new PerformanceObserver((list) => this.#count(list.getEntries()));
  #hostShareBytes = Number.POSITIVE_INFINITY;
  #cores: number | undefined;
  #collectionCount = 0;
  #collectionMs = 0;
  #periodStart = performance.eventLoopUtilization();
  #lastPeriodStart = this.#periodStart;
  #periods: Timer | undefined;

  /** This node's part of the process's default memory limit, and of its host's memory. */
  get memoryShareBytes(): number {
    return Math.min(this.#hostShareBytes, Math.floor(this.#memoryLimitBytes / Math.max(1, running.size)));
  }

  /** @param nodes the number of nodes on this machine, including this one */
  shareHost(nodes: number): void {
    this.#hostShareBytes = defaultMemoryLimitBytes(nodes);
  }

  /** Both figures are those of the whole machine, even in a container. */
  host(): { readonly cores: number; readonly loadAverage: number } {
    this.#cores ??= cpus().length;
    return { cores: this.#cores, loadAverage: loadavg()[0]! };
  }

  start(): void {
    running.add(this);
    this.#loopDelay.enable();
    this.#collections.observe({ entryTypes: ['gc'] });
    this.#periods = systemEnvironment.every(UTILIZATION_PERIOD_MS, () => {
      this.#lastPeriodStart = this.#periodStart;
      this.#periodStart = performance.eventLoopUtilization();
    });
    this.#periods.unref();
  }

  stop(): void {
    running.delete(this);
    this.#loopDelay.disable();
    this.#collections.disconnect();
    systemEnvironment.cancel(this.#periods);
  }

  /** Returns the process's resource usage. The event-loop delay covers the time since the last call. */
  take(): LoadFigures {
    const { heapUsed, external, rss } = process.memoryUsage();
    const { user, system } = process.cpuUsage();
    const delay = this.#loopDelay;
    const eventLoopDelay = {
      meanMs: lateness(delay.mean),
      p99Ms: lateness(delay.percentile(99)),
      maxMs: lateness(delay.max),
    };
    delay.reset();
    this.#count(this.#collections.takeRecords());
    return {
      pid: process.pid,
      memory: { rss, heapUsed, external },
      cpu: { userMs: user / 1000, systemMs: system / 1000 },
      eventLoopDelay,
      eventLoopUtilization: performance.eventLoopUtilization(this.#lastPeriodStart).utilization,
      garbageCollection: { count: this.#collectionCount, totalMs: this.#collectionMs },
    };
  }

  #count(collections: readonly PerformanceEntry[]): void {
    this.#collectionCount += collections.length;
    for (const { duration } of collections) this.#collectionMs += duration;
    const isFull = (entry: PerformanceEntry): boolean =>
      Object(entry).detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR;
    if (collections.some(isFull)) this.heap.collected();
  }
}

/**
 * Converts a probe interval to the event-loop delay in milliseconds. The histogram holds the time between two probes, including the
 * period. NaN if there is no sample yet.
 */
export function lateness(nanoseconds: number): number {
  return Number.isFinite(nanoseconds) ? Math.max(0, nanoseconds / 1e6 - PROBE_MS) : 0;
}
