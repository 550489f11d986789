/**
 * What each acks and flush setting costs and loses, as figures and sentences. A producer that waits for each record pays in
 * latency, and one that does not wait pays in throughput. A figure is compared only with those of the same kind of producer, and a
 * cost is stated only if every round had it.
 */
import { bytes, milliseconds, whole } from '../../harness/report/format.js';
import { hardwareText } from '../plan/environments.js';
import type { Fault } from '../plan/fault.js';
import type { CellSettings } from '../plan/plan.js';
import { valuesOf } from '../result/measurement.js';
import { compareRates, type RankedSetting, type Ranking } from '../result/rankings.js';
import type { Limit } from '../result/result.js';
import { lossNote, lossOf, shownFaults } from './fault-losses.js';
import { faultsOf, measured, type Report, under } from './figures.js';
import { extraTime, type Ranged, rangedRate, rangedTime, spanText } from './ranges.js';
import { batchSizeText, limitNote, rankingsIn, roundsText } from './ranking-tables.js';
import { type SteadyFigures, steadyFigures } from './steady-figures.js';

export const CANNOT_WAIT = 'cannot wait';

/** Describes the hardware bottlenecks. They cap throughput whatever the acks and flush setting is, and so hide that setting's cost. */
const CAPS: Readonly<Partial<Record<Limit, string>>> = {
  network: 'filled the link',
  disk: "used up the disk's throughput",
  client: "used up the client's CPU",
  node: "used up the nodes' CPU",
};

/** The records per second of a producer that does not wait, with one batch size. */
export interface Throughput extends Ranged {
  readonly batch: string;
  readonly rates: readonly number[];
  readonly limitedBy: Limit | undefined;
}

export interface SettingCost extends SteadyFigures {
  readonly settings: CellSettings;
  /** One write's median latency in each round. Undefined for acks=0, which has nothing to wait for. */
  readonly write: Ranged | undefined;
  /** The throughput with the run's large batches, followed by the throughput with small batches if that was measured. */
  readonly throughputs: readonly Throughput[];
}

export interface SafetyCosts extends Pick<Ranking, 'emulated'> {
  /** The safest setting is the first. */
  readonly rows: readonly SettingCost[];
}

/** Undefined if the run did not rank its settings. */
export function safetyCosts(result: Report): SafetyCosts | undefined {
  const rankings = rankingsIn(result, 'pipelined', 'small-batches');
  if (rankings[0] === undefined) return undefined;
  const rows = rankings[0].rows.map(
    ({ settings }, i): SettingCost => ({
      settings,
      ...steadyFigures(measured(result, 'steady', settings)),
      write: rangedTime(valuesOf(measured(result, 'one-write', settings), 'p50Ms')),
      throughputs: rankings.map(({ rows }) => throughputOf(rows[i]!)),
    }),
  );
  return { ...rankings[0], rows };
}

function throughputOf({ rates, settings, limitedBy }: RankedSetting): Throughput {
  return { ...rangedRate(rates), rates, batch: batchSizeText(settings), limitedBy };
}

export function safetyNote(result: Report, { emulated, rows }: SafetyCosts): string {
  const settings = rows.map((row) => row.settings);
  const { recordBytes, environment } = settings[0]!;
  const counts = under(result, 'steady').flatMap((one) => valuesOf(one, 'records'));
  const method = [
    `${roundsText(rows[0]!.throughputs[0]!.rates.length)}. Rates count replicated records.`,
    limitNote(rows.flatMap((row) => row.throughputs)),
    counts.length > 0 && `Each p99 is of ${whole(Math.min(...counts))} records or more, from when they were due.`,
  ];
  const lines = [
    `Records of ${bytes(recordBytes)}.${emulated ? ` Emulated: ${hardwareText(environment, emulated)}.` : ''}`,
    method.filter(Boolean).join(' '),
    lossNote(result, settings),
  ];
  return lines.join('\n').trim();
}

/**
 * What the safest setting cost against the weakest one that still acknowledges, and what acks alone cost the producer and the consumer.
 * Empty if the run has no two such settings.
 */
