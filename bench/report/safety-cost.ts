/** The figures of the main table's rows, and the note that says how they were measured. */
import { count, whole } from '../../harness/report/format.js';
import { hardwareText } from '../plan/environments.js';
import type { Fault } from '../plan/fault.js';
import { type Column, columnsOf, mainRows, pairsOf } from '../plan/main-table.js';
import { BATCHES_IN_FLIGHT, type CellSettings } from '../plan/plan.js';
import type { SettingMeasurement } from '../result/measurement.js';
import { CONFIDENCE } from '../result/rate-comparison.js';
import { lossNote, lossOf, shownFaults } from './fault-losses.js';
import { faultsOf, measured, type Report, slicedIn, under } from './figures.js';
import { NO_SAMPLES } from './loss-tables.js';
import { columnName, LIMIT_NAMES, loadOf } from './row-comparisons.js';
import { batchSizeText, equalSettingsText, listedSettings } from './row-settings.js';
import { type SteadyFigures, steadyFigures, steadyRateOf } from './steady-figures.js';

export const NO_ACK = 'no ack';

export interface SettingCost extends SteadyFigures {
  readonly settings: CellSettings;
  /** One for each of `SafetyCosts.columns`; undefined if the column has no load for this row. */
  readonly rates: readonly ({ readonly measured: SettingMeasurement | undefined } | undefined)[];
}

export interface SafetyCosts {
  /** The safest setting is the first. */
  readonly rows: readonly SettingCost[];
  readonly columns: readonly Column[];
}

/** Undefined if the run has not measured a main table. */
export function safetyCosts(result: Report): SafetyCosts | undefined {
  const { plan } = result;
  if (under(result, 'pipelined').length + under(result, 'writers').length === 0) return undefined;
  // In a preset, the slow link belongs to the table of batch sizes and codecs.
  const columns = columnsOf(plan).filter(({ kind }) => kind !== 'slow-link' || plan.mainTableOnly);
  const rows = mainRows(plan).map(
    (settings): SettingCost => ({
      settings,
      ...steadyFigures(measured(result, 'steady', settings)),
      rates: columns.map((column) => {
        const load = loadOf(column, settings);
        return load && { measured: slicedIn(result, load.settings, column.writers) };
      }),
    }),
  );
  return { rows, columns };
}

/** The median of a load's slices. */
export function rateText(load: SettingMeasurement | undefined): string {
  return load === undefined ? NO_SAMPLES : count(load.overall!.recordsPerSecond!);
}

/** Describes the producer of a column without writers. Whatever a row lists is left out. */
function producerText(column: Column, rows: readonly CellSettings[]): string {
  const loads = rows.flatMap((row) => loadOf(column, row) ?? []);
  const first = loads[0]!.settings;
  const { partitions = 1, lingerMs = 0 } = first;
  const isListed = (name: string): boolean => listedSettings(rows).some((one) => one.name === name);
  const hasJavaRules = first.environment === 'kafka';
  const inFlight = Math.max(...loads.map(({ window }) => window));
  const facts = [
    hasJavaRules ? "a producer with the rules of Kafka's Java client" : "Varve's own producer",
    !isListed('partitions') && `${partitions} partition${partitions === 1 ? '' : 's'}`,
    !isListed('batch') && `batches of up to ${batchSizeText(first)}`,
    !isListed('lingerMs') && `linger.ms=${lingerMs}`,
    hasJavaRules
      ? `${BATCHES_IN_FLIGHT} requests in flight per broker`
      : `up to ${whole(inFlight)} record${inFlight === 1 ? '' : 's'} in flight`,
  ];
  return `${columnName(column).replace('no', 'No')}: ${facts.filter(Boolean).join(', ')}.`;
}

/** Names the columns in which a limit held some row. Any other load waited for its acknowledgements. */
function limitsText({ rows, columns }: SafetyCosts): string {
  const sentences = Object.entries(LIMIT_NAMES).flatMap(([limit, name]) => {
    const held = columns.filter((_, i) => rows.some(({ rates }) => rates[i]?.measured?.limitedBy === limit));
    return held.length === 0 ? [] : `Limited by ${name} in some rows: ${held.map(columnName).join('; ')}.`;
  });
  return sentences.join(' ');
}

