/** How each exchange type selects bindings for a message. */
import { AmqpError } from '../protocol/errors.js';
import type { Table } from '../protocol/field-table.js';

export interface Pattern {
  /** In the form of a message's routing key (`keyOf`). */
  readonly key: string;
  readonly arguments: Table;
}

export interface Matcher<B extends Pattern> {
  add(binding: B): void;
  remove(binding: B): void;
  /** Adds the matching bindings to `found`. */
  match(routingKey: string, headers: Table, found: Set<B>): void;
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

  match(routingKey: string, _headers: Table, found: Set<B>): void {
    for (const binding of this.#byKey.get(routingKey) ?? []) found.add(binding);
  }
}

/** Tests every binding. */
class Scan<B extends Pattern> implements Matcher<B> {
  readonly #tests = new Map<B, (headers: Table) => boolean>();
  readonly #compile: (args: Table) => (headers: Table) => boolean;

  constructor(compile: (args: Table) => (headers: Table) => boolean) {
    this.#compile = compile;
  }

  add(binding: B): void {
    this.#tests.set(binding, this.#compile(binding.arguments));
  }

  remove(binding: B): void {
    this.#tests.delete(binding);
  }

  match(_routingKey: string, headers: Table, found: Set<B>): void {
    for (const [binding, test] of this.#tests) if (test(headers)) found.add(binding);
  }
}

/** @throws AmqpError PRECONDITION_FAILED if `x-match` is invalid */
export function headersMode(args: Table): string {
  const field = args.get('x-match');
  const mode = field === undefined ? 'all' : field.text;
  if (mode !== undefined && /^(all|any)(-with-x)?$/.test(mode)) return mode;
  const detail = `Invalid x-match field value ${field}; expected all, any, all-with-x, or any-with-x`;
  throw new AmqpError('PRECONDITION_FAILED', detail);
}

/** An argument without a value asks only that the header be present. */
function headersTest(args: Table): (headers: Table) => boolean {
  const mode = headersMode(args);
  const tests = [...args]
    .filter(([name]) => (mode.endsWith('-with-x') ? name !== 'x-match' : !name.startsWith('x-')))
    .map(
      ([name, { letter, identity }]) =>
        (headers: Table) =>
          letter === 'V' ? headers.has(name) : headers.get(name)?.identity === identity,
    );
  return mode.startsWith('all')
    ? (headers) => tests.every((test) => test(headers))
    : (headers) => tests.some((test) => test(headers));
}

class TrieNode<B> {
  readonly children = new Map<string, TrieNode<B>>();
  readonly bindings = new Set<B>();
  /** Reached by `#`, so it also takes any further word. */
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

  add(binding: B): void {
    let node = this.#root;
    for (const word of words(binding.key)) {
      if (!node.children.has(word)) node.children.set(word, new TrieNode(word === '#'));
      node = node.children.get(word)!;
    }
    node.bindings.add(binding);
  }

  remove(binding: B): void {
    const prune = (node: TrieNode<B> | undefined, [word, ...rest]: string[]): boolean => {
      if (node === undefined) return false;
      if (word === undefined) node.bindings.delete(binding);
      else if (prune(node.children.get(word), rest)) node.children.delete(word);
      return node.bindings.size === 0 && node.children.size === 0;
    };
    prune(this.#root, words(binding.key));
  }

  match(routingKey: string, _headers: Table, found: Set<B>): void {
    let nodes = new Set<TrieNode<B>>();
    enter(nodes, this.#root);
    for (const word of words(routingKey)) {
      const next = new Set<TrieNode<B>>();
      for (const node of nodes) {
        if (node.repeats) enter(next, node);
        enter(next, node.children.get(word));
        enter(next, node.children.get('*'));
      }
      nodes = next;
    }
    for (const node of nodes) for (const binding of node.bindings) found.add(binding);
  }
}

/** Adds a node and those that follow it by `#`, which may match no word. */
function enter<B>(nodes: Set<TrieNode<B>>, first: TrieNode<B> | undefined): void {
  for (let node = first; node !== undefined && !nodes.has(node); node = node.children.get('#')) nodes.add(node);
}

function words(key: string): string[] {
  return key === '' ? [] : key.split('.');
}

export const MATCHERS = {
  direct: <B extends Pattern>(): Matcher<B> => new Direct(),
  fanout: <B extends Pattern>(): Matcher<B> => new Scan(() => () => true),
  topic: <B extends Pattern>(): Matcher<B> => new Topic(),
  headers: <B extends Pattern>(): Matcher<B> => new Scan(headersTest),
};

export type MatcherType = keyof typeof MATCHERS;

export function isMatcherType(type: string | undefined): type is MatcherType {
  return type !== undefined && Object.hasOwn(MATCHERS, type);
}
