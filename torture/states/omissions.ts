/** Names what the traced stages have left out, for the report of a run that passes. */
import type { TargetStage } from '../outcome/outcome.js';
import type { Effect } from './sites.js';
import type { StagesRun } from './stages-run.js';
import type { Recording } from './subject.js';

const NAMES_MAX = 8;

/** Each kind of fault at a call site, the stage that injects it, and why a program may have no site for it. */
const FAULTS: Readonly<Record<Effect, { what: string; stage: TargetStage; whyNone: string }>> = {
  lost: { what: 'a lost operation', stage: 'crash-states', whyNone: 'the load left nothing unsynced' },
  torn: { what: 'a torn write', stage: 'crash-states', whyNone: 'no write of the load can be torn' },
  failed: { what: 'an error', stage: 'fail-write', whyNone: 'the load made no call that could fail' },
  shortened: {
    what: 'a write that stores only a part',
    stage: 'fail-write',
    whyNone: 'no append of the load crossed a page, or the setting acknowledges before the write',
  },
};

function listed(names: readonly string[]): string {
  const more = names.length > NAMES_MAX ? [`and ${names.length - NAMES_MAX} more`] : [];
  return [...names.slice(0, NAMES_MAX), ...more].map((name) => `\n    ${name}`).join('');
}

export async function noteOmissions(run: StagesRun, first: Recording, stages: readonly TargetStage[]): Promise<void> {
  const { sites } = run.trials;
  const { notTried } = run.report;
  for (const effect of Object.keys(FAULTS) as Effect[]) {
    const { what, stage, whyNone } = FAULTS[effect];
    const spared = sites.spared(effect);
    if (spared.length > 0) notTried.push(`${what} at these call sites:${listed(spared)}`);
    else if (stages.includes(stage) && !sites.counts[effect]) notTried.push(`${what}: ${whyNone}`);
  }
  if (sites.unreached.length > 0)
    notTried.push(
      `a loss that could break a promise at these call sites, since none depended on the node while it needed their data:${listed(sites.unreached)}`,
    );
  if (sites.untriedClasses > 0)
    notTried.push(`${sites.untriedClasses} classes of crash state at their call sites; raise --states`);
  const unreached = stages.includes('crash-states') ? await run.subject.unreachedFunctions?.(first) : undefined;
  if (unreached?.length)
    notTried.push(`functions whose writes or syncs neither the workload nor a recovery reached:${listed(unreached)}`);
}
