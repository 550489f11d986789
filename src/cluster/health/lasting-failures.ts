/**
 * Turns warning events into findings, for failures that leave no state behind that a health check could look at. Background work logs a
 * failure and tries again, so only the repetition shows that something stays wrong.
 */
import type { Environment } from '../../system/environment.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import { type Finding, found } from '../finding.js';

/** For each event, the silence after which its cause has ended: a few of the intervals at which it is retried or logged. */
const QUIET_MS: Readonly<Record<string, number>> = {
  'retention-failed': 30_000,
  'delete-failed': 30_000,
  'topics-delayed': 30_000,
  'founding-delayed': 30_000,
  'bad-message': 30_000,
  'queue-work-failed': 30_000,
  'mqtt-work-failed': 30_000,
  'kafka-coordinator-full': 150_000,
  'machine-callback-failed': 150_000,
};
/** Failures that end sooner, or are fewer, are part of any election or restart. */
const LASTING_MS = 60_000;
const LASTING_COUNT = 3;
const MAX_UNOPENED = 1000;

interface Streak {
  readonly firstAt: number;
  readonly lastAt: number;
  readonly count: number;
  readonly message: string;
}

export class LastingFailures {
  readonly #environment: Pick<Environment, 'monotonic'>;
  readonly #streaks = new Map<string, Streak>();
  /** Why a partition was not opened, by its name. That is logged once. */
  readonly #unopened = new Map<string, string>();

  constructor(environment: Pick<Environment, 'monotonic'>) {
    this.#environment = environment;
  }

  note({ event, details }: NodeEvent): void {
    const { partition, message } = details ?? {};
    if (event === 'topic-not-opened' && this.#unopened.size < MAX_UNOPENED)
      this.#unopened.set(`${partition}`, `${message}`);
    if (!Object.hasOwn(QUIET_MS, event)) return;
    const now = this.#environment.monotonic();
    const { firstAt = now, count = 0 } = this.#currentStreak(event) ?? {};
    this.#streaks.set(event, { firstAt, lastAt: now, count: count + 1, message: `${message}` });
  }

  /** Forgets the partitions that have since been opened, moved away or deleted. */
  keepUnopened(isUnopened: (partition: string) => boolean): void {
    for (const name of this.#unopened.keys()) if (!isUnopened(name)) this.#unopened.delete(name);
  }

  get findings(): Finding[] {
    const repeated = [...this.#streaks.keys()].flatMap((event) => {
      const streak = this.#currentStreak(event);
      if (streak === undefined || streak.count < LASTING_COUNT || streak.lastAt - streak.firstAt < LASTING_MS)
        return [];
      return found('work-failing', true, { detail: `${event}: ${streak.message}` });
    });
    const [detail = ''] = this.#unopened.values();
    return [...repeated, ...found('topic-not-opened', [...this.#unopened.keys()], { detail })];
  }

  #currentStreak(event: string): Streak | undefined {
    const streak = this.#streaks.get(event);
    return streak && this.#environment.monotonic() - streak.lastAt <= QUIET_MS[event]! ? streak : undefined;
  }
}
