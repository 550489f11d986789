/**
 * The stages of `varve torture --target` that work from a trace of the program's system calls (docs/guides/crash-states.md).
 * They share a first recording. Their work is counted in records and states, so a slow machine only takes longer.
 */
import { Cleanup } from '../../harness/cleanup.js';
import { seeded } from '../images/random.js';
import type { Findings } from '../outcome/findings.js';
import { RunError, type TargetStage } from '../outcome/outcome.js';
import { BrokerSubject } from './broker-subject.js';
import { corrupt } from './corruption.js';
import { failWrites } from './full-disk.js';
import { failSyncs, holdSyncs } from './injections.js';
import { graceOf } from './ledger.js';
import { majorities } from './majorities.js';
import { noteOmissions } from './omissions.js';
import { crashStates } from './power-cuts.js';
import { type StagesReport, StagesRun } from './stages-run.js';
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
  corrupt: {
    about: 'a damaged or lost file on one node, which must not cost the others their copies',
    needsImages: true,
    needsMajority: true,
    run: corrupt,
  },
};

export const STATES = 60;
const RECORDS = 130;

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
    const trials = new Trials(subject, findings, savedIn, onProgress);
    const run = new StagesRun(subject, trials, seeded(seed), onProgress);
    await runEach(run, stages, findings).catch((error: unknown) => {
      if (error instanceof RunError) findings.add('trace', error);
      else if (!(error instanceof RunEnded)) throw error;
    });
    run.count('crash states', trials.count);
    run.report.warnings.push(...trials.warnings.values());
    run.report.sites = trials.sites.counts;
    return run.report;
  } finally {
    await cleanup.finish();
  }
}

async function runEach(run: StagesRun, stages: readonly TargetStage[], findings: Findings): Promise<void> {
  const { untraceable, inconclusive, notTried } = run.report;
  const first = await run.recordFirst(RECORDS);
  const { disks, readyMs, whyIncomplete, isStore, ledger } = first;
  const all = (reason: string) => stages.map((fault) => ({ fault, reason }));
  if (disks.some(({ wasDenied }) => wasDenied)) {
    if (readyMs === Infinity) {
      return void untraceable.push(...all('it does not start without io_uring or Linux AIO, which no trace shows'));
    }
    notTried.push('a trace with io_uring or Linux AIO: the target was denied them, and used plain calls');
  }
  const whyBlind = await run.subject.whyBlind(first);
  if (whyBlind !== undefined) return void inconclusive.push(...all(whyBlind));
  if (!isStore && !disks.some(({ mapped, changes }) => mapped.size > 0 || changes.some(({ atMs }) => atMs > readyMs))) {
    return void inconclusive.push(...all("the broker's processes wrote nothing in node.data under load"));
  }
  if (isStore && ledger.entries.size >= PROMISES_MAX)
    notTried.push(`the workload after its first ${PROMISES_MAX} promises`);
  for (const fault of (Object.keys(STAGES) as TargetStage[]).filter((name) => stages.includes(name))) {
    if (STAGES[fault].needsImages && whyIncomplete !== undefined) {
      untraceable.push({
        fault,
        reason: `${whyIncomplete}${isStore ? '' : ', so only real faults can test it (power-all, full)'}`,
      });
    } else await STAGES[fault].run(run, first);
  }
  if (whyIncomplete === undefined && findings.failure === undefined) await noteOmissions(run, first, stages);
}