export function costSentence({ rows, emulated }: SafetyCosts): string {
  const safe = rows[0]!;
  const weak = rows.findLast(({ settings }) => settings.acks !== 0);
  if (weak === undefined || weak === safe) return '';
  const committed = rows.find(({ settings }) => settings.acks === 'all' && settings.flush === weak.settings.flush);
  const ofAcks = [
    committed && committed !== safe && committed !== weak && `${timeCost(committed.write!, weak.write!)} per write`,
    committed?.consumerP50 &&
      committed !== weak &&
      `${timeCost(committed.consumerP50, weak.consumerP50!)} until a consumer had it (p50)`,
  ].filter(Boolean);
  const ofRates = safe.throughputs.map((one, i) => rateCost(one, weak.throughputs[i]!)).reverse();
  return (
    `Compared with ${nameOf(weak.settings)}${emulated ? ', on emulated hardware' : ''}, safety cost ${timeCost(safe.write!, weak.write!)} per write ` +
    `for a producer that waits. For one that does not, it cost ${ofRates.join(', and ')}.` +
    (ofAcks.length === 0 ? '' : ` acks=all alone cost ${ofAcks.join(', and ')}.`)
  );
}

function nameOf({ acks, flush, environment }: CellSettings): string {
  if (environment === 'kafka') return `acks=${acks}`;
  return flush === 'none' ? `acks=${acks} without fsync` : `acks=${acks} and flush=${flush}`;
}

function timeCost(safe: Ranged, weak: Ranged): string {
  const saved = extraTime(weak, safe);
  return extraTime(safe, weak) ?? (saved ? `${saved} less` : 'no measurable time');
}

/** A limit that capped the weaker setting makes the cost look smaller than it is, so the sentence names it. */
function rateCost(safe: Throughput, weak: Throughput): string {
  const cap = weak.limitedBy && CAPS[weak.limitedBy];
  const who = safe.limitedBy === weak.limitedBy ? 'both' : 'the weaker';
  const batches = safe.batch === '1 record' ? 'without batches' : `with ${safe.batch} batches`;
  return `${shareLost(safe.rates, weak.rates)} ${batches}${cap ? ` (${who} ${cap})` : ''}`;
}

/** This follows the ranking, so that it agrees with the JSON. */
function shareLost(safe: readonly number[], weak: readonly number[]): string {
  const verdict = compareRates(safe, weak);
  if (verdict === 'undecided') return 'a share of throughput too noisy to tell';
  const percents = safe.map((rate, round) => 100 * (1 - rate / weak[round]!));
  if (verdict === 'same') {
    const most = Math.ceil(Math.max(...percents));
    return most > 0 ? `at most ${most}\u00a0% of the throughput` : 'no throughput';
  }
  return percents[0]! > 0 ? `${spanText(percents, whole)}\u00a0% of the throughput` : 'no throughput';
}

/** What the safest setting, acks=1 and a missing fsync lost, in a run that kept its guarantees. */
export function riskSentences(result: Report, { rows }: SafetyCosts): string {
  const safe = rows[0]!.settings;
  const lossWith = (change: Partial<CellSettings>, fault: Fault) => lossOf(result, { ...safe, ...change }, fault);
  const leaderOnly = rows.findLast(({ settings }) => settings.acks === 1)?.settings;
  const isolated = leaderOnly && lossOf(result, leaderOnly, 'cut-off').amount;
  const isSafe = safe.acks === 'all' && safe.flush === 'sync';
  const { amount: unflushed, wasOffline } = lossWith({ flush: 'none' }, 'power-all');
  const atRate =
    shownFaults(result)
      .map((fault) => lossWith({}, fault).atRate)
      .find(Boolean) ?? '';
  const offline = wasOffline ? ', and was offline until an operator accepted that' : '';
  const sentences = [
    isSafe && faultsOf(result, safe).length > 0 && `The safe setting lost nothing${atRate}.`,
    isolated
      ? `acks=1 lost ${milliseconds(isolated.spanMs)}\u00a0ms of writes to an isolated leader.`
      : 'acks=1 can lose whatever a failing leader has not replicated.',
    unflushed &&
      `Without fsync, even acks=${safe.acks} lost ${milliseconds(unflushed.spanMs)}\u00a0ms in a power cut of all nodes${offline}.`,
  ];
  return sentences.filter(Boolean).join(' ');
}
