/** Spends a number of restarts on the crash states of a recording, and keeps track of the call sites and classes that have had theirs. */
import { createHash } from 'node:crypto';
import { withBreaks } from '../trace/breaks.js';
import { allowedLosses, isGrowth } from './allowed-states.js';
import { type Choice, chooseStates, classesOf, cutsOf } from './choice.js';
import { type CrashState, pendingAt } from './crash-state.js';
import { isPossibleOnExt4 } from './ext4.js';
import { type Effect, type Site, siteOf } from './sites.js';
import type { StagesRun } from './stages-run.js';
import { sceneOf, type Trial } from './trials.js';

/** Most combinations of losses repeat an image, and building one takes time. */
const COMBINATIONS_MAX = 5000;

type Base = Omit<Trial, 'state'>;

/** What a state does to which sites. Only the first lost change of a file counts, since the later ones are hidden behind it. */
function effectsOf({ losses }: CrashState): [Effect, Site][] {
  return losses.map(({ from, range }) => [
    range && !isGrowth({ from, range }) ? 'torn' : 'lost',
    siteOf(from.disk, from),
  ]);
}

/** Equal for states that leave the same names, modes and bytes, and the same debt. */
function outcomeOf(trial: Trial): string {
  const { images, debt } = sceneOf(trial);
  const files = images.map((image) =>
    [...image].map(([path, { mode, content }]) => [path, mode, content.digest]).sort(),
  );
  return createHash('sha256')
    .update(JSON.stringify([files, debt.owed.length, debt.settled.length]))
    .digest('base64');
}

export class Explorer {
  /** How many groups of states got no turn. */
  untried = 0;
  readonly #run: StagesRun;
  readonly #majorityFor: ((state: CrashState) => readonly number[]) | undefined;
  /** The kinds of state that have caused a warning. More of them would only repeat it. */
  readonly #warned = new Set<string>();

  /** @param majorityFor gives the nodes that start first. Default: all start at once */
  constructor(run: StagesRun, majorityFor?: (state: CrashState) => readonly number[]) {
    this.#run = run;
    this.#majorityFor = majorityFor;
  }

  /**
   * Tries `count` states, and then up to `extra` more: first for the sites that have not been lost or torn yet, and then for the classes
   * that a site has not had. If that leaves no group out, the trace is short, and gets every state that the model allows, up to `count`.
   * @returns for each kind of state, those that passed and are possible on ext4
   */
  async explore(base: Base, fromMs: number, count: number, extra = count): Promise<Map<string, Trial[]>> {
    const { trials, random } = this.#run;
    const { sites } = trials;
    const { recording, isKill, isBeyondPromises } = base;
    const all = await chooseStates(recording, fromMs, random);
    const states = isKill ? all.filter(({ losses }) => losses.length === 0) : all;
    const untried = new Set(states.filter(({ kind }) => kind !== 'class').map(({ group }) => group));
    const passed = new Map<string, Trial[]>();
    const tried = new Set<Choice>();
    const enough = trials.count + count;
    const classesIn = (state: Choice): string[] => classesOf(recording, state).map((name) => `${isKill} ${name}`);
    // A broker takes long to restart, so its classes come out of the count: half of it for a cluster, and a quarter for one node.
    const share = recording.isStore || isBeyondPromises ? 0 : recording.disks.length > 1 ? 1 / 2 : 1 / 4;
    const reserved = count * share;
    const lacksClass = (state: Choice): boolean => classesIn(state).some((name) => !sites.hasClass(name));
    const isDue = (state: Choice, limit: number): boolean => trials.count < limit && state.kind !== 'class';
    const needs: ((state: Choice) => boolean)[] = [
      (state) => isDue(state, enough - reserved),
      (state) => effectsOf(state).some((effect) => !sites.has(...effect)),
      lacksClass,
      (state) => isDue(state, enough),
    ];
    for (const isNeeded of isBeyondPromises ? needs.slice(0, 1) : needs) {
      const limit = isNeeded === lacksClass && reserved > 0 ? enough : enough + extra;
      for await (const state of withBreaks(states)) {
        if (tried.has(state) || !isNeeded(state)) continue;
        // Beyond the limit, a state only adds to the report of what was left out. Judging each would take minutes on a long trace.
        if (trials.count >= limit && classesIn(state).every((name) => sites.allowsClass(name))) continue;
        const isOnExt4 = isPossibleOnExt4(state);
        const isWanted = this.#wants(base, isOnExt4);
        const [effects, classes] = isBeyondPromises || !isWanted ? [[], []] : [effectsOf(state), classesIn(state)];
        for (const effect of effects) sites.allow(...effect);
        for (const name of classes) sites.allowClass(name);
        if (trials.count >= limit) continue;
        untried.delete(state.group);
        tried.add(state);
        if (!isWanted || (!isOnExt4 && !state.isSuspect && this.#warned.has(state.kind))) continue;
        for (const effect of effects) sites.strike(...effect);
        for (const name of classes) sites.strikeClass(name);
        const trial = this.#trialOf(base, state);
        const result = await trials.run(trial);
        if (result !== 'passed' && isBeyondPromises) return passed;
        if (result === 'warned') this.#warned.add(state.kind);
        if (result === 'passed' && isOnExt4) passed.set(state.kind, [...(passed.get(state.kind) ?? []), trial]);
      }
    }
    this.untried += untried.size;
    if (untried.size === 0 && !isKill && !isBeyondPromises) await this.#exhaust(base, fromMs, count, [...tried]);
    return passed;
  }

  async #exhaust(base: Base, fromMs: number, count: number, tried: readonly CrashState[]): Promise<void> {
    const { recording } = base;
    const outcomes = new Set(tried.map((state) => outcomeOf({ ...base, state })));
    let combinations = 0;
    for (const { cutMs } of cutsOf(recording, fromMs)) {
      for await (const losses of withBreaks(allowedLosses(pendingAt(recording, cutMs)))) {
        const trial = this.#trialOf(base, { cutMs, losses });
        const outcome = outcomeOf(trial);
        if (++combinations > COMBINATIONS_MAX || (outcomes.size >= count && !outcomes.has(outcome)))
          return void this.untried++;
        if (outcomes.has(outcome)) continue;
        const isOnExt4 = isPossibleOnExt4(trial.state);
        if (!this.#wants(base, isOnExt4)) continue;
        outcomes.add(outcome);
        await this.#run.trials.run(trial);
      }
    }
  }

  #wants({ isBeyondPromises }: Base, isOnExt4: boolean): boolean {
    return isOnExt4 || !(isBeyondPromises || this.#run.subject.plan.fileSystem === 'ext4');
  }

  #trialOf(base: Base, state: CrashState): Trial {
    return { ...base, state, ...(this.#majorityFor && { majority: this.#majorityFor(state) }) };
  }
}
