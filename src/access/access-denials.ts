/**
 * Counts and logs the requests that the ACLs deny. Clients choose the resource names, so those appear only in the log, escaped and
 * truncated. Logging is rate-limited per client, so that one cannot hide another's denials.
 */
import type { Environment } from '../system/environment.js';
import { printable } from '../input/terminal-text.js';
import type { Denial } from './session-access.js';
import type { Metric, Sample } from '../diagnostics/metric.js';
import type { NodeEvent } from '../diagnostics/node-event.js';

const WINDOW_MS = 10_000;
const LINES_PER_CLIENT = 10;
const CLIENTS_PER_WINDOW = 100;
const NAME_LENGTH_MAX = 255;

export class AccessDenials {
  readonly #environment: Pick<Environment, 'monotonic'>;
  readonly #onEvent: (event: NodeEvent) => void;
  readonly #counts = new Map<string, { count: number; readonly labels: NonNullable<Sample[1]> }>();
  /** The denials logged in this window, by listener and client. */
  readonly #logged = new Map<string, Set<string>>();
  #windowEnd = Number.NEGATIVE_INFINITY;
  /** Denials suppressed since the last log line. */
  #suppressed = 0;

  constructor(environment: Pick<Environment, 'monotonic'>, onEvent: (event: NodeEvent) => void) {
    this.#environment = environment;
    this.#onEvent = onEvent;
  }

  get metric(): Metric {
    const samples = Array.from(this.#counts.values(), ({ count, labels }): Sample => [count, labels]);
    return { name: 'varve_access_denied_total', type: 'counter', help: 'Requests denied by the ACLs', samples };
  }

  add({ listener, who, operation, resource }: Denial): void {
    const type = resource?.type ?? 'cluster';
    const kind = `${listener} ${operation} ${type}`;
    const series = this.#counts.get(kind) ?? { count: 0, labels: { listener, operation, resource_type: type } };
    this.#counts.set(kind, series);
    series.count++;
    if (!this.#mayLog(`${listener} ${who}`, `${kind} ${cut(resource?.name ?? '')}`)) {
      this.#suppressed++;
      return;
    }
    const details = {
      listener,
      who: printable(cut(who)),
      operation,
      resourceType: type,
      ...(resource !== undefined && { resource: printable(cut(resource.name)) }),
      ...(this.#suppressed > 0 && { suppressed: this.#suppressed }),
    };
    this.#suppressed = 0;
    this.#onEvent({ level: 'warn', event: 'access-denied', details });
  }

  #mayLog(client: string, line: string): boolean {
    const now = this.#environment.monotonic();
    if (now >= this.#windowEnd) {
      this.#windowEnd = now + WINDOW_MS;
      this.#logged.clear();
    }
    const lines = this.#logged.get(client) ?? new Set<string>();
    const isFull = lines.size === 0 ? this.#logged.size >= CLIENTS_PER_WINDOW : lines.size >= LINES_PER_CLIENT;
    if (isFull || lines.has(line)) return false;
    this.#logged.set(client, lines.add(line));
    return true;
  }
}

function cut(name: string): string {
  return name.length > NAME_LENGTH_MAX ? `${name.slice(0, NAME_LENGTH_MAX)}…` : name;
}
