/** A table's latest changes, for watches. It is replicated state, so a watch continues on the next leader. */
import { invariant } from '../errors/errors.js';
import { bytesOf, keyOf } from './key-map.js';
import { type Cursor, type Item, isLarge, type Location, lengthOf, offsetOf, positionOf } from './table-calls.js';
import { TOUCH_WORK, WORK, workOf } from './table-reads.js';
import { countWhile } from './value-space.js';

const KEEP_MS = 5 * 60_000;
/** Old changes are dropped at multiples of this, so that a quiet table seldom writes for it. */
const SWEEP_MS = 60_000;
/** The memory of a change besides its key's bytes, and of a step besides its changes. */
const CHANGE_BYTES = 128;
const STEP_BYTES = 256;

export interface Change {
  readonly key: string;
  readonly revision: number;
  /** Where the value is in the command at the step's offset, unless it is `elsewhere`. */
  readonly position: number;
  /** −1 for a deletion. */
  readonly length: number;
  readonly elsewhere: Location | undefined;
}

/** The changes of one log entry, or of one slice of a bulk revision; at least one. */
export interface Step {
  /** No change has a value before this. */
  readonly offset: number;
  readonly time: number;
  /** The bytes that clients had written by then. */
  readonly input: number;
  readonly changes: readonly Change[];
}

type StoredChange = readonly [key: Buffer, revision: number, position: number, length: number, elsewhere?: Location];
export type HistoryPart = readonly ['step', readonly [offset: number, time: number, input: number, StoredChange[]]];

/** @param value null for a deletion */
export function changeOf(key: string, revision: number, value: Location | null, stepOffset = 0): Change {
  if (value === null) return { key, revision, position: 0, length: -1, elsewhere: undefined };
  if (isLarge(value) || offsetOf(value) !== stepOffset)
    return { key, revision, position: 0, length: 0, elsewhere: value };
  return { key, revision, position: positionOf(value), length: lengthOf(value), elsewhere: undefined };
}

export class ChangeHistory {
  /** Every change after this revision is kept. */
  floor = 0;
  memoryBytes = 0;
  /** The dropped steps before `#first` are undefined. */
  #steps: (Step | undefined)[] = [];
  #first = 0;

  /** No change refers to a value before this offset. A staged batch may have older values than the steps before it. */
  get firstOffset(): number {
    return this.#steps.reduce((first, step) => Math.min(first, step?.offset ?? Infinity), Infinity);
  }

  /** The offset of the oldest step, which `firstOffset` is never after. */
  get oldestOffset(): number {
    return this.#steps[this.#first]?.offset ?? Infinity;
  }

  get oldestInput(): number {
    return this.#steps[this.#first]?.input ?? Infinity;
  }

  /** When the oldest step is dropped for its age. */
  get sweepAt(): number {
    return Math.ceil(((this.#steps[this.#first]?.time ?? Infinity) + KEEP_MS) / SWEEP_MS) * SWEEP_MS;
  }

  add(step: Step): void {
    this.#steps.push(step);
    this.memoryBytes += memoryOf(step);
  }

  /** Drops the oldest steps while they are too old, were made before `minInput`, or take too much memory. */
  trim(time: number, minInput: number, maxMemoryBytes: number): void {
    for (let step = this.#steps[this.#first]; step !== undefined; step = this.#steps[++this.#first]) {
      if (this.sweepAt > time && step.input >= minInput && this.memoryBytes <= maxMemoryBytes) break;
      this.floor = lastRevisionOf(step);
      this.memoryBytes -= memoryOf(step);
      this.#steps[this.#first] = undefined;
    }
    if (2 * this.#first <= this.#steps.length) return;
    this.#steps = this.#steps.slice(this.#first);
    this.#first = 0;
  }

  /**
   * Reads a page of changes, in whole steps.
   * @param mayCut whether the page may end within a bulk revision
   * @param isWanted gets each key, and the index that its item would have
   * @returns `next` unless the page reaches the end of the history
   */
  read(
    [after, seenSteps]: Cursor,
    mayCut: boolean,
    isWanted: (key: string, item: number) => boolean,
  ): { items: Item<Location>[]; next?: Cursor; work: number } {
    invariant(after >= this.floor, 'a watch reads only the changes that are kept');
    const items: Item<Location>[] = [];
    let work = 0;
    for (let i = this.#indexAfter(after) + seenSteps; i < this.#steps.length; i++) {
      const { offset, changes } = this.#steps[i]!;
      if (work >= WORK) {
        const complete = changes[0]!.revision - 1;
        const steps = i - this.#indexAfter(complete);
        if (steps === 0 || mayCut) return { items, next: [complete, steps], work };
      }
      for (const { key, revision, position, length, elsewhere } of changes) {
        work += TOUCH_WORK;
        if (revision <= after || !isWanted(key, items.length)) continue;
        const value: Location | null = length < 0 ? null : (elsewhere ?? [offset, position, length]);
        items.push([bytesOf(key), value, revision, 0]);
        work += workOf(key.length, value);
      }
    }
    return { items, work };
  }

  /** The history as it is at this call. */
  parts(): Iterable<HistoryPart> {
    return partsOf(this.#steps.slice(this.#first) as Step[]);
  }

  restore([, [offset, time, input, changes]]: HistoryPart): void {
    this.add({ offset, time, input, changes: changes.map(decodeChange) });
  }

  /** The index of the first step that has a change after this revision. */
  #indexAfter(revision: number): number {
    return countWhile(this.#steps, (step) => step === undefined || lastRevisionOf(step) <= revision);
  }
}

function* partsOf(steps: readonly Step[]): Generator<HistoryPart> {
  for (const { offset, time, input, changes } of steps)
    yield ['step', [offset, time, input, changes.map(encodeChange)]];
}

function encodeChange({ key, revision, position, length, elsewhere }: Change): StoredChange {
  return elsewhere === undefined
    ? [bytesOf(key), revision, position, length]
    : [bytesOf(key), revision, 0, 0, elsewhere];
}

function decodeChange([key, revision, position, length, elsewhere]: StoredChange): Change {
  return { key: keyOf(key), revision, position, length, elsewhere };
}

function lastRevisionOf({ changes }: Step): number {
  return changes.at(-1)!.revision;
}

function memoryOf({ changes }: Step): number {
  return changes.reduce((bytes, { key }) => bytes + CHANGE_BYTES + key.length, STEP_BYTES);
}
