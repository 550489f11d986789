/**
 * Tests a machine's `snapshot` and `restore`, which short runs would seldom exercise. A shadow is restored from a snapshot and
 * given the same entries. If the two diverge, `snapshot` or `restore` loses state.
 */
import type { Entry, SessionInfo, StateMachine } from '../../src/machine/state-machine.js';
import { differenceOf, isPlain, throughLog } from './plain-data.js';

/** Entries before the first shadow copy is made. The interval then doubles, so that a large state is seldom copied. */
const FIRST_SPAN = 4;

const withoutEffects = ({ offset, time, version, body, session }: Entry): Entry => ({
  offset,
  time,
  version,
  body,
  session,
  effect: () => {},
});

export class ShadowedMachine implements StateMachine {
  readonly original: StateMachine;
  readonly #create: () => StateMachine;
  readonly #fail: (error: Error) => void;
  #shadow: { readonly machine: StateMachine; readonly since: number } | undefined;
  #span = FIRST_SPAN;
  #entries = 0;

  constructor(create: () => StateMachine, fail: (error: Error) => void) {
    this.original = create();
    this.#create = create;
    this.#fail = fail;
  }

  get version(): number {
    return this.original.version ?? 1;
  }

  apply(command: unknown, entry: Entry): unknown {
    return this.#give(entry, (machine, given) => machine.apply(throughLog(command), given));
  }

  wake(entry: Entry): void {
    this.#give(entry, (machine, given) => machine.wake?.(given));
  }

  sessionEnded(session: SessionInfo, entry: Entry): void {
    this.#give(entry, (machine, given) => void machine.sessionEnded?.(session, given));
  }

  snapshot(): unknown {
    return this.original.snapshot();
  }

  restore(snapshot: unknown): void {
    this.#shadow = undefined;
    this.original.restore(snapshot);
  }

  wakeAt(): number | undefined {
    return this.original.wakeAt?.();
  }

  lead(entry: Entry): void {
    this.original.lead?.(entry);
  }

  follow(): void {
    this.original.follow?.();
  }

  releaseTo(): number | undefined {
    return this.original.releaseTo?.();
  }

  /** Returns an error if the shadow has diverged. */
  difference(): Error | undefined {
    return this.#differenceIn('snapshot (in which order counts)', (machine) => throughLog(machine.snapshot()));
  }

  /** Applies an entry to both machines. State missing from a snapshot may show only in answers and timers. */
  #give(entry: Entry, take: (machine: StateMachine, entry: Entry) => unknown): unknown {
    if (this.#entries++ === this.#span) this.#renewShadow(entry.offset);
    this.#report(this.#differenceIn('wakeAt()', (machine) => machine.wakeAt?.()));
    this.#report(this.#differenceIn('releaseTo()', (machine) => machine.releaseTo?.()));
    const echo = this.#shadow && take(this.#shadow.machine, withoutEffects(entry));
    const answer = take(this.original, entry);
    // Compare the two machines' results of this entry, unless the result is not plain data, such as a function.
    if (isPlain(answer))
      this.#report(this.#differenceIn('answer', (machine) => (machine === this.original ? answer : echo)));
    return answer;
  }

  #renewShadow(since: number): void {
    this.#span *= 2;
    this.#report(this.difference());
    const machine = this.#create();
    machine.restore(throughLog(this.original.snapshot()));
    this.#shadow = { machine, since };
  }

  #differenceIn(what: string, read: (machine: StateMachine) => unknown): Error | undefined {
    if (this.#shadow === undefined) return undefined;
    const { machine, since } = this.#shadow;
    const difference = differenceOf(read(machine), read(this.original));
    if (difference === undefined) return undefined;
    return new Error(
      `a machine that was restored from a snapshot at offset ${since} (+) has another ${what} than one that was not (-): ` +
        `snapshot() or restore() leaves something out\n${difference}`,
    );
  }

  #report(difference: Error | undefined): void {
    if (difference !== undefined) this.#fail(difference);
  }
}
