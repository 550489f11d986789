/** Restarts the program on crash states, and turns one on which it misbehaves into a finding or a warning, with its cause and image. */
import { join } from 'node:path';
import type { Findings } from '../outcome/findings.js';
import { causeOf, describeState, shrink } from './cause.js';
import { seenFrom } from './choice.js';
import { type CrashState, imageAfter, isPossibleOnExt4, type Loss } from './crash-state.js';
import { keepImage } from './kept-image.js';
import type { Recording, Scene, Subject } from './subject.js';
import type { Symptom } from './verdict.js';

const WARNING_LOG_LINES = 2;
/** The most restarts that the reduction of one failing state takes. */
const SHRINK_CHECKS = 24;

export interface Trial extends Pick<Scene, 'majority'> {
  /** The stage, a colon and the fault, as the report names them. */
  readonly fault: string;
  readonly recording: Recording;
  readonly state: CrashState;
  /** The crash from which the recording recovers. */
  readonly after?: Trial;
  /** Only the processes die, so what the setting promises for a kill is owed. */
  readonly isKill?: boolean;
  /** The program has promised nothing about this fault, so a finding is a warning. */
  readonly isBeyondPromises?: boolean;
}

/** Thrown after the finding that ends the run. */
export class RunEnded extends Error {}

export function sceneOf({ recording, state, majority, isKill = false }: Trial): Scene {
  return {
    images: recording.disks.map((disk) => imageAfter(state, disk)),
    debt: recording.ledger.debtAt(state.cutMs, isKill ? 'kill' : 'power-cut'),
    majority,
    hasRebooted: !isKill && recording.disks.some(({ readsBootId }) => readsBootId),
  };
}

function nameOf({ fault, isKill }: Trial, { kind, isLoss }: Symptom, losses: readonly Loss[]): string {
  const cause = [...new Set(losses.map(causeOf))].sort().slice(0, 3).join('+') || 'no-write';
  // The loss of unsynced writes has one name, whichever stage comes across it.
  const isPlain = !isKill && losses.length > 0 && losses.every(({ from }) => from.failedMs === Infinity);
  return [isPlain ? 'crash-states' : fault.split(':')[0], isLoss ? 'loss' : kind, cause].join(':');
}

export class Trials {
  /** The warnings, by the name that each would have as a finding. */
  readonly warnings = new Map<string, string>();
  count = 0;
  readonly #subject: Subject;
  readonly #findings: Findings;
  readonly #savedIn: string;
  readonly #onProgress: (text: string) => void;

  constructor(subject: Subject, findings: Findings, savedIn: string, onProgress: (text: string) => void) {
    this.#subject = subject;
    this.#findings = findings;
    this.#savedIn = savedIn;
    this.#onProgress = onProgress;
  }

