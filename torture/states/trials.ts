/** Restarts the program on crash states, and turns one on which it misbehaves into a finding or a warning, with its cause and image. */
import { join } from 'node:path';
import { lastLines } from '../../harness/server-process.js';
import { stepLines } from '../failover/player.js';
import type { Findings } from '../outcome/findings.js';
import type { Change } from '../trace/traced-disk.js';
import { causeOf, rootLosses, shrink } from './cause.js';
import { seenFrom } from './choice.js';
import { type CrashState, imageAfter, type Loss } from './crash-state.js';
import { isPossibleOnExt4 } from './ext4.js';
import { type Evidence, keepImage } from './kept-image.js';
import { labelOf, type Naming, RELEASED_NAMINGS, SiteCoverage, STABLE_NAMING, siteOf } from './sites.js';
import { around, describeState, labelled, lastChangeOf, listSteps, stackLines, stepsOf, suspectsOf } from './story.js';
import type { Recording, Scene, Subject } from './subject.js';
import type { Symptom } from './verdict.js';

const WARNING_LOG_LINES = 2;
/** How many of a failover's steps before the cut a report shows. */
const STEPS_MAX = 20;
/** The most restarts that the reduction of one failing state takes. */
const SHRINK_CHECKS = 24;

export interface Trial extends Pick<Scene, 'majority' | 'favorite'> {
  /** The stage, a colon and the fault, as the report names them. */
  readonly fault: string;
  readonly recording: Recording;
  readonly state: CrashState;
  /** The crash from which the recording recovers. */
  readonly after?: Trial;
  /** The write that failed, as an earlier recording shows it. */
  readonly error?: { readonly recording: Recording; readonly write: Change } | undefined;
  /** Only the processes die, so what the setting promises for a kill is owed. */
  readonly isKill?: boolean;
  /** The program has promised nothing about this fault, so a finding is a warning. */
  readonly isBeyondPromises?: boolean;
}

/** Thrown after the finding that ends the run. */
export class RunEnded extends Error {}

export function sceneOf({ recording, state, majority, favorite, isKill = false }: Trial): Scene {
  return {
    images: recording.disks.map((disk) => imageAfter(state, disk)),
    debt: recording.ledger.debtAt(state.cutMs, isKill ? 'kill' : 'power-cut'),
    majority,
    favorite,
    hasRebooted: !isKill && recording.disks.some(({ readsBootId }) => readsBootId),
  };
}

/** The call site that a finding is named after: that of its first loss, or else of the operation that failed or was interrupted. */
function placeOf({ recording, state, error }: Trial, losses: readonly Loss[], naming: Naming): string[] {
  const [first] = losses.map(({ from }) => from).sort((a, b) => a.atMs - b.atMs);
  if (first) return [siteOf(first.disk, first, naming).name];
  const last = error?.write ?? lastChangeOf(recording, state.cutMs);
  return last ? [labelOf(last.disk, last, naming), siteOf(last.disk, last, naming).name] : [];
}

/** The site comes last, so that a name without one, as release 0.4.0 gave it, still accepts the finding. */
function nameOf(trial: Trial, { kind, isLoss }: Symptom, losses: readonly Loss[], naming = STABLE_NAMING): string {
  const { fault, isKill } = trial;
  const cause = [...new Set(losses.map((loss) => causeOf(loss, naming)))].sort().slice(0, 3).join('+') || 'no-write';
  // The loss of unsynced writes has one name, whichever stage comes across it.
  const isPlain = !isKill && losses.length > 0 && losses.every(({ from }) => from.failedMs === Infinity);
  return [
    isPlain ? 'crash-states' : fault.split(':')[0],
    isLoss ? 'loss' : kind,
    cause,
    ...placeOf(trial, losses, naming),
  ].join(':');
}

function restartLine({ script }: Recording): string {
  const running = script.scene?.majority;
  return running ? `restart  of nodes ${running.join(', ')} alone` : 'restart';
}

