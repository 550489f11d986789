/** A table's latest changes, for watches. It is replicated state, so a watch continues on the next leader. */
import { invariant } from '../errors/errors.js';
import { bytesOf, keyOf } from './key-map.js';
import { type Change, packChanges, unpackChanges } from './packed-changes.js';
import type { Cursor, Item, Location } from './table-calls.js';
import { TOUCH_WORK, WORK, workOf } from './table-reads.js';
import { countWhile } from './value-space.js';

const KEEP_MS = 5 * 60_000;
/** Old changes are dropped only at times that are multiples of this, since each drop costs a quiet table a write to its log. */
const SWEEP_MS = 60_000;
/**
 * The memory that is counted for a change besides its key's bytes, and for a step besides its changes. All replicas must drop the same
 * steps by this estimate, so it must not be changed.
 */
const CHANGE_BYTES = 128;
const STEP_BYTES = 256;

export type { Change };

/** The changes of one log entry, or of one slice of a bulk revision; at least one. */
export interface Step {
  /** None of the step's changes has its value at a lower log offset than this. */
  readonly offset: number;
  readonly time: number;
  /** The total bytes of commands that clients had written by this step. */
  readonly input: number;
  readonly changes: readonly Change[];
}

/** A step as the history keeps it in memory, with its changes encoded into one buffer. */
interface PackedStep extends Omit<Step, 'changes'> {
  readonly lastRevision: number;
  readonly memoryBytes: number;
  readonly changes: Buffer;
}

/**
 * A change in a flat snapshot, which is only read. Its value is in the command at the step's offset, unless `elsewhere` is given. A deletion has the
 * length −1.
 */
type FlatChange = readonly [key: Buffer, revision: number, position: number, length: number, elsewhere?: Location];
type StepHead = readonly [offset: number, time: number, input: number];
export type HistoryPart =
  | readonly ['step', readonly [...StepHead, FlatChange[]]]
  | readonly ['changes', readonly [...StepHead, lastRevision: number, memoryBytes: number, packed: Buffer]];

/** @param value null for a deletion */
export function changeOf(key: string, revision: number, value: Location | null): Change {
  return { key, revision, value };
}

export class ChangeHistory {
  /** Every change after this revision is kept. */
  floor = 0;
  memoryBytes = 0;
  /** The dropped steps before `#first` are undefined. */
  #steps: (PackedStep | undefined)[] = [];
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

  add({ offset, time, input, changes }: Step): void {
    const lastRevision = changes.at(-1)!.revision;
    this.#keep({ offset, time, input, lastRevision, memoryBytes: memoryOf(changes), changes: packChanges(changes) });
  }

  /** Drops the oldest steps while they are too old, were made before `minInput`, or take too much memory. */
  trim(time: number, minInput: number, maxMemoryBytes: number): void {
    this.#dropWhile((step) => this.sweepAt <= time || step.input < minInput || this.memoryBytes > maxMemoryBytes);
  }

  /** Drops the oldest steps until `firstOffset` is not before this offset. */
  forget(before: number): void {
    const last = this.#steps.findLastIndex((step) => step !== undefined && step.offset < before);
    this.#dropWhile(() => this.#first <= last);
  }

  #dropWhile(isDropped: (oldest: PackedStep) => boolean): void {
    for (let step = this.#steps[this.#first]; step !== undefined; step = this.#steps[++this.#first]) {
      if (!isDropped(step)) break;
      this.floor = step.lastRevision;
      this.memoryBytes -= step.memoryBytes;
      this.#steps[this.#first] = undefined;
    }
    if (2 * this.#first <= this.#steps.length) return;
    this.#steps = this.#steps.slice(this.#first);
    this.#first = 0;
  }

  /**
   * Reads a page of changes, in whole steps. It may end within a bulk revision.
   * @param isWanted gets each key, and the index that its item would have
   * @returns `next` unless the page reaches the end of the history
   */
  read(
    [after, seenSteps]: Cursor,
    isWanted: (key: string, item: number) => boolean,
  ): { items: Item<Location>[]; next?: Cursor; work: number } {
    invariant(after >= this.floor, 'a watch reads only the changes that are kept');
    const items: Item<Location>[] = [];
    let work = 0;
    for (let i = this.#indexAfter(after) + seenSteps; i < this.#steps.length; i++) {
      const changes = unpackChanges(this.#steps[i]!.changes);
      if (work >= WORK) {
        const complete = changes[0]!.revision - 1;
        const steps = i - this.#indexAfter(complete);
        return { items, next: [complete, steps], work };
      }
      for (const { key, revision, value } of changes) {
        work += TOUCH_WORK;
        if (revision <= after || !isWanted(key, items.length)) continue;
        items.push([bytesOf(key), value, revision, 0]);
        work += workOf(key.length, value);
      }
    }
    return { items, work };
  }

  /** The history as it is at this call. */
  parts(): Iterable<HistoryPart> {
    return partsOf(this.#steps.slice(this.#first) as PackedStep[]);
  }

  restore(part: HistoryPart): void {
    if (part[0] === 'changes') {
      const [offset, time, input, lastRevision, memoryBytes, changes] = part[1];
      this.#keep({ offset, time, input, lastRevision, memoryBytes, changes });
    } else {
      const [offset, time, input, changes] = part[1];
      this.add({ offset, time, input, changes: changes.map((change) => decodeChange(change, offset)) });
    }
  }

  #keep(step: PackedStep): void {
    this.#steps.push(step);
    this.memoryBytes += step.memoryBytes;
  }

  /** The index of the first step that has a change after this revision. */
  #indexAfter(revision: number): number {
    return countWhile(this.#steps, (step) => step === undefined || step.lastRevision <= revision);
  }
}

function* partsOf(steps: readonly PackedStep[]): Generator<HistoryPart> {
  for (const { offset, time, input, lastRevision, memoryBytes, changes } of steps)
    yield ['changes', [offset, time, input, lastRevision, memoryBytes, changes]];
}

function decodeChange([key, revision, position, length, elsewhere]: FlatChange, stepOffset: number): Change {
  return changeOf(keyOf(key), revision, length < 0 ? null : (elsewhere ?? [stepOffset, position, length]));
}

function memoryOf(changes: readonly Change[]): number {
  return changes.reduce((bytes, { key }) => bytes + CHANGE_BYTES + key.length, STEP_BYTES);
}
