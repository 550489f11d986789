/** Data for the overview chart of the reports: each change to the reference setting, per environment. */
import { limitsText } from '../../harness/emulation/limits.js';
import { bytes, count, milliseconds, ratio } from '../../harness/report/format.js';
import { environmentLabel } from '../plan/environments.js';
import { weakestPromise } from '../plan/guarantee.js';
import { type CellSettings, remoteOf } from '../plan/plan.js';
import { variantText } from '../plan/variants.js';
import { CHANGES, candidatesOf, changeText } from './advice.js';
import { type Figures, type Measurements, worstLoss } from './figures.js';
import { lostText, type TextTable, VIOLATED } from './loss-tables.js';

export interface OverviewRow {
  readonly label: string;
  /** Whether the setting guarantees that nothing is lost, regardless of what this run observed. */
  readonly isSafe: boolean;
  readonly lost: string;
}

export interface OverviewColumn {
  readonly environment: string;
  readonly title: string;
  /** Columns of one unit share a scale. */
  readonly unit: 'records/s' | 'ms';
  /** The column's value in each row. */
  readonly entries: readonly ({ readonly value: number; readonly text: string } | undefined)[];
}

export interface Overview {
  readonly rows: readonly OverviewRow[];
  readonly columns: readonly OverviewColumn[];
  readonly note: string;
}

export function overviewOf(result: Measurements): Overview {
  const environments = candidatesOf(result);
  const first = environments[0]!;
  const row = (label: string, { settings }: Figures, showsLoss: boolean): OverviewRow => {
    const worst = worstLoss(result, settings);
    const isSafe =
      settings.environment === 'kafka' ? settings.acks === 'all' : weakestPromise(settings).mayLose === 'nothing';
    if (worst?.broken !== undefined) return { label, isSafe: false, lost: showsLoss ? VIOLATED : '' };
    const lost = worst === undefined ? '' : lostText(worst);
    return { label, isSafe, lost: !showsLoss ? '' : !isSafe && /^0?$/.test(lost) ? 'maybe' : lost };
  };
  const rows = CHANGES.flatMap((change) =>
    first[change].map((one) => row(changeText(change, one.settings), one, change === 'acks' || change === 'flush')),
  );
  const rate = result.plan.ratePerSecond ?? result.lightLoads?.find(({ load }) => load === 'steady')?.ratePerSecond;
  const columns = environments.flatMap((candidates): OverviewColumn[] => {
    const environment = environmentLabel(candidates.reference.settings.environment);
    const all = [candidates.reference, ...CHANGES.flatMap((change) => candidates[change])];
    return [
      { environment, title: 'records/s', unit: 'records/s', entries: all.map(throughputEntry) },
      { environment, title: 'one writer', unit: 'ms', entries: all.map(({ one }) => latencyEntry(one)) },
      { environment, title: `at ${rate}/s`, unit: 'ms', entries: all.map(({ steady }) => latencyEntry(steady)) },
    ];
  });
  return {
    rows: [row('reference', first.reference, true), ...rows],
    columns: columns.filter(({ entries }) => entries.some(Boolean)),
    note: noteOf(result, first.reference.settings),
  };
}

function throughputEntry({
  recordsPerSecond: value,
  comparison,
  summary,
  settings,
}: Figures): OverviewColumn['entries'][number] {
  const relative = comparison ? ` ${ratio(comparison.ratio)}×${comparison.verdict === 'undecided' ? '?' : ''}` : '';
  const isRemote = settings.environment === 'kafka' || settings.environment === 'broker';
  const limit = isRemote && summary?.limitedBy === 'client' ? ' (client)' : '';
  return value === undefined ? undefined : { value, text: count(value) + relative + limit };
}

function latencyEntry(latency: Figures['steady']): OverviewColumn['entries'][number] {
  return latency && { value: latency.p50Ms, text: `${milliseconds(latency.p50Ms)}/${milliseconds(latency.p99Ms)}` };
}

function noteOf(
  { plan, survival, powerCutSimulated, cells, comparisons }: Measurements,
  reference: CellSettings,
): string {
  const remote = remoteOf(plan);
  const settings = (['acks', 'flush', 'batch', 'compression'] as const).map((name) =>
    name === 'flush' && remote === 'kafka' ? "the cluster's flush policy" : changeText(name, reference),
  );
  const sentences = [
    `Reference: ${settings.join(', ')}, ${bytes(reference.recordBytes)} records${variantText(reference)}.`,
    'Latency is p50/p99 in ms.',
    comparisons.some(({ verdict }) => verdict === 'undecided') && '? is not significant.',
    survival.length > 0 &&
      `Lost: records, in the worst fault on 3 local replicas${powerCutSimulated ? ' (simulated power cuts)' : ''}.`,
    remote &&
      cells.some(({ summary }) => summary.limitedBy === 'client') &&
      "(client): the benchmark's client was the limit, so the cluster may take more.",
    ...(plan.environments ?? []).map(({ emulated }) => emulated && `Emulated: ${limitsText(emulated)}.`),
  ];
  return sentences.filter(Boolean).join(' ');
}

export function overviewTable(result: Measurements): TextTable {
  const { rows, columns, note } = overviewOf(result);
  const heads = columns.map(
    ({ environment, title }, i) => `${environment === columns[i - 1]?.environment ? '' : environment}\n${title}`,
  );
  return {
    title: 'One change at a time',
    head: ['\nsetting', '\nlost', ...heads],
    rows: rows.map(({ label, lost }, i) => [label, lost, ...columns.map(({ entries }) => entries[i]?.text ?? '')]),
    leftColumns: 2 + columns.length,
    note,
  };
}