function evidenceOf(trial: Trial, symptom: Symptom, isSmallest: boolean): Evidence {
  const { fault, recording, state, after, error, isKill, majority } = trial;
  const played = recording.played?.steps.filter(({ atMs }) => atMs <= state.cutMs) ?? [];
  const scene = sceneOf(trial);
  const story = [
    `fault    ${fault}${(recording.played || after) && majority ? `, and nodes ${majority.join(', ')} start first` : ''}`,
    ...(played.length > 0 ? ['schedule', ...stepLines(played).slice(-STEPS_MAX)] : []),
    ...(error ? [`error    in the ${error.write.text}`, ...stackLines(error.write)] : []),
  ];
  // The recording of a real kill has only what the program left.
  if (isKill && lastChangeOf(recording, state.cutMs) === undefined) return { scene, symptom, story };
  if (after) story.push(...describeState(after.recording, after.state), restartLine(recording));
  story.push(...describeState(recording, state));
  if (!isSmallest) story.push('         a smaller loss may suffice');
  story.push(
    `state    ${isPossibleOnExt4(state) ? 'possible on ext4' : 'permitted by POSIX, but not left by ext4 with its default options'}`,
  );
  return { scene, symptom, story, steps: stepsOf(recording, state) };
}

export class Trials {
  /** The warnings, by the name that each would have as a finding. */
  readonly warnings = new Map<string, string>();
  readonly sites = new SiteCoverage();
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
    const { fault, recording } = trial;
    if (seenFrom(recording, trial.state.cutMs) > trial.state.cutMs) return 'unseen';
    this.#onProgress(`image ${++this.count}, ${fault}`);
    const first = await this.#subject.check(sceneOf(trial));
    if (first === undefined) return 'passed';
    // A start can fail for reasons that are not in the image, such as a port that is taken.
    if (first.kind === 'crash' && (await this.#subject.check(sceneOf(trial))) === undefined) {
      const story = [`fault    ${fault}`, '         a second start on the same image worked'];
      if (!this.warnings.has('unrepeated')) this.warn('unrepeated', { symptom: first, scene: sceneOf(trial), story });
      return 'passed';
    }
    const novel = await this.#withoutKnownCauses(trial, first);
    if (novel === undefined) return 'failed';
    const { state, symptom, isSmallest } = await this.#reduce({ ...trial, state: novel.state }, novel.symptom);
    const isOnExt4 = isPossibleOnExt4(state);
    const losesUnderLoad = symptom.isLoss && state.losses.some(({ from }) => from.atMs > recording.readyMs);
    const isFailure =
      !trial.isBeyondPromises && (isOnExt4 || losesUnderLoad || this.#subject.plan.fileSystem === 'posix');
    const name = nameOf(trial, symptom, rootLosses(state));
    for (const naming of RELEASED_NAMINGS)
      this.#findings.alias(name, nameOf(trial, symptom, rootLosses(state), naming));
    if ((isFailure ? this.#findings : this.warnings).has(name)) return isFailure ? 'failed' : 'warned';
    if (isFailure && !this.#findings.accepts(name)) {
      const { error } = trial;
      this.#onProgress('looking for the stacks of a failure');
      await this.#subject.addStacks?.(
        error?.recording ?? recording,
        error ? [error.write] : suspectsOf(recording, state),
      );
    }
    const evidence = evidenceOf({ ...trial, state }, symptom, isSmallest);
    if (isFailure) this.fail(name, evidence);
    else this.warn(name, evidence);
    return isFailure ? 'failed' : 'warned';
  }

  warn(name: string, evidence: Evidence): void {
    const [replay] = keepImage(join(this.#savedIn, `warning-${this.warnings.size + 1}`), this.#subject, evidence);
    const [headline, ...log] = evidence.symptom.message.split('\n').filter((line) => !/^[ |]+at /.test(line));
    const shown = lastLines(log, WARNING_LOG_LINES);
    this.warnings.set(name, [headline, ...shown, ...evidence.story, replay].join('\n'));
  }

  /** @throws RunEnded */
  report(name: string, symptom: Symptom): void {
    this.#findings.add(name, symptom);
    if (this.#findings.endsRun) throw new RunEnded();
  }

  /** @throws RunEnded */
  fail(name: string, evidence: Evidence): void {
    if (this.#findings.has(name)) return;
    const { symptom, story, steps } = evidence;
    const { length } = this.#findings.all;
    const path = join(this.#savedIn, length === 0 ? 'image' : `image-${length + 1}`);
    const nearby = steps ? labelled('around', listSteps(around(steps))) : [];
    const lines = [symptom.message, ...story, ...nearby, ...keepImage(path, this.#subject, evidence)];
    this.report(name, { kind: symptom.kind, message: lines.join('\n') });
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
