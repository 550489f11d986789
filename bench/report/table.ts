/** The result as text for a terminal of 100 columns. */
import { bytes, count, duration, milliseconds, ratio } from '../../harness/report/format.js';
import { plainTable } from '../../harness/report/table.js';
import { printableLines } from '../../src/input/terminal-text.js';
import type { BenchResult, FloorResult } from '../result/result.js';
import { lossTables, type TextTable } from './loss-tables.js';
import { comparisonTable, costTable, SETTING_HEAD, settingCells } from './comparison-tables.js';

const COLUMNS = 100;

export function resultText(result: BenchResult): string {
  const { recommendation, advice } = result;
  const parts = [
    bulletList('FAILED: guarantees were violated', result.failures),
    bulletList('Invalid run: do not quote these figures', result.problems),
    recommendation === undefined ? '' : `Recommendation\n${wrap(recommendation, '  ')}`,
    bulletList('Advice', advice),
    ...[...lossTables(result), ...speedTables(result)].map(tableText),
    bulletList('Warnings', result.warnings),
    `Took ${duration(result.seconds)}.`,
  ];
  return printableLines(`\n${parts.flatMap((part) => part.trim() || []).join('\n\n')}\n`);
}

/** The comparisons, and then rates and costs for each record size, the largest first. */
export function speedTables(result: BenchResult): TextTable[] {
  const bySize = sizesOf(result).flatMap((recordBytes) => {
    const cells = result.cells
      .filter(({ settings }) => settings.recordBytes === recordBytes)
      .map(({ settings, summary }) => [
        ...settingCells(settings),
        count(summary.recordsPerSecond.median),
        `${count(summary.recordsPerSecond.min)}–${count(summary.recordsPerSecond.max)}`,
        count(summary.mbPerSecond.median),
        milliseconds(summary.p50Ms.median),
        milliseconds(summary.p99Ms.median),
        count(summary.syncsPerSecond.median),
        ratio(summary.compressionRatio.median),
        ratio(summary.ratioToFloor.median),
      ]);
    const baselines = result.floors
      .filter((floor) => floor.recordBytes === recordBytes)
      .map((floor) => `${baselineName(floor)} ${count(floor.summary.recordsPerSecond.median)}`);
    const payload = result.payload.find((one) => one.recordBytes === recordBytes);
    const compression =
      payload === undefined
        ? ''
        : ` zstd compresses these records ${ratio(payload.recordsRatio)}×, and their source ${ratio(payload.sourceRatio)}×.`;
    const rates = {
      title: `Throughput with records of ${bytes(recordBytes)}${result.plan.wholeEvents ? ' on average' : ''}`,
      head: [
        ...[...SETTING_HEAD, 'records/s', 'min–max', 'MB/s', 'p50\nms', 'p99\nms', 'fsyncs/s'],
        ...['compression\nratio', 'vs\nbaseline'],
      ],
      rows: cells,
      leftColumns: 4,
      note:
        `Medians of bursts of ${result.plan.seconds} s. They are unpaired and some rest on few rounds, so compare settings by the ` +
        `paired ratios. fsyncs/s are the leader's. Baselines in records/s: ${baselines.join(', ')}.${compression}`,
    };
    return [rates, ...costTable(result, recordBytes)];
  });
  return [...comparisonTable(result), ...bySize];
}

export function sizesOf({ plan }: Pick<BenchResult, 'plan'>): number[] {
  return plan.recordBytes.toSorted((a, b) => b - a);
}

function baselineName({ kind, storage, recordsPerSync = 1, recordBytes }: FloorResult): string {
  if (kind === 'server') return `3 minimal servers ${storage === 'disk' ? 'on disk' : 'in memory'}`;
  return `write + fsync per ${recordsPerSync === 1 ? 'record' : bytes(recordsPerSync * recordBytes)}`;
}

export function tableText({ title, head, rows, leftColumns, note }: TextTable): string {
  return `${title}\n${plainTable([head, ...rows], leftColumns)}\n${wrap(note, '')}`;
}

/** A paragraph with a title and its items. Empty without items. */
export function bulletList(title: string, items: readonly string[]): string {
  const lines = items.map((item) => `${wrap(printableLines(item), '    ').replace('    ', '  - ')}\n`);
  return items.length === 0 ? '' : `\n${title}\n${lines.join('')}`;
}

/** Breaks at spaces; a word longer than a line stays whole. */
function wrap(text: string, indent: string): string {
  const line = new RegExp(`[^ \\n].{0,${COLUMNS - indent.length - 1}}(?= |$)|[^ \\n]+`, 'gm');
  return (text.match(line) ?? []).map((part) => indent + part).join('\n');
}
