/**
 * One run of `varve torture run`, with its two verdicts. Atomicity concerns the faults before the command's exit, and what a clean exit
 * says about failed writes. Durability concerns a power cut after a clean exit.
 */
import { existsSync, statSync } from 'node:fs';
import { isAbsolute } from 'node:path';
import { Cleanup } from '../../harness/cleanup.js';
import { seeded } from '../images/random.js';
import { Concessions } from '../outcome/concessions.js';
import { Findings } from '../outcome/findings.js';
import { RunError, type TargetStage } from '../outcome/outcome.js';
import { worstOnExt4 } from '../states/choice.js';
import { Explorer } from '../states/explorer.js';
import { writesFor } from '../states/full-disk.js';
import { failEachSync } from '../states/injections.js';
import { acceptsOldState } from '../states/lenient-check.js';
import { LimitedWrites } from '../states/limited-writes.js';
import { listed } from '../states/omissions.js';
import { HOLDS_MS, StagesRun } from '../states/stages-run.js';
import { NEEDS_DENIED_CALLS } from '../states/stages.js';
import { CLEAN_EXIT } from '../states/store-subject.js';
import { isMapped, type Recording } from '../states/subject.js';
import { RunEnded, Trials } from '../states/trials.js';
import { isWithin } from '../trace/data-directory.js';
import { TICK_MS } from '../trace/system-calls.js';
import type { ProgramPlan } from './program-plan.js';
import type { Outcome, ProgramReport } from './program-report.js';
import { ProgramSubject } from './program-subject.js';

const ACCEPTS_OLD_STATE = `the check accepts the old state, so it cannot test durability: when it reads the line "${CLEAN_EXIT}" on its standard input, it must demand the new one`;

/** @throws VarveError INVALID_CONFIG if the command or the check fails without any fault, or the folder cannot be copied */
export async function runProgram(plan: ProgramPlan, onProgress: (text: string) => void): Promise<ProgramReport> {
  const cleanup = new Cleanup();
  try {
    return await new ProgramRun(plan, cleanup, onProgress).report();
  } finally {
    await cleanup.finish();
  }
}

class ProgramRun {
  readonly #plan: ProgramPlan;
  readonly #findings: Findings;
  readonly #subject: ProgramSubject;
  readonly #run: StagesRun;
  readonly #explorer: Explorer;
  #outside: string[] = [];
  /** Undefined until it has been made, and if it allows no test. */
  #first: Recording | undefined;

