/** `for await` over a level iterator. It behaves as level's own async generator, which takes three more promises for each entry. */

interface Source<T> {
  next(): Promise<T | undefined>;
  close(): Promise<void>;
}

type Step<T> = IteratorResult<T, void>;

/** Yields the source's entries, and closes it when the iteration ends or fails. */
export function iterate<T>(source: Source<T>): AsyncGenerator<T, void> {
  let isDone = false;
  /** The steps that have been asked for and have not ended, and the last of them. */
  let open = 0;
  let last: Promise<Step<T>>;

  const inTurn = (step: () => Promise<Step<T>>): Promise<Step<T>> => {
    last = open++ === 0 ? step() : last.then(step, step);
    return last;
  };
  const finish = async (): Promise<Step<T>> => {
    isDone = true;
    await source.close().finally(() => open--);
    return { done: true, value: undefined };
  };
  const fail = (error: unknown): Promise<never> => finish().then(() => Promise.reject(error));
  const give = (value: T | undefined): Step<T> | Promise<Step<T>> => {
    if (value === undefined) return finish();
    open--;
    return { done: false, value };
  };
  const advance = (): Promise<Step<T>> => (isDone ? finish() : source.next().then(give, fail));

  // The empty generator supplies the rest of the interface.
  return Object.assign((async function* (): AsyncGenerator<T, void> {})(), {
    next: () => inTurn(advance),
    return: () => inTurn(finish),
    throw: (error: unknown) => inTurn(() => fail(error)),
  });
}
