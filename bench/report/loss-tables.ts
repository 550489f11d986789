/** What the faults cost, as tables and notes that the terminal, the page and Markdown share. */
import { bytes, count, milliseconds, whole } from '../../harness/report/format.js';
import { NODES } from '../cluster/cluster.js';
import { FAULT_NAMES, FAULTS, type Fault } from '../plan/fault.js';
import { weakestPromise } from '../plan/guarantee.js';
import { batchName, type CellSettings, cellName, sizeName } from '../plan/plan.js';
import { offeredRate } from '../plan/strikes.js';
import { groupBy, worstOf } from '../result/losses.js';
import type { BenchResult, CellResult, SurvivalResult } from '../result/result.js';

/** Headings may contain a line feed, where a terminal breaks them. */
export interface TextTable {
  readonly title: string;
  readonly head: readonly string[];
  readonly rows: readonly (readonly string[])[];
  readonly leftColumns: number;
  readonly note: string;
}

export interface StruckSetting {
  readonly settings: CellSettings;
  /** By fault. */
  readonly results: readonly SurvivalResult[];
  /** Over all faults. */
  readonly worst: SurvivalResult;
  /** Absent when the throughput of exactly this setting was not measured. */
  readonly cell: CellResult | undefined;
  /** Guaranteed to lose nothing in any fault, and lost nothing. A setting that was merely lucky is not safe. */
  readonly isSafe: boolean;
}

export const VIOLATED = 'VIOLATED';

const FAULT_HEADS: Readonly<Record<Fault, string>> = {
  'kill-leader': 'kill\nleader',
  'kill-all': 'kill\nall',
  'power-leader': 'power\nleader',
  'power-all': 'power\nall',
  'cut-off': 'isolate\nleader',
};

export function struckSettings({
  plan,
  cells,
  survival,
}: Pick<BenchResult, 'plan' | 'cells' | 'survival'>): StruckSetting[] {
  const defaults = { partitions: 1, replicas: NODES, producers: plan.producers, lingerMs: 0 };
  const keyOf = (settings: CellSettings): string => cellName({ ...defaults, ...settings });
  return groupBy(survival, ({ settings }) => keyOf(settings)).map((results) => {
    const worst = worstOf(results);
    const { settings } = worst;
    const cell = cells.find((one) => keyOf(one.settings) === keyOf(settings));
    const isSafe = weakestPromise(settings).mayLose === 'nothing' && worst.broken === undefined;
    return { settings, results, worst, cell, isSafe };
  });
}

export function lostText({ verified }: SurvivalResult): string {
  return verified === undefined ? 'unreadable' : whole(verified.lost);
}

export function strikesText({ strikes: { length } }: SurvivalResult): string {
  return length === 1 ? '1 strike' : `${length} strikes`;
}

/** How power was cut, as a sentence; empty when it was not. */
export function powerNote({ powerCut }: Pick<BenchResult, 'powerCut'>): string {
  return powerCut === undefined ? '' : `Power cuts: ${powerCut}.`;
}

export function lossTables(result: BenchResult): TextTable[] {
  return [lossTable(result), batchingTable(result)].filter(({ rows }) => rows.length > 0);
}

function lossTable(result: BenchResult): TextTable {
  const struck = struckSettings(result);
  const faults = FAULT_NAMES.filter((fault) => result.survival.some((one) => one.fault === fault));
  const shapes = new Set(struck.map(({ settings }) => shapeOf(settings)));
  const ifVaried = (text: string): string[] => (shapes.size > 1 ? [text] : []);
  const rows = struck.map(({ settings, results, worst, cell }) => [
    `${settings.acks}`,
    settings.flush,
    ...ifVaried(shapeOf(settings)),
    worst.broken === undefined ? mayLose(settings) : VIOLATED,
    cell === undefined ? '–' : count(cell.summary.recordsPerSecond.median),
    ...faults.map((fault) => results.find((one) => one.fault === fault)).map((one) => (one ? lostText(one) : '–')),
    `${worst.strikes.length}`,
  ]);
  const rates = [...new Set(struck.map(({ settings }) => settings.recordBytes))].map((size) => {
    const used = (['low', 'high'] as const).filter((rate) =>
      struck.some(({ worst }) => worst.strikes.some((one) => one.rate === rate)),
    );
    return `${used.map((rate) => count(offeredRate(rate, size) as number)).join(' or ')} records/s of ${bytes(size)}`;
  });
  return {
    title: 'Acknowledged records lost, worst strike of each fault',
    head: [
      ...['acks', 'flush', ...ifVaried('batch, codec, size'), 'may lose', 'records/s'],
      ...[...faults.map((fault) => FAULT_HEADS[fault]), 'strikes'],
    ],
    rows,
    leftColumns: 3 + ifVaried('').length,
    note:
      `A strike is one fault after half a second of load at ${rates.join(', or ')} per setting, on one partition with ` +
      `replication factor ${NODES}. Longer or faster loads can lose more. records/s is the throughput without faults. ` +
      `acks=0 has no acknowledgements: records that were sent count. ${powerNote(result)}`.trim(),
  };
}

function batchingTable(result: BenchResult): TextTable {
  const [first] = result.lossByBatching;
  const rows = result.lossByBatching.map((one) => {
    const worst = one.strikes.find(({ lost }) => lost === (one.verified?.lost ?? null));
    return [
      batchName(one.settings.batch),
      `${one.settings.lingerMs ?? 0} ms`,
      one.settings.compression,
      worst === undefined ? '–' : count(worst.recordsPerSecond),
      one.broken === undefined ? lostText(one) : `${lostText(one)} ${VIOLATED}`,
      one.windowMs === undefined ? '–' : milliseconds(one.windowMs),
      `${one.strikes.length}`,
    ];
  });
  return {
    title: 'Loss by batch size, linger and compression',
    head: ['batch', 'linger', 'codec', 'records/s', 'lost', 'loss window, ms', 'strikes'],
    rows,
    leftColumns: 3,
    note:
      first === undefined
        ? ''
        : `Worst ${FAULTS[first.fault].about} with acks=${first.settings.acks}, flush=${first.settings.flush}, while two ` +
          `producers send as fast as they can. records/s is the rate until that strike. Single strikes vary widely: ` +
          `even flush=none fsyncs whenever a journal file is full, which compression postpones. ${powerNote(result)}`.trim(),
  };
}

function shapeOf({ batch, compression, recordBytes }: CellSettings): string {
  return `${batchName(batch)} ${compression} ${sizeName(recordBytes)}`;
}

function mayLose(settings: CellSettings): string {
  const { mayLose, windowMs } = weakestPromise(settings);
  if (mayLose === 'unsynced') return windowMs === null ? 'unflushed' : `last ${windowMs} ms`;
  return mayLose === 'unreplicated' && settings.flush !== 'sync' ? 'unreplicated, unflushed' : mayLose;
}
