/** How each exchange type selects bindings for a message. */
import { AmqpError } from '../format/errors.js';
import { decodeTable, type Table } from '../format/field-table.js';
import type { Properties } from '../format/properties.js';
import { ConsistentHash, ModulusHash } from './hash-matchers.js';
import { type Search, STRIDE_STEPS } from './pacing.js';

/** Only this many words of a pattern go into the trie, where a word takes a hundred times its length in memory. */
const TRIE_WORDS = 8;
const HEADERS_MODE = /^(all|any)(-with-x)?$/;

export interface Pattern {
  /** The binding key, in the form of a message's routing key (`keyOf`). */
  readonly key: string;
  /** The binding's arguments, kept encoded to save memory. */
  readonly arguments: Uint8Array;
  readonly destination: { readonly name: string };
  /** Orders the bindings of a hash exchange by age. */
  readonly position?: number | undefined;
}

export interface Matcher<B extends Pattern> {
  /** Whether matching depends on message properties, not only the routing key. */
  readonly usesProperties?: boolean;
  add(binding: B): void;
  remove(binding: B): void;
  /** Adds the matching bindings to `found`. */
  match(routingKey: string, properties: Properties, found: Set<B>): Search;
}

class Direct<B extends Pattern> implements Matcher<B> {
  readonly #byKey = new Map<string, Set<B>>();

  add(binding: B): void {
    this.#byKey.set(binding.key, (this.#byKey.get(binding.key) ?? new Set<B>()).add(binding));
  }

  remove(binding: B): void {
    const bindings = this.#byKey.get(binding.key);
    if (bindings?.delete(binding) && bindings.size === 0) this.#byKey.delete(binding.key);
  }

  *match(routingKey: string, _properties: Properties, found: Set<B>): Search {
    const bindings = this.#byKey.get(routingKey);
    for (const binding of bindings ?? []) found.add(binding);
    yield 1 + (bindings?.size ?? 0);
  }
}

interface Condition {
  readonly needsAll: boolean;
  /** The required headers. A header without an `identity` to compare with only has to be present. */
  readonly headers: readonly (readonly [name: string, identity: string | undefined])[];
}

const EVERYTHING: Condition = { needsAll: true, headers: [] };
const NOTHING: Condition = { needsAll: false, headers: [] };

/** A matcher that tests every binding in turn. */
class Scan<B extends Pattern> implements Matcher<B> {
  readonly usesProperties: boolean;
  readonly #conditions = new Map<B, Condition>();
  readonly #compile: (binding: B) => Condition;

  /** @param compile builds a binding's condition; by default every binding matches */
  constructor(compile?: (binding: B) => Condition) {
    this.usesProperties = compile !== undefined;
    this.#compile = compile ?? (() => EVERYTHING);
  }

  add(binding: B): void {
    this.#conditions.set(binding, this.#compile(binding));
  }

  remove(binding: B): void {
    this.#conditions.delete(binding);
  }

  *match(_routingKey: string, { headers }: Properties, found: Set<B>): Search {
    let steps = 1;
    // Cache the headers' identities, whose cost grows with the value's length.
    const identities = new Map<string, string>();
    const holds = ([name, wanted]: Condition['headers'][number]): boolean => {
      const field = headers?.get(name);
      steps += 1 + ((wanted?.length ?? 0) >> 10);
      if (field === undefined || wanted === undefined) return field !== undefined;
      if (!identities.has(name)) {
        identities.set(name, field.identity);
        steps += field.bytes.length >> 10;
      }
      return identities.get(name) === wanted;
    };
    for (const [binding, condition] of this.#conditions) {
      if (condition.needsAll ? condition.headers.every(holds) : condition.headers.some(holds)) found.add(binding);
      if (++steps < STRIDE_STEPS) continue;
      yield steps;
      steps = 0;
    }
    yield steps;
  }
}

/** @throws AmqpError PRECONDITION_FAILED if `x-match` is invalid */
export function headersMode(args: Table): string {
  const field = args.get('x-match');
  const mode = field === undefined ? 'all' : field.text;
  if (mode !== undefined && HEADERS_MODE.test(mode)) return mode;
  const detail = `Invalid x-match field value ${field}; expected all, any, all-with-x, or any-with-x`;
  throw new AmqpError('PRECONDITION_FAILED', detail);
}

/** Builds a headers binding's condition. An invalid `x-match`, stored while the exchange had another type, matches nothing. */
function conditionOf(binding: Pattern): Condition {
  const args = decodeTable(binding.arguments);
  const mode = args.has('x-match') ? (args.get('x-match')!.text ?? '') : 'all';
  if (!HEADERS_MODE.test(mode)) return NOTHING;
  const headers = [...args]
    .filter(([name]) => (mode.endsWith('-with-x') ? name !== 'x-match' : !name.startsWith('x-')))
    .map(([name, { letter, identity }]) => [name, letter === 'V' ? undefined : identity] as const);
  return { needsAll: mode.startsWith('all'), headers };
}

