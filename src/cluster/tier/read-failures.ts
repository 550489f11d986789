/** Reports the downloads that have failed a reader: in the log, in a metric, and as a problem of the node. */
import type { Environment } from '../../system/environment.js';
import type { VarveError } from '../../errors/errors.js';
import type { Metric, Sample } from '../../diagnostics/metric.js';
import { ObjectStoreError } from '../../objects/object-store.js';
import type { TierHost } from './tier-term.js';

/** How long a failure remains a problem if nobody reads its object again. */
const REMEMBERED_MS = 300_000;

export class ReadFailures {
  readonly #environment: Environment;
  readonly #event: TierHost['event'];
  readonly #counts = new Map<string, number>();
  #last = { key: '', message: '', until: Number.NEGATIVE_INFINITY };
  /** The failures since the last quiet period. */
  #streak = 0;

  constructor(environment: Environment, event: TierHost['event']) {
    this.#environment = environment;
    this.#event = event;
  }

  /** The latest failure, until its object has been read; empty if there is none. */
  get problem(): string {
    return this.#environment.monotonic() < this.#last.until ? this.#last.message : '';
  }

  note(key: string, error?: VarveError): void {
    if (error === undefined) {
      if (key === this.#last.key) this.#last.message = '';
      return;
    }
    const now = this.#environment.monotonic();
    const { code, message } = error;
    const cause = causeOf(error);
    if (now >= this.#last.until) this.#streak = 0;
    this.#last = { key, message, until: now + REMEMBERED_MS };
    this.#counts.set(cause, (this.#counts.get(cause) ?? 0) + 1);
    // Only failures 1, 2, 4 … are reported, since clients keep asking.
    if ((++this.#streak & (this.#streak - 1)) === 0)
      this.#event('warn', 'tier-failed', { key, code, message, failures: this.#streak });
  }

  metric(): Metric {
    return {
      name: 'varve_tier_read_failures_total',
      type: 'counter',
      help: 'Downloads that have failed a reader. The cause is an HTTP status, missing, corrupted or unavailable',
      samples: Array.from(this.#counts, ([cause, count]): Sample => [count, { cause }]),
    };
  }
}

function causeOf(error: VarveError): string {
  if (error.code === 'CORRUPT_LOG') return 'corrupted';
  return error instanceof ObjectStoreError && error.reason !== undefined ? `${error.reason}` : 'unavailable';
}