  /** @throws RunEnded */
  async run(trial: Trial): Promise<'passed' | 'warned' | 'failed' | 'unseen'> {
    const { fault, recording, after } = trial;
    if (seenFrom(recording, trial.state.cutMs) > trial.state.cutMs) return 'unseen';
    this.#onProgress(`image ${++this.count}, ${fault}`);
    const first = await this.#subject.check(sceneOf(trial));
    if (first === undefined) return 'passed';
    // A start can fail for reasons that are not in the image, such as a port that is taken.
    if (first.kind === 'crash' && (await this.#subject.check(sceneOf(trial))) === undefined) {
      const story = [`fault    ${fault}`, '         a second start on the same image worked'];
      if (!this.warnings.has('unrepeated')) this.warn('unrepeated', first, sceneOf(trial), story);
      return 'passed';
    }
    const novel = await this.#withoutKnownCauses(trial, first);
    if (novel === undefined) return 'failed';
    const { state, symptom, isSmallest } = await this.#reduce({ ...trial, state: novel.state }, novel.symptom);
    const isOnExt4 = isPossibleOnExt4(state);
    const losesUnderLoad = symptom.isLoss && state.losses.some(({ from }) => from.atMs > recording.readyMs);
    const isFailure =
      !trial.isBeyondPromises && (isOnExt4 || losesUnderLoad || this.#subject.plan.fileSystem === 'posix');
    const name = nameOf(trial, symptom, state.losses);
    if ((isFailure ? this.#findings : this.warnings).has(name)) return isFailure ? 'failed' : 'warned';
    const story = [
      `fault    ${fault}`,
      ...(after ? [...describeState(after.recording, after.state), 'restart'] : []),
      ...describeState(recording, state),
      ...(isSmallest ? [] : ['         a smaller loss may suffice']),
      `state    ${isOnExt4 ? 'possible on ext4' : 'permitted by POSIX, but not left by ext4 with its default options'}`,
    ];
    // A real kill loses no write, and its recording has none.
    if (trial.isKill) story.splice(1);
    const scene = sceneOf({ ...trial, state });
    if (isFailure) this.#fail(name, symptom, scene, story);
    else this.warn(name, symptom, scene, story);
    return isFailure ? 'failed' : 'warned';
  }

  warn(name: string, symptom: Symptom, scene: Scene, story: readonly string[]): void {
    const replay = keepImage(join(this.#savedIn, `warning-${this.warnings.size + 1}`), this.#subject, scene, story);
    const [headline, ...log] = symptom.message.split('\n');
    this.warnings.set(name, [headline, ...log.slice(-WARNING_LOG_LINES), ...story, `image    ${replay}`].join('\n'));
  }

  /** @throws RunEnded */
  report(name: string, symptom: Symptom): void {
    this.#findings.add(name, symptom);
    if (this.#findings.endsRun) throw new RunEnded();
  }

  #fail(name: string, { kind, message }: Symptom, scene: Scene, story: readonly string[]): void {
    const { length } = this.#findings.all;
    const path = join(this.#savedIn, length === 0 ? 'image' : `image-${length + 1}`);
    const replay = keepImage(path, this.#subject, scene, story);
    this.report(name, { kind, message: [message, ...story, `image    ${replay}`].join('\n') });
  }

  /** Puts back the losses of earlier findings, which might hide a new one. @returns undefined if the state then passes */
  async #withoutKnownCauses(
    trial: Trial,
    symptom: Symptom,
  ): Promise<{ state: CrashState; symptom: Symptom } | undefined> {
    const { state } = trial;
    const losses = state.losses.filter((loss) => !this.#findings.has(nameOf(trial, symptom, [loss])));
    if (losses.length === state.losses.length) return { state, symptom };
    const rest = { cutMs: state.cutMs, losses };
    const found = await this.#subject.check(sceneOf({ ...trial, state: rest }));
    if (found === undefined) return undefined;
    return isPossibleOnExt4(state) && !isPossibleOnExt4(rest) ? { state, symptom } : { state: rest, symptom: found };
  }

  async #reduce(trial: Trial, first: Symptom): Promise<{ state: CrashState; symptom: Symptom; isSmallest: boolean }> {
    let restarts = 0;
    let symptom = first;
    // Each restart that hangs takes the whole patience, so the first one ends the search.
    let hasHung = first.kind === 'liveness';
    const fails = async (state: CrashState): Promise<boolean> => {
      if (hasHung) return false;
      this.#onProgress(`reducing a failing image, restart ${++restarts}`);
      const found = await this.#subject.check(sceneOf({ ...trial, state }));
      hasHung = found?.kind === 'liveness';
      if (found?.kind !== first.kind || found.isLoss !== first.isLoss) return false;
      symptom = found;
      return true;
    };
    const { isSmallest, ...state } = await shrink(trial.state, fails, hasHung ? 0 : SHRINK_CHECKS);
    return { state, symptom, isSmallest: isSmallest && (!hasHung || state.losses.length === 0) };
  }
}
