/**
 * Tries `snapshot` and `restore` of an author's machine in every run: a replica is restored only when its log was shortened, which short
 * runs seldom see. Beside the machine runs a shadow, made from its snapshot and given the same entries. If the two come to differ, the
 * snapshot lacks some of the state, or `restore` does not bring all of it back.
 */
import assert from 'node:assert/strict';
import { pack, unpack } from '../../src/machine/machine-record.js';
import type { Entry, StateMachine } from '../../src/machine/state-machine.js';

/** Entries until the first shadow is made. Each lasts twice as long as the one before, so that a large state is seldom copied. */
const FIRST_SPAN = 4;

const throughLog = (data: unknown): unknown => unpack(pack(data));
const withoutEffects = ({ offset, time, version }: Entry): Entry => ({ offset, time, version, effect: () => {} });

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
    this.#shadowFor(entry)?.apply(throughLog(command), withoutEffects(entry));
    return this.original.apply(command, entry);
  }

  wake(entry: Entry): void {
    this.#shadowFor(entry)?.wake?.(withoutEffects(entry));
    this.original.wake?.(entry);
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

  releaseTo(): number | undefined {
    return this.original.releaseTo?.();
  }

  /** What is wrong, if the shadow has come to another state. */
  difference(): Error | undefined {
    if (this.#shadow === undefined) return undefined;
    const { machine, since } = this.#shadow;
    const [restored, original] = [machine, this.original].map((each) => throughLog(each.snapshot()));
    try {
      assert.deepEqual(restored, original);
      return undefined;
    } catch (cause) {
      const what = `a machine that was restored from a snapshot at offset ${since} (+) differs from one that was not (-)`;
      return new Error(`${what}: snapshot() or restore() leaves something out\n${(cause as Error).message}`, { cause });
    }
  }

  #shadowFor({ offset }: Entry): StateMachine | undefined {
    if (this.#entries++ === this.#span) {
      this.#span *= 2;
      const difference = this.difference();
      if (difference !== undefined) this.#fail(difference);
      const machine = this.#create();
      machine.restore(throughLog(this.original.snapshot()));
      this.#shadow = { machine, since: offset };
    }
    return this.#shadow?.machine;
  }
}
