/** Tables and notes on data loss under faults, shared by the terminal, HTML and Markdown outputs. */
import { bytes, count, whole } from '../../harness/report/format.js';
import { NODES } from '../cluster/cluster.js';
import { isSustained } from '../load/arrivals.js';
import { FAULT_NAMES, type Fault } from '../plan/fault.js';
import { weakestPromise } from '../plan/guarantee.js';
import { batchName, type CellSettings, sizeName } from '../plan/plan.js';
import { offeredRate, type StrikeRate } from '../plan/strikes.js';
import { variantText } from '../plan/variants.js';
import { groupBy } from '../result/losses.js';
import { type FaultMeasurement, type Measurement, valuesOf } from '../result/measurement.js';
import { faultsIn, faultsOf, type Report } from './figures.js';
import { spanText } from './ranges.js';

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
/** A load ran, and none of its records was acknowledged in the measured time. */
export const NO_SAMPLES = 'no samples';
export const OFFLINE = '†';
export const OFFLINE_NOTE = `${OFFLINE} The partition stayed offline until an operator accepted a possible loss.`;

const FAULT_HEADS: Readonly<Record<Fault, string>> = {
  'kill-leader': 'kill\nleader',
  'kill-all': 'kill\nall',
  'power-leader': 'power\nleader',
  'power-all': 'power\nall',
  'cut-off': 'isolate\nleader',
};

function lostText({ overall: { lost } }: FaultMeasurement): string {
  return lost === undefined ? 'unreadable' : whole(lost);
}

/** The rate that the run's faults offered to each setting. */
export function highRateOf(result: Report, recordBytes: number): number {
  const rounds = faultsIn(result).flatMap((one) => (one.settings.recordBytes === recordBytes ? one.rounds : []));
  return rounds.find(({ rate }) => rate === 'high')?.metrics.offeredPerSecond ?? offeredRate('high', recordBytes);
}

/** Text such as " at 300/s" if a loss was not at the stated rate: the load fell short of it, or the fault was repeated at a lower one. */
export function atOtherRate({ rate, overall }: FaultMeasurement, stated: StrikeRate): string {
  const [reached, offered] = [overall.recordsPerSecond!, overall.offeredPerSecond!];
  if (!isSustained(reached, offered)) return ` at ${count(reached)}/s`;
  return rate === stated ? '' : ` at ${count(offered)}/s`;
}

/** The worst of one setting's results in one kind of fault. Those that compare batching have another load, and count only if no other lost. */
export function shownFault(faults: readonly FaultMeasurement[]): FaultMeasurement {
  const equal = faults.filter(({ rate }) => rate !== 'moderate');
  const isTelling =
    equal.some(({ overall }) => overall.lost !== 0) || faults.every(({ overall }) => overall.lost === 0);
  const candidates = isTelling && equal.length > 0 && !faults.some(isViolated) ? equal : faults;
  const lost = ({ overall }: FaultMeasurement): number => overall.lost ?? Number.MAX_SAFE_INTEGER;
  const [worst] = candidates.toSorted(
    (a, b) =>
      Number(isViolated(b)) - Number(isViolated(a)) ||
      lost(b) - lost(a) ||
      b.overall.recordsPerSecond! - a.overall.recordsPerSecond!,
  );
  return { ...worst!, wasOffline: candidates.some(({ wasOffline }) => wasOffline) };
}

export function isViolated({ violation }: FaultMeasurement): boolean {
  return violation !== undefined;
}

export function lossTables(result: Report): TextTable[] {
  return [lossTable(result)].filter(({ rows }) => rows.length > 0);
}

