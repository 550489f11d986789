/**
 * What each acks and flush setting costs and loses, as figures and sentences. A producer that waits for each record pays in
 * latency, and one that does not wait pays in throughput. A figure is compared only with those of the same kind of producer.
 */
import { limitsText } from '../../harness/emulation/limits.js';
import { bytes, count, milliseconds, whole } from '../../harness/report/format.js';
import type { Fault } from '../plan/fault.js';
import { promiseOf } from '../plan/guarantee.js';
import type { CellSettings } from '../plan/plan.js';
import { RANKING_ROUNDS } from '../plan/rankings.js';
import { compareRates, type RankedSetting, type Ranking } from '../result/rankings.js';
import { lossNote, lossOf } from './fault-losses.js';
import { faultsOf, figuresOf, type Measurements } from './figures.js';
import { LIMITS } from './ranking-tables.js';
import { rangeText } from './workload-advice.js';

export interface SettingCost extends RankedSetting {
  /** The setting of Kafka that waits for the same, or '' if it is none of the usual ones. */
  readonly kafka: string;
  /** One write's median latency. Undefined for acks=0, which has nothing to wait for. */
  readonly writeMs: number | undefined;
  readonly writeText: string;
  readonly rateText: string;
}

export interface SafetyCosts extends Ranking {
  /** The safest setting is the first. */
  readonly rows: readonly SettingCost[];
}

/** Undefined if the run did not rank its settings. */
export function safetyCosts(result: Measurements): SafetyCosts | undefined {
  const ranking = result.rankings?.find(({ subject }) => subject === 'pipelined');
  if (ranking === undefined) return undefined;
  const rows = ranking.rows.map((row): SettingCost => {
    const writeMs = figuresOf(result, row.settings).one?.p50Ms;
    return {
      ...row,
      kafka: kafkaSetting(row.settings),
      writeMs,
      writeText: writeMs === undefined ? 'cannot wait' : `${milliseconds(writeMs)} ms`,
      rateText: row.verdict === 'undecided' ? rangeText(row.rates) : count(row.recordsPerSecond),
    };
  });
  return { ...ranking, rows };
}

/** Kafka leaves the fsync to the kernel, unless a topic has flush.messages=1. */
function kafkaSetting({ acks, flush, environment }: CellSettings): string {
  if (environment === 'kafka') return '';
  if (flush === 'none') return `acks=${acks}`;
  return acks === 'all' && flush === 'sync' ? 'flush.messages=1' : '';
}

export function safetyNote(result: Measurements, { emulated, rows }: SafetyCosts): string {
  const settings = rows.map((row) => row.settings);
  const noise = rows.some(({ verdict }) => verdict === 'undecided') ? ' A range was too noisy to rank.' : '';
  const spread = Math.max(...rows.map(({ rates }) => 1 - Math.min(...rates) / Math.max(...rates)));
  const lines = [
    `Records of ${bytes(settings[0]!.recordBytes)}.${emulated ? ` Emulated: ${limitsText(emulated)}.` : ''}`,
    `A rate counts only replicated records. Medians of ${RANKING_ROUNDS} rounds, which differ by up to ${Math.round(100 * spread)}\u00a0%.${noise}`,
    lossNote(result, settings),
  ];
  return lines.join('\n').trim();
}

/** What the safest setting cost each kind of producer, against the weakest one that still acknowledges, and the part that acks had in it. */
export function costSentence({ rows, emulated }: SafetyCosts): string {
  const safe = rows[0]!;
  const weak = rows.findLast(({ settings }) => settings.acks === 1)!;
  const name = weak.settings.environment === 'kafka' ? 'acks=1' : 'acks=1 without fsync';
  const unflushed = rows.find(({ settings }) => settings.acks === 'all' && settings.flush === 'none');
  const ofAcks =
    unflushed && unflushed !== safe ? ` acks=all alone cost ${extraTime(unflushed.writeMs!, weak.writeMs!)}.` : '';
  return (
    `Compared with ${name}, safety cost ${latencyCost(safe.writeMs!, weak.writeMs!)} for a producer that waits, ` +
    `and ${rateCost(safe, weak)} for one that does not${emulated ? ', on emulated hardware' : ''}.${ofAcks}`
  );
}

function latencyCost(safeMs: number, weakMs: number): string {
  return `${extraTime(safeMs, weakMs)} (${milliseconds(safeMs)} against ${milliseconds(weakMs)}\u00a0ms)`;
}

/** The difference is that of the printed figures, so that a reader gets the same. */
function extraTime(safeMs: number, weakMs: number): string {
  const extraMs = Number((Number(milliseconds(safeMs)) - Number(milliseconds(weakMs))).toFixed(2));
  return extraMs > 0 ? `${extraMs}\u00a0ms per write` : 'no time';
}

function rateCost(safe: SettingCost, weak: SettingCost): string {
  if (compareRates(safe.rates, weak.rates) === 'undecided')
    return `a share of the throughput too noisy to measure (${rangeText(safe.rates)} against ${rangeText(weak.rates)} records/s)`;
  const percent = Math.round(100 * (1 - safe.recordsPerSecond / weak.recordsPerSecond));
  const isSlower = percent > 0 && safe.rates.every((rate, round) => rate < weak.rates[round]!);
  const limit =
    weak.limitedBy && weak.limitedBy === safe.limitedBy ? `, both limited by the ${LIMITS[weak.limitedBy]}` : '';
  const rates = `${count(safe.recordsPerSecond)} against ${count(weak.recordsPerSecond)} records/s${limit}`;
  return `${isSlower ? `${percent}\u00a0% of the throughput` : 'no measurable throughput'} (${rates})`;
}

/** What the safest setting, acks=1 and a missing fsync lost, in a run that kept its guarantees. */
export function riskSentences(result: Measurements, { rows }: SafetyCosts): string {
  const safe = rows[0]!.settings;
  const lost = (change: Partial<CellSettings>, fault: Fault): string | undefined => {
    const { amount } = lossOf(result, { ...safe, ...change }, fault);
    return (
      amount && `${milliseconds(amount.spanMs)}\u00a0ms of writes (${whole(amount.records)} records${amount.atRate})`
    );
  };
  const isolated = lost({ acks: 1, flush: 'none' }, 'cut-off');
  const unflushed = lost({ flush: 'none' }, 'power-all');
  const sentences = [
    faultsOf(result, safe).length > 0 && 'The safe setting lost nothing.',
    isolated
      ? `acks=1 lost all that the leader acknowledged while it was isolated: ${isolated}.`
      : 'acks=1 can lose whatever a failing leader has not replicated.',
    unflushed && `Without fsync, even acks=all lost all that was unflushed when every node lost power: ${unflushed}.`,
    unflushed && `flush=async limits that to ${promiseOf('power-all', 'all', 'async').windowMs}\u00a0ms.`,
  ];
  return sentences.filter(Boolean).join(' ');
}
