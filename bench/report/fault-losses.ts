/** What one fault cost one acks and flush setting: in records, and as a span of writes, which carries over to other rates. */
import { count, milliseconds, whole } from '../../harness/report/format.js';
import type { Fault } from '../plan/fault.js';
import type { CellSettings } from '../plan/plan.js';
import { faultsIn, faultsOf, type Report } from './figures.js';
import {
  atOtherRate,
  highRateOf,
  isViolated,
  NOT_MEASURED,
  OFFLINE,
  OFFLINE_NOTE,
  shownFault,
  VIOLATED,
} from './loss-tables.js';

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
  /** The whole loss, with `atRate` and the mark of `wasOffline`. */
  readonly text: string;
  /** The loss without those two. */
  readonly bareText: string;
  /** @see atOtherRate */
  readonly atRate?: string;
  /** Whether the partition stayed offline until an operator accepted a loss. */
  readonly wasOffline?: boolean;
  /** Absent if nothing was lost, or a guarantee was violated. The span is how long the producers took to write the records. */
  readonly amount?: { readonly records: number; readonly spanMs: number };
}

/** The harshest injected fault of the leader, and that of all nodes. */
export function shownFaults(result: Report): Fault[] {
  const injected = faultsIn(result, 'equal').map(({ load }) => load);
  return FAULTS_BY_REACH.flatMap((faults) => faults.find((fault) => injected.includes(fault)) ?? []);
}

/** A plain 0 is only for a setting that guarantees it, and that kept its guarantee in every fault, at the stated rate. */
export function lossOf(result: Report, settings: CellSettings, fault: Fault): Loss {
  const all = faultsOf(result, settings);
  if (all.some(isViolated)) return { text: VIOLATED, bareText: VIOLATED };
  const injected = all.filter(({ load }) => load === fault);
  if (injected.length === 0) return { text: NOT_MEASURED, bareText: NOT_MEASURED };
  const shown = shownFault(injected);
  const { overall, mayLose, wasOffline } = shown;
  const [records, spanMs] = [overall.lost!, overall.lostSpanMs!];
  const atRate = atOtherRate(shown, 'high');
  const loss = (rest: string): Loss => ({
    text: `${whole(records)}${atRate}${rest}${wasOffline ? OFFLINE : ''}`,
    bareText: `${whole(records)}${rest}`,
    atRate,
    wasOffline,
  });
  if (records === 0) return loss(mayLose === 'nothing' ? '' : ', but can lose');
  const span = ` (${milliseconds(spanMs)} ms${isBoundByTest(fault, settings) ? '*' : ''})`;
  return { ...loss(span), amount: { records, spanMs } };
}

/** Whether the size of a loss is just the length of the isolation, or of the load before the power cut. */
function isBoundByTest(fault: Fault, { flush }: CellSettings): boolean {
  return fault === 'cut-off' || (fault === 'power-all' && flush === 'none');
}

/** Explains the losses of these settings. */
export function lossNote(result: Report, all: readonly CellSettings[]): string {
  const faults = shownFaults(result);
  if (faults.length === 0) return '';
  const rate = count(highRateOf(result, all[0]!.recordBytes));
  const how = result.powerCutSimulated ? '; simulated power cuts' : '';
  const losses = faults.flatMap((fault) => all.map((one) => ({ fault, one, ...lossOf(result, one, fault) })));
  const marks = [
    losses.some(({ fault, one, amount }) => amount && isBoundByTest(fault, one)) &&
      '* Only as long as the test: it can be more.',
    losses.some(({ wasOffline }) => wasOffline) && OFFLINE_NOTE,
  ].filter(Boolean);
  return `Lost: acknowledged records (ms of writes), at ${rate}/s each on local nodes${how}.\n${marks.join(' ')}`.trim();
}
