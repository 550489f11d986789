/** Names what the traced stages have left out, for the report of a run that passes. */
import type { TargetStage } from '../outcome/outcome.js';
import type { Effect } from './sites.js';
import type { StagesRun } from './stages-run.js';
import { isMapped, type Recording } from './subject.js';
import { sceneOf } from './trials.js';

const NAMES_MAX = 8;

/** Each kind of fault at a call site, the stage that injects it, and why a program may have no site for it. */
const FAULTS: Readonly<Record<Effect, { what: string; stage: TargetStage; whyNone: string }>> = {
  lost: { what: 'a lost operation', stage: 'crash-states', whyNone: 'the load left nothing unsynced' },
  torn: { what: 'a torn write', stage: 'crash-states', whyNone: 'no write of the load can be torn' },
  failed: { what: 'an error', stage: 'fail-write', whyNone: 'the load made no call that could fail' },
  shortened: {
    what: 'a write that stores only a part',
    stage: 'fail-write',
    whyNone: 'no write of the load crossed a page, or the setting acknowledges before the write',
  },
};

export function listed(names: readonly string[]): string {
  const more = names.length > NAMES_MAX ? [`and ${names.length - NAMES_MAX} more`] : [];
  return [...names.slice(0, NAMES_MAX), ...more].map((name) => `\n    ${name}`).join('');
}

export async function noteOmissions(run: StagesRun, first: Recording, stages: readonly TargetStage[]): Promise<void> {
  const { sites } = run.trials;
  for (const effect of Object.keys(FAULTS) as Effect[]) {
    const { what, stage, whyNone } = FAULTS[effect];
    const spared = sites.spared(effect);
    if (spared.length > 0) run.giveWay('budget', `${what} at these call sites:${listed(spared)}`);
    else if (stages.includes(stage) && !sites.counts[effect]) run.giveWay('unreached', `${what}: ${whyNone}`);
  }
  if (sites.unreached.length > 0)
    run.giveWay(
      'unreached',
      `a loss that could break a promise at these call sites, since none depended on the node while it needed their data:${listed(sites.unreached)}`,
    );
  if (sites.untriedClasses > 0)
    run.giveWay('budget', `${sites.untriedClasses} classes of crash state at their call sites; raise --states`);
  if (stages.includes('crash-states')) await noteFunctions(run, first);
}

async function noteFunctions(run: StagesRun, recording: Recording): Promise<void> {
  const state = { cutMs: recording.ledger.lastAcknowledgedMs, losses: [] };
  const killed = { fault: 'crash-states: a kill after the last acknowledgement', recording, state, isKill: true };
  // An image of a mapped file can lack what a kill keeps, so the recovery then owes only what it does after a power cut.
  const trial = { ...killed, isKill: !isMapped(recording) };
  const { names = [], symptom } = (await run.subject.unreachedFunctions?.(sceneOf(trial))) ?? {};
  if (symptom && (await run.trials.run(trial)) === 'passed')
    run.concessions.note('fails-under-stacks', `under strace -k, ${symptom.message}`, 'crash-states');
  if (names.length > 0) {
    const what = 'functions whose writes or syncs neither the workload nor a recovery reached';
    run.giveWay('unreached', `${what}:${listed(names)}`);
  }
}
