/** Restarts the program on crash states, and turns one on which it misbehaves into a finding or a warning, with its cause and image. */
import { join } from 'node:path';
import { lastLines } from '../../harness/server-process.js';
import { stepLines } from '../failover/player.js';
import type { Concessions } from '../outcome/concessions.js';
import type { Findings } from '../outcome/findings.js';
import type { Change } from '../trace/traced-disk.js';
import { causeOf, rootLosses, shrink } from './cause.js';
import { seenFrom } from './choice.js';
import { type CrashState, imageAfter, type Loss } from './crash-state.js';
import { isPossibleOnExt4 } from './ext4.js';
import { type Evidence, keepImage } from './kept-image.js';
import { keepReproducer } from './reproducer.js';
import { labelOf, SiteCoverage, siteOf } from './sites.js';
import { StoreSubject } from './store-subject.js';
import { around, describeState, labelled, lastChangeOf, listSteps, stackLines, stepsOf, suspectsOf } from './story.js';
import { isMapped, type Recording, type Scene, type Subject } from './subject.js';
import type { Symptom } from './verdict.js';

const WARNING_LOG_LINES = 2;
/** How many of a failover's steps before the cut a report shows. */
const STEPS_MAX = 20;
/** The most restarts that the reduction of one failing state takes. */
const SHRINK_CHECKS = 24;
const TAKEN_PORT = /EADDRINUSE|address (already )?in use/i;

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
    load: recording.load,
    origin: { recording, cutMs: state.cutMs },
    majority,
    favorite,
    hasRebooted: !isKill && recording.disks.some(({ readsBootId }) => readsBootId),
  };
}

/** The call site that a finding is named after: that of its first loss, or else of the operation that failed or was interrupted. */
function placeOf({ recording, state, error }: Trial, losses: readonly Loss[]): string[] {
  const [first] = losses.map(({ from }) => from).sort((a, b) => a.atMs - b.atMs);
  if (first) return [siteOf(first.disk, first).name];
  const last = error?.write ?? lastChangeOf(recording, state.cutMs);
  return last ? [labelOf(last.disk, last), siteOf(last.disk, last).name] : [];
}

/** The site comes last, so that a name without one accepts the finding at every site. */
function nameOf(trial: Trial, symptom: Symptom, losses: readonly Loss[]): string {
  if (symptom.finding !== undefined) return symptom.finding;
  const { fault, isKill } = trial;
  const cause = [...new Set(losses.map(causeOf))].sort().slice(0, 3).join('+') || 'no-write';
  // The loss of unsynced writes has one name, whichever stage comes across it.
  const isPlain = !isKill && losses.length > 0 && losses.every(({ from }) => from.failedMs === Infinity);
  return [isPlain ? 'crash-states' : fault.split(':')[0], classOf(symptom), cause, ...placeOf(trial, losses)].join(':');
}

function restartLine({ script }: Recording): string {
  const running = script.scene?.majority;
  return running ? `restart  of nodes ${running.join(', ')} alone` : 'restart';
}

function earlierOf({ after, recording, majority, isKill = false }: Trial): Evidence['earlier'] {
  if (after === undefined) return undefined;
  const { scene, disks } = recording.script;
  const majorities = scene!.majority && majority && { first: scene!.majority, second: majority };
  // A recovery on given disks began with unsynced data in the page cache, which no saved disk has.
  const next = disks ? undefined : { isKill, isMapped: isMapped(after.recording), majorities };
  return { scene: { ...scene!, majority: undefined }, story: describeState(after.recording, after.state), next };
}

function evidenceOf(trial: Trial, symptom: Symptom, isSmallest: boolean): Evidence {
  const { fault, recording, state, after, error, isKill, majority } = trial;
  const played = recording.played?.steps.filter(({ atMs }) => atMs <= state.cutMs) ?? [];
  const scene = sceneOf(trial);
  const earlier = earlierOf(trial);
  const story = [
    `fault    ${fault}${(recording.played || after) && majority ? `, and nodes ${majority.join(', ')} start first` : ''}`,
    ...(played.length > 0 ? ['schedule', ...stepLines(played).slice(-STEPS_MAX)] : []),
    ...(error ? [`error    in the ${error.write.text}`, ...stackLines(error.write)] : []),
  ];
  // The recording of a real kill has only what the program left.
  if (isKill && lastChangeOf(recording, state.cutMs) === undefined) return { scene, symptom, story, trial };
  if (after) story.push(...describeState(after.recording, after.state), restartLine(recording));
  const { cause } = symptom;
  if (cause && !error && (state.losses.length > 0 || cause !== lastChangeOf(recording, state.cutMs)))
    story.push(`began    with the ${cause.text}`, ...stackLines(cause));
  story.push(...describeState(recording, state));
  if (!isSmallest) story.push('         a smaller loss may suffice');
  story.push(
    `state    ${isPossibleOnExt4(state) ? 'possible on ext4' : 'permitted by POSIX, but not left by ext4 with its default options'}`,
  );
  return { scene, symptom, story, trial, earlier, steps: stepsOf(recording, state) };
}

