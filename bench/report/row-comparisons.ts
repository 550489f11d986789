/**
 * Says what a setting costs, by comparing two rows of the main table that differ in nothing else. A difference is stated only if every round
 * had it, and a limit that makes it look smaller is named.
 */
import { whole } from '../../harness/report/format.js';
import { compareRates } from '../result/rankings.js';
import type { Limit } from '../result/result.js';
import { extraTime, type Ranged, spanText } from './ranges.js';
import { differences, listedSettings, type RowSetting } from './row-settings.js';
import type { SafetyCosts, SettingCost, Throughput } from './safety-cost.js';

/** With more pairs than this, only those with the first row are put into words. */
const SENTENCES_MAX = 6;

/** The limits that cap throughput whatever the setting is. */
const CAPS: Readonly<Partial<Record<Limit, string>>> = {
  network: 'the network',
  disk: 'the disk',
  client: "the client's CPU",
  node: "the brokers' CPU",
};

export interface RowPair {
  readonly changed: RowSetting;
  /** The row whose cost is stated. */
  readonly subject: SettingCost;
  readonly base: SettingCost;
}

/**
 * The pairs of rows that a report compares. A preset takes two steps from Kafka's acks=1 to the safest setting: first acks, then the fsync.
 * A question compares each value of a list with the first.
 */
export function comparedPairs({ rows }: SafetyCosts, isQuestion: boolean): RowPair[] {
  const pairs = rows.flatMap((later, i) => {
    const single = rows.slice(0, i).flatMap((earlier): RowPair[] => {
      const [changed, ...more] = differences(earlier.settings, later.settings);
      if (changed === undefined || more.length > 0) return [];
      // Acks and flush are listed with the safest first, and it is safety that has a cost.
      const isSafety = changed.name === 'acks' || changed.name === 'flush';
      return [isSafety ? { changed, subject: earlier, base: later } : { changed, subject: later, base: earlier }];
    });
    return single.filter((pair) => pair === single.find(({ changed }) => changed === pair.changed));
  });
  if (isQuestion)
    return pairs.length <= SENTENCES_MAX
      ? pairs
      : pairs.filter(({ subject, base }) => [subject, base].includes(rows[0]!));
  const acknowledged = pairs.filter(({ base }) => base.settings.acks !== 0);
  const ofAcks = acknowledged.findLast(({ changed }) => changed.name === 'acks');
  const ofFlush = acknowledged.findLast(({ changed, subject }) => changed.name === 'flush' && subject === rows[0]);
  return [ofAcks, ofFlush].filter((pair) => pair !== undefined);
}

/** One sentence for each pair of rows. */
export function costSentences(costs: SafetyCosts, isQuestion: boolean): string[] {
  const all = costs.rows.map(({ settings }) => settings);
  const varied = listedSettings(all).filter(({ value }) => new Set(all.map(value)).size > 1);
  return comparedPairs(costs, isQuestion).map(({ changed, subject, base }) => {
    const [own, other] = [subject, base].map(({ settings }) => changed.phrase(settings)) as [string, string];
    const shared = varied.filter((one) => one !== changed && one.value(subject.settings) === one.value(base.settings));
    const both =
      shared.length === 0 ? '' : `, both with ${shared.map(({ phrase }) => phrase(base.settings)).join(' and ')}`;
    const findings = [
      ...(subject.write && base.write ? [timeChange(subject.write, base.write)] : []),
      ...subject.throughputs.map((one, i) => rateChange(one, base.throughputs[i]!, own, other)),
    ];
    return `${own} instead of ${other}${both}: ${findings.join('; ')}.`;
  });
}

function timeChange(subject: Ranged, base: Ranged): string {
  const [more, less] = [extraTime(subject, base), extraTime(base, subject)];
  if (more !== undefined) return `one write took ${more} longer`;
  return less === undefined ? 'no clear change for one write' : `one write took ${less} less`;
}

function rateChange(subject: Throughput, base: Throughput, own: string, other: string): string {
  const load = `with ${subject.producer}`;
  const verdict = compareRates(subject.rates, base.rates);
  if (verdict === 'undecided') return `too noisy to compare records/s ${load}`;
  const [subjectCap, baseCap] = [subject, base].map(({ limitedBy }) => limitedBy && CAPS[limitedBy]);
  const percents = subject.rates.map((rate, round) => 100 * (rate / base.rates[round]! - 1));
  const sizes = percents.map(Math.abs);
  const sharedCap = subjectCap !== undefined && subjectCap === baseCap ? ` (${subjectCap} limited both)` : '';
  if (verdict === 'same')
    return `the same records/s ${load}, within ${Math.max(1, Math.ceil(Math.max(...sizes)))}\u00a0%${sharedCap}`;
  const isSlower = percents[0]! < 0;
  const [fasterCap, faster] = isSlower ? [baseCap, other] : [subjectCap, own];
  const cap = sharedCap || (fasterCap ? ` (${fasterCap} limited ${faster}, so the gap can be larger)` : '');
  return `${spanText(sizes, whole)}\u00a0% ${isSlower ? 'fewer' : 'more'} records/s ${load}${cap}`;
}
