/** Serializes operations: each begins when the previous one has settled. */
export class SerialQueue {
  #last: Promise<unknown> = Promise.resolve();
  /** The promise that shared operations wait for. The next exclusive operation clears it. */
  #beforeShared: Promise<unknown> | undefined;

  run<T>(operation: () => Promise<T>): Promise<T> {
    this.#beforeShared = undefined;
    const turn = this.#last.then(operation);
    this.#last = turn.catch(() => undefined);
    return turn;
  }

  /** As `run`, but it may overlap with the shared operations directly before and after it. */
  share<T>(operation: () => Promise<T>): Promise<T> {
    this.#beforeShared ??= this.#last;
    const turn = this.#beforeShared.then(operation);
    this.#last = Promise.allSettled([this.#last, turn]).then(() => undefined);
    return turn;
  }

  /** Starts an operation at once, whatever is running or queued. Operations passed to `run` later wait for it. */
  overtake<T>(operation: () => Promise<T>): Promise<T> {
    const turn = operation();
    this.#last = Promise.allSettled([this.#last, turn]).then(() => undefined);
    return turn;
  }

  /** Resolves when all running and queued operations have settled. */
  async ended(): Promise<void> {
    await this.#last;
  }
}
