/**
 * Derives the report's three answers. Speed never outweighs a guarantee: for acks and flush it recommends the safe setting, and states
 * what that costs. Batching and compression come from the advice for the workload.
 */
import { bytes, milliseconds } from '../../harness/report/format.js';
import { type Advice, batchingText } from '../advice/advise.js';
import { CLIENT_DEFAULTS, type SettingsBlock } from '../clients/client-settings.js';
import { workloadText } from '../load/workload.js';
import { environmentLabel } from '../plan/environments.js';
import { type CellSettings, type Change, changesOf, referencesOf } from '../plan/plan.js';
import type { Answer, BenchResult, UnansweredResult, Verdict } from '../result/result.js';
import { type Figures, figuresOf, type Report, reportOf } from './figures.js';
import { comparisonText, isOfBatching, rowChangesOf } from './row-comparisons.js';
import { listedSettings } from './row-settings.js';
import { riskSentences, safetyCosts } from './safety-cost.js';
import { kafkaSentence } from './steady-figures.js';
import { batchingVerdict, codecVerdict, settingsOf } from './workload-advice.js';

export const OWN_WORKLOAD =
  "The present settings are the client's defaults. For your own workload, add flags such as\n" +
  '--rate 5000 --producers 2 --partitions 12 --keys 0 --p99 50 --payload events.ndjson\n' +
  '(with npm: npm start -- --rate 5000), or sample a topic with "varve bench tune".';
/** Introduces the two answers whose load is not the main table's. */
export function workloadIntroduction({ workload, present }: Advice): string {
  return `The next two answers have a load of their own, with acks=all: ${workloadText(workload)}. They start from these settings, called "present": ${batchingText(present.settings)}.`;
}

const NOT_COMPARED = {
  choice: 'no advice',
  reason: 'No other was compared: give --batch, --linger or --compression several values.',
};
const INVALID = { choice: 'no advice', reason: 'The run is invalid, so it says nothing about speed.' };
const DURABILITY_QUESTION = 'Which acks and flush?';
const BATCHING_QUESTION = 'Which batch size and linger?';

export const CHANGES = ['flush', 'acks', 'batch', 'lingerMs', 'compression'] as const;

/** The figures of one environment's reference setting, and of each change to that setting. */
export type Candidates = { readonly reference: Figures } & Readonly<Record<Change, readonly Figures[]>>;
type Choice = Omit<Verdict, 'environment'>;

export function candidatesOf(result: Report): Candidates[] {
  return referencesOf(result.plan).map((reference) => {
    const { acks, flush, batch, lingerMs, compression } = changesOf(result.plan, reference);
    const of = (all: CellSettings[]): Figures[] => all.map((settings) => figuresOf(result, settings));
    return {
      reference: figuresOf(result, reference),
      flush: of(flush),
      acks: of(acks.toReversed()),
      batch: of(batch.toReversed()),
      lingerMs: of(lingerMs),
      compression: of(compression),
    };
  });
}

export function adviceFor(
  unanswered: UnansweredResult,
): Pick<BenchResult, 'answers' | 'advice' | 'recommendation' | 'clientSettings' | 'costs'> {
  const result = reportOf(unanswered);
  if (result.failed || result.distortions) return { answers: [], advice: [] };
  const environments = candidatesOf(result);
  const answer = (question: string, choose: (candidates: Candidates) => Choice): Answer => ({
    question,
    verdicts: environments.map((one) => ({
      environment: one.reference.settings.environment ?? 'local',
      ...choose(one),
    })),
  });
  const advice = result.valid ? result.workloadAdvice : undefined;
  const unadvised = result.valid ? NOT_COMPARED : INVALID;
  const blocks = advice ? settingsOf(advice) : [];
  const costs = rowChangesOf(result).flatMap((change) => change.costs);
  const answers = [
    answer(DURABILITY_QUESTION, (one) => durability(result, one)),
    answer(BATCHING_QUESTION, () => batching(advice, blocks, unadvised)),
    answer('Which codec?', () => codec(advice, unadvised)),
  ];
  const choices = environments.map(
    ({ reference }, i) =>
      `${environmentLabel(reference.settings.environment)}: ${answers.map(({ verdicts }) => verdicts[i]!.choice).join('; ')}.`,
  );
  return {
    answers,
    advice: answers.flatMap(({ verdicts }) => verdicts.map(verdictText)),
    recommendation: choices.join(' '),
    clientSettings: blocks,
    ...(costs.length > 0 && {
      costs: costs.map(({ settings, base, writers, comparison }) => ({ settings, base, writers, comparison })),
    }),
  };
}

export interface ShownAnswer {
  readonly question: string;
  readonly choice: string;
  readonly reasons: readonly string[];
}

