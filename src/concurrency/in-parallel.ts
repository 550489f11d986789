/** Runs I/O-bound work with bounded concurrency. */

/** How many files are synced at once. That takes only a few times as long as one sync; more concurrency gains little. */
export const PARALLEL_FILES = 8;

/**
 * Runs `work` on each item in order, at most `limit` at a time. After a failure it starts no more, and waits for those in
 * progress.
 * @throws the first failure
 */
export async function inParallel<T>(
  items: Iterable<T>,
  limit: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const rest = items[Symbol.iterator]();
  let failure: { readonly error: unknown } | undefined;
  const worker = async (): Promise<void> => {
    for (let next = rest.next(); failure === undefined && !next.done; next = rest.next()) {
      try {
        await work(next.value);
      } catch (error) {
        failure ??= { error };
      }
    }
  };
  await Promise.all(Array.from({ length: limit }, worker));
  if (failure !== undefined) throw failure.error;
}
