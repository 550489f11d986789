/** The tables that every report shows beside its answers: throughput and loss by acks, flush, batching and codec. */
import { limitsText } from '../../harness/emulation/limits.js';
import { bytes, count, milliseconds, whole } from '../../harness/report/format.js';
import { environmentLabel } from '../plan/environments.js';
import { type Column as RateColumn, SLOW_LINK_MBPS } from '../plan/main-table.js';
import { type CellSettings, durabilitiesOf, referencesOf, remoteOf } from '../plan/plan.js';
import { variantText } from '../plan/variants.js';
import { type Measurement, valuesOf } from '../result/measurement.js';
import { quotable } from '../result/round-marks.js';
import { changeText } from './advice.js';
import { batchingTables } from './batching-table.js';
import { FAULT_TITLES, lossNote, lossOf, shownFaults } from './fault-losses.js';
import { type Figures, figuresOf, type Report, under } from './figures.js';
import { NO_SAMPLES, NOT_MEASURED, riskTables, type TextTable } from './loss-tables.js';
import { listedSettings } from './row-settings.js';
import { NO_ACK, rateText, type SafetyCosts, safetyCosts, safetyNote } from './safety-cost.js';
import { steadyRateOf } from './steady-figures.js';
import { sustainedTable } from './sustained-table.js';
import { rangeText } from './workload-advice.js';

const TITLE = 'What acks and flush cost and lose';

/** The table of acks and flush is the first. */
export function overviewTables(result: Report): [TextTable, ...TextTable[]] {
  const costs = safetyCosts(result);
  return [
    costs ? mainTable(result, costs) : (sustainedTable(result) ?? durabilityTable(result)),
    ...batchingTables(result),
    ...riskTables(result),
  ];
}

interface Column {
  readonly title: string;
  readonly texts: readonly (string | undefined)[];
}

/** A row for each setting: what it lists, those of `columns` that are not empty, and its losses. */
function besideLosses(
  result: Report,
  settings: readonly CellSettings[],
  columns: readonly Column[],
  lossText: 'text' | 'shortText' = 'text',
): Pick<TextTable, 'title' | 'head' | 'rows' | 'leftColumns'> {
  const losses = shownFaults(result).map((fault) => ({
    title: `records lost:\n${FAULT_TITLES[fault]}`,
    texts: settings.map((one) => lossOf(result, one, fault)[lossText]),
  }));
  const listed = listedSettings(settings);
  const all = [
    ...listed.map(({ head, value }) => ({ title: head, texts: settings.map(value) })),
    ...columns.filter(({ texts }) => texts.some(Boolean)),
    ...(losses.length > 0 ? losses : [{ title: 'records lost', texts: settings.map(() => NOT_MEASURED) }]),
  ];
  return {
    title: listed.every(({ name }) => name === 'acks' || name === 'flush')
      ? TITLE
      : 'What each setting costs and loses',
    head: all.map(({ title }) => title),
    rows: settings.map((_, i) => all.map(({ texts }) => texts[i] ?? (settings[i]!.acks === 0 ? NO_ACK : NOT_MEASURED))),
    leftColumns: listed.length,
  };
}

/** The first column of rates names their unit. */
function rateTitle({ kind, writers }: RateColumn, isFirst: boolean): string {
  const titles = {
    writers: `${writers}\n${writers === 1 ? 'writer' : 'writers'}`,
    pipelined: 'no\nwaiting',
    java: "Java's\ndefaults",
    'slow-link': `at ${SLOW_LINK_MBPS}\nMbit/s`,
  };
  return `${isFirst ? 'records/s:' : ''}\n${titles[kind]}`;
}

function rateColumns({ rows, columns }: SafetyCosts): Column[] {
  return columns.map((column, i) => ({
    title: rateTitle(column, i === 0),
    texts: rows.map(({ rates, settings }) =>
      rates[i] ? rateText(rates[i].measured) : settings.acks === 0 ? NO_ACK : NOT_MEASURED,
    ),
  }));
}

/** The main table with only its rates and losses. */
export function rateTable(result: Report, costs: SafetyCosts): Omit<TextTable, 'note'> {
  return besideLosses(
    result,
    costs.rows.map((row) => row.settings),
    rateColumns(costs),
    'shortText',
  );
}

