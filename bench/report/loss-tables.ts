/** Tables and notes on data loss under faults, shared by the terminal, HTML and Markdown outputs. */
import { bytes, count, whole } from '../../harness/report/format.js';
import { type Advice, batchingText } from '../advice/advise.js';
import { NODES } from '../cluster/cluster.js';
import { FAULT_NAMES, type Fault } from '../plan/fault.js';
import { weakestPromise } from '../plan/guarantee.js';
import { batchName, type CellSettings, sizeName } from '../plan/plan.js';
import { offeredRate, type StrikeRate } from '../plan/strikes.js';
import { groupBy, isShort, offeredIn, worstOf, worstStrike } from '../result/losses.js';
import type { BenchResult, SurvivalResult } from '../result/result.js';
import { faultsOf, type Measurements } from './figures.js';

/** A table of text cells. A line feed in a heading marks where the terminal wraps it. */
export interface TextTable {
  readonly title: string;
  readonly head: readonly string[];
  readonly rows: readonly (readonly string[])[];
  readonly leftColumns: number;
  /** The column that begins the second block, if a terminal is too narrow for the table. Default: the first that does not fit. */
  readonly breakColumn?: number;
  readonly note: string;
}

export const VIOLATED = 'VIOLATED';
export const NOT_MEASURED = 'not measured';
export const OFFLINE = '†';
export const OFFLINE_NOTE = `${OFFLINE} Offline until an operator accepted the loss.`;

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

/** The rate that the run's faults offered to each setting. */
export function highRateOf({ survival }: Pick<Measurements, 'survival'>, recordBytes: number): number {
  const rates = survival
    .filter(({ settings }) => settings.recordBytes === recordBytes)
    .flatMap(({ strikes, settings }) =>
      strikes.flatMap((one) => (one.rate === 'high' ? offeredIn(one, settings) : [])),
    );
  return rates[0] ?? offeredRate('high', recordBytes);
}

/** Text such as " at 300/s" if a loss was not at the stated rate: the load fell short of it, or the fault was repeated at a lower one. */
export function atOtherRate(result: SurvivalResult, stated: StrikeRate): string {
  const strike = worstStrike(result);
  if (isShort(strike, result.settings)) return ` at ${count(strike.recordsPerSecond)}/s`;
  return strike.rate === stated ? '' : ` at ${count(offeredIn(strike, result.settings))}/s`;
}

/** The worst of one setting's results in one kind of fault. Those that compare batching have another load, and count only if no other lost. */
export function shownResult(results: readonly SurvivalResult[]): SurvivalResult {
  const worst = worstOf(results);
  const equal = results.filter(({ strikes }) => strikes[0]?.rate !== 'moderate');
  if (equal.length === 0 || worst.broken !== undefined) return worst;
  const worstOfEqual = worstOf(equal);
  return worstOfEqual.verified?.lost === 0 && worst.verified?.lost !== 0 ? worst : worstOfEqual;
}

/** How power was cut, as a sentence; empty when it was not. */
function powerNote({ powerCut }: Pick<BenchResult, 'powerCut'>): string {
  return powerCut === undefined ? '' : `Power cuts: ${powerCut}.`;
}

export function lossTables(result: BenchResult): TextTable[] {
  return [lossTable(result)].filter(({ rows }) => rows.length > 0);
}

function lossTable(result: BenchResult): TextTable {
  const { survival } = result;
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
      ...byFault.map((some) => (some.length === 0 ? '–' : markedText(shownResult(some)))),
      `${worst.strikes.length}`,
    ];
  });
  const rates = [...new Set(survival.map(({ settings }) => settings.recordBytes))].map(
    (size) => `${count(highRateOf(result, size))} records/s of ${bytes(size)}`,
  );
  const offline = survival.some((one) => one.offlineUntilOperator) ? `${OFFLINE_NOTE} ` : '';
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
      `The worst of each kind; – was not measured. A fault comes after half a second in which each acks value got ${rates.join(', or ')}, on one partition with ` +
      `replication factor ${NODES} and no emulation. Longer or faster loads can lose more. With acks=0, records that were ` +
      `sent count. ${offline}${powerNote(result)}`.trim(),
  };
}

function markedText(result: SurvivalResult): string {
  return lostText(result) + atOtherRate(result, 'high') + (result.offlineUntilOperator ? OFFLINE : '');
}

export function riskTable(
  { batchingRisks = [], lossByBatching }: Measurements,
  { present, advised }: Advice,
): TextTable {
  const roles = new Map([[batchingText(present.settings), 'present']]);
  if (advised) roles.set(batchingText(advised.settings), 'advised');
  const all = batchingRisks.length > 0 ? batchingRisks : [present, ...(advised ? [advised] : [])];
  const rows = all.map(({ settings }, i) => {
    const { producerKills: kills = [], flips = [] } = batchingRisks[i] ?? {};
    const { lingerMs, batchBytes, compression } = settings;
    const range = (counts: readonly number[], isViolated = false): string =>
      counts.length === 0
        ? NOT_MEASURED
        : [...new Set([Math.min(...counts), Math.max(...counts)])].map(whole).join('–') +
          (isViolated ? ` ${VIOLATED}` : '');
    const struck = (fault: Fault): string => {
      const result = lossByBatching.find(
        ({ settings: cell, ...one }) =>
          one.fault === fault &&
          cell.lingerMs === lingerMs &&
          cell.batch === batchBytes &&
          cell.compression === compression,
      );
      if (result?.broken !== undefined) return `${lostText(result)} ${VIOLATED}`;
      // These faults lose records whenever they find any at risk.
      return result === undefined || result.verified?.lost === 0
        ? NOT_MEASURED
        : lostText(result) + atOtherRate(result, 'moderate');
    };
    const flipped = (replicas: number): string => {
      const counts = flips.filter((one) => one.replicas === replicas).map((one) => one.unreadable);
      return range(counts, replicas > 1 && counts.some(Boolean));
    };
    return [
      `${lingerMs} ms, ${bytes(batchBytes)}, ${compression} ${roles.get(batchingText(settings))?.replace(/.+/, '($&)') ?? ''}`.trim(),
      range(
        kills.map((one) => one.neverArrived),
        kills.some((one) => one.acknowledgedLost > 0),
      ),
      ...[struck('cut-off'), struck('power-all'), flipped(1), flipped(NODES)],
    ];
  });
  const flush = lossByBatching.find(({ fault }) => fault === 'power-all')?.settings.flush ?? 'none';
  const [first] = batchingRisks;
  return {
    title: 'What batching and compression risk: records lost',
    head: [
      'linger, batch, codec',
      'producer\nkilled',
      'leader lost,\nacks=1',
      `power cut,\nflush=${flush}`,
      'bad byte in\nthe only copy',
      `bad byte in\n1 of ${NODES} copies`,
    ],
    rows,
    leftColumns: 1,
    note: first
      ? `One producer sends ${whole(first.ratePerSecond)} records/s to one partition, with acks=all and flush=sync unless a column says otherwise. ` +
        `A killed producer loses records that were never acknowledged (the range of ${first.producerKills.length} kills). The other columns count acknowledged records.`
      : 'This run injected no faults.',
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
