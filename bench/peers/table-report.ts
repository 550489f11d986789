/** Formats the Kafka table: first the ratios, then what each entry measured. */
import Table from 'cli-table3';
import { count, milliseconds, ratio } from '../../harness/report/format.js';
import { PLAIN } from '../../harness/report/table.js';
import { spread } from '../../harness/statistics.js';
import { COLUMNS, type Column, columnsOf, entriesByWork, entriesOf, type TableRow } from './table-rows.js';
import type { TableResult, TableRound } from './table-run.js';

type Cells = readonly (readonly string[])[];

const NONE = '–';

const LEGEND = [
  'Ratios say how many times faster Varve was than Kafka in the same round: median (min–max).',
  "Java: Kafka's Java client on both. Otherwise each system has its own client.",
  'server µs, client µs: CPU time per record; the server figure is the sum over all nodes.',
  'node MiB: the most memory that a node held after a measurement, besides mapped files.',
];

function cell({ works }: TableResult, row: TableRow, column: Column): string {
  if (!columnsOf(row).includes(column)) return '';
  const { name, figure } = row.work;
  const [varve, kafka] = entriesOf(row, column).map((entry) => works[name]![entry.name]!);
  const ratios = varve!.flatMap((ours, i) => {
    const theirs = kafka![i]!;
    if (ours.recordsPerSecond === 0 || theirs.recordsPerSecond === 0) return [];
    return figure === 'recordsPerSecond' ? ours[figure] / theirs[figure] : theirs[figure] / ours[figure];
  });
  const times = spread(ratios);
  return times === undefined ? NONE : `${ratio(times.median)} (${ratio(times.min)}–${ratio(times.max)})`;
}

function ratioCells(result: TableResult, rows: readonly TableRow[]): Cells {
  const head = ['', ...COLUMNS.map(({ title }) => title)];
  return [head, ...rows.map((row) => [row.title, ...COLUMNS.map((column) => cell(result, row, column))])];
}

function detailCells({ works }: TableResult, rows: readonly TableRow[]): Cells {
  const head = ['', 'records/s', 'p50 ms', 'p99 ms', 'server µs', 'client µs', 'node MiB'];
  const lines = [...entriesByWork(rows)].flatMap(([work, entries]) => [
    [work.name, ...head.slice(1).fill('')],
    ...entries.map(({ name }) => {
      const rounds = works[work.name]![name]!.filter(({ recordsPerSecond }) => recordsPerSecond > 0);
      const median = (field: keyof TableRound, format: (value: number) => string): string => {
        const values = spread(rounds.map((round) => round[field]));
        return values === undefined ? NONE : format(values.median);
      };
      return [
        `  ${name}`,
        median('recordsPerSecond', count),
        ...(['p50Ms', 'p99Ms'] as const).map((field) => (work.consumes ? '' : median(field, milliseconds))),
        median('serverCpuUs', ratio),
        median('clientCpuUs', ratio),
        `${Math.round(Math.max(0, ...rounds.map(({ nodeBytes }) => nodeBytes)) / 2 ** 20)}`,
      ];
    }),
  ]);
  return [head, ...lines];
}

function notes({ environment: { loadAverage, cores }, versions }: TableResult): string[] {
  const busy = `The load average was ${loadAverage.toFixed(1)} on ${cores} cores when the run began: do not trust the ratios.`;
  return [...LEGEND, `Kafka ${versions.kafka}, Varve ${versions.varve}.`, ...(loadAverage > cores ? [busy] : [])];
}

export function tableText(result: TableResult, rows: readonly TableRow[]): string {
  const plain = ([head, ...lines]: Cells): string => {
    const table = new Table({
      head: [...head!],
      colAligns: head!.map((_, i) => (i === 0 ? 'left' : 'right')),
      ...PLAIN,
    });
    for (const line of lines) table.push([...line]);
    return `${table}`.replace(/ +$/gm, '');
  };
  return `\n${plain(detailCells(result, rows))}\n\n${plain(ratioCells(result, rows))}\n\n${notes(result).join('\n')}\n`;
}

export function tableMarkdown(result: TableResult, rows: readonly TableRow[]): string {
  const markdown = ([head, ...lines]: Cells): string =>
    [head!, head!.map((_, i) => (i === 0 ? '---' : '---:')), ...lines]
      .map((line) => `| ${line.join(' | ')} |\n`)
      .join('');
  const tables = [ratioCells, detailCells].map((cells) => markdown(cells(result, rows)));
  return `${tables.join('\n')}\n- ${notes(result).join('\n- ')}\n`;
}
