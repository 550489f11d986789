/** `varve torture` without a level: runs every level within a time budget and prints a summary. */
import { availableParallelism } from 'node:os';
import Table from 'cli-table3';
import { duration, whole } from '../harness/report/format.js';
import { PLAIN } from '../harness/report/table.js';
import { examine, type Findings, missingFrom, possibleOf } from './doctor.js';
import { about, versionLine } from './outcome/exit.js';
import { MAX_SEED } from './flags.js';
import { OPERATIONS } from './images/operations.js';
import { playInMemory } from './images-command.js';
import { imagesFailure } from './images-report.js';
import { Players } from './players.js';
import { LEVELS, type Level } from './processes/arena.js';
import { neverStruck, playCampaign } from './processes/campaign.js';
import { nemesesOf } from './processes/nemeses.js';
import { ATTACK_DEFAULTS } from './processes/plan.js';
import { attackFailureText, happeningsOf, notAppliedLines } from './processes/report.js';
import { failureText } from './report.js';
import { playSeeds } from './seeds.js';
import { failureOf } from './outcome/blame.js';
import { type FailureKind, headline, PASSED } from './outcome/outcome.js';
import { resolveSimulation } from './simulate.js';
import { ProgressLine } from '../src/cli/reports/progress-line.js';
import { VarveError } from '../src/errors/errors.js';

export interface AllOptions {
  readonly seed: number;
  /** Time for all levels together, on an idle machine. */
  readonly budgetMs: number;
  /** Directory for the files of failed runs. */
  readonly out: string;
}

interface LevelOutcome {
  readonly level: 'sim' | 'images' | Level;
  readonly did: string;
  readonly acknowledged: number;
  readonly tookMs: number;
  /** Why the level was skipped. */
  readonly leftOut?: string;
  /** Faults that this machine cannot inject, one line per reason. */
  readonly missing?: readonly string[];
  /** Faults that were planned and could not be applied: a line for each reason. */
  readonly notApplied?: readonly string[];
  /** None of the level's faults struck. */
  readonly inconclusive?: boolean;
  readonly failure?: { readonly kind: FailureKind; readonly text: string };
}

export interface AllOutcome {
  readonly seed: number;
  readonly tookMs: number;
  readonly levels: readonly LevelOutcome[];
}

/** The simulator's share of the budget; the levels on real processes share the rest. */
const SIM_SHARE = 0.2;
const IMAGES_SHARE = 0.1;
/** Crash images per operation and seed; few, so that every operation runs. */
const IMAGES = 10;
/** Time for start-up and the final checks of a run on real processes. */
const AROUND_MS = 20_000;
const STRIKES_MAX = 1000;
/** The width of the summary table's last column: what the other columns leave of a 120-column terminal. */
const DID_WIDTH = 74;

export async function playAllLevels({ seed, budgetMs, out }: AllOptions): Promise<AllOutcome> {
  const beganMs = performance.now();
  const status = new ProgressLine(process.stderr, 30_000);
  const onProgress = (text: string): void => status.show(`${duration((performance.now() - beganMs) / 1000)}  ${text}`);
  const findings = await examine();
  const levels: LevelOutcome[] = [
    await guarded('sim', seed, () => simulated(seed, budgetMs * SIM_SHARE, out, onProgress)),
    await guarded('images', seed, () => imagined(seed, budgetMs * IMAGES_SHARE, onProgress)),
  ];
  for (const [i, level] of LEVELS.entries()) {
    const leftMs = Math.max(0, beganMs + budgetMs - performance.now());
    const strikesMs = Math.max(0, leftMs / (LEVELS.length - i) - AROUND_MS);
    levels.push(await guarded(level, seed, () => attacked(level, seed, strikesMs, out, findings, onProgress)));
  }
  status.end();
  return { seed, tookMs: performance.now() - beganMs, levels };
}

/** Runs a level. If it throws, as when it cannot start, the error becomes its outcome, so that the other levels still run. */
async function guarded(
  level: LevelOutcome['level'],
  seed: number,
  play: () => Promise<LevelOutcome>,
): Promise<LevelOutcome> {
  const beganMs = performance.now();
  try {
    return await play();
  } catch (error) {
    const nothing = { level, did: '', acknowledged: 0, tookMs: performance.now() - beganMs };
    if (error instanceof VarveError && error.code === 'UNSUPPORTED_PLATFORM')
      return { ...nothing, leftOut: error.message };
    const replay = `replay   npx varve torture ${level} --seed ${seed}`;
    const text = `${headline('tool')}: ${level}, seed ${seed}\n${replay}\n\n${failureOf(error).message}`;
    return { ...nothing, failure: { kind: 'tool', text } };
  }
}

