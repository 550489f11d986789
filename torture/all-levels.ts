/** `varve torture` without a level: one after the other, within a time, and a summary that is read in ten seconds. */
import { availableParallelism } from 'node:os';
import Table from 'cli-table3';
import { duration, whole } from '../bench/report/format.js';
import { PLAIN } from '../bench/report/table.js';
import { examine, type Findings, missingFrom, possibleOf } from './doctor.js';
import { about, versionLine } from './exit.js';
import { MAX_SEED } from './flags.js';
import { OPERATIONS } from './images/operations.js';
import { playInMemory } from './images-command.js';
import { imageFailureText } from './images-report.js';
import { Players } from './players.js';
import { LEVELS, type Level } from './processes/arena.js';
import { playCampaign } from './processes/campaign.js';
import { nemesesOf } from './processes/nemeses.js';
import { ATTACK_DEFAULTS } from './processes/plan.js';
import { attackFailureText, happeningsOf } from './processes/report.js';
import { failureText } from './report.js';
import { playSeeds } from './seeds.js';
import type { FailureKind } from './sim/outcome.js';
import { resolveSimulation } from './simulate.js';
import { StatusLine } from './status-line.js';
import { VarveError } from '../src/errors.js';

export interface AllOptions {
  readonly seed: number;
  /** Of all levels together, on a machine that is not busy with something else. */
  readonly budgetMs: number;
  /** Where a run that failed leaves what it left behind. */
  readonly out: string;
}

interface LevelOutcome {
  readonly level: 'sim' | 'images' | Level;
  readonly did: string;
  readonly acknowledged: number;
  readonly tookMs: number;
  /** Why it was left out. */
  readonly leftOut?: string;
  /** Faults that were, and why: a line for each reason. */
  readonly missing?: readonly string[];
  readonly failure?: { readonly kind: FailureKind; readonly text: string };
}

export interface AllOutcome {
  readonly seed: number;
  readonly tookMs: number;
  readonly levels: readonly LevelOutcome[];
}

/** Of the time; the levels on real processes share the rest. */
const SIM_SHARE = 0.2;
const IMAGES_SHARE = 0.1;
/** Of each operation, with each seed: so that all of them come to pass. */
const IMAGES = 10;
/** What a run on real processes takes besides its faults: the start, and the questions at the end. */
const AROUND_MS = 20_000;
const STRIKES_MAX = 1000;
/** What the other columns leave of a terminal of 120 characters. */
const DID_WIDTH = 76;

export async function playAllLevels({ seed, budgetMs, out }: AllOptions): Promise<AllOutcome> {
  const beganMs = performance.now();
  const status = new StatusLine(process.stderr);
  const onProgress = (text: string): void => status.show(`${duration((performance.now() - beganMs) / 1000)}  ${text}`);
  const findings = await examine();
  const levels: LevelOutcome[] = [
    await simulated(seed, budgetMs * SIM_SHARE, out, onProgress),
    await imagined(seed, budgetMs * IMAGES_SHARE, onProgress),
  ];
  for (const [i, level] of LEVELS.entries()) {
    const leftMs = Math.max(0, beganMs + budgetMs - performance.now());
    const strikesMs = Math.max(0, leftMs / (LEVELS.length - i) - AROUND_MS);
    levels.push(await attacked(level, seed, strikesMs, out, findings, onProgress));
  }
  status.close();
  return { seed, tookMs: performance.now() - beganMs, levels };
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
  const { tally, tookMs } = await playInMemory({
    ...{ first: seed, last: MAX_SEED, images: IMAGES, operations: OPERATIONS, budgetMs },
    onProgress: ({ total }) => onProgress(`images: ${total} states that a power cut could leave of a store`),
  });
  const did = `${whole(tally.total)} states that a power cut could leave of a store, opened and checked`;
  const [failed] = tally.failures;
  const failure = failed && { kind: 'correctness' as const, text: imageFailureText(failed) };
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
  try {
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
    return { level, did: happeningsOf(happened), acknowledged, tookMs, missing, ...(failure && { failure }) };
  } catch (error) {
    const nothing = { level, did: '', acknowledged: 0, tookMs: 0 };
    if (error instanceof VarveError && error.code === 'UNSUPPORTED_PLATFORM')
      return { ...nothing, leftOut: error.message };
    // Whatever it is, the summary must come: another level may have failed before.
    const text = `FAILED (crash): ${level}, seed ${seed}: ${(error as Error).stack}`;
    return { ...nothing, failure: { kind: 'crash', text } };
  }
}

export function allLevelsText({ seed, tookMs, levels }: AllOutcome): string {
  const failures = levels.flatMap(({ failure }) => (failure === undefined ? [] : `${failure.text}\n`));
  const table = new Table({
    head: ['level', 'outcome', 'time', 'acknowledged', 'what was done'],
    colAligns: ['left', 'left', 'right', 'right', 'left'],
    colWidths: [null, null, null, null, DID_WIDTH],
    wordWrap: true,
    ...PLAIN,
  });
  for (const { level, did, acknowledged, tookMs: levelMs, leftOut, failure } of levels) {
    if (leftOut !== undefined) table.push([level, 'left out', '', '', leftOut]);
    else
      table.push([
        level,
        failure ? 'FAILED' : 'ok',
        duration(levelMs / 1000),
        level === 'images' ? '' : whole(acknowledged),
        did,
      ]);
  }
  const records = levels.reduce((sum, { acknowledged }) => sum + acknowledged, 0);
  const verdict =
    failures.length > 0
      ? `${failures.length} of ${levels.length} levels FAILED: the lines that replay them are above`
      : `every promise was kept: ${whole(records)} records acknowledged, none lost that had to be kept`;
  const missing = levels.flatMap((level) => level.missing ?? []);
  return [
    ...failures,
    table.toString().replaceAll(/ +$/gm, ''),
    '',
    ...missing,
    `${verdict} (seed ${seed}, ${duration(tookMs / 1000)})`,
  ].join('\n');
}

export function allLevelsJson(outcome: AllOutcome): object {
  return { ...about(), ...outcome };
}
