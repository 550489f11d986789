/** The screen on which the preset `start` ends. It begins with the answer, and leaves the other tables and the notes to the page. */
import { limitsText } from '../../harness/emulation/limits.js';
import { bytes, whole } from '../../harness/report/format.js';
import { plainTable } from '../../harness/report/table.js';
import { NODES } from '../cluster/cluster.js';
import { workloadText } from '../load/workload.js';
import { columnsOf, mainEnvironment } from '../plan/main-table.js';
import { type CellSettings, remoteOf } from '../plan/plan.js';
import { CONFIDENCE } from '../result/rate-comparison.js';
import type { BenchResult } from '../result/result.js';
import { lossMarks, shownFaults } from './fault-losses.js';
import { faultsOf, type Report, slicedIn } from './figures.js';
import { highRateOf } from './loss-tables.js';
import { rateTable } from './overview.js';
import {
  type RowChange,
  changeName,
  rowChangesOf,
  codecTexts,
  columnName,
  costText,
  isOfBatching,
  LIMIT_NAMES,
  quotedCost,
} from './row-comparisons.js';
import { batchSizeText, differences } from './row-settings.js';
import { flushText, rateText, type SafetyCosts } from './safety-cost.js';
import { narrowTable, SCREEN_COLUMNS, wrap } from './terminal.js';
import { batchingVerdict, codecVerdict } from './workload-advice.js';

const line = (text: string): string => wrap(text, '', SCREEN_COLUMNS);
const item = (text: string): string => wrap(text, '    ', SCREEN_COLUMNS).slice(2);

/** @returns its paragraphs */
export function lastScreen(result: Report<BenchResult>, costs: SafetyCosts): string[] {
  const rows = costs.rows.map(({ settings }) => settings);
  const changes = rowChangesOf(result);
  const lines = (...parts: string[]): string => parts.filter(Boolean).join('\n');
  return [
    line(answerOf(result, rows[0]!)),
    lines(narrowTable(rateTable(result, costs)), line(lossMarks(result, rows))),
    lines(...safetyLines(changes.filter((change) => !isOfBatching(change))), line(pipelinedText(result, costs))),
    lines(...batchingLines(result, changes)),
    lines(line(flushText(rows)), line(setupText(result, rows[0]!))),
  ];
}

function answerOf(result: Report, safest: CellSettings): string {
  if (result.failed) return 'A guarantee was violated, so this run recommends nothing.';
  if (safest.environment === 'kafka') return 'Use acks=all: anything weaker can lose acknowledged records.';
  const wasTested = safest.acks === 'all' && safest.flush === 'sync' && faultsOf(result, safest).length > 0;
  return `Use acks=all with flush=sync: ${wasTested ? 'no fault made it lose an acknowledged record' : 'anything weaker can lose acknowledged records'}.`;
}

function safetyLines(changes: readonly RowChange[]): string[] {
  const quoted = changes.flatMap((change) => {
    const cost = quotedCost(change);
    return cost ? { column: cost.column, cells: [changeName(change), costText(change, cost.comparison)] } : [];
  });
  if (quoted.length === 0) return [];
  const table = plainTable(
    quoted.map(({ cells }) => cells),
    2,
  ).split('\n');
  const fits = table.every(({ length }) => length + 2 <= SCREEN_COLUMNS);
  return [
    `What safety costs ${columnName(quoted[0]!.column)} (${100 * CONFIDENCE} % intervals)`,
    ...(fits ? table.map((text) => `  ${text}`) : quoted.map(({ cells }) => item(cells.join(': ')))),
  ];
}

/** A limit that all rows share hides what they cost a producer that does not wait. */
function pipelinedText({ valid }: Report, { columns, rows }: SafetyCosts): string {
  const at = columns.findIndex(({ kind }) => kind === 'pipelined');
  const [limit, other] = new Set(rows.map(({ rates }) => rates[at]?.measured?.limitedBy));
  if (!valid || limit === undefined || other !== undefined || rows.some(({ rates }) => !rates[at]?.measured?.limitedBy))
    return '';
  return `Without waiting, ${LIMIT_NAMES[limit]} limits every row, so safety shows no cost.`;
}

function batchingLines(result: Report<BenchResult>, changes: readonly RowChange[]): string[] {
  const { plan, workloadAdvice: advice, valid, failed } = result;
  const { loads } = columnsOf(plan).find(({ kind }) => kind === 'pipelined')!;
  const sizes = loads
    .map(({ row }) => row)
    .filter((row) => differences(loads[0]!.row, row).every(({ name }) => name === 'batch'))
    .toSorted((a, b) => plan.batch.indexOf(a.batch) - plan.batch.indexOf(b.batch));
  const ofCodec = (change: RowChange): string => {
    const { column, comparison } = change.costs.at(-1)!;
    const gain = `${costText(change, comparison)}${columnName(column).replace(/^no waiting,?/, '')}`;
    return `${change.changed.phrase(change.subject)}: ${[gain, ...codecTexts(change)].join('; ')}`;
  };
  const items = [
    ...(sizes.length > 1
      ? [
          `Batches of ${sizes.map(batchSizeText).join(', ')}: ${sizes.map((row) => rateText(slicedIn(result, row, undefined))).join(', ')} records/s`,
        ]
      : []),
    ...changes.filter(({ changed }) => changed.name === 'compression').map(ofCodec),
  ];
  const advised =
    advice && valid && !failed
      ? [
          line(
            `For ${workloadText(advice.workload)}: ${codecVerdict(advice).choice}; ${batchingVerdict(advice).choice}.`,
          ),
        ]
      : [];
  return [...(items.length > 0 ? ['Batching and compression, without waiting', ...items.map(item)] : []), ...advised];
}

function setupText(result: Report, { recordBytes, replicas }: CellSettings): string {
  const { plan } = result;
  const { nodes = NODES } = plan;
  const { fsyncMs = 0, roundTripMs = 0, linkMbps = 0 } = mainEnvironment(plan).emulated ?? {};
  const limits = limitsText({ fsyncMs, roundTripMs, linkMbps });
  const where = remoteOf(plan) ? 'your cluster' : limits ? `emulated ${limits}` : "this machine's disk";
  const quorum =
    remoteOf(plan) === 'kafka' ? '' : ` acks=all waits for a majority of ${replicas ?? Math.min(NODES, nodes)}.`;
  const simulated = result.powerCutSimulated ? ', and power cuts are simulated' : '';
  const losses =
    shownFaults(result).length > 0
      ? ` Losses are at ${whole(highRateOf(result, recordBytes))} records/s${simulated}.`
      : '';
  return `${nodes} brokers, records of ${bytes(recordBytes)}, ${where}. Each writer awaits its acknowledgement.${quorum}${losses}`;
}
