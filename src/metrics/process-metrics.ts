/** Process resource usage and event-loop lag, under the metric names that Node.js dashboards expect. */
import { monitorEventLoopDelay, performance } from 'node:perf_hooks';
import { lateness, PROBE_MS } from '../cluster/node/process-load.js';
import type { Metric } from './exposition.js';

export class ProcessMetrics {
  readonly #startedAt = Date.now() / 1000 - process.uptime();
  readonly #delay = monitorEventLoopDelay({ resolution: PROBE_MS });

  constructor() {
    this.#delay.enable();
  }

  /** Collects the process's metrics. The event loop's delay covers the time since the last call. */
  take(): Metric[] {
    const { heapUsed, heapTotal, external, rss } = process.memoryUsage();
    const { user, system } = process.cpuUsage();
    const metrics: Metric[] = [
      counter('process_cpu_seconds_total', 'CPU time, user and system', (user + system) / 1e6),
      gauge('process_start_time_seconds', 'Start time of the process, since the Unix epoch', this.#startedAt),
      gauge('process_resident_memory_bytes', 'Resident memory', rss),
      gauge('nodejs_heap_size_used_bytes', 'JavaScript heap in use', heapUsed),
      gauge('nodejs_heap_size_total_bytes', 'JavaScript heap', heapTotal),
      gauge('nodejs_external_memory_bytes', 'Memory of buffers, mapped segments included', external),
      counter(
        'nodejs_eventloop_active_seconds_total',
        'Time in which the event loop was not idle. At a rate near 1, the node is saturated',
        performance.eventLoopUtilization().active / 1000,
      ),
      gauge('nodejs_eventloop_lag_mean_seconds', 'Event loop delay', lateness(this.#delay.mean) / 1000),
      gauge(
        'nodejs_eventloop_lag_p99_seconds',
        '99th percentile of the event loop delay',
        lateness(this.#delay.percentile(99)) / 1000,
      ),
      gauge('nodejs_eventloop_lag_max_seconds', 'Maximum event loop delay', lateness(this.#delay.max) / 1000),
    ];
    this.#delay.reset();
    return metrics;
  }

  close(): void {
    this.#delay.disable();
  }
}

function gauge(name: string, help: string, value: number): Metric {
  return { name, type: 'gauge', help, samples: [[value]] };
}

function counter(name: string, help: string, value: number): Metric {
  return { name, type: 'counter', help, samples: [[value]] };
}
