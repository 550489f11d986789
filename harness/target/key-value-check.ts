/**
 * The check of a key-value store. After a crash, the store must be as some prefix of the writes left it, and that prefix must include
 * every write that is owed. The writes of a round may be in any order, and a write that threw may be there or not.
 *
 * The check then goes on writing, and promises those writes too: a recovery that appends behind a torn record loses them at the next crash.
 */
import { identityOf, isDamaged, largestFrom, LOAD_VERSION, valueFor } from '../identified-value.js';
import { KEYS, type Open, roundsOf, type Write } from './key-value.js';
import type { KeyValueStore } from './store-target.js';

/** A write after a recovery: its key, and the identity of its value. */
type Probe = readonly [key: string, identity: string];
/** What the workload and the check promise. The images of release 0.4.0 have a boolean in place of a write's number. */
export type KeyValuePromise = number | boolean | Probe;
/** For each key that exists, the identity of its value. */
type Content = ReadonlyMap<string, string | undefined>;

interface Prefix {
  readonly content: Content;
  readonly lastNumber: number;
  /** The first owed write that the prefix lacks. */
  readonly lacks: number | undefined;
}

export interface KeyValueHistory {
  /** All promises that were made, and those of them that had taken effect at the crash. */
  readonly made: readonly KeyValuePromise[];
  readonly owed: readonly KeyValuePromise[];
  /** False if each key may have a prefix of its own. */
  readonly isOrdered: boolean;
  /** As the workload had them. */
  readonly version?: number;
  readonly largeBytes?: number | undefined;
}

/** A small value, one of several pages, and a small one behind it. */
export const PROBES: readonly Probe[] = [2, largestFrom(0), 3].map((variant, i) => [
  `probe${i}`,
  `probe${i}-${variant}`,
]);

/** The store opens, but has the wrong content. */
export class WrongContent extends Error {}

/**
 * @param onStep gets what to say of the store if it fails from now on
 * @throws WrongContent
 */
export async function checkKeys(
  open: Open,
  history: KeyValueHistory,
  promise: (probe: Probe) => void,
  onStep: (failure: string) => void = () => {},
): Promise<void> {
  const { version = LOAD_VERSION } = history;
  onStep('does not open after its restart');
  let store = await open();
  onStep('opens after its restart, but a read fails');
  const found = await contentOf(store, KEYS, version);
  const prefixes = prefixesOf(store, history);
  for (const keys of history.isOrdered ? [KEYS] : KEYS.map((key) => [key])) expectPrefix(keys, found, prefixes);
  const probes = new Map(history.owed.filter((one) => typeof one === 'object'));
  await expectContent(store, probes, version, 'a write after the first recovery was acknowledged and is lost:');

  const expected = new Map(KEYS.map((key) => [key, found.get(key)]));
  onStep('opens after its restart with the right content, but a new write fails');
  for (const [key, identity] of PROBES) {
    await store.put(key, `${valueFor(identity, version)}`);
    promise([key, identity]);
    expected.set(key, identity);
  }
  if (!store.close) return;
  onStep('works after its restart, but does not close');
  await store.close();
  onStep('works after its restart and closes, but does not open again');
  store = await open();
  onStep('works after its restart, but a read fails once it has been closed and opened again');
  await expectContent(store, expected, version, 'after the recovery, new writes and a clean restart,');
  onStep('works after its restart, but does not close a second time');
  await store.close!();
}

async function expectContent(
  store: KeyValueStore,
  expected: Content,
  version: number,
  headline: string,
): Promise<void> {
  const keys = [...expected.keys()];
  const wrong = differences(keys, await contentOf(store, keys, version), expected);
  if (wrong) throw new WrongContent(`${headline} ${wrong}`);
}

function expectPrefix(keys: readonly string[], found: Content, prefixes: readonly Prefix[]): void {
  const ranked = prefixes
    .map((prefix) => ({ ...prefix, distance: keys.filter((key) => prefix.content.get(key) !== found.get(key)).length }))
    .sort((a, b) => a.distance - b.distance);
  const nearest = ranked.find(({ lacks }) => lacks === undefined)!;
  if (nearest.distance === 0) return;
  const older = ranked.findLast(({ distance }) => distance === 0);
  const headline = older
    ? `write ${older.lacks} was acknowledged and is lost`
    : `no prefix of the writes leaves this content; the nearest ends with write ${nearest.lastNumber}`;
  throw new WrongContent(`${headline}: ${differences(keys, found, nearest.content)}`);
}

/** The numbers of the finished writes, negative for those that threw. */
export function outcomesOf(promises: readonly KeyValuePromise[]): number[] {
  const [, ...outcomes] = promises.filter((one) => typeof one !== 'object');
  return outcomes.map((one, i) => (typeof one === 'number' ? one : (one ? 1 : -1) * (i + 1)));
}

const subsetsOf = (writes: readonly Write[]): Write[][] =>
  Array.from({ length: 2 ** writes.length }, (_, bits) => writes.filter((_, i) => bits & (1 << i)));

function prefixesOf(store: KeyValueStore, { made, owed, largeBytes }: KeyValueHistory): Prefix[] {
  const outcomes = outcomesOf(made);
  const due = outcomesOf(owed)
    .filter((number) => number > 0)
    .sort((a, b) => a - b);
  const seed = typeof made[0] === 'number' ? made[0] : 0;
  const prefixes: Prefix[] = [];
  let starts: Content[] = [new Map()];
  // The round after the last outcome may have been running at the crash.
  const writes = outcomes.length + 1;
  for (const round of roundsOf(seed, store, { writes, largeBytes })) {
    const first = round[0]!.number;
    if (first > writes) break;
    const ends: Content[] = [];
    for (const subset of subsetsOf(round)) {
      const numbers = subset.map(({ number }) => number);
      const entries = subset.flatMap(({ changes }) => changes).map(({ key, identity }) => [key, identity] as const);
      const contents = starts.map((content) => new Map([...content, ...entries]));
      const lacks = due.find((number) => number >= first && !numbers.includes(number));
      prefixes.push(...contents.map((content) => ({ content, lacks, lastNumber: numbers.at(-1) ?? first - 1 })));
      if (round.every(({ number }) => numbers.includes(number) || outcomes.includes(-number))) ends.push(...contents);
    }
    starts = ends;
  }
  return prefixes;
}

async function contentOf(store: KeyValueStore, keys: readonly string[], version: number): Promise<Content> {
  const content = new Map<string, string>();
  for (const key of keys) {
    const value = await store.get(key);
    if (value === undefined || value === null) continue;
    content.set(
      key,
      identityOf(value instanceof Uint8Array ? Buffer.from(value) : Buffer.from(String(value)), version),
    );
  }
  return content;
}

function differences(keys: readonly string[], found: Content, expected: Content): string {
  const nameOf = (key: string, content: Content): string => {
    const identity = content.get(key);
    if (identity === undefined) return 'no value';
    if (identity.startsWith(`${key}@`))
      return `the value of write ${Number.parseInt(identity.slice(key.length + 1), 10)}`;
    return isDamaged(identity) ? 'a damaged value' : `the value ${identity}`;
  };
  const [key, ...more] = keys.filter((key) => found.get(key) !== expected.get(key));
  if (key === undefined) return '';
  const others = more.length > 0 ? `; also wrong: ${more.join(', ')}` : '';
  return `${key} has ${nameOf(key, found)} instead of ${nameOf(key, expected)}${others}`;
}