function mainTable(result: Report, costs: SafetyCosts): TextTable {
  const { rows, columns } = costs;
  const settings = rows.map((row) => row.settings);
  const at = `at ${whole(steadyRateOf(result) ?? 0)}/s:`;
  // A batch's size is only its limit, so the table says what the producer that does not wait has put into one.
  const asksOfBatches = listedSettings(settings).some(({ name }) => name === 'batch' || name === 'lingerMs');
  const pipelined = columns.findIndex(({ kind }) => kind === 'pipelined');
  const perBatch = rows.map(({ rates }) => rates[pipelined]!.measured?.overall?.recordsPerBatch);
  const speeds = [
    ...rateColumns(costs),
    ...(asksOfBatches
      ? [
          {
            title: 'no waiting:\nrecords\nper batch',
            texts: perBatch.map((one) => (one === undefined ? NO_SAMPLES : count(one))),
          },
        ]
      : []),
  ];
  const table = besideLosses(result, settings, [
    ...speeds,
    { title: `${at}\np50 until\nthe ack`, texts: rows.map(({ ackP50 }) => ackP50?.text) },
    { title: `${at}\np50 until\nconsumed`, texts: rows.map(({ consumerP50 }) => consumerP50?.text) },
  ]);
  return { ...table, breakColumn: table.leftColumns + speeds.length, note: safetyNote(result, costs) };
}

function durabilityTable(result: Report): TextTable {
  const environments = referencesOf(result.plan).map((reference) =>
    durabilitiesOf(result.plan, reference).map((settings) => figuresOf(result, settings)),
  );
  const { ratePerSecond } = result.plan;
  const rate = ratePerSecond ?? steadyRateOf(result);
  const columns = environments.flatMap((all) => {
    const name = all[0]!.settings.environment ?? 'local';
    const where = environments.length > 1 ? `${name}:\n` : '';
    return [
      { title: `${where}one write,\nms`, texts: all.map(({ one }) => latencyText(one?.p50Ms, one?.p99Ms)) },
      {
        title: `${where}at ${rate}/s,\nms`,
        texts: all.map(({ steady }) => latencyText(steady?.p50Ms, steady?.p99Ms)),
      },
      // With several environments, only the page has room for this.
      ...(where
        ? []
        : [
            {
              title: 'consumer,\nms',
              texts: all.map(({ steady }) => latencyText(steady?.consumerP50Ms, steady?.consumerP99Ms)),
            },
          ]),
      { title: `${where}${ratePerSecond ? '' : 'peak\n'}records/s`, texts: all.map(throughputText) },
    ];
  });
  const settings = environments[0]!.map((one) => one.settings);
  return { ...besideLosses(result, settings, columns), note: noteOf(result, settings) };
}

/** The rates of the rounds that neither a slow disk nor other programs disturbed, or of all rounds if each was disturbed. */
function ratesOf({ rounds }: Measurement): number[] {
  return valuesOf({ rounds: quotable(rounds) }, 'recordsPerSecond');
}

function throughputText({ peak }: Figures): string | undefined {
  if (peak === undefined || ratesOf(peak).length < 2) return undefined;
  const isRemote = peak.environment === 'kafka' || peak.environment === 'broker';
  return rangeText(ratesOf(peak)) + (isRemote && peak.limitedBy === 'client' ? ' (client)' : '');
}

function latencyText(p50Ms: number | undefined, p99Ms: number | undefined): string | undefined {
  if (p50Ms === undefined) return undefined;
  return p50Ms === 0 ? NO_SAMPLES : `${milliseconds(p50Ms)}/${milliseconds(p99Ms!)}`;
}

function noteOf(result: Report, settings: readonly CellSettings[]): string {
  const reference = settings[0]!;
  const { plan } = result;
  const peaks = under(result, 'peak');
  const hasRates = peaks.some((one) => ratesOf(one).length > 1);
  const batching = (['batch', 'compression'] as const).map((name) => changeText(name, reference));
  const sentences = [
    `Records of ${bytes(reference.recordBytes)}, ${batching.join(', ')}${variantText({ partitions: 1, ...reference })}.`,
    'Latency is p50/p99.',
    hasRates && 'Rates are those of the slowest and the fastest round.',
    hasRates &&
      remoteOf(plan) &&
      peaks.some(({ limitedBy }) => limitedBy === 'client') &&
      "(client): the benchmark's client was the limit, so the cluster may take more.",
    ...(plan.environments ?? []).map(
      ({ name, emulated }) => emulated && `${environmentLabel(name)}: ${limitsText(emulated)}.`,
    ),
    lossNote(result, settings),
  ];
  return sentences.filter(Boolean).join(' ');
}
