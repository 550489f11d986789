/** Everything the checker can find wrong, by the name it reports. docs/reference/history.md explains each. */
export const ANOMALIES = {
  'lost-write': 'an acknowledged record is missing from an offset that a consumer passed',
  unseen: 'an acknowledged record lies after the end of the final read',
  duplicate: 'a record was stored more often than it was sent',
  'inconsistent-offsets': 'acknowledged at one offset and found at another, or two records acknowledged at one offset',
  'offset-gap': 'no batch covers an offset',
  'aborted-read': 'a consumer read a record whose send had failed or whose transaction was aborted',
  'precommitted-read': 'a consumer read a record before it was committed',
  'poll-skip': 'a consumer skipped a record that others read',
  'nonmonotonic-poll': "a consumer's offsets decreased, within a poll or between two",
  'nonmonotonic-send': 'a later send has a lower offset than an earlier one',
  'unstable-read': 'two different records were read at one offset',
  'hw-regression': 'one observer saw the high watermark decrease',
  'end-offset-stale': 'an end offset below what was known to be committed',
  'epoch-regression': 'leader epochs decrease along the log or on a node',
  'epoch-index-mismatch': 'the epoch index, or its answer, contradicts the epochs of the batches',
  'two-leaders-one-epoch': 'two nodes led one epoch',
  'committed-truncated':
    'a record that consumers had read is gone, or a node truncated its log below its high watermark',
  'replica-divergence': 'two replicas hold different batches below both high watermarks',
  resurrected: 'a record reappeared after it had been removed',
  'retention-ate-live': 'a record was deleted that retention or compaction had to keep',
  'log-start-regression': 'one observer saw the log start offset decrease',
  'dedupe-miss': 'an idempotent record was stored twice',
  'dedupe-false-positive': 'a new record was treated as a duplicate',
  'fenced-writer-accepted': 'a record of a fenced producer epoch was stored',
  'corrupt-served': 'a consumer read a value that was never sent',
  'silent-repair-by-truncation': 'a node truncated its log at corruption instead of reporting it',
  'torn-batch': 'only part of a batch was stored',
  'timestamp-index-wrong': 'a lookup by timestamp found the wrong offset',
  'committed-offset-regression': 'a consumer group fetched an older offset than it had committed',
  'ack-after-sync-error': 'a node acknowledged after a write or fsync had failed, without a restart',
  'ack-not-durable': 'too few replicas had an acknowledged record after recovery',
  'cross-partition-leak': 'a consumer read a record of another partition',
  'config-fork': 'two committed memberships whose majorities need not overlap',
  stuck: 'no operation succeeded although no fault was active',
  'unbounded-retry': 'a client retried without limit',
} as const;

/** docs/reference/history.md says when each is found. */
export type AnomalyName = keyof typeof ANOMALIES;

/** Why a loss or a duplicate is permitted. docs/reference/history.md, "What a setting permits". */
export type PermitReason = 'acks-0' | 'leader-replaced' | 'power-cut' | 'disks-lost' | 'unclean-recovery' | 'retried';

/** A broken promise, with the lines of the history that show it. */
export interface Anomaly {
  readonly anomaly: AnomalyName;
  /** The partition, where there is one. */
  readonly partition?: string;
  /** The offset, where there is one. */
  readonly offset?: number;
  /** Lines of the history that show it, ascending. */
  readonly lines: readonly number[];
  readonly message: string;
}

/** What would be anomalies, and is permitted by the settings and faults of the history: counted by kind and reason. */
export interface Permitted {
  readonly anomaly: AnomalyName;
  readonly reason: PermitReason;
  readonly count: number;
  /** The first line that it was found at. */
  readonly line: number;
}

/** Takes what the checks find. Of each anomaly at most `keep` are kept whole; all are counted. */
export class Findings {
  readonly #keep: number;
  readonly #kept: Anomaly[] = [];
  readonly #counts = new Map<AnomalyName, number>();
  readonly #permitted = new Map<string, { anomaly: AnomalyName; reason: PermitReason; count: number; line: number }>();

  constructor(keep: number) {
    this.#keep = keep;
  }

  /** `message` is made only if the finding is kept. Lines that are 0 are left out: there is none. */
  report(
    anomaly: AnomalyName,
    where: { readonly partition?: string | undefined; readonly offset?: number | undefined },
    lines: readonly number[],
    message: () => string,
  ): void {
    const count = this.#counts.get(anomaly) ?? 0;
    this.#counts.set(anomaly, count + 1);
    if (count >= this.#keep) return;
    const { partition, offset } = where;
    const shown = [...new Set(lines)].filter((line) => line > 0).sort((a, b) => a - b);
    this.#kept.push({
      anomaly,
      ...(partition !== undefined && { partition }),
      ...(offset !== undefined && { offset }),
      lines: shown,
      message: message(),
    });
  }

  permit(anomaly: AnomalyName, reason: PermitReason, line: number): void {
    const key = `${anomaly} ${reason}`;
    const known = this.#permitted.get(key);
    if (known === undefined) {
      this.#permitted.set(key, { anomaly, reason, count: 1, line });
      return;
    }
    known.count += 1;
    known.line = Math.min(known.line, line);
  }

  /** In the order of the list of anomalies; those of one kind by line. */
  get anomalies(): readonly Anomaly[] {
    const rank = new Map(Object.keys(ANOMALIES).map((name, i) => [name, i]));
    return this.#kept.sort(
      (a, b) => rank.get(a.anomaly)! - rank.get(b.anomaly)! || (a.lines[0] ?? 0) - (b.lines[0] ?? 0),
    );
  }

  get counts(): Readonly<Partial<Record<AnomalyName, number>>> {
    const names = Object.keys(ANOMALIES) as AnomalyName[];
    return Object.fromEntries(names.filter((n) => this.#counts.has(n)).map((n) => [n, this.#counts.get(n)]));
  }

  get permitted(): readonly Permitted[] {
    return [...this.#permitted.values()].sort((a, b) => a.line - b.line);
  }
}