type Result = 'passed' | 'warned' | 'failed' | 'unseen';

interface Failing {
  readonly state: CrashState;
  readonly symptom: Symptom;
}

/** Equal for symptoms that give a finding the same name. */
const classOf = ({ kind, isLoss }: Symptom): string => (isLoss ? 'loss' : kind);

/** A broker has made its first promise before every node is ready. */
function isBeforePromises({ recording: { isStore, readyMs, ledger }, state }: Trial): boolean {
  if (isStore) return state.cutMs < readyMs;
  return ledger.debtAt(state.cutMs, 'power-cut').owed.length === 0;
}

export class Trials {
  /** The warnings, by the name that each would have as a finding. */
  readonly warnings = new Map<string, string>();
  readonly sites = new SiteCoverage();
  readonly concessions: Concessions;
  count = 0;
  readonly #subject: Subject;
  readonly #findings: Findings;
  /** Undefined if no image is to be saved. */
  readonly #savedIn: string | undefined;
  readonly #onProgress: (text: string) => void;

  constructor(
    subject: Subject,
    findings: Findings,
    concessions: Concessions,
    savedIn: string | undefined,
    onProgress: (text: string) => void,
  ) {
    this.#subject = subject;
    this.#findings = findings;
    this.concessions = concessions;
    this.#savedIn = savedIn;
    this.#onProgress = onProgress;
  }

  /** @throws RunEnded */
  async run(trial: Trial): Promise<Result> {
    const { fault, recording } = trial;
    if (seenFrom(recording, trial.state.cutMs) > trial.state.cutMs) {
      this.concessions.note('mapped-files', 'some crash states at which the content of a mapped file is unknown');
      return 'unseen';
    }
    this.#onProgress(`checking crash state ${++this.count}, ${fault}`);
    const first = await this.#subject.check(sceneOf(trial));
    if (first === undefined) return 'passed';
    if (first.kind !== 'crash') return this.#judge(trial, first, []);
    // A start can fail for reasons that are not in the image, such as a port that is taken.
    const second = await this.#subject.check(sceneOf(trial));
    if (second === undefined) {
      const story = [`fault    ${fault}`, '         a second start on the same image worked'];
      const evidence = { symptom: first, scene: sceneOf(trial), story };
      const name = nameOf(trial, first, rootLosses(trial.state));
      const excuse = TAKEN_PORT.test(first.message) ? 'taken-port' : this.#excuseFor(trial, first);
      if (excuse) this.warn(excuse, `unrepeated ${name}`, evidence);
      else await this.doubt('unrepeated-crash', name, evidence);
      return 'passed';
    }
    return this.#judge(trial, first, second.kind === first.kind ? [] : [{ state: trial.state, symptom: second }]);
  }

  /**
   * Reduces and reports a failing state. If that does not end the run, the same follows for each other class of symptom that was seen on the
   * way, since a warning or an accepted finding does not cover it.
   */
  async #judge(trial: Trial, first: Symptom, others: Failing[]): Promise<Result> {
    const results = [await this.#judgeOne(trial, first, others)];
    const judged = new Set([classOf(first)]);
    for (const { state, symptom } of others) {
      if (judged.has(classOf(symptom))) continue;
      judged.add(classOf(symptom));
      results.push(await this.#judgeOne({ ...trial, state }, symptom, others));
    }
    return results.includes('failed') ? 'failed' : 'warned';
  }

  /** Why a failure on this state is only a warning; undefined if it fails the run. */
  #excuseFor(trial: Trial, { isLoss }: Symptom): 'first-start' | 'posix-only' | undefined {
    const { state, recording, isBeyondPromises } = trial;
    if (isBeyondPromises && isBeforePromises(trial)) return 'first-start';
    const losesUnderLoad = isLoss && state.losses.some(({ from }) => from.atMs > recording.readyMs);
    const isOwed = isPossibleOnExt4(state) || losesUnderLoad || this.#subject.plan.fileSystem === 'posix';
    return isOwed ? undefined : 'posix-only';
  }

  async #judgeOne(trial: Trial, first: Symptom, others: Failing[]): Promise<Result> {
    const { recording } = trial;
    const novel = await this.#withoutKnownCauses(trial, first, others);
    if (novel === undefined) return 'failed';
    const { state, symptom, isSmallest } = await this.#reduce({ ...trial, state: novel.state }, novel.symptom, others);
    const excuse = this.#excuseFor({ ...trial, state }, symptom);
    const isFailure = excuse === undefined;
    const name = nameOf(trial, symptom, rootLosses(state));
    if ((isFailure ? this.#findings : this.warnings).has(name)) return isFailure ? 'failed' : 'warned';
    if (isFailure && !this.#findings.accepts(name)) {
      const { error } = trial;
      this.#onProgress('looking for the stacks of a failure');
      await this.#subject.addStacks?.(
        error?.recording ?? recording,
        error ? [error.write] : [...suspectsOf(recording, state), ...(symptom.cause ? [symptom.cause] : [])],
      );
    }
    const evidence = evidenceOf({ ...trial, state }, symptom, isSmallest);
    if (excuse === undefined) await this.fail(name, evidence);
    else this.warn(excuse, name, evidence);
    return isFailure ? 'failed' : 'warned';
  }

