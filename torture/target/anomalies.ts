/** Turns what the checkers found in a run on a target into the lines of its failure. One loss is one anomaly. */
import { whole } from '../../harness/report/format.js';
import type { LostRecord } from '../../harness/target/losses.js';
import type { TargetLoad } from '../../harness/target/target-load.js';
import { named } from '../failover/player.js';

export interface TimedAnomaly {
  readonly anomaly: string;
  readonly ms: number;
  readonly message: string;
  /** The lines of the history that show it. */
  readonly lines?: readonly number[];
}

/** What the history checker reports when records vanish and others take their offsets. */
const SIGNS_OF_LOSS = ['lost-write', 'unseen', 'unstable-read', 'inconsistent-offsets', 'committed-truncated'];

/**
 * Replaces the many signs of lost records by one `lost-write` for each.
 * @param lineOf the history line of a record's send
 */
export function withLosses(
  found: readonly TimedAnomaly[],
  lost: readonly LostRecord[],
  lineOf: (value: string) => number,
  copiesOf: TargetLoad['copiesOf'],
): readonly TimedAnomaly[] {
  if (lost.length === 0) return found;
  const sends = new Set(lost.map(({ value }) => lineOf(value)));
  return [
    ...lost.map((record) => ({
      anomaly: 'lost-write',
      ms: record.time,
      message: lossText(record) + copiesText(copiesOf(record.value)),
      lines: [lineOf(record.value)],
    })),
    ...found.filter(
      ({ anomaly, lines }) => !SIGNS_OF_LOSS.includes(anomaly) && !lines?.some((line) => sends.has(line)),
    ),
  ];
}

function copiesText({ have, lack }: ReturnType<TargetLoad['copiesOf']>): string {
  if (lack.length === 0) return '';
  return ` on ${named(lack)}${have.length > 0 ? `, but not on ${named(have)}` : ''}`;
}

function lossText({ value, time, suspects }: LostRecord): string {
  const [first, last] = [suspects[0], suspects.at(-1)];
  if (first === undefined) return `record "${value}" was acknowledged, and went missing without a fault`;
  const when = time < first.begin ? `${whole(Math.ceil(first.begin - time))} ms before` : 'during';
  return `record "${value}" was acknowledged ${when} ${first.name}, and was missing after ${last!.name === first.name ? 'it' : last!.name}`;
}

/** A line for each kind of anomaly, with its count and first example. @param counts the counts of kinds that are listed in part */
export function anomalyLines(
  anomalies: readonly TimedAnomaly[],
  counts: Readonly<Record<string, number>>,
  at: (ms: number) => string,
): string[] {
  return [...new Set(anomalies.map(({ anomaly }) => anomaly))].map((kind) => {
    const all = anomalies.filter(({ anomaly }) => anomaly === kind);
    const { ms, message, lines = [] } = all[0]!;
    const cited = lines.length === 0 ? '' : ` (line${lines.length > 1 ? 's' : ''} ${lines.join(', ')})`;
    return `${kind} × ${whole(counts[kind] ?? all.length)}, first at ${at(ms)}: ${message}${cited}`;
  });
}