function lossTable(result: Report): TextTable {
  const survival = faultsIn(result, 'equal');
  const faults = FAULT_NAMES.filter((fault) => survival.some(({ load }) => load === fault));
  const isVaried = new Set(survival.map(({ settings }) => shapeOf(settings))).size > 1;
  const keyOf = ({ settings }: FaultMeasurement): string => `${settings.acks} ${settings.flush} ${shapeOf(settings)}`;
  const rows = groupBy(survival, keyOf).map(([first]) => {
    const { settings } = first!;
    const results = faultsOf(result, settings).filter((one) => !isVaried || keyOf(one) === keyOf(first!));
    const byFault = faults.map((fault) => results.filter(({ load }) => load === fault));
    return [
      ...[`${settings.acks}`, settings.flush, ...(isVaried ? [shapeOf(settings)] : [])],
      results.some(isViolated) ? VIOLATED : mayLose(settings),
      ...byFault.map((some) => (some.length === 0 ? '–' : markedText(shownFault(some)))),
      `${results.flatMap(({ rounds }) => rounds).length}`,
    ];
  });
  const rates = [...new Set(survival.map(({ settings }) => settings.recordBytes))].map(
    (size) => `${count(highRateOf(result, size))} records/s of ${bytes(size)}`,
  );
  const offline = survival.some(({ wasOffline }) => wasOffline) ? `${OFFLINE_NOTE} ` : '';
  const where = result.plan.mainTableOnly
    ? "with each row's settings"
    : `on one partition with replication factor ${survival[0]?.settings.replicas ?? NODES}`;
  const power = result.powerCut === undefined ? '' : `Power cuts: ${result.powerCut}.`;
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
      `The worst of each kind; – was not measured. A fault comes after half a second in which each acks value got ${rates.join(', or ')}, ${where} ` +
      `and no emulation. Longer or faster loads can lose more. With acks=0, records that were ` +
      `sent count. ${offline}${power}`.trim(),
  };
}

function markedText(fault: FaultMeasurement): string {
  return lostText(fault) + atOtherRate(fault, 'high') + (fault.wasOffline ? OFFLINE : '');
}

/** The records that faults lost with each combination of linger, batch size and codec. Empty unless the run has advice for a workload. */
export function riskTables(result: Report): TextTable[] {
  const { measurements } = result;
  const batching = ({ settings: { lingerMs, batch, compression } }: Measurement): string =>
    `${lingerMs} ms, ${bytes(batch as number)}, ${compression}`;
  const chosen = measurements.filter(
    ({ load, role }) => load === 'workload' && (role === 'present' || role === 'advised'),
  );
  if (chosen.length === 0) return [];
  const kills = measurements.filter(({ load }) => load === 'kill-producer');
  const faults = faultsIn(result, 'moderate');
  const range = (counts: readonly number[], isViolation: boolean): string =>
    counts.length === 0 ? NOT_MEASURED : spanText(counts, whole) + (isViolation ? ` ${VIOLATED}` : '');
  const rows = (kills.length > 0 ? kills : chosen).map((row) => {
    const isOfRow = (one: Measurement): boolean => batching(one) === batching(row);
    const struck = (fault: Fault): string => {
      const found = faults.find((one) => one.load === fault && isOfRow(one));
      if (found && isViolated(found)) return `${lostText(found)} ${VIOLATED}`;
      // These faults lose records whenever they find any at risk.
      return found === undefined || found.overall.lost === 0
        ? NOT_MEASURED
        : lostText(found) + atOtherRate(found, 'moderate');
    };
    const flipped = (replicas: number): string => {
      const flips = measurements.filter(
        (one) => one.load === 'bad-byte' && one.settings.replicas === replicas && isOfRow(one),
      );
      const counts = flips.flatMap((one) => valuesOf(one, 'lost'));
      return range(counts, replicas > 1 && counts.some(Boolean));
    };
    const role = chosen.findLast(isOfRow)?.role;
    return [
      batching(row) + (role ? ` (${role})` : ''),
      range(valuesOf(row, 'neverArrived'), valuesOf(row, 'lost').some(Boolean)),
      ...[struck('cut-off'), struck('power-all'), flipped(1), flipped(NODES)],
    ];
  });
  const flush = faults.find(({ load }) => load === 'power-all')?.settings.flush ?? 'none';
  const [first] = kills;
  const table = {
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
      ? `One producer sends ${whole(first.overall!.offeredPerSecond!)} records/s to one partition, with acks=all and flush=sync unless a column says otherwise. ` +
        `A killed producer loses records that were never acknowledged (the range of ${first.rounds.length} kills). The other columns count acknowledged records.`
      : 'This run injected no faults.',
  };
  return [table];
}

function shapeOf(cell: CellSettings): string {
  return `${batchName(cell.batch)} ${cell.compression} ${sizeName(cell.recordBytes)}${variantText(cell)}`;
}

function mayLose(settings: CellSettings): string {
  const { mayLose, windowMs } = weakestPromise(settings);
  if (mayLose === 'unsynced') return windowMs === null ? 'unflushed' : `last ${windowMs} ms`;
  return mayLose === 'unreplicated' && settings.flush !== 'sync' ? 'unreplicated, unflushed' : mayLose;
}
