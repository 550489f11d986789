/**
 * The stages of `varve torture --target` that work from a trace of the program's system calls (docs/guides/crash-states.md).
 * They share a first recording. Their work is counted in records and states, so a slow machine only takes longer.
 */
import { Cleanup } from '../../harness/cleanup.js';
import { VarveError } from '../../src/errors/errors.js';
import { seeded } from '../images/random.js';
import { type Conceded, Concessions } from '../outcome/concessions.js';
import type { Findings } from '../outcome/findings.js';
import { RunError, type TargetStage } from '../outcome/outcome.js';
import { BrokerSubject } from './broker-subject.js';
import { unseenShare } from './choice.js';
import { corrupt } from './corruption.js';
import { growLoad, recordKeys } from './faultless-load.js';
import { failWrites } from './full-disk.js';
import { failSyncs, holdSyncs } from './injections.js';
import { largeValues } from './large-values.js';
import { graceOf, SLACK_MS } from './ledger.js';
import { acceptsOldState } from './lenient-check.js';
import { majorities } from './majorities.js';
import { noteOmissions } from './omissions.js';
import { crashStates } from './power-cuts.js';
import type { SiteCoverage } from './sites.js';
import { HOLDS_MS, StagesRun } from './stages-run.js';
import { PROMISES_MAX, StoreSubject } from './store-subject.js';
import type { Recording, SubjectPlan } from './subject.js';
import { RunEnded, Trials } from './trials.js';

interface Stage {
  readonly about: string;
  /** Whether the stage means nothing for a setting that acknowledges before the fsync. */
  readonly needsSync?: boolean;
  readonly needsImages?: boolean;
  /** Whether a majority must be fewer than all nodes. */
  readonly needsMajority?: boolean;
  run(run: StagesRun, first: Recording): Promise<void>;
}

/** In the order in which they run. */
export const STAGES: Readonly<Record<TargetStage, Stage>> = {
  'hold-fsync': { about: 'fsyncs that take seconds', needsSync: true, run: holdSyncs },
  majorities: {
    about: 'power cuts with slow fsyncs and in a failover, after which a majority restarts first',
    needsSync: true,
    needsImages: true,
    needsMajority: true,
    run: majorities,
  },
  'crash-states': {
    about: 'torn and reordered writes, missing directory fsyncs, a crash during recovery',
    needsImages: true,
    run: crashStates,
  },
  'fail-fsync': { about: 'fsyncs that fail with EIO', needsSync: true, run: failSyncs },
  'fail-write': {
    about: 'writes that fail or store only a part, as on a full disk',
    needsImages: true,
    run: failWrites,
  },
  'large-values': {
    about: 'a few of these faults on a key-value store with values of up to 2 MB',
    needsImages: true,
    run: largeValues,
  },
  corrupt: {
    about: 'a damaged or lost file on one node, which must not cost the others their copies',
    needsImages: true,
    needsMajority: true,
    run: corrupt,
  },
};

export const STATES = 60;
const RECORDS = 130;
export const NEEDS_DENIED_CALLS =
  'it does not work without io_uring or Linux AIO, which no trace shows; configure it to use plain calls';

export interface StagesReport extends Conceded<TargetStage> {
  readonly acknowledged: number;
  readonly happened: Record<string, number>;
  readonly sites: SiteCoverage['counts'];
  /** The stages that a trace of this program does not allow. */
  readonly untraceable: Conceded<TargetStage>['skipped'];
}

/** Why a stage cannot contradict the setting's promises; undefined if it can. */
export function whyPointless(stage: TargetStage, plan: Pick<SubjectPlan, 'nodes' | 'promises'>): string | undefined {
  const { needsSync, needsMajority } = STAGES[stage];
  if (needsMajority && plan.nodes < 3) return 'the target has too few nodes';
  return needsSync && graceOf(plan)['power-cut'] > 0 ? 'the setting acknowledges before the fsync' : undefined;
}