/** The answers as the reports show them. The linger is a second step, so it follows the codec; the JSON keeps its order. */
export function shownAnswers(result: Report<BenchResult>, textOf = comparisonText): ShownAnswer[] {
  const costs = safetyCosts(result);
  const hasNoOthers = result.workloadAdvice === undefined && (result.unfinished || result.plan.mainTableOnly);
  return result.answers
    .filter(({ question }) => question === DURABILITY_QUESTION || !hasNoOthers)
    .toSorted((a, b) => Number(a.question === BATCHING_QUESTION) - Number(b.question === BATCHING_QUESTION))
    .map(({ question, verdicts }) => {
      // The choice is the same in every environment.
      const { choice } = verdicts[0]!;
      if (question !== DURABILITY_QUESTION) return { question, choice, reasons: reasonsOf(verdicts) };
      if (costs === undefined) return { question, choice, reasons: [...reasonsOf(verdicts), kafkaSentence(result)] };
      const compared = costsOf(result, textOf);
      const rows = costs.rows.map(({ settings }) => settings);
      const isOnKafka = rows[0]!.environment === 'kafka';
      const isOfDurability = listedSettings(rows).some(({ name }) => name === 'acks');
      if (isOfDurability && !(isOnKafka && rows.some(({ flush }) => flush === 'sync')))
        return {
          question,
          choice,
          reasons: [...compared, `${riskSentences(result, costs)} ${kafkaSentence(result)}`.trim()],
        };
      return { question: 'What does each change cost?', choice: '', reasons: [...compared, kafkaSentence(result)] };
    });
}

/** A preset compares batch sizes and codecs in a table of their own. */
export function costsOf(result: Report, textOf = comparisonText): string[] {
  if (!result.valid) return [INVALID.reason];
  return rowChangesOf(result)
    .filter((change) => result.plan.mainTableOnly || !isOfBatching(change))
    .map(textOf);
}

/** A reason that holds in every environment stands once. */
function reasonsOf(verdicts: readonly Verdict[]): string[] {
  const { reason } = verdicts[0]!;
  if (verdicts.every((one) => one.reason === reason)) return [reason];
  return verdicts.map((one) => `${environmentLabel(one.environment)}: ${one.reason}`);
}

function verdictText({ environment, choice, reason }: Verdict): string {
  return `${environmentLabel(environment)}: ${choice}. ${reason}`;
}

export function changeText(change: Change, settings: CellSettings): string {
  const { batch, lingerMs = 0, compression } = settings;
  if (change === 'batch') return batch === 'record' ? 'no batching' : `${bytes(batch)} batches`;
  if (change === 'lingerMs') return lingerMs === 0 ? 'no linger' : `${lingerMs} ms linger`;
  if (change === 'compression') return compression === 'none' ? 'no compression' : compression;
  return `${change}=${settings[change]}`;
}

function durability(result: Report, { reference, acks, flush }: Candidates): Choice {
  const isKafka = reference.settings.environment === 'kafka';
  const safe = { choice: isKafka ? 'acks=all' : 'acks=all, flush=sync', varve: "acks: 'all'", kafka: 'acks=all' };
  const isSafe = reference.settings.acks === 'all' && (isKafka || reference.settings.flush === 'sync');
  const costs = safetyCosts(result);
  if (costs && costs.rows[0]!.settings.environment === reference.settings.environment)
    return { ...safe, reason: [...costsOf(result), riskSentences(result, costs)].join(' ').replaceAll('\n', ' ') };
  const others = (['flush', 'acks'] as const).flatMap((change) => {
    const [{ one, settings } = reference] = { acks, flush }[change];
    return one && one !== reference.one ? `${milliseconds(one.p50Ms!)} ms with ${changeText(change, settings)}` : [];
  });
  if (!isSafe || !result.valid || reference.one === undefined)
    return { ...safe, reason: 'Anything weaker can lose acknowledged records.' };
  const against = others.length === 0 ? '' : `, against ${others.join(' and ')}, which can lose records`;
  return { ...safe, reason: `One write takes ${milliseconds(reference.one.p50Ms!)} ms${against}.` };
}

function batching(advice: Advice | undefined, blocks: readonly SettingsBlock[], unadvised: typeof INVALID): Choice {
  const { batchBytes, lingerMs } = advice?.clients.varve.settings ?? CLIENT_DEFAULTS.varve;
  const java = advice?.clients.java.settings ?? CLIENT_DEFAULTS.java;
  const block = blocks.find(({ name }) => name === 'java');
  const limits = `${block?.text}\n${block?.secondStep?.text}`.match(/^(buffer\.memory|max\.request\.size)=.*/gm);
  return {
    ...(advice ? batchingVerdict(advice) : unadvised),
    varve: `batchBytes: ${batchBytes}, lingerMs: ${lingerMs}`,
    kafka: [`batch.size=${java.batchBytes}`, `linger.ms=${java.lingerMs}`, ...(limits ?? [])].join('\n'),
  };
}

function codec(advice: Advice | undefined, unadvised: typeof INVALID): Choice {
  const { compression } = advice?.clients[advice.client].settings ?? CLIENT_DEFAULTS.varve;
  return {
    ...(advice ? codecVerdict(advice) : unadvised),
    varve: `compression: '${compression}'`,
    kafka: `compression.type=${compression}`,
  };
}
