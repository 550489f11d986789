/** What one fault cost one acks and flush setting: in records, and as a span of writes, which carries over to other rates. */
import { milliseconds, whole } from '../../harness/report/format.js';
import { FAULTS, type Fault, faultKind } from '../plan/fault.js';
import { writesWithoutOneNode } from '../plan/guarantee.js';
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
  'cut-off': 'leader cut\noff, killed',
  'power-leader': 'power cut of\nthe leader',
  'kill-leader': 'kill -9 of\nthe leader',
  'power-all': 'power cut of\nall brokers',
  'kill-all': 'kill -9 of\nall brokers',
};

const THIS_TIME = ' this time';
const GROWS = '*';
const STALLS = '‡';

/** The faults of the leader, which show what acks risks, and those of all nodes, which show what flush risks. The harshest come first. */
const FAULTS_BY_REACH: readonly (readonly Fault[])[] = [
  ['cut-off', 'power-leader', 'kill-leader'],
  ['power-all', 'kill-all'],
];

export interface Loss {
  /** The whole loss, with `atRate` and the mark of `wasOffline`. */
  readonly text: string;
  /** The whole loss without its span. */
  readonly shortText: string;
  /** The loss without `atRate` and the mark of `wasOffline`. */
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
  if (all.some(isViolated)) return { text: VIOLATED, shortText: VIOLATED, bareText: VIOLATED };
  const injected = all.filter(({ load }) => load === fault);
  if (injected.length === 0) return { text: NOT_MEASURED, shortText: NOT_MEASURED, bareText: NOT_MEASURED };
  const shown = shownFault(injected);
  const { overall, mayLose, wasOffline } = shown;
  const [records, spanMs] = [overall.lost!, overall.lostSpanMs!];
  const atRate = atOtherRate(shown, 'high');
  const stalls = faultKind(fault).nodes === 'leader' && !writesWithoutOneNode(settings);
  const marks = `${atRate}${wasOffline ? OFFLINE : ''}${stalls ? STALLS : ''}`;
  const loss = (rest: string, span = ''): Loss => ({
    text: `${whole(records)}${rest}${span}${marks}`,
    shortText: `${whole(records)}${rest}${marks}`,
    bareText: `${whole(records)}${rest}${span}${stalls ? STALLS : ''}`,
    atRate,
    wasOffline,
  });
  if (records === 0) return loss(mayLose === 'nothing' ? '' : THIS_TIME);
  // A span that only repeats the length of the test would be taken for a property of the setting.
  const texts = isBoundByTest(fault, settings) ? loss(GROWS) : loss('', ` (last ${milliseconds(spanMs)} ms)`);
  return { ...texts, amount: { records, spanMs } };
}

/** Whether the size of a loss is just the length of the isolation, or of the load before the power cut. */
function isBoundByTest(fault: Fault, { flush }: CellSettings): boolean {
  return fault === 'cut-off' || (fault === 'power-all' && flush === 'none');
}

/** Explains the losses of these settings. */
export function lossNote(result: Report, all: readonly CellSettings[]): string {
  const faults = shownFaults(result);
  if (faults.length === 0) return '';
  const rate = whole(highRateOf(result, all[0]!.recordBytes));
  const losses = faults.flatMap((fault) => all.map((one) => ({ fault, ...lossOf(result, one, fault) })));
  const has = (mark: string): boolean => losses.some(({ text }) => text.includes(mark));
  const grows = (fault: Fault): boolean => losses.some((one) => one.fault === fault && one.text.includes(GROWS));
  const sent = all.some(({ acks }) => acks === 0) ? ' (with acks=0, sent)' : '';
  const where = result.plan.mainTableOnly ? '' : ' to 1 partition';
  const causes = [
    grows('cut-off') && `the time that the leader is isolated (here ${FAULTS['cut-off'].cutOffMs} ms)`,
    grows('power-all') && 'the time since the last fsync (here about a second)',
  ].filter(Boolean);
  const method = [
    `Lost: acknowledged${sent} and gone, at ${rate} records/s${where}, without emulation.`,
    all.some(({ farReplicaMs }) => farReplicaMs) && 'A row with a far replica needs emulation, and so gets no faults.',
    result.powerCutSimulated && 'Power cuts are simulated.',
    has(THIS_TIME) && `0${THIS_TIME}: the setting allows a loss, but this test had none.`,
  ];
  const marks = [
    causes.length > 0 && `${GROWS} Grows with ${causes.join(', or with ')}.`,
    has(OFFLINE) && OFFLINE_NOTE,
    has(STALLS) && `${STALLS} Such a partition takes no writes until the broker is back.`,
  ];
  return [method.filter(Boolean).join(' '), ...marks].filter(Boolean).join('\n');
}

/** Explains the marks among these settings' losses in a few words. */
export function lossMarks(result: Report, all: readonly CellSettings[]): string {
  const texts = shownFaults(result).flatMap((fault) => all.map((one) => lossOf(result, one, fault).text));
  const meanings = {
    [GROWS]: 'Grows with the length of the fault.',
    [OFFLINE]: 'Offline until an operator acted.',
    [STALLS]: 'No writes until the broker is back.',
  };
  const used = Object.entries(meanings).filter(([mark]) => texts.some((text) => text.includes(mark)));
  return used.map((each) => each.join(' ')).join(' ');
}
