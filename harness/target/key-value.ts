/**
 * The workload of a key-value store. It writes in rounds: the writes of a round run concurrently on different keys, and a round begins
 * when the one before has finished. The seed fixes all writes, so the check (key-value-check.ts) only needs to learn their outcomes.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { identifiedValue, largestFrom } from '../identified-value.js';
import { Prng } from '../prng.js';
import type { KeyValueChange, KeyValueStore } from './store-target.js';

export const KEYS = Array.from({ length: 32 }, (_, i) => `key${i}`);
/** The first writes come one at a time, and overwrite a few keys often. Saved images rely on these numbers. */
const SERIAL = { writes: 60, keys: 8 };
const WRITERS = 3;
/** The last writer of a round starts this much later, so that it arrives during the sync of the others. */
const STAGGER_MS = 10;
/** Many stores compact or checkpoint when they are closed or opened. */
export const REOPEN_AFTER = 40;
/** The check tries every subset of the writes that threw. */
const ERRORS_MAX = 4;
/** The workload ends this soon after its last error, before a compaction or an overwrite can hide the damage. */
const WRITES_AFTER_ERROR = 8;

export interface KeyValueLoad {
  readonly writes: number;
  readonly isConcurrent: boolean;
}

/** A longer load has only the largest values after these writes, to reach a compaction soon. */
export const SHORTEST_LOAD: KeyValueLoad = { writes: 78, isConcurrent: true };

export interface Write {
  /** Counted from 1. */
  readonly number: number;
  readonly changes: readonly KeyValueChange[];
}

export type Open = () => Promise<KeyValueStore>;

/** The rounds that hold the first `count` writes. */
export function* roundsOf(seed: number, store: KeyValueStore, count: number): Generator<Write[]> {
  const random = new Prng(seed);
  const changeOf = (number: number, key: string): KeyValueChange => {
    if (store.del && number > SERIAL.keys && random.chance(0.25)) return { type: 'del', key };
    const variant = number > SHORTEST_LOAD.writes ? largestFrom(random.below(1000)) : random.below(1000);
    return { type: 'put', key, value: `${identifiedValue(`${key}@${number}`, variant)}` };
  };
  for (let number = 0; number < count; ) {
    const isSerial = number < SERIAL.writes;
    const unused = KEYS.slice(0, isSerial ? SERIAL.keys : KEYS.length);
    const takeKey = (): string => unused.splice(random.below(unused.length), 1)[0]!;
    yield Array.from({ length: isSerial ? 1 : WRITERS }, () => {
      number++;
      const length = store.batch && number % 3 === 0 ? 2 + random.below(3) : 1;
      return { number, changes: Array.from({ length }, () => changeOf(number, takeKey())) };
    });
  }
}

function apply(store: KeyValueStore, { changes }: Write): unknown {
  if (changes.length > 1) return store.batch!([...changes]);
  const change = changes[0]!;
  return change.type === 'put' ? store.put(change.key, change.value) : store.del!(change.key);
}

/**
 * @param promise gets the seed, and then the number of each write as it finishes: negative if the write threw
 * @param rest waits until the store has had its time to flush, so that `close` does not do that instead
 */
export async function writeKeys(
  open: Open,
  { seed, writes, isConcurrent }: KeyValueLoad & { readonly seed: number },
  promise: (value: number) => void,
  rest: () => Promise<void>,
): Promise<void> {
  let store = await open();
  promise(seed);
  const errors: unknown[] = [];
  let lastNumber = Infinity;
  const attempt = async (write: Write): Promise<void> => {
    try {
      await apply(store, write);
      promise(write.number);
    } catch (error) {
      promise(-write.number);
      errors.push(error);
      lastNumber = write.number + WRITES_AFTER_ERROR;
    }
  };
  for (const round of roundsOf(seed, store, writes)) {
    const { number } = round[0]!;
    if (errors.length >= ERRORS_MAX || number > lastNumber) break;
    if (number === REOPEN_AFTER + 1 && store.close && errors.length === 0) {
      await store.close();
      store = await open();
    }
    const running: Promise<void>[] = [];
    for (const write of round) {
      if (!isConcurrent) await Promise.all(running);
      else if (running.length === WRITERS - 1) await Promise.race([Promise.all(running), delay(STAGGER_MS)]);
      running.push(attempt(write));
    }
    await Promise.all(running);
  }
  await rest();
  if (errors.length > 0) throw errors[0];
  await store.close?.();
}
