/**
 * The figures of the main table's rows, and the note that says how they were measured. A producer that waits for each record pays for a
 * setting in latency, and one that does not wait pays in throughput.
 */
import { whole } from '../../harness/report/format.js';
import { hardwareText } from '../plan/environments.js';
import type { Fault } from '../plan/fault.js';
import { BATCHES_IN_FLIGHT, type CellSettings } from '../plan/plan.js';
import { rankedWindow } from '../plan/rankings.js';
import { valuesOf } from '../result/measurement.js';
import type { Ranking } from '../result/rankings.js';
import type { Limit } from '../result/result.js';
import { lossNote, lossOf, shownFaults } from './fault-losses.js';
import { faultsOf, measured, type Report } from './figures.js';
import { type Ranged, rangedRate, rangedTime } from './ranges.js';
import { limitNote, rankingsIn, roundsText } from './ranking-tables.js';
import { batchSizeText, equalSettingsText, listedSettings } from './row-settings.js';
import { type SteadyFigures, steadyFigures, steadyRateOf } from './steady-figures.js';

export const NO_ACK = 'no ack';

/** The records per second of one producer that does not wait. */
export interface Throughput extends Ranged {
  /** What tells this column's producer from the other's, such as `16 KiB batches`. */
  readonly producer: string;
  readonly rates: readonly number[];
  readonly limitedBy: Limit | undefined;
}

export interface SettingCost extends SteadyFigures {
  readonly settings: CellSettings;
  /** One write's median latency in each round. Undefined for acks=0, which has nothing to wait for. */
  readonly write: Ranged | undefined;
  /** One for each of `SafetyCosts.columns`. */
  readonly throughputs: readonly Throughput[];
}

export interface SafetyCosts {
  /** The safest setting is the first. */
  readonly rows: readonly SettingCost[];
  /** The loads of the throughput columns: large batches, and then the Java client's if that was measured. */
  readonly columns: readonly Ranking[];
}

/** Undefined if the run did not rank its settings. */
export function safetyCosts(result: Report): SafetyCosts | undefined {
  const columns = rankingsIn(result, 'pipelined', 'small-batches');
  if (columns[0] === undefined) return undefined;
  const rows = columns[0].rows.map(
    ({ settings }, i): SettingCost => ({
      settings,
      ...steadyFigures(measured(result, 'steady', settings)),
      write: rangedTime(valuesOf(measured(result, 'one-write', settings), 'p50Ms')),
      throughputs: columns.map((column) => {
        const { rates, limitedBy } = column.rows[i]!;
        return { ...rangedRate(rates), rates, limitedBy, producer: producerName(column, columns) };
      }),
    }),
  );
  return { rows, columns };
}

function followsJava({ rows }: Ranking): boolean {
  const { client, environment } = rows[0]!.settings;
  return client === 'java' || environment === 'kafka';
}

/** A column is named after what tells it from the other: its batch size, or else its producer. */
function producerName(column: Ranking, columns: readonly Ranking[]): string {
  const { settings } = column.rows[0]!;
  const hasOwnSize = new Set(columns.map((one) => one.rows[0]!.settings.batch)).size === columns.length;
  if (hasOwnSize) return settings.batch === 'record' ? 'no batching' : `${batchSizeText(settings)} batches`;
  if (new Set(columns.map(followsJava)).size > 1) return followsJava(column) ? "Java's rules" : "Varve's producer";
  return column.subject === 'pipelined' ? 'the first load' : 'the second load';
}

/** Describes the producer of a throughput column. Whatever a row lists is left out. */
function producerText(column: Ranking, { columns }: SafetyCosts): string {
  const rows = column.rows.map(({ settings }) => settings);
  const first = rows[0]!;
  const { partitions = 1, lingerMs = 0 } = first;
  const isListed = (name: string): boolean => listedSettings(rows).some((one) => one.name === name);
  const hasJavaRules = followsJava(column);
  const name = producerName(column, columns);
  const windows = new Set(rows.map((row) => rankedWindow({ ...column, settings: rows }, row)));
  const inFlight =
    windows.size > 1
      ? `up to ${BATCHES_IN_FLIGHT} batches in flight per partition`
      : `up to ${whole([...windows][0]!)} records in flight`;
  const facts = [
    hasJavaRules ? "a producer with the rules of Kafka's Java client" : "Varve's own producer",
    !isListed('partitions') && `${partitions} partition${partitions === 1 ? '' : 's'}`,
    !isListed('batch') && !name.includes('batch') && `batches of ${batchSizeText(first)}`,
    !isListed('lingerMs') && `linger.ms=${lingerMs}`,
    hasJavaRules ? `${BATCHES_IN_FLIGHT} requests in flight per broker` : inFlight,
  ];
  return `${name[0]!.toUpperCase()}${name.slice(1)}: ${facts.filter(Boolean).join(', ')}.`;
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
  const steady = rate === undefined ? '' : ` At ${whole(rate)} records/s: it is paced, and a consumer reads.`;
  const firstProducer = rows[0]!.throughputs[0]!.producer;
  const lines = [
    equalSettingsText(result.plan, settings),
    flushText(settings),
    ...columns.map((column) => producerText(column, costs)),
    `Records/s are at full speed, and count replicated records. ${limitNote(rows.flatMap((row) => row.throughputs))}`,
    `The p50s${shownFaults(result).length > 0 ? ' and losses' : ''} use the producer of "${firstProducer}". One write: it waits for each ack.${steady}`,
    `${roundsText(...columns.map((one) => one.rows[0]!.rates.length))}. ${environmentText(result, settings)}`,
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

function flushText(rows: readonly CellSettings[]): string {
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
