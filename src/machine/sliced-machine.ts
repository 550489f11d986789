/**
 * A machine of Varve's own whose state is too large to be changed or encoded in one turn of the event loop.
 *
 *   - `apply` may return a command's answer and leave its changes unfinished. They are then made a slice per turn, so that heartbeats
 *     continue. Until the last slice, nothing else is applied, and no query or snapshot begins.
 *   - `snapshotParts` copies what it needs before it yields its first part, so entries are applied while the rest is encoded.
 */
export abstract class SlicedMachine {
  #slices: Iterator<void> | undefined;

  /** Whether the state holds only a part of the last command. */
  get isApplying(): boolean {
    return this.#slices !== undefined;
  }

  applySlice(): void {
    if (this.#slices?.next().done) this.#slices = undefined;
  }

  /** Sets the unfinished changes. A restore drops them by passing undefined. */
  protected continueWith(slices: Iterator<void> | undefined): void {
    this.#slices = slices;
  }
}
