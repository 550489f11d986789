/** Tables and notes on data loss under faults, shared by the terminal, HTML and Markdown outputs. */
import { bytes, count, milliseconds, whole } from '../../harness/report/format.js';
import { NODES } from '../cluster/cluster.js';
import { FAULT_NAMES, FAULTS, type Fault } from '../plan/fault.js';
import { weakestPromise } from '../plan/guarantee.js';
import { batchName, type CellSettings, sizeName } from '../plan/plan.js';
import { offeredRate } from '../plan/strikes.js';
import { groupBy, worstOf } from '../result/losses.js';
import type { BenchResult, SurvivalResult } from '../result/result.js';
import { faultsOf } from './figures.js';

/** A table of text cells. A line feed in a heading marks where the terminal wraps it. */
export interface TextTable {
  readonly title: string;
  readonly head: readonly string[];
  readonly rows: readonly (readonly string[])[];
  readonly leftColumns: number;
  readonly note: string;
}

export const VIOLATED = 'VIOLATED';

const FAULT_HEADS: Readonly<Record<Fault, string>> = {
  'kill-leader': 'kill\nleader',
  'kill-all': 'kill\nall',
  'power-leader': 'power\nleader',
  'power-all': 'power\nall',
  'cut-off': 'isolate\nleader',
};

export function lostText({ verified }: SurvivalResult): string {
  return verified === undefined ? 'unreadable' : whole(verified.lost);
}

/** How power was cut, as a sentence; empty when it was not. */
function powerNote({ powerCut }: Pick<BenchResult, 'powerCut'>): string {
  return powerCut === undefined ? '' : `Power cuts: ${powerCut}.`;
}

export function lossTables(result: BenchResult): TextTable[] {
  return [lossTable(result), batchingTable(result)].filter(({ rows }) => rows.length > 0);
}

function lossTable(result: BenchResult): TextTable {
  const { survival, lossByBatching } = result;
  const faults = FAULT_NAMES.filter((fault) => survival.some((one) => one.fault === fault));
  const isVaried = new Set(survival.map(({ settings }) => shapeOf(settings))).size > 1;
  const keyOf = ({ settings }: SurvivalResult): string => `${settings.acks} ${settings.flush} ${shapeOf(settings)}`;
  const rows = groupBy(survival, keyOf).map(([first]) => {
    const { settings } = first!;
    const results = faultsOf(result, settings).filter((one) => !isVaried || keyOf(one) === keyOf(first!));
    const worst = worstOf(results);
    const byFault = faults.map((fault) => results.filter((one) => one.fault === fault));
    return [
      ...[`${settings.acks}`, settings.flush, ...(isVaried ? [shapeOf(settings)] : [])],
      worst.broken === undefined ? mayLose(settings) : VIOLATED,
      ...byFault.map((some) => (some.length === 0 ? '–' : lostText(worstOf(some)))),
      `${worst.strikes.length}`,
    ];
  });
  const rates = [...new Set(survival.map(({ settings }) => settings.recordBytes))].map(
    (size) => `up to ${count(offeredRate('high', size) as number)} records/s of ${bytes(size)}`,
  );
  if (lossByBatching.length > 0) rates.push('at the rates of the next table');
  const offline = survival.some((one) => one.offlineUntilOperator)
    ? 'Where a majority lost unflushed data, the partition was offline until an unclean recovery. '
    : '';
  return {
    title: 'Acknowledged records lost, by fault',
    head: [
      'acks',
      'flush',
      ...(isVaried ? ['batch, codec, size'] : []),
      'may lose',
      ...faults.map((fault) => FAULT_HEADS[fault]),
      'faults',
    ],
    rows,
    leftColumns: isVaried ? 4 : 3,
    note:
      `The worst of each kind. A fault comes after half a second of load at ${rates.join(', or ')}, on one partition with ` +
      `replication factor ${NODES} and no emulation. Longer or faster loads can lose more. With acks=0, records that were ` +
      `sent count. ${offline}${powerNote(result)}`.trim(),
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
    head: ['batch', 'linger', 'codec', 'load, records/s', 'lost', 'loss window, ms', 'faults'],
    rows,
    leftColumns: 3,
    note:
      first === undefined
        ? ''
        : `Worst ${FAULTS[first.fault].about} with acks=${first.settings.acks}, flush=${first.settings.flush}, while two ` +
          `producers send as fast as they can. Single faults vary widely: ` +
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
