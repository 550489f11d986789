/** What the traced stages of one run share: the subject, its trials and the report. */
import type { Random } from '../images/random.js';
import type { TargetStage } from '../outcome/outcome.js';
import { SYNC_CALLS } from '../trace/strace.js';
import { unseenShare } from './choice.js';
import { graceOf, SLACK_MS } from './ledger.js';
import type { SiteCoverage } from './sites.js';
import { type Recording, recordInOrder, type Script, type Subject } from './subject.js';
import type { Trials } from './trials.js';

/** The holds of the first recording. The next is tried if this process was too slow to read the mapped files during many syncs. */
const HOLDS_MS = [30, 120, 480] as const;
/** How many early acknowledgements, failed syncs and torn writes are followed up. */
export const SAMPLES = 4;
/** A longer `flushMs` or `killMs` is waited out only in the first recording. */
const IDLE_MS_MAX = 6000;

type Reasons = { fault: TargetStage; reason: string }[];

export class StagesReport {
  acknowledged = 0;
  readonly happened: Record<string, number> = {};
  /** The stages that have nothing to strike. */
  readonly skipped: Reasons = [];
  /** The stages that a trace of this program does not allow. */
  readonly untraceable: Reasons = [];
  readonly inconclusive: Reasons = [];
  readonly warnings: string[] = [];
  readonly notTried: string[] = [];
  sites: SiteCoverage['counts'] = {};
}

export class StagesRun {
  readonly report = new StagesReport();
  /** A reply that does not wait for a held sync arrives before it returns, and mapped files can be read meanwhile. */
  readonly hold = { calls: SYNC_CALLS, holdMs: 0 };
  readonly subject: Subject;
  readonly trials: Trials;
  readonly random: Random;
  readonly #onProgress: (text: string) => void;

  constructor(subject: Subject, trials: Trials, random: Random, onProgress: (text: string) => void) {
    this.subject = subject;
    this.trials = trials;
    this.random = random;
    this.#onProgress = onProgress;
  }

  async record(what: string, script: Script): Promise<Recording> {
    this.#onProgress(`tracing ${what}`);
    const recording = await recordInOrder(this.subject, script);
    this.report.acknowledged += recording.ledger.acknowledged.length;
    return recording;
  }

  async recordFirst(records: number): Promise<Recording> {
    const idleMs = this.idleMs(this.subject.plan.patienceMs + SLACK_MS);
    for (let i = 0; ; i++) {
      this.hold.holdMs = HOLDS_MS[i]!;
      const script = { records, injection: this.hold, idleMs };
      let first = await this.record('the load', script);
      while (i === 0 && (await this.subject.adapt?.(first, this.report))) first = await this.record('the load', script);
      if (i === HOLDS_MS.length - 1 || first.error || first.whyIncomplete || unseenShare(first) < 1 / 4) return first;
    }
  }

  /** The idle time after which all that the setting promises within `limitMs` is due. */
  idleMs(limitMs = IDLE_MS_MAX): number {
    const grace = graceOf(this.subject.plan);
    return grace['power-cut'] === 0 ? 0 : Math.max(SLACK_MS, ...Object.values(grace).filter((ms) => ms <= limitMs));
  }

  count(what: string, times: number): void {
    if (times > 0) this.report.happened[what] = (this.report.happened[what] ?? 0) + times;
  }
}