async function simulated(
  seed: number,
  budgetMs: number,
  out: string,
  onProgress: (text: string) => void,
): Promise<LevelOutcome> {
  const jobs = availableParallelism();
  const players = new Players(jobs);
  try {
    const played = await playSeeds(players, {
      ...{ first: seed, last: MAX_SEED, options: resolveSimulation(seed, {}), budgetMs, jobs, failures: 1 },
      signal: new AbortController().signal,
      onPlayed: ({ seeds }) => onProgress(`sim: ${seeds} simulated clusters`),
    });
    const { seeds, faults, acknowledged, tookMs, failures } = played;
    const did = `${whole(seeds)} simulated clusters, a minute each; faults ${whole(faults)}`;
    const [failed] = failures;
    const failure = failed && {
      kind: failed.kind,
      text: failureText(await players.recorded(failed, out), versionLine()),
    };
    return { level: 'sim', did, acknowledged, tookMs, ...(failure !== undefined && { failure }) };
  } finally {
    players.close();
  }
}

async function imagined(seed: number, budgetMs: number, onProgress: (text: string) => void): Promise<LevelOutcome> {
  const played = await playInMemory({
    ...{ first: seed, last: MAX_SEED, images: IMAGES, operations: OPERATIONS, budgetMs },
    onProgress: ({ total }) => onProgress(`images: ${total} crash images`),
  });
  const { tally, tookMs } = played;
  const did = `${whole(tally.total)} crash images of a store, opened and checked`;
  const failure = imagesFailure(played, 1);
  return { level: 'images', did, acknowledged: 0, tookMs, ...(failure && { failure }) };
}

async function attacked(
  level: Level,
  seed: number,
  strikesMs: number,
  out: string,
  findings: Findings,
  onProgress: (text: string) => void,
): Promise<LevelOutcome> {
  const possible = possibleOf(level, findings);
  const nemeses = possible.length < nemesesOf(level).length ? possible : undefined;
  const campaign = await playCampaign({
    ...{
      first: seed,
      last: seed,
      repeat: 1,
      budgetMs: Number.POSITIVE_INFINITY,
      strikesMs,
      out,
      keep: false,
      onProgress,
    },
    options: {
      level,
      strikes: STRIKES_MAX,
      records: ATTACK_DEFAULTS.records,
      nodes: 3,
      partitions: 1,
      ...(nemeses && { nemeses }),
    },
  });
  const { happened, acknowledged, tookMs, failed } = campaign;
  const failure = failed && { kind: failed.failure.kind, text: attackFailureText(failed, versionLine()) };
  const missing = missingFrom(level, findings);
  const notApplied = notAppliedLines(campaign);
  const outcome = { level, did: happeningsOf(happened), acknowledged, tookMs, missing, notApplied };
  return { ...outcome, ...(failure ? { failure } : { inconclusive: neverStruck(campaign).length > 0 }) };
}

export function allLevelsText({ seed, tookMs, levels }: AllOutcome): string {
  const failures = levels.flatMap(({ failure }) => (failure === undefined ? [] : `${failure.text}\n`));
  const table = new Table({
    head: ['level', 'result', 'time', 'acknowledged', 'faults and checks'],
    colAligns: ['left', 'left', 'right', 'right', 'left'],
    colWidths: [null, null, null, null, DID_WIDTH],
    wordWrap: true,
    ...PLAIN,
  });
  for (const { level, did, acknowledged, tookMs: levelMs, leftOut, inconclusive, failure } of levels) {
    const withoutFailure = inconclusive ? 'NO STRIKE' : 'ok';
    if (leftOut !== undefined) table.push([level, 'skipped', '', '', leftOut]);
    else
      table.push([
        level,
        failure === undefined ? withoutFailure : failure.kind === 'tool' ? 'TOOL ERROR' : 'FAILED',
        duration(levelMs / 1000),
        level === 'images' ? '' : whole(acknowledged),
        did,
      ]);
  }
  const missing = levels.flatMap(({ notApplied = [], missing = [] }) => [...notApplied, ...missing]);
  return [
    ...failures,
    table.toString().replaceAll(/ +$/gm, ''),
    '',
    ...missing,
    `${verdictOf(levels)} (seed ${seed}, ${duration(tookMs / 1000)})`,
  ].join('\n');
}

function verdictOf(levels: readonly LevelOutcome[]): string {
  const kinds = levels.flatMap(({ failure }) => failure?.kind ?? []);
  const unjudged = kinds.filter((kind) => kind === 'tool').length;
  const failed = kinds.length - unjudged;
  const records = levels.reduce((sum, { acknowledged }) => sum + acknowledged, 0);
  const missed = levels.flatMap(({ level, inconclusive }) => (inconclusive ? [level] : []));
  if (kinds.length === 0 && missed.length > 0) return `INCONCLUSIVE: no fault of ${missed.join(', ')} struck`;
  if (kinds.length === 0) return `${PASSED}; ${whole(records)} records acknowledged`;
  return [
    failed === 0 ? 'no violation was found' : `${failed} of ${levels.length} levels FAILED`,
    ...(unjudged === 0 ? [] : [`the tool could not finish ${unjudged} of ${levels.length} levels`]),
    'the replay commands are above',
  ].join('; ');
}

export function allLevelsJson(outcome: AllOutcome): object {
  return { ...about(), ...outcome };
}
