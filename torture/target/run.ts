/** One run on a target: the failovers, the traced stages, the other faults under load, and one report on all. */
import { existsSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { shrinkSchedule } from '../failover/shrink.js';
import { Concessions } from '../outcome/concessions.js';
import { Findings } from '../outcome/findings.js';
import { gapsOf } from './coverage.js';
import { isFailover, strikesOf, TARGET_FAULTS, type TargetStrike } from './faults.js';
import { runLive } from './live-run.js';
import type { TargetReport } from './options.js';
import { replayLineOf, type TargetPlan } from './plan.js';
import type { TrialResult } from './trial.js';
import { runStages } from '../states/stages.js';

/** Records per second between failovers. More would only slow each restart down. */
const FAILOVER_RECORDS_MAX = 100;
/** While a stall is shrunk, a wait counts as one after this many times the longest that had ended. */
const STALL = { factor: 2, msMin: 15_000 };
const ENDED = 'an anomaly ended the run';

/**
 * @param onFound gets a finding at once, if the run goes on after it
 * @throws VarveError INVALID_CONFIG for a mistake in the module, or a broker that does not work before the first fault
 */
export async function runTarget(
  plan: TargetPlan,
  seed: number,
  onProgress: (text: string) => void,
  onFound: (text: string) => void = () => {},
): Promise<TargetReport> {
  const beganMs = performance.now();
  const { setting, stages, faults, skipped, notTried } = plan;
  const savedIn = join(plan.out, `target-${setting}-${seed}`);
  const planning = new Concessions(TARGET_FAULTS[0]!);
  for (const what of notTried) planning.note('not-chosen', what);
  const parts: Partial<TargetReport>[] = [{ skipped }];
  const findings = new Findings(plan.accept, plan.keepGoing, ({ name, message }) => {
    if (plan.keepGoing) onFound(`found ${name}: ${message}`);
  });
  const drawn = strikesOf(seed, faults, plan.nodes, plan.strikes);
  const failovers = drawn
    .filter(({ fault }) => isFailover(fault))
    .sort((a, b) => a.round - b.round || a.fault.localeCompare(b.fault));
  const strikes = [...failovers, ...drawn.filter(({ fault }) => !isFailover(fault))];
  const planned = strikes.map(({ fault }) => fault);
  const unplanned = faults.filter((fault) => !planned.includes(fault));
  if (unplanned.length > 0) planning.note('budget', `${unplanned.join(', ')}: raise --strikes`);
  let struck = 0;
  // After a finding, the remaining faults strike a new cluster.
  const strikeUntil = async (end: number, livePlan: TargetPlan, folder: string): Promise<void> => {
    for (let into = folder; struck < end && !findings.endsRun; into = join(folder, `from-fault-${struck + 1}`)) {
      const live = await runLive(livePlan, seed, strikes.slice(struck, end), into, onProgress);
      if (live.failure !== undefined) {
        const isKnown = live.names.every((name) => findings.accepts(name) || findings.has(name));
        const strike = strikes[struck + live.struck - 1];
        if (!isKnown && live.played)
          onFound(
            `found ${live.names.join(', ')}, and shrinking its schedule: ${live.failure.message.split('\n\n')[0]}`,
          );
        const message = isKnown
          ? live.failure.message
          : await shortestMessage(livePlan, seed, strike, live, into, onProgress);
        for (const name of live.names) findings.add(name, { ...live.failure, message });
      }
      parts.push(live);
      struck += Math.max(1, live.struck);
      if (live.failure === undefined) break;
    }
  };
  const isSaved = await replacing(savedIn, async () => {
    // Failovers run first, since they find the most bugs for the time that they take. Their cluster needs no disks of its own.
    const light = {
      stages: [],
      faults: faults.filter(isFailover),
      strikes: failovers.length,
      records: Math.min(plan.records, FAILOVER_RECORDS_MAX),
    };
    await strikeUntil(failovers.length, { ...plan, ...light }, join(savedIn, 'failovers'));
    if (findings.endsRun)
      return void parts.push({ skipped: stages.map((fault) => ({ fault, reason: `${ENDED} early` })) });
    const traced = stages.length > 0 ? await runStages(plan, stages, seed, findings, savedIn, onProgress) : undefined;
    const untraceable = traced?.untraceable ?? [];
    parts.push(traced ?? {});
    await strikeUntil(strikes.length, plan, savedIn);
    const hasTried = struck > 0 || stages.length > (traced?.skipped.length ?? 0) - untraceable.length;
    const gaps = hasTried ? gapsOf(plan, untraceable, planned) : [...skipped, ...(traced?.skipped ?? [])];
    for (const { fault, reason } of gaps) planning.note('not-available', reason, fault);
  });
  parts.unshift(planning.report);
  for (const fault of new Set(planned.slice(struck))) {
    const when = planned.indexOf(fault) < struck ? 'before its remaining strikes' : 'early';
    parts.push({ skipped: [{ fault, reason: `${ENDED} ${when}` }] });
  }
  if (!findings.endsRun)
    parts.push({ warnings: findings.unmatched.map((name) => `the accepted finding ${name} did not occur`) });
  const { failure } = findings;
  const losses = parts.flatMap(({ lost }) => lost ?? []);
  const happened: Record<string, number> = {};
  for (const [what, times] of parts.flatMap((part) => Object.entries(part.happened ?? {}))) {
    happened[what] = (happened[what] ?? 0) + times;
  }
  return {
    setting,
    seed,
    replay: replayLineOf(plan, seed),
    tookMs: performance.now() - beganMs,
    acknowledged: parts.reduce((sum, { acknowledged = 0 }) => sum + acknowledged, 0),
    ...(losses.length > 0 && { lost: losses.reduce((sum, lost) => sum + lost) }),
    happened,
    sites: parts.find(({ sites }) => sites)?.sites ?? {},
    skipped: parts.flatMap((part) => part.skipped ?? []),
    inconclusive: parts.flatMap((part) => part.inconclusive ?? []),
    notTried: [...new Set(parts.flatMap((part) => part.notTried ?? []))],
    warnings: parts.flatMap((part) => part.warnings ?? []),
    concessions: parts.flatMap((part) => part.concessions ?? []),
    permitted: parts.flatMap((part) => part.permitted ?? []),
    ...(isSaved && { folder: savedIn }),
    findings: findings.all,
    ...(failure && { failure }),
  };
}

/** The failure's message. For a failover, this replays ever shorter schedules, and takes the message of the shortest that fails alike. */
async function shortestMessage(
  plan: TargetPlan,
  seed: number,
  strike: TargetStrike | undefined,
  { played, failure, names, longestWaitMs }: TrialResult,
  savedIn: string,
  onProgress: (text: string) => void,
): Promise<string> {
  let { message } = failure!;
  if (played === undefined || strike === undefined) return message;
  const folder = join(savedIn, 'shrunk');
  const origin = `shrunk from ${played.steps.length} steps; the times and lines are those of the history in ${folder}`;
  const failsAlike = (again: TrialResult | undefined): again is TrialResult =>
    again?.played !== undefined &&
    again.failure?.kind === failure!.kind &&
    again.names.some((name) => names.includes(name));
  const failed = failure!.kind === 'tool' ? [] : played.rounds;
  // Each attempt that stalls waits out its patience. So that is shortened, as far as the waits that ended in the first run allow.
  const enoughMs = Math.ceil(Math.max(STALL.msMin, STALL.factor * longestWaitMs) / 1000) * 1000;
  const patienceMs = failure!.kind === 'liveness' ? Math.min(plan.patienceMs, enoughMs) : plan.patienceMs;
  await shrinkSchedule(
    failed.map(({ round }) => round),
    async (schedule) => {
      onProgress(`shrinking the schedule to ${schedule.length} rounds`);
      let again: TrialResult | undefined;
      await replacing(folder, async () => {
        // Errors of a replay are ignored, so that a cluster that fails to start this time does not hide the original finding.
        again = await runLive({ ...plan, patienceMs }, seed, [{ ...strike, schedule }], folder, () => {}).catch(
          () => undefined,
        );
        if (!failsAlike(again)) rmSync(folder, { recursive: true, force: true });
      });
      if (!failsAlike(again)) return undefined;
      message = `${again.failure!.message}\n${origin}`;
      return again.played!.rounds.map(({ round }) => round);
    },
  );
  return message;
}

/**
 * Runs `work`, which may create `folder`. An earlier folder is deleted only if it does, so a replay that passes keeps the failure.
 * @returns whether `work` created the folder
 */
async function replacing(folder: string, work: () => Promise<void>): Promise<boolean> {
  const earlier = `${folder}.earlier`;
  if (existsSync(folder)) {
    rmSync(earlier, { recursive: true, force: true });
    renameSync(folder, earlier);
  }
  const putBack = (): void => {
    if (!existsSync(folder) && existsSync(earlier)) renameSync(earlier, folder);
  };
  // After Ctrl-C, the process exits without returning here.
  process.once('exit', putBack);
  try {
    await work();
    return existsSync(folder);
  } finally {
    process.off('exit', putBack);
    if (existsSync(folder)) rmSync(earlier, { recursive: true, force: true });
    putBack();
  }
}