/** The note under the main table, with a line for each subject. */
export function safetyNote(result: Report, costs: SafetyCosts): string {
  const settings = costs.rows.map((row) => row.settings);
  return `${speedNote(result, costs)}\n${lossNote(result, settings)}`.trim();
}

/** Describes the rows' settings, the loads and the environment. */
export function speedNote(result: Report, costs: SafetyCosts): string {
  const { rows, columns } = costs;
  const settings = rows.map((row) => row.settings);
  const rate = steadyRateOf(result);
  const steady =
    rate === undefined ? '' : ` At ${whole(rate)} records/s, that producer is paced, and a consumer reads.`;
  const ofEach = settings.some(({ producers = 1 }) => producers > 1) ? ' Each producer has that many.' : '';
  const lines = [
    equalSettingsText(result.plan, settings),
    flushText(settings),
    ...columns.flatMap((column) =>
      column.kind === 'pipelined' || column.kind === 'java' ? producerText(column, settings) : [],
    ),
    `Writers share the producer of "no waiting", and each sends its next record once the last is acknowledged.${ofEach}${steady}`,
    `A rate is the median of ${pairsOf(result.plan)} short slices, and a comparison gives a ${100 * CONFIDENCE} % interval. ${limitsText(costs)}`,
    environmentText(result, settings),
  ];
  return lines
    .filter(Boolean)
    .map((line) => line.trim())
    .join('\n');
}

const FLUSH_MEANINGS: Readonly<Record<CellSettings['flush'], string>> = {
  sync: 'before it acknowledges (sync, as flush.messages=1)',
  async: 'within 50 ms (async)',
  none: "with no deadline (none, as Kafka's default)",
};

export function flushText(rows: readonly CellSettings[]): string {
  if (rows[0]!.environment === 'kafka') return '';
  return `flush: a broker fsyncs ${[...new Set(rows.map(({ flush }) => FLUSH_MEANINGS[flush]))].join(', or ')}.`;
}

/** Names where the rows were measured, and the flag for the other place. */
function environmentText({ plan }: Report, rows: readonly CellSettings[]): string {
  const names = [...new Set(rows.map(({ environment = 'local' }) => environment))];
  if (names[0] === 'kafka' || names[0] === 'broker') return 'Measured on your cluster.';
  const places = names.map((name) => {
    const emulated = plan.environments?.find((one) => one.name === name)?.emulated;
    const place = emulated
      ? `on emulated hardware, ${hardwareText(name, emulated)}`
      : "on this machine's disk and loopback";
    return names.length > 1 ? `${place} ("${name}")` : place;
  });
  const other =
    names[0] === 'local' ? '--environment cloud emulates three zones' : '--environment local uses the real disk';
  return `Measured ${places.join(', and ')}${names.length > 1 || names[0] === 'custom' ? '' : `; ${other}`}.`;
}

/** What the safest setting, acks=1 and a missing fsync lost, in a run that kept its guarantees. */
export function riskSentences(result: Report, { rows }: SafetyCosts): string {
  const safe = rows[0]!.settings;
  const lossWith = (change: Partial<CellSettings>, fault: Fault) => lossOf(result, { ...safe, ...change }, fault);
  const leaderOnly = rows.findLast(({ settings }) => settings.acks === 1)?.settings;
  const isolated = leaderOnly && lossOf(result, leaderOnly, 'cut-off').amount;
  const isSafe = safe.acks === 'all' && safe.flush === 'sync';
  const { amount: unflushed, wasOffline } = lossWith({ flush: 'none' }, 'power-all');
  const atRate =
    shownFaults(result)
      .map((fault) => lossWith({}, fault).atRate)
      .find(Boolean) ?? '';
  const offline = wasOffline ? ', and the partition was offline until an operator accepted that' : '';
  const sentences = [
    isSafe && faultsOf(result, safe).length > 0 && `acks=all with flush=sync lost nothing${atRate}.`,
    isolated
      ? 'acks=1 lost what the leader acknowledged while it was isolated, so a longer isolation loses more.'
      : (leaderOnly || !result.plan.mainTableOnly) && 'acks=1 can lose whatever a failing leader has not replicated.',
    unflushed && `With flush=none, even acks=${safe.acks} lost records in a power cut of all brokers${offline}.`,
  ];
  return sentences.filter(Boolean).join(' ');
}
