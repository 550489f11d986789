/** What one fault cost one acks and flush setting: in records, and as a span of writes, which carries over to other rates. */
import { count, milliseconds, whole } from '../../harness/report/format.js';
import { FAULTS, type Fault } from '../plan/fault.js';
import type { CellSettings } from '../plan/plan.js';
import { offeredRate, type StrikeRate } from '../plan/strikes.js';
import { worstOf } from '../result/losses.js';
import type { SurvivalResult } from '../result/result.js';
import { faultsOf, type Measurements } from './figures.js';
import { NOT_MEASURED, VIOLATED } from './loss-tables.js';

export const FAULT_TITLES: Readonly<Record<Fault, string>> = {
  'cut-off': 'leader isolated,\nthen killed',
  'power-leader': 'power cut of\nthe leader',
  'kill-leader': 'kill -9 of\nthe leader',
  'power-all': 'power cut of\nall nodes',
  'kill-all': 'kill -9 of\nall nodes',
};

/** The faults of the leader, which show what acks risks, and those of all nodes, which show what flush risks. The harshest come first. */
const FAULTS_BY_REACH: readonly (readonly Fault[])[] = [
  ['cut-off', 'power-leader', 'kill-leader'],
  ['power-all', 'kill-all'],
];

export interface Loss {
  readonly text: string;
  /** Absent if nothing was lost, or a guarantee was violated. The span is how long the producers took to write the records. */
  readonly amount?: {
    readonly records: number;
    readonly atRate: string;
    readonly spanMs: number;
    readonly spanText: string;
  };
}

/** The harshest injected fault of the leader, and that of all nodes. */
export function shownFaults({ survival }: Measurements): Fault[] {
  return FAULTS_BY_REACH.flatMap((faults) => faults.find((fault) => survival.some((one) => one.fault === fault)) ?? []);
}

/** A plain 0 is only for a setting that guarantees it, and that kept its guarantee in every fault. */
export function lossOf(result: Measurements, settings: CellSettings, fault: Fault): Loss {
  const all = faultsOf(result, settings);
  if (all.some(({ broken }) => broken !== undefined)) return { text: VIOLATED };
  const injected = all.filter((one) => one.fault === fault);
  if (injected.length === 0) return { text: NOT_MEASURED };
  const worst = worstOf(injected);
  const { verified, promise, strikes, windowMs = 0, settings: struck } = worst;
  const records = verified!.lost;
  if (records === 0) return { text: promise.mayLose === 'nothing' ? '0' : '0, but can lose' };
  // Each measure can only understate the span: the records of a batch are acknowledged at once, and producers can fall behind their rate.
  const { rate } = strikes.find(({ lost }) => lost === records)!;
  const spanMs = Math.max(windowMs, (1000 * records) / offeredRate(rate, struck.recordBytes));
  const spanText = `${milliseconds(spanMs)} ms${boundOf(fault, settings) ? '*' : ''}`;
  const atRate = atOtherRate(worst, 'high');
  return { text: `${whole(records)}${atRate} (${spanText})`, amount: { records, atRate, spanMs, spanText } };
}

/** Text such as " at 300/s" if the loss was not at the stated rate, as when a fault was repeated under a lighter load. */
export function atOtherRate({ verified, strikes, settings }: SurvivalResult, stated: StrikeRate): string {
  const { rate } = strikes.find(({ lost }) => lost === verified!.lost)!;
  return rate === stated ? '' : ` at ${count(offeredRate(rate, settings.recordBytes))}/s`;
}

/** The part of the test whose duration decides the size of a loss. Undefined if there is none. */
function boundOf(fault: Fault, { flush }: CellSettings): string | undefined {
  if (fault === 'cut-off') return `the isolation (${FAULTS[fault].cutOffMs} ms)`;
  return fault === 'power-all' && flush === 'none' ? 'the load before the power cut' : undefined;
}

/** Explains the losses of these settings. */
export function lossNote(result: Measurements, all: readonly CellSettings[]): string {
  const faults = shownFaults(result);
  if (faults.length === 0) return '';
  const rate = count(offeredRate('high', all[0]!.recordBytes));
  const how = result.powerCutSimulated ? '; simulated power cuts' : '';
  const bounds = new Set(
    faults.flatMap((fault) =>
      all.filter((one) => lossOf(result, one, fault).amount).flatMap((one) => boundOf(fault, one) ?? []),
    ),
  );
  return (
    `Lost: acknowledged records (ms of writes), at up to ${rate}/s on local nodes${how}.` +
    (bounds.size === 0 ? '' : `\n* Only as long as ${[...bounds].join(' or ')}: it can be more.`)
  );
}