  /** Reports a failure that may not be the target's fault, or may hide a loss. Accepting its name lets the run pass. @throws RunEnded */
  async doubt(concession: 'unrepeated-crash' | 'damage-stops-others', name: string, evidence: Evidence): Promise<void> {
    if (this.#findings.accepts(name)) return this.fail(name, evidence);
    this.#keepWarning(name, evidence);
    this.concessions.note(
      concession,
      `${evidence.symptom.message.split('\n')[0]}; see the warning, or add --accept ${name}`,
    );
  }

  warn(
    concession: 'taken-port' | 'first-start' | 'posix-only' | 'damaged-node',
    name: string,
    evidence: Evidence,
  ): void {
    this.#keepWarning(name, evidence);
    this.concessions.note(concession);
  }

  #keepWarning(name: string, evidence: Evidence): void {
    if (this.warnings.has(name)) return;
    const path = this.#savedIn && join(this.#savedIn, `warning-${this.warnings.size + 1}`);
    const replay = path ? keepImage(path, this.#subject, evidence).slice(0, 1) : [];
    const [headline, ...log] = evidence.symptom.message.split('\n').filter((line) => !/^[ |]+at /.test(line));
    const shown = lastLines(log, WARNING_LOG_LINES);
    this.warnings.set(name, [headline, ...shown, ...evidence.story, ...replay].join('\n'));
  }

  /** @throws RunEnded */
  report(name: string, symptom: Symptom): void {
    this.#findings.add(name, symptom);
    if (this.#findings.endsRun) throw new RunEnded();
  }

  /** @throws RunEnded */
  async fail(name: string, evidence: Evidence): Promise<void> {
    if (this.#findings.has(name)) return;
    const { symptom, story, steps } = evidence;
    const { length } = this.#findings.all;
    const path = this.#savedIn && join(this.#savedIn, length === 0 ? 'image' : `image-${length + 1}`);
    const nearby = steps ? labelled('around', listSteps(around(steps))) : [];
    const lines = [symptom.message, ...story, ...nearby];
    if (path) lines.push(...keepImage(path, this.#subject, evidence));
    if (path && this.#subject instanceof StoreSubject && !this.#findings.accepts(name)) {
      this.#onProgress('trying a script that shows the failure without Varve');
      lines.push(...(await keepReproducer(path, this.#subject, evidence)));
    }
    this.report(name, { kind: symptom.kind, message: lines.join('\n') });
  }

  /** Puts back the losses of earlier findings, which might hide a new one. @returns undefined if the state then passes */
  async #withoutKnownCauses(trial: Trial, symptom: Symptom, others: Failing[]): Promise<Failing | undefined> {
    const { state } = trial;
    const losses = state.losses.filter((loss) => !this.#findings.has(nameOf(trial, symptom, [loss])));
    if (losses.length === state.losses.length) return { state, symptom };
    const rest = { cutMs: state.cutMs, losses };
    const found = await this.#subject.check(sceneOf({ ...trial, state: rest }));
    if (found === undefined) return undefined;
    if (!isPossibleOnExt4(state) || isPossibleOnExt4(rest)) return { state: rest, symptom: found };
    others.push({ state: rest, symptom: found });
    return { state, symptom };
  }

  async #reduce(trial: Trial, first: Symptom, others: Failing[]): Promise<Failing & { isSmallest: boolean }> {
    let restarts = 0;
    let symptom = first;
    // Each restart that hangs takes the whole patience, so the first one ends the search.
    let hasHung = first.kind === 'liveness';
    const fails = async (state: CrashState): Promise<boolean> => {
      if (hasHung) return false;
      this.#onProgress(`reducing a failing image, restart ${++restarts}`);
      const found = await this.#subject.check(sceneOf({ ...trial, state }));
      hasHung = found?.kind === 'liveness';
      if (found && classOf(found) !== classOf(first)) others.push({ state, symptom: found });
      if (found?.kind !== first.kind || found.isLoss !== first.isLoss) return false;
      symptom = found;
      return true;
    };
    const { isSmallest, ...state } = await shrink(trial.state, fails, hasHung ? 0 : SHRINK_CHECKS);
    return { state, symptom, isSmallest: isSmallest && (!hasHung || state.losses.length === 0) };
  }
}
