/** Formats the Kafka table: first the ratios, then what each entry measured. */
import { ratioSpread } from '../../harness/report/format.js';
import { type Cells, markdownTable, plainTable } from '../../harness/report/table.js';
import { median, spread } from '../../harness/statistics.js';
import { medians, memory, NONE } from './report.js';
import type { Figures } from './result.js';
import {
  COLUMNS,
  type Column,
  columnsOf,
  entriesByWork,
  entriesOf,
  SUSTAINED_SECONDS,
  type TableRow,
  TLS_COLUMN,
} from './table-rows.js';
import type { TableResult } from './table-run.js';
import { unsettledWarnings } from './warm-up.js';

const RATE_REACHED = 0.95;

const LEGEND = [
  'Figures are medians of the rounds. A ratio divides two of them, and is above 1 where Varve is better.',
  'In parentheses: the lowest and the highest ratio within one round.',
  "Java: Kafka's Java client on both. Otherwise each system has its own client.",
  'server µs, client µs: CPU time per record; the server figure is the sum over all nodes.',
  "loop µs: the part of it on Varve's event loops, which more cores cannot share.",
  'node MiB: the most memory that a node held after a measurement, besides mapped files.',
];

function cell({ works }: TableResult, row: TableRow, column: Column): string {
  if (!columnsOf(row).includes(column)) return '';
  const { name } = row.work;
  const { figure = row.work.figure } = row;
  const [varve, kafka] = entriesOf(row, column).map((entry) => works[name]![entry.name]!);
  const times = (ours: number, theirs: number): number =>
    figure === 'recordsPerSecond' ? ours / theirs : theirs / ours;
  const byRound = spread(
    varve!.flatMap((ours, i) => (hasRun(ours) && hasRun(kafka![i]!) ? times(ours[figure]!, kafka![i]![figure]!) : [])),
  );
  if (byRound === undefined) return NONE;
  // The median of the rounds' ratios can be far from the quotient of the two medians that the other table prints.
  const medianOf = (rounds: readonly Figures[]): number => median(rounds.filter(hasRun).map((round) => round[figure]!));
  const text = ratioSpread({ ...byRound, median: times(medianOf(varve!), medianOf(kafka!)) });
  return byRound.min <= 1 && byRound.max >= 1 ? `about level: ${text}` : text;
}

function hasRun({ recordsPerSecond }: Figures): boolean {
  return recordsPerSecond > 0;
}

function ratioCells(result: TableResult, rows: readonly TableRow[]): Cells {
  const columns = [...COLUMNS, TLS_COLUMN].filter((column) =>
    rows.some(
      (row) => (!row.work.sustained && !row.work.producer && column !== TLS_COLUMN) || columnsOf(row).includes(column),
    ),
  );
  const head = ['', ...columns.map(({ title }) => title)];
  return [head, ...rows.map((row) => [row.title, ...columns.map((column) => cell(result, row, column))])];
}

function detailCells({ works }: TableResult, rows: readonly TableRow[]): Cells {
  const head = ['', 'records/s', 'p50 ms', 'p99 ms', 'server µs', 'loop µs', 'client µs', 'node MiB'];
  const isSustained = rows.some(({ work }) => work.sustained);
  if (isSustained) head.push('e2e p50', 'e2e p99', 'e2e p99.9', 'device', 'idle %');
  const lines = [...entriesByWork(rows)].flatMap(([work, entries]) => [
    [work.name, ...head.slice(1).fill('')],
    ...entries.map(({ name }) => {
      const rounds = works[work.name]![name]!.filter(hasRun);
      const { rate, p50, p99, server, loop, client, endToEnd, device, idle } = medians(rounds);
      return [
        `  ${name}`,
        rate,
        ...(work.consumes ? ['', ''] : [p50, p99]),
        server,
        loop,
        client,
        memory(rounds),
        ...(isSustained ? [...endToEnd, device, idle] : []),
      ];
    }),
  ]);
  return [head, ...lines];
}

/** Notes on how long each kind of load ran, and where a sustained load missed its targets. */
function loadNotes({ works, burstSeconds }: TableResult, rows: readonly TableRow[]): string[] {
  const { rounds, seconds } = rows.find(({ work }) => work.sustained)?.work.sustained ?? {};
  const bursts = rows.some(({ work }) => !work.sustained)
    ? [`"produce" and "consume" are bursts of ${burstSeconds} s, which say little about what a disk sustains.`]
    : [];
  if (rounds === undefined || seconds === undefined) return bursts;
  const doubts = Object.entries(works).flatMap(([work, entries]) =>
    Object.entries(entries).flatMap(([entry, figures]) => [
      ...(figures.some(
        ({ recordsPerSecond, offeredPerSecond = 0 }) => recordsPerSecond < RATE_REACHED * offeredPerSecond,
      )
        ? [`${work}, ${entry}: the rate was not reached, so its latency is that of a backlog.`]
        : []),
      ...(figures.some(
        ({ recordsPerSecond, offeredPerSecond = Infinity }) => RATE_REACHED * recordsPerSecond > offeredPerSecond,
      )
        ? [`${work}, ${entry}: it was catching up, so its latency is that of a backlog.`]
        : []),
      ...(figures.at(-1)?.deletedRecords === 0 ? [`${work}, ${entry}: retention deleted nothing yet.`] : []),
      ...(figures.some(({ unread = 0 }) => unread > 0)
        ? [`${work}, ${entry}: the consumer missed records, so its latency is understated.`]
        : []),
    ]),
  );
  const kind =
    rounds * seconds < SUSTAINED_SECONDS
      ? `A burst, not a sustained load (under ${SUSTAINED_SECONDS} s)`
      : 'Sustained load';
  return [
    `${kind}: ${rounds} × ${seconds} s on one topic for each system, with retention and a consumer.`,
    'p50, p99: until the acknowledgement. e2e: until the consumer has the record, in ms.',
    'device: bytes written to the disk for each byte of record values on each replica.',
    "idle %: the share of the machine's CPU time that no process used.",
    ...doubts,
    ...bursts,
  ];
}

function notes(result: TableResult, rows: readonly TableRow[]): string[] {
  const { loadAverage, cores } = result.environment;
  const { kafka, kafkaTls, varve, listener, listenerTls } = result.versions;
  const busy = `The load average was ${loadAverage.toFixed(1)} on ${cores} cores when the run began: do not trust the ratios.`;
  return [
    ...LEGEND,
    ...loadNotes(result, rows),
    `Kafka ${kafka ?? kafkaTls}, Varve ${varve ?? listener ?? listenerTls}.`,
    ...(result.nodesPerHost ? [`Varve's nodes for each of Kafka's three brokers: ${result.nodesPerHost}.`] : []),
    ...(loadAverage > cores ? [busy] : []),
    ...Object.entries(result.warmUps ?? {}).flatMap(([name, found]) => unsettledWarnings(name, found)),
  ];
}

export function tableText(result: TableResult, rows: readonly TableRow[]): string {
  const tables = [detailCells, ratioCells].map((cells) => plainTable(cells(result, rows), 1));
  return `\n${tables.join('\n\n')}\n\n${notes(result, rows).join('\n')}\n`;
}

export function tableMarkdown(result: TableResult, rows: readonly TableRow[]): string {
  const tables = [ratioCells, detailCells].map((cells) => markdownTable(cells(result, rows), 1));
  return `${tables.join('\n\n')}\n\n- ${notes(result, rows).join('\n- ')}\n`;
}
