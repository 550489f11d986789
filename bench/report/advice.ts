/**
 * Derives the report's three recommendations. A verdict departs from the reference setting only for a clear gain in throughput or
 * in bytes, so that repeated runs agree. Speed never outweighs a guarantee: for acks and flush it recommends the safe setting,
 * and states what that costs.
 */
import { bytes, milliseconds, ratio } from '../../harness/report/format.js';
import { environmentLabel } from '../plan/environments.js';
import { type Change, type CellSettings, changesOf, referencesOf } from '../plan/plan.js';
import { SAME_WITHIN } from '../result/comparisons.js';
import type { Answer, BenchResult, Verdict } from '../result/result.js';
import { type Figures, figuresOf, type Measurements } from './figures.js';

export const CHANGES = ['flush', 'acks', 'batch', 'lingerMs', 'compression'] as const;

/** The figures of one environment's reference setting, and of each change to that setting. */
export type Candidates = { readonly reference: Figures } & Readonly<Record<Change, readonly Figures[]>>;
type Choice = Omit<Verdict, 'environment'>;

export function candidatesOf(result: Measurements): Candidates[] {
  return referencesOf(result.plan).map((reference) => {
    const { acks, flush, batch, lingerMs, compression } = changesOf(result.plan, reference);
    const of = (all: CellSettings[]): Figures[] => all.map((settings) => figuresOf(result, settings));
    const probed = (result.lightLoads ?? [])
      .map(({ settings }) => settings)
      .filter((one) => one.environment === reference.environment && one.lingerMs !== reference.lingerMs);
    return {
      reference: figuresOf(result, reference),
      flush: of(flush),
      acks: of(acks.toReversed()),
      batch: of(batch.toReversed()),
      lingerMs: of(lingerMs.length > 0 ? lingerMs : probed),
      compression: of(compression),
    };
  });
}

export function adviceFor(result: Measurements): Pick<BenchResult, 'answers' | 'advice' | 'recommendation'> {
  if (result.failed) return { answers: [], advice: [] };
  const environments = candidatesOf(result);
  const answer = (question: string, choose: (candidates: Candidates) => Choice): Answer => ({
    question,
    verdicts: environments.map((one) => ({
      environment: one.reference.settings.environment ?? 'local',
      ...choose(one),
    })),
  });
  const answers = [
    answer('Which acks and flush?', durability),
    answer('Which batch size and linger?', batching),
    answer('Which codec?', codec),
  ];
  const choices = environments.map(
    ({ reference }, i) =>
      `${environmentLabel(reference.settings.environment)}: use ${answers.map(({ verdicts }) => verdicts[i]!.choice).join('; ')}.`,
  );
  return {
    answers,
    advice: answers.flatMap(({ verdicts }) => verdicts.map(verdictText)),
    recommendation: choices.join(' '),
  };
}

export function verdictText({ environment, choice, reason }: Verdict): string {
  return `${environmentLabel(environment)}: ${choice}. ${reason}`;
}

export function changeText(change: Change, settings: CellSettings): string {
  const { batch, lingerMs = 0, compression } = settings;
  if (change === 'batch') return batch === 'record' ? 'no batching' : `${bytes(batch)} batches`;
  if (change === 'lingerMs') return lingerMs === 0 ? 'no linger' : `${lingerMs} ms linger`;
  if (change === 'compression') return compression === 'none' ? 'no compression' : compression;
  return `${change}=${settings[change]}`;
}

function durability({ reference, acks, flush }: Candidates): Choice {
  const isKafka = reference.settings.environment === 'kafka';
  const safe = { choice: isKafka ? 'acks=all' : 'acks=all, flush=sync', varve: "acks: 'all'", kafka: 'acks=all' };
  const isSafe = reference.settings.acks === 'all' && (isKafka || reference.settings.flush === 'sync');
  const others = (['flush', 'acks'] as const).flatMap((change) => {
    const [{ one, settings } = reference] = { acks, flush }[change];
    return one && one !== reference.one ? `${milliseconds(one.p50Ms)} ms with ${changeText(change, settings)}` : [];
  });
  if (!isSafe || reference.one === undefined)
    return { ...safe, reason: 'Anything weaker can lose acknowledged records.' };
  const against = others.length === 0 ? '' : `, against ${others.join(' and ')}, which can lose records`;
  return { ...safe, reason: `One write takes ${milliseconds(reference.one.p50Ms)} ms${against}.` };
}