class TrieNode<B> {
  readonly children = new Map<string, TrieNode<B>>();
  readonly bindings = new Set<B>();
  /** A `#` node, which also consumes any further word. */
  readonly repeats: boolean;

  constructor(repeats: boolean) {
    this.repeats = repeats;
  }
}

/**
 * A trie of words, where `*` stands for one word and `#` for any number. All paths are followed at once, word by word, so
 * patterns like `#.a.#.a.#` cannot cause backtracking.
 */
class Topic<B extends Pattern> implements Matcher<B> {
  readonly #root = new TrieNode<B>(false);
  /** Bindings whose patterns are only partly in the trie. */
  readonly #long = new Set<B>();

  add(binding: B): void {
    let node = this.#root;
    for (const word of pathOf(binding)) {
      if (!node.children.has(word)) node.children.set(word, new TrieNode(word === '#'));
      node = node.children.get(word)!;
    }
    node.bindings.add(binding);
    if (words(binding.key).length > TRIE_WORDS) this.#long.add(binding);
  }

  remove(binding: B): void {
    const prune = (node: TrieNode<B> | undefined, [word, ...rest]: string[]): boolean => {
      if (node === undefined) return false;
      if (word === undefined) node.bindings.delete(binding);
      else if (prune(node.children.get(word), rest)) node.children.delete(word);
      return node.bindings.size === 0 && node.children.size === 0;
    };
    prune(this.#root, pathOf(binding));
    this.#long.delete(binding);
  }

  *match(routingKey: string, _properties: Properties, found: Set<B>): Search {
    const key = words(routingKey);
    let steps = 1 + (key.length >> 3);
    let nodes = new Set<TrieNode<B>>();
    enter(nodes, this.#root);
    for (let i = 0; i < key.length && nodes.size > 0; i++) {
      const next = new Set<TrieNode<B>>();
      for (const node of nodes) {
        if (node.repeats) enter(next, node);
        enter(next, node.children.get(key[i]!));
        enter(next, node.children.get('*'));
        if (++steps < STRIDE_STEPS) continue;
        yield steps;
        steps = 0;
      }
      nodes = next;
    }
    for (const node of nodes) {
      for (const binding of node.bindings) {
        const isLong = this.#long.has(binding);
        if (!isLong || matchesWords(words(binding.key), key)) found.add(binding);
        steps += isLong ? 4 + ((binding.key.length * key.length) >> 7) : 1;
        if (steps < STRIDE_STEPS) continue;
        yield steps;
        steps = 0;
      }
    }
    yield steps;
  }
}

/** Adds a trie node and its chain of `#` children, since `#` may match zero words. */
function enter<B>(nodes: Set<TrieNode<B>>, first: TrieNode<B> | undefined): void {
  for (let node = first; node !== undefined && !nodes.has(node); node = node.children.get('#')) nodes.add(node);
}

/** An estimate of a binding's memory in a matcher. It assumes that a topic pattern shares no words with others. */
export function matcherBytes(type: MatcherType, binding: Pattern): number {
  const { key, arguments: args } = binding;
  return (
    200 + key.length + (type === 'topic' ? 400 * pathOf(binding).length : type === 'headers' ? 12 * args.length : 0)
  );
}

function pathOf({ key }: Pattern): string[] {
  const all = words(key);
  return all.length > TRIE_WORDS ? [...all.slice(0, TRIE_WORDS), '#'] : all;
}

/** Matches a topic pattern. It backtracks only to the last `#`, which can absorb whatever an earlier one could. */
function matchesWords(pattern: readonly string[], key: readonly string[]): boolean {
  let [at, lastHash, resumeAt] = [0, -1, 0];
  for (let word = 0; word < key.length; ) {
    if (pattern[at] === '#') [lastHash, resumeAt] = [at++, word];
    else if (pattern[at] === '*' || pattern[at] === key[word]) [at, word] = [at + 1, word + 1];
    else if (lastHash < 0) return false;
    else [at, word] = [lastHash + 1, ++resumeAt];
  }
  return pattern.slice(at).every((word) => word === '#');
}

function words(key: string): string[] {
  return key === '' ? [] : key.split('.');
}

export const MATCHERS = {
  direct: <B extends Pattern>(): Matcher<B> => new Direct(),
  fanout: <B extends Pattern>(): Matcher<B> => new Scan(),
  topic: <B extends Pattern>(): Matcher<B> => new Topic(),
  headers: <B extends Pattern>(): Matcher<B> => new Scan(conditionOf),
  'x-consistent-hash': <B extends Pattern>(args: Table): Matcher<B> => new ConsistentHash(args),
  'x-modulus-hash': <B extends Pattern>(): Matcher<B> => new ModulusHash(),
};

export type MatcherType = keyof typeof MATCHERS;

export function isHashType(type: MatcherType): boolean {
  return type === 'x-consistent-hash' || type === 'x-modulus-hash';
}

export function isMatcherType(type: string | undefined): type is MatcherType {
  return type !== undefined && Object.hasOwn(MATCHERS, type);
}
