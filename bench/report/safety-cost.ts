/**
 * What each acks and flush setting costs and loses, as figures and sentences. A producer that waits for each record pays in
 * latency, and one that does not wait pays in throughput. A figure is compared only with those of the same kind of producer, and a
 * cost is stated only if every round had it.
 */
import { limitsText } from '../../harness/emulation/limits.js';
import { bytes, milliseconds, whole } from '../../harness/report/format.js';
import type { Fault } from '../plan/fault.js';
import type { CellSettings } from '../plan/plan.js';
import { compareRates, type RankedSetting, type Ranking } from '../result/rankings.js';
import { lossNote, lossOf, shownFaults } from './fault-losses.js';
import { faultsOf, figuresOf, type Measurements } from './figures.js';
import { extraTime, type Ranged, rangedRate, rangedTime, spanText } from './ranges.js';
import { type SteadyFigures, steadyFigures } from './steady-figures.js';

export const CANNOT_WAIT = 'cannot wait';

export interface SettingCost extends RankedSetting, SteadyFigures {
  /** One write's median latency in each round. Undefined for acks=0, which has nothing to wait for. */
  readonly write: Ranged | undefined;
  readonly rate: Ranged;
}

export interface SafetyCosts extends Ranking {
  /** The safest setting is the first. */
  readonly rows: readonly SettingCost[];
}

/** Undefined if the run did not rank its settings. */
export function safetyCosts(result: Measurements): SafetyCosts | undefined {
  const ranking = result.rankings?.find(({ subject }) => subject === 'pipelined');
  if (ranking === undefined) return undefined;
  const rows = ranking.rows.map(
    (row): SettingCost => ({
      ...row,
      ...steadyFigures(result.lightLoads, row.settings),
      write: rangedTime(figuresOf(result, row.settings).one?.roundsP50Ms),
      rate: rangedRate(row.rates),
    }),
  );
  return { ...ranking, rows };
}

export function safetyNote(result: Measurements, { emulated, rows }: SafetyCosts): string {
  const settings = rows.map((row) => row.settings);
  const lines = [
    `Records of ${bytes(settings[0]!.recordBytes)}.${emulated ? ` Emulated: ${limitsText(emulated)}.` : ''}`,
    'Ranges span all rounds. Rates count replicated records, and a p99 counts from when they were due.',
    lossNote(result, settings),
  ];
  return lines.join('\n').trim();
}

/** What the safest setting cost against the weakest one that still acknowledges, and what acks alone cost the producer and the consumer. */
export function costSentence({ rows, emulated }: SafetyCosts): string {
  const safe = rows[0]!;
  const weak = rows.findLast(({ settings }) => settings.acks === 1)!;
  const name = weak.settings.environment === 'kafka' ? 'acks=1' : 'acks=1 without fsync';
  const committed = rows.find(({ settings }) => settings.acks === 'all' && settings.flush === weak.settings.flush)!;
  const ofAcks = [
    committed !== safe && `${timeCost(committed.write!, weak.write!)} per write`,
    committed.consumerP50 && `${timeCost(committed.consumerP50, weak.consumerP50!)} until a consumer had it (p50)`,
  ].filter(Boolean);
  return (
    `Compared with ${name}${emulated ? ', on emulated hardware' : ''}, safety cost ${timeCost(safe.write!, weak.write!)} per write ` +
    `for a producer that waits, and ${rateCost(safe, weak)} for one that does not.` +
    (ofAcks.length === 0 ? '' : ` acks=all alone cost ${ofAcks.join(', and ')}.`)
  );
}

function timeCost(safe: Ranged, weak: Ranged): string {
  const saved = extraTime(weak, safe);
  return extraTime(safe, weak) ?? (saved ? `${saved} less` : 'no measurable time');
}

/** This follows the ranking, so that it agrees with the JSON. */
function rateCost(safe: SettingCost, weak: SettingCost): string {
  const verdict = compareRates(safe.rates, weak.rates);
  if (verdict === 'undecided') return 'a share of throughput too noisy to tell';
  const percents = safe.rates.map((rate, round) => 100 * (1 - rate / weak.rates[round]!));
  if (verdict === 'same') {
    const most = Math.ceil(Math.max(...percents));
    return most > 0 ? `at most ${most}\u00a0% of the throughput` : 'no throughput';
  }
  return percents[0]! > 0 ? `${spanText(percents, whole)}\u00a0% of the throughput` : 'no throughput';
}

/** What the safest setting, acks=1 and a missing fsync lost, in a run that kept its guarantees. */
export function riskSentences(result: Measurements, { rows }: SafetyCosts): string {
  const safe = rows[0]!.settings;
  const lossWith = (change: Partial<CellSettings>, fault: Fault) => lossOf(result, { ...safe, ...change }, fault);
  const isolated = lossWith({ acks: 1, flush: 'none' }, 'cut-off').amount;
  const { amount: unflushed, wasOffline } = lossWith({ flush: 'none' }, 'power-all');
  const atRate =
    shownFaults(result)
      .map((fault) => lossWith({}, fault).atRate)
      .find(Boolean) ?? '';
  const offline = wasOffline ? ', and was offline until an operator accepted that' : '';
  const sentences = [
    faultsOf(result, safe).length > 0 && `The safe setting lost nothing${atRate}.`,
    isolated
      ? `acks=1 lost ${milliseconds(isolated.spanMs)}\u00a0ms of writes to an isolated leader.`
      : 'acks=1 can lose whatever a failing leader has not replicated.',
    unflushed &&
      `Without fsync, even acks=all lost ${milliseconds(unflushed.spanMs)}\u00a0ms in a power cut of all nodes${offline}.`,
  ];
  return sentences.filter(Boolean).join(' ');
}