const speedOf = ({ comparison }: Figures): number => comparison?.ratio ?? 1;
const fastestFirst = (all: readonly Figures[]): Figures[] => all.toSorted((a, b) => speedOf(b) - speedOf(a));
const isGain = (one: Figures): boolean => one.comparison?.verdict === 'faster' && speedOf(one) > SAME_WITHIN;

function speedText(one: Figures): string {
  return `${ratio(speedOf(one))}×${one.comparison?.verdict === 'undecided' ? '?' : ''}`;
}

function batching({ reference, batch, lingerMs }: Candidates): Choice {
  const sizes = fastestFirst(batch.filter(({ comparison }) => comparison));
  const size = sizes.find(isGain) ?? reference;
  const linger = fastestFirst(lingerMs).find(isGain) ?? reference;
  const shown = size === reference ? sizes[0] : size;
  const facts = shown ? [`throughput is ${speedText(shown)} with ${changeText('batch', shown.settings)}`] : [];
  const [other] = lingerMs;
  if (linger !== reference) {
    facts.push(`throughput is ${speedText(linger)} with ${changeText('lingerMs', linger.settings)}`);
  } else if (other?.steady && reference.steady) {
    const [from, to] = [reference.steady.p50Ms, other.steady.p50Ms].map(milliseconds);
    const [before, after] = [reference, other].map(({ steady }) => steady?.perRecord?.nodesCpuUs);
    const cpu = before && after && after < before ? ` and saves ${saving(after, before)} of node CPU` : '';
    // A single measurement is not enough to recommend the other setting, so only suggest trying it.
    const hint = SAME_WITHIN * other.steady.p50Ms < reference.steady.p50Ms ? ', so try it too' : '';
    facts.push(`${changeText('lingerMs', other.settings)} moves p50 from ${from} to ${to} ms${cpu}${hint}`);
  }
  const [{ batch: batchBytes }, { lingerMs: ms = 0 }] = [size.settings, linger.settings];
  return {
    choice: `${changeText('batch', size.settings)}, ${changeText('lingerMs', linger.settings)}`,
    reason: `${facts.join('; ').replace(/^./, (first) => first.toUpperCase()) || 'No other was compared: use --batch without --rate'}.`,
    varve: `${batchBytes === 'record' ? 'batchRecords: 1' : `batchBytes: ${batchBytes}`}, lingerMs: ${ms}`,
    kafka: `batch.size=${batchBytes === 'record' ? 0 : batchBytes}\nlinger.ms=${ms}`,
  };
}

function codec({ reference, compression }: Candidates): Choice {
  const packing = ({ summary }: Figures): number => summary?.compressionRatio.median ?? 1;
  const compared = fastestFirst(compression.filter(({ comparison }) => comparison));
  const smaller = compared.filter((one) => isGain(one) || packing(one) > SAME_WITHIN * packing(reference));
  // Compression reliably saves bytes, so a codec is recommended if it is about as fast. Emulated nodes share this
  // machine's CPU, which overstates a codec's cost, so there only a significant slowdown counts against it.
  const isEmulated = reference.settings.environment === 'cloud' || reference.settings.environment === 'custom';
  const isFastEnough = (one: Figures): boolean =>
    speedOf(one) >= 1 / SAME_WITHIN || (isEmulated && one.comparison?.verdict !== 'slower');
  const eligible = [reference, ...smaller.filter(isFastEnough)];
  const [chosen] = eligible.sort((a, b) => speedOf(b) * packing(b) - speedOf(a) * packing(a)) as [Figures];
  const shown = chosen === reference ? compared[0] : chosen;
  const savings = (one: Figures): string => {
    if (packing(one) <= packing(reference)) return 'no bytes';
    const [before, after] = [reference.summary?.perRecord, one.summary?.perRecord];
    if (before?.deviceBytes && before.networkBytes && after?.deviceBytes && after.networkBytes) {
      return `${saving(after.deviceBytes, before.deviceBytes)} of disk writes and ${saving(after.networkBytes, before.networkBytes)} of network bytes`;
    }
    return `${saving(packing(reference), packing(one))} of the bytes stored and sent`;
  };
  return {
    choice: changeText('compression', chosen.settings),
    reason: shown
      ? `Throughput is ${speedText(shown)} with ${shown.settings.compression}, which saves ${savings(shown)}.`
      : 'No other was compared: use --compression without --rate.',
    varve: `compression: '${chosen.settings.compression}'`,
    kafka: `compression.type=${chosen.settings.compression}`,
  };
}

function saving(after: number, before: number): string {
  return `${Math.round(100 * (1 - after / before))}\u00a0%`;
}