  constructor(plan: ProgramPlan, cleanup: Cleanup, onProgress: (text: string) => void) {
    this.#plan = plan;
    this.#findings = new Findings(plan.accept, plan.keepGoing);
    this.#subject = new ProgramSubject(plan, this.#findings, cleanup);
    const concessions = new Concessions<TargetStage>('crash-states');
    const trials = new Trials(this.#subject, this.#findings, concessions, plan.savedIn, onProgress);
    this.#run = new StagesRun(this.#subject, trials, seeded(plan.seed), onProgress);
    this.#explorer = new Explorer(this.#run);
  }

  async report(): Promise<ProgramReport> {
    const [beganMs, run, findings] = [performance.now(), this.#run, this.#findings];
    const atomicity = await this.#outcomeOf(() => this.#testAtomicity());
    const first = this.#plan.isDurable && !findings.endsRun ? this.#first : undefined;
    const durability = first ? await this.#outcomeOf(() => this.#testDurability(first)) : 'not tested';
    const { untried } = this.#explorer;
    if (untried > 0) run.giveWay('budget', `${untried} more groups of crash states; raise --states`);
    run.count('crash states', run.trials.count);
    const { inconclusive, notTried, warnings, concessions } = run.concessions.report;
    const { files, hasCheck } = this.#subject;
    const unmatched = findings.endsRun ? [] : findings.unmatched;
    return {
      atomicity,
      durability,
      judged: hasCheck ? [] : (files?.judged ?? []),
      unjudged: Object.fromEntries(hasCheck ? [] : (files?.unjudged ?? [])),
      outside: this.#outside,
      tookMs: performance.now() - beganMs,
      happened: run.happened,
      inconclusive,
      notTried,
      warnings: [
        ...warnings,
        ...run.trials.warnings.values(),
        ...unmatched.map((name) => `the accepted finding ${name} did not occur`),
      ],
      concessions,
      findings: findings.all,
      ...(findings.failure && { failure: findings.failure }),
      ...(existsSync(this.#plan.savedIn) && { folder: this.#plan.savedIn }),
    };
  }

  async #outcomeOf(test: () => Promise<void>): Promise<Outcome> {
    const failures = (): number => this.#findings.all.filter(({ isAccepted }) => !isAccepted).length;
    const doubts = (): number => this.#run.concessions.report.inconclusive.length;
    const before = { failures: failures(), doubts: doubts() };
    try {
      await test();
    } catch (error) {
      if (error instanceof RunEnded) return 'failed';
      if (!(error instanceof RunError)) throw error;
      this.#findings.add('trace', error);
      return 'inconclusive';
    }
    if (failures() > before.failures) return 'failed';
    return doubts() > before.doubts ? 'inconclusive' : 'passed';
  }

  async #recordFirst(): Promise<Recording | undefined> {
    const [run, subject] = [this.#run, this.#subject];
    let first = await run.record('the command', { records: 0 });
    if (await subject.store.needsDeniedCalls()) return run.giveWay('blind-check', NEEDS_DENIED_CALLS);
    // Mapped files can be read only while their syncs are held.
    if (isMapped(first) && first.error === undefined) {
      run.hold.holdMs = HOLDS_MS[1];
      first = await run.record('the command', { records: 0, injection: run.hold });
    }
    const isOwn = (path: string): boolean => [subject.folder, '/proc', '/sys'].some((one) => isWithin(path, one));
    const isFile = (path: string): boolean => statSync(path, { throwIfNoEntry: false })?.isFile() ?? false;
    this.#outside = [...first.disks[0]!.writtenOutside].filter(
      (path) => isAbsolute(path) && !isOwn(path) && isFile(path),
    );
    const why = await subject.whyBlind(first);
    return why === undefined ? first : run.giveWay('blind-check', why);
  }

  async #testAtomicity(): Promise<void> {
    const [run, subject, { faults, states }] = [this.#run, this.#subject, this.#plan];
    const first = await this.#recordFirst();
    this.#first = first;
    if (first === undefined) return;
    if (subject.hasCheck) subject.acceptsOldState = await acceptsOldState(run, subject.store, first);
    const beforeExit = { ...first, endMs: first.ledger.lastAcknowledgedMs - TICK_MS };
    if (faults.includes('kill')) {
      // An image of a mapped file can lack what a kill keeps. Only a check would look at such a file.
      if (subject.hasCheck && isMapped(first))
        run.giveWay(
          faults.includes('crash-states') ? 'mapped-files' : 'broken-trace',
          'kills, since the command maps its files',
        );
      else
        await this.#explorer.explore(
          { fault: 'kill: kill -9', recording: beforeExit, isKill: true },
          first.readyMs,
          states,
        );
    }
    if (faults.includes('fail-write')) await this.#failWrites(first);
    if (faults.includes('crash-states'))
      await this.#explorer.explore(
        { fault: 'crash-states: a power cut', recording: beforeExit },
        first.readyMs,
        states,
      );
  }

  async #testDurability(first: Recording): Promise<void> {
    const [run, { faults, states }] = [this.#run, this.#plan];
    if (this.#subject.acceptsOldState) run.giveWay('lenient-check', ACCEPTS_OLD_STATE);
    const base = { fault: 'crash-states: a power cut after the exit', recording: first };
    await run.trials.run({ ...base, state: worstOnExt4(first, first.endMs) });
    await this.#explorer.explore(base, first.ledger.lastAcknowledgedMs, states);
    if (!faults.includes('fail-fsync')) return;
    const known = run.trials.sites.spared('failed');
    await failEachSync(run, first, states);
    const spared = run.trials.sites.spared('failed').filter((site) => !known.includes(site));
    if (spared.length > 0) run.giveWay('budget', `a failed fsync at these call sites:${listed(spared)}`);
  }

  /** A pass says that the command ignores no failed write, so each call site must have had one. */
  async #failWrites(first: Recording): Promise<void> {
    const run = this.#run;
    const effects = ['failed', 'shortened'] as const;
    for (const effect of effects)
      await new LimitedWrites(run, first, 0, this.#plan.states).strikeEachSite(writesFor(effect, first));
    const spared = [...new Set(effects.flatMap((effect) => run.trials.sites.spared(effect)))];
    const reason = '--states is too low, the command makes other calls in each run, or SIGXFSZ ends it';
    if (spared.length > 0) run.giveWay('missed-call', `${reason}, so these writes got no error:${listed(spared)}`);
  }
}
