/**
 * A run's timeline, for debugging failures: leaders, faults, log ends, high watermarks and acknowledgements. It is built from the
 * history and from node status, sampled a few times a second (real nodes) or after each event (simulated ones). Times are
 * milliseconds since the run began.
 */
import type { PartitionStatus } from '../../src/cluster/status.js';
import type { Operation } from '../checker/operation.js';

/** Time covered by one entry of `acknowledged`. */
export const BUCKET_MS = 250;
/** A node counts as unresponsive after this long without an answer. It exceeds the status polling interval. */
const ANSWER_GAP_MS = 1000;

export type ReplicaSample = Pick<PartitionStatus, 'topic' | 'partition' | 'role' | 'term' | 'logEnd' | 'highWatermark'>;

export interface Leadership {
  readonly node: number;
  readonly epoch: number;
  /** The first and last samples in which the node was leader. */
  readonly fromMs: number;
  readonly toMs: number;
}

export interface Reach {
  readonly ms: number;
  readonly logEnd: number;
  readonly highWatermark: number;
}

export interface TimelineFault {
  readonly fault: string;
  readonly nodes: readonly number[];
  readonly fromMs: number;
  readonly toMs: number;
}

export interface TimelineData {
  readonly beganMs: number;
  readonly endMs: number;
  readonly faults: readonly TimelineFault[];
  /** The intervals in which each node answered. */
  readonly answered: Readonly<Record<string, readonly (readonly [fromMs: number, toMs: number])[]>>;
  /** The leaderships of each partition. */
  readonly leaders: Readonly<Record<string, readonly Leadership[]>>;
  /** How far the logs reach, by partition and node; only changes are stored. */
  readonly logs: Readonly<Record<string, Readonly<Record<string, readonly Reach[]>>>>;
  /** Records acknowledged in each quarter of a second. */
  readonly acknowledged: readonly number[];
  /** The kinds of anomaly, keyed by the 250 ms bucket in which their evidence begins. */
  readonly anomalies?: Readonly<Record<number, readonly string[]>>;
}

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

export class Timeline {
  readonly #now: () => number;
  readonly #beganMs: number;
  readonly #faults: TimelineFault[] = [];
  readonly #answered: Record<string, [number, number][]> = {};
  readonly #leaders: Record<string, Mutable<Leadership>[]> = {};
  readonly #logs: Record<string, Record<string, Reach[]>> = {};
  readonly #acknowledged: number[] = [];
  #anomalies: Record<number, string[]> | undefined;

  /** @param now the clock of the history */
  constructor(now: () => number) {
    this.#now = now;
    this.#beganMs = now();
  }

  take(operation: Operation): void {
    if (operation.op === 'fault') {
      const { fault, nodes = [], begin = operation.time, time } = operation;
      // Prefer the note, which names faults that the checker has no specific kind for.
      this.#faults.push({
        fault: typeof operation.note === 'string' ? operation.note : fault,
        nodes: nodes.map(Number),
        fromMs: this.#at(begin),
        toMs: this.#at(time),
      });
    } else if (operation.op === 'send' && operation.outcome === 'ok' && operation.acks !== 0) {
      const bucket = Math.floor(this.#at(operation.time) / BUCKET_MS);
      while (this.#acknowledged.length <= bucket) this.#acknowledged.push(0);
      this.#acknowledged[bucket]! += operation.values?.length ?? 1;
    }
  }

  /** @returns newly seen leaderships */
  sample(
    node: number,
    status: { readonly partitions: readonly ReplicaSample[] },
  ): { readonly partition: string; readonly epoch: number }[] {
    const ms = this.#at(this.#now());
    this.#answers(node, ms);
    const news: { partition: string; epoch: number }[] = [];
    for (const { topic, partition, role, term: epoch, logEnd, highWatermark } of status.partitions) {
      const name = `${topic}-${partition}`;
      const logs = entryOf(this.#logs, name, () => ({}));
      const reaches = entryOf<Reach[]>(logs, node, () => []);
      const last = reaches.at(-1);
      if (last?.logEnd !== logEnd || last.highWatermark !== highWatermark) reaches.push({ ms, logEnd, highWatermark });
      if (role !== 'leader') continue;
      const leaders = entryOf(this.#leaders, name, () => []);
      const known = leaders.find((one) => one.node === node && one.epoch === epoch);
      if (known !== undefined) known.toMs = ms;
      else {
        leaders.push({ node, epoch, fromMs: ms, toMs: ms });
        news.push({ partition: name, epoch });
      }
    }
    return news;
  }

  /** Marks an anomaly on the timeline. @param ms its time, by the history's clock */
  mark(anomaly: string, ms: number): void {
    this.#anomalies ??= {};
    const kinds = entryOf<string[]>(this.#anomalies, Math.floor(this.#at(ms) / BUCKET_MS), () => []);
    if (!kinds.includes(anomaly)) kinds.push(anomaly);
  }

  get data(): TimelineData {
    return {
      beganMs: this.#beganMs,
      endMs: this.#at(this.#now()),
      faults: this.#faults,
      answered: this.#answered,
      leaders: this.#leaders,
      logs: this.#logs,
      acknowledged: this.#acknowledged,
      ...(this.#anomalies && { anomalies: this.#anomalies }),
    };
  }

  #answers(node: number, ms: number): void {
    const spans = entryOf(this.#answered, node, () => []);
    const last = spans.at(-1);
    if (last !== undefined && ms - last[1] < ANSWER_GAP_MS) last[1] = ms;
    else spans.push([ms, ms]);
  }

  #at(ms: number): number {
    return Math.round(ms - this.#beganMs);
  }
}

function entryOf<T>(entries: Record<string, T>, key: string | number, make: () => T): T {
  const entry = entries[key] ?? make();
  entries[key] = entry;
  return entry;
}