/** @throws VarveError INVALID_CONFIG for a mistake in the target module */
export async function runStages(
  plan: SubjectPlan,
  stages: readonly TargetStage[],
  seed: number,
  findings: Findings,
  savedIn: string,
  onProgress: (text: string) => void,
): Promise<StagesReport> {
  const cleanup = new Cleanup();
  try {
    const folder = cleanup.folder();
    const subject = await (plan.store
      ? new StoreSubject(plan, folder, cleanup, seed).prepare()
      : BrokerSubject.create(plan, folder, cleanup));
    const concessions = new Concessions<TargetStage>(stages[0]!);
    const trials = new Trials(subject, findings, concessions, savedIn, onProgress);
    const run = new StagesRun(subject, trials, seeded(seed), onProgress);
    await runEach(run, stages, findings).catch(async (error: unknown) => {
      if (error instanceof RunError) findings.add('trace', error);
      else if (error instanceof VarveError && subject instanceof StoreSubject && (await subject.needsDeniedCalls()))
        for (const fault of stages) concessions.note('no-images', NEEDS_DENIED_CALLS, fault);
      else if (!(error instanceof RunEnded)) throw error;
    });
    run.count('crash states', trials.count);
    if (subject instanceof BrokerSubject && subject.whyNoMajority !== undefined)
      run.giveWay('no-majority', `a majority did not work without the other nodes: ${subject.whyNoMajority}`);
    const { report, untraceable } = concessions;
    const { acknowledged, happened } = run;
    const warnings = [...report.warnings, ...trials.warnings.values()];
    return { ...report, untraceable, warnings, acknowledged, happened, sites: trials.sites.counts };
  } finally {
    await cleanup.finish();
  }
}

async function recordFirst(run: StagesRun): Promise<Recording> {
  const { subject } = run;
  const idleMs = run.idleMs(subject.plan.patienceMs + SLACK_MS);
  const store = subject instanceof StoreSubject && subject.plan.store!.workload === undefined ? subject : undefined;
  for (let i = 0; ; i++) {
    run.hold.holdMs = HOLDS_MS[i]!;
    const script = { records: RECORDS, injection: run.hold, idleMs };
    let first = await (store ? recordKeys(run, store, script) : run.record('the load', script));
    if (store && i === 0 && (await growLoad(run, store, first))) first = await recordKeys(run, store, script);
    if (i === HOLDS_MS.length - 1 || first.error || first.whyIncomplete || unseenShare(first) < 1 / 4) return first;
  }
}

/** A check that accepts the old state is still explored, but a pass then says nothing about durability. */
async function noteLenience(run: StagesRun, store: StoreSubject, first: Recording): Promise<void> {
  if (store.plan.store!.workload === undefined || !(await acceptsOldState(run, store, first))) return;
  const reason = 'the check passes even without anything that the workload wrote';
  if (graceOf(store.plan)['power-cut'] === Infinity) run.giveWay('unreached', `whether a promise is kept: ${reason}`);
  else run.giveWay('lenient-check', `${reason}: compare the data with the promises, or declare flush: 'none'`);
}

async function runEach(run: StagesRun, stages: readonly TargetStage[], findings: Findings): Promise<void> {
  const first = await recordFirst(run);
  const { disks, readyMs, whyIncomplete, isStore, ledger } = first;
  const giveUp = (name: 'no-images' | 'blind-check', reason: string): void => {
    for (const fault of stages) run.concessions.note(name, reason, fault);
  };
  if (disks.some(({ wasDenied }) => wasDenied)) {
    if (readyMs === Infinity) return giveUp('no-images', NEEDS_DENIED_CALLS);
    run.giveWay('denied-calls', 'a trace with io_uring or Linux AIO: the target was denied them, and used plain calls');
  }
  const whyBlind = await run.subject.whyBlind(first);
  if (whyBlind !== undefined) return giveUp('blind-check', whyBlind);
  if (!isStore && !disks.some(({ mapped, changes }) => mapped.size > 0 || changes.some(({ atMs }) => atMs > readyMs))) {
    return giveUp('blind-check', "the broker's processes wrote nothing in node.data under load");
  }
  if (run.subject instanceof StoreSubject && whyIncomplete === undefined) await noteLenience(run, run.subject, first);
  if (isStore && ledger.entries.size >= PROMISES_MAX)
    run.giveWay('endless-workload', `the workload after its first ${PROMISES_MAX} promises`);
  for (const fault of (Object.keys(STAGES) as TargetStage[]).filter((name) => stages.includes(name))) {
    run.concessions.fault = fault;
    if (STAGES[fault].needsImages && whyIncomplete !== undefined) {
      run.giveWay(
        'no-images',
        `${whyIncomplete}${isStore ? '' : ', so only real faults can test it (power-all, full)'}`,
      );
    } else await STAGES[fault].run(run, first);
  }
  if (whyIncomplete === undefined && findings.failure === undefined) await noteOmissions(run, first, stages);
}
