/** What the traced stages of one run share: the subject, its trials and the counts. */
import type { Random } from '../images/random.js';
import type { Concessions, Yielding } from '../outcome/concessions.js';
import { SYNC_CALLS } from '../trace/strace.js';
import { graceOf, SLACK_MS } from './ledger.js';
import { restartsAfterErrors } from './site-errors.js';
import { hasFailedCall, isMapped, type Recording, recordInOrder, type Script, type Subject } from './subject.js';
import type { Trials } from './trials.js';

/** The holds of the first recording. The next is tried if this process was too slow to read the mapped files during many syncs. */
export const HOLDS_MS = [30, 120, 480] as const;
/** How many early acknowledgements, failed syncs and torn writes are followed up. */
export const SAMPLES = 4;
/** A longer `flushMs` or `killMs` is waited out only in the first recording. */
const IDLE_MS_MAX = 6000;

export class StagesRun {
  acknowledged = 0;
  readonly happened: Record<string, number> = {};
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

  get concessions(): Concessions {
    return this.trials.concessions;
  }

  giveWay(name: Yielding, detail?: string): undefined {
    return this.concessions.note(name, detail);
  }

  /** The caller must account for the recording's `error`. @throws RunEnded */
  async record(what: string, script: Script): Promise<Recording> {
    this.#onProgress(`tracing ${what}`);
    const recording = await recordInOrder(this.subject, script, () => this.giveWay('clock-was-set'));
    const { acknowledged, damaged } = recording.ledger;
    this.acknowledged += acknowledged.length;
    if (damaged !== undefined) {
      const message = `the broker serves a record that was never sent (${damaged})\nwhile    tracing ${what}`;
      this.trials.report(`${this.concessions.fault}:loss:damaged-read`, { kind: 'correctness', message });
    }
    return recording;
  }

  /** Records the load with a fault, which may miss. Only a call that was made to fail excuses the recording's `error`. @throws RunEnded */
  async inject(fault: string, script: Script): Promise<Recording> {
    const recording = await this.record(fault, script);
    const { error, hits, readyMs } = recording;
    if (error === undefined) return recording;
    if (hasFailedCall(recording)) {
      if (error.kind === 'liveness' && readyMs < Infinity) this.giveWay('hangs-after-error');
      return recording;
    }
    const isChecked = await this.checkLeft(recording, fault);
    const isAtSlowSync = script.injection?.holdMs !== undefined && hits > 0 && error.kind === 'crash';
    if (isAtSlowSync && isChecked) this.giveWay('stops-at-slow-sync', `with ${fault}, ${error.message}`);
    else this.giveWay('unexplained-failure', `though no call had been made to fail, ${error.message}`);
    return recording;
  }

  /** Restarts the program on what a recording has left, and a store also after each failed sync. @returns whether that was possible @throws RunEnded */
  async checkLeft(recording: Recording, fault: string): Promise<boolean> {
    // An image of a mapped file can lack what a kill keeps, and a store that was never created need not open.
    if (recording.whyIncomplete !== undefined || isMapped(recording)) return false;
    if (recording.ledger.acknowledged.length === 0 && !recording.isPrepared) return true;
    const syncs = recording.isStore ? recording.disks[0]!.syncs.map(({ call }) => call) : [];
    const errors = syncs.filter(({ resultText }) => /INJECTED/.test(resultText));
    for (const trial of restartsAfterErrors(recording, fault, errors)) await this.trials.run(trial);
    return true;
  }

  /** The idle time after which all that the setting promises within `limitMs` is due. */
  idleMs(limitMs = IDLE_MS_MAX): number {
    const grace = graceOf(this.subject.plan);
    return grace['power-cut'] === 0 ? 0 : Math.max(SLACK_MS, ...Object.values(grace).filter((ms) => ms <= limitMs));
  }

  count(what: string, times: number): void {
    if (times > 0) this.happened[what] = (this.happened[what] ?? 0) + times;
  }
}
