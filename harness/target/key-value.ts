/**
 * The workload of a key-value store. It writes in rounds: the writes of a round run concurrently on different keys, and a round begins
 * when the one before has finished. The seed fixes all writes, so the check (key-value-check.ts) only needs to learn their outcomes.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { largeIdentity, largestFrom, LOAD_VERSION, valueFor } from '../identified-value.js';
import { Prng } from '../prng.js';
import type { KeyValueChange, KeyValueStore } from './store-target.js';

export const KEYS = Array.from({ length: 32 }, (_, i) => `key${i}`);
/** The first writes come one at a time, and overwrite a few keys often. Saved images rely on these numbers. */
export const SERIAL_WRITES = 60;
const SERIAL_KEYS = 8;
const WRITERS = 3;
/** The last writer of a round starts this much later, so that it arrives during the sync of the others. */
const STAGGER_MS = 10;
/** Many stores compact or checkpoint when they are closed or opened. */
export const REOPEN_AFTER = 40;
/** The check tries every subset of the writes that threw. */
const ERRORS_MAX = 4;
/** The workload ends this soon after its last error, before a compaction or an overwrite can hide the damage. */
const WRITES_AFTER_ERROR = 8;

/** Just above 64 KiB and 256 KiB, and well above 1 MiB, which are common limits of a page, a block or a buffer. */
export const LARGE_SIZES = [70_000, 300_000, 2_000_000] as const;

export interface KeyValueLoad {
  readonly writes: number;
  readonly isConcurrent: boolean;
  /** Replaces the writes by a dozen serial ones, with values of the `LARGE_SIZES` up to this. */
  readonly largeBytes?: number | undefined;
}

/** A longer load has only the largest values after these writes, to reach a compaction soon. */
export const SHORTEST_LOAD: KeyValueLoad = { writes: 78, isConcurrent: true };

/** Which of the optional methods a store has. */
export type Methods = Readonly<Partial<Record<'del' | 'batch', unknown>>>;

/** Without an identity, the key is deleted. */
export interface Change {
  readonly key: string;
  readonly identity?: string;
}

export interface Write {
  /** Counted from 1. */
  readonly number: number;
  readonly changes: readonly Change[];
}

export type Open = () => Promise<KeyValueStore>;

/** The workload has run to its end, but some writes threw. */
export class WritesFailed extends AggregateError {}

export function roundsOf(seed: number, methods: Methods, load: Omit<KeyValueLoad, 'isConcurrent'>): Write[][] {
  if (load.largeBytes === undefined) return [...ordinaryRounds(seed, methods, load.writes)];
  return largeWrites(methods, load.largeBytes).map((write) => [write]);
}

/** The rounds that hold the first `count` writes. */
function* ordinaryRounds(seed: number, { del, batch }: Methods, count: number): Generator<Write[]> {
  const random = new Prng(seed);
  const changeOf = (number: number, key: string): Change => {
    if (del && number > SERIAL_KEYS && random.chance(0.25)) return { key };
    const variant = number > SHORTEST_LOAD.writes ? largestFrom(random.below(1000)) : random.below(1000);
    return { key, identity: `${key}@${number}-${variant}` };
  };
  for (let number = 0; number < count; ) {
    const isSerial = number < SERIAL_WRITES;
    const unused = KEYS.slice(0, isSerial ? SERIAL_KEYS : KEYS.length);
    const takeKey = (): string => unused.splice(random.below(unused.length), 1)[0]!;
    yield Array.from({ length: isSerial ? 1 : WRITERS }, () => {
      number++;
      const length = batch && number % 3 === 0 ? 2 + random.below(3) : 1;
      return { number, changes: Array.from({ length }, () => changeOf(number, takeKey())) };
    });
  }
}

/** Puts a value of each size, overwrites one and deletes another. Small writes follow each, since a failed one may take them along. */
function largeWrites({ del, batch }: Methods, bytesMax: number): Write[] {
  const writes: Write[] = [];
  const add = (...changes: Change[]): void => void writes.push({ number: writes.length + 1, changes });
  const small = (key: string): Change => ({ key, identity: `${key}@${writes.length + 1}-2` });
  const large = (key: string, bytes: number): Change => ({
    key,
    identity: largeIdentity(`${key}@${writes.length + 1}`, bytes),
  });
  add(small('key0'));
  for (const [i, bytes] of LARGE_SIZES.filter((size) => size <= bytesMax).entries()) {
    add(large(`key${i + 1}`, bytes));
    add(small(`key${i + 4}`));
  }
  add(large('key1', LARGE_SIZES[0]), ...(batch ? [small('key0')] : []));
  add(del ? { key: 'key2' } : small('key2'));
  for (const key of ['key7', 'key8', 'key9']) add(small(key));
  return writes;
}

/** A write as a store gets it. */
export type Request = KeyValueChange | { readonly type: 'batch'; readonly changes: KeyValueChange[] };

export function requestOf(write: Write, version: number): Request {
  const changes = write.changes.map(
    ({ key, identity }): KeyValueChange =>
      identity === undefined ? { type: 'del', key } : { type: 'put', key, value: `${valueFor(identity, version)}` },
  );
  return changes.length > 1 ? { type: 'batch', changes } : changes[0]!;
}

function apply(store: KeyValueStore, request: Request): unknown {
  if (request.type === 'batch') return store.batch!(request.changes);
  return request.type === 'put' ? store.put(request.key, request.value) : store.del!(request.key);
}

/**
 * @param promise gets the seed, and then the number of each write as it finishes: negative if the write threw
 * @param rest waits until the store has had its time to flush, so that `close` does not do that instead
 * @throws WritesFailed
 */
export async function writeKeys(
  open: Open,
  load: KeyValueLoad & { readonly seed: number; readonly version?: number },
  promise: (value: number) => void,
  rest: () => Promise<void>,
): Promise<void> {
  const { seed, isConcurrent, version = LOAD_VERSION } = load;
  let store = await open();
  promise(seed);
  const errors: unknown[] = [];
  let lastNumber = Infinity;
  const attempt = async (write: Write): Promise<void> => {
    try {
      await apply(store, requestOf(write, version));
      promise(write.number);
    } catch (error) {
      promise(-write.number);
      errors.push(error);
      lastNumber = write.number + WRITES_AFTER_ERROR;
    }
  };
  for (const round of roundsOf(seed, store, load)) {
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
  if (errors.length > 0) throw new WritesFailed(errors);
  await store.close?.();
}
