/** What each change of a setting does to throughput, and what a record costs, as tables that all outputs share. */
import { bytes, count, ratio, whole } from '../../harness/report/format.js';
import { CONFIDENCE, type PairedRatio, SAME_WITHIN } from '../result/comparisons.js';
import { batchText, type CellSettings, cellName } from '../plan/plan.js';
import type { BenchResult } from '../result/result.js';
import type { TextTable } from './loss-tables.js';

export const SETTING_HEAD = ['acks', 'flush', 'batch', 'codec'];
const PERCENT = Math.round(100 * CONFIDENCE);
const VERDICTS: Readonly<Record<PairedRatio['verdict'], string>> = {
  faster: 'faster',
  slower: 'slower',
  same: `the same within ${Math.round(100 * (SAME_WITHIN - 1))} %`,
  undecided: 'not statistically significant',
};

export function settingCells(settings: CellSettings): string[] {
  return [`${settings.acks}`, settings.flush, batchText(settings), settings.compression];
}

function intervalText({ interval }: PairedRatio): string {
  return interval === undefined ? 'too few rounds' : `${ratio(interval.low)}–${ratio(interval.high)}`;
}

/** `1.52× (1.31–1.76, faster)` @param unit follows the factor */
export function comparisonText(found: PairedRatio, unit: string): string {
  return `${ratio(found.ratio)}×${unit} (${intervalText(found)}, ${VERDICTS[found.verdict]})`;
}

export function comparisonTable({ comparisons, plan }: BenchResult): TextTable[] {
  const [first] = comparisons;
  if (first === undefined) return [];
  return [
    {
      title: `Throughput relative to ${cellName(first.reference)}`,
      head: [...SETTING_HEAD, 'verdict', 'ratio', `${PERCENT} % interval`, 'pairs'],
      rows: comparisons.map((one) => [
        ...settingCells(one.settings),
        ...[VERDICTS[one.verdict], ratio(one.ratio), intervalText(one), `${one.pairs}`],
      ]),
      leftColumns: 5,
      note:
        `Each pair is two bursts of ${plan.seconds} s in the same round. A disk sustains less than it takes in a burst: ` +
        '"varve bench peers --table" measures that.',
    },
  ];
}

export function costTable({ cells }: BenchResult, recordBytes: number): TextTable[] {
  const shown = (value: number | undefined, format: (value: number) => string): string =>
    value === undefined ? '–' : format(value);
  const rows = cells.flatMap(({ settings, summary: { perRecord, limitedBy = '–' } }) => {
    if (settings.recordBytes !== recordBytes || perRecord === undefined) return [];
    const { clientCpuUs, nodesCpuUs, deviceBytes, networkBytes, fsyncs } = perRecord;
    const cpu = [clientCpuUs, nodesCpuUs].map((us) => shown(us, (value) => value.toFixed(1)));
    const traffic = [deviceBytes, networkBytes].map((value) => shown(value, whole));
    return [[...settingCells(settings), limitedBy, ...cpu, ...traffic, shown(fsyncs, (each) => count(1000 * each))]];
  });
  if (rows.length === 0) return [];
  const hasNone = cells.some(({ settings }) => settings.recordBytes === recordBytes && settings.flush === 'none');
  return [
    {
      title: `Cost of a record of ${bytes(recordBytes)}`,
      head: [
        ...[...SETTING_HEAD, 'limited\nby', 'client\nCPU µs', 'nodes\nCPU µs'],
        ...['device\nbytes', 'network\nbytes', 'fsyncs per\n1000 records'],
      ],
      rows,
      leftColumns: 5,
      note:
        'Sums over all nodes, as medians of the rounds. These carry over to another machine better than rates do. "Limited by" ' +
        'client or node means processor time, so more or faster cores would raise the rate; with disk, processors were idle ' +
        'while the leader waited for fsyncs.' +
        (hasNone
          ? ' flush=none writes each byte twice: under load, the other modes bypass the journal by fsyncing segments.'
          : ''),
    },
  ];
}
