/** An unvalidated value from a program or a file, with its source location for error messages. */
import type { Pair, Node as YamlNode } from 'yaml';
import { VarveError } from '../errors/errors.js';
import { quoted } from '../input/terminal-text.js';
import { named, parseBoolean, parseList } from '../input/values.js';
import { isMap, isScalar, isSeq, nameOf, parseYaml, readYamlText, type WrongYaml } from '../input/yaml-file.js';
import { didYouMean } from '../errors/suggestion.js';

/** The part of a YAML file that a value was read from. */
interface Source {
  readonly node: YamlNode | null;
  readonly at: number | undefined;
  readonly wrong: WrongYaml;
}

export class Given {
  readonly value: unknown;
  /** The value's path, such as `queues[1].name`; empty for the root. */
  readonly #path: string;
  /** The value's source: a place in a YAML file, or the name of a file without line numbers. */
  readonly #origin: Source | string;

  constructor(value: unknown, origin: Source | string = '', path = '') {
    this.value = value;
    this.#origin = origin;
    this.#path = path;
  }

  /** @throws VarveError INVALID_CONFIG */
  static fromYaml(path: string): Given {
    const { contents, wrong } = parseYaml(readYamlText(path), path, { isSecret: true });
    return new Given(contents?.toJSON() ?? {}, { node: contents, at: undefined, wrong });
  }

  get where(): string {
    const origin = this.#origin;
    const file = typeof origin === 'string' ? origin : origin.wrong(origin.at, '').message.replace(/: $/, '');
    return [file, this.#path].filter((part) => part !== '').join(': ') || 'declarations';
  }

  invalid(message: string): VarveError {
    return new VarveError('INVALID_CONFIG', `${this.where}: ${message}`);
  }

  /** Runs a parser on `text()`, and prefixes any error with the value's location. */
  parse<T>(parser: (text: string) => T): T {
    const text = this.text();
    return named(this.where, () => parser(text));
  }

  /** The value as it was typed: YAML itself would read the name `0042` as 42. The error does not quote the value, which may be a password. */
  text(): string {
    if (!['string', 'number', 'boolean'].includes(typeof this.value)) throw this.#expected('text');
    const node = this.#node;
    return typeof this.value !== 'string' && node && isScalar(node) ? nameOf(node) : String(this.value);
  }

  boolean(): boolean {
    return this.parse(parseBoolean);
  }

  items(): Given[] {
    if (!Array.isArray(this.value)) throw this.#expected('a list');
    const node = this.#node;
    return Array.from(this.value, (item, i) => {
      const child = node && isSeq<YamlNode>(node) ? node.items[i] : undefined;
      return this.#child(item, `${this.#path}[${i}]`, child, child);
    });
  }

  /** Reads a list of names, or one text with commas between them. */
  names(): Given[] {
    if (typeof this.value !== 'string') return this.items();
    return this.parse(parseList).map((name) => new Given(name, this.#origin, this.#path));
  }

  get isMapping(): boolean {
    // Use `toString` instead of comparing prototypes, because jest gives each test file its own `Object`.
    return Object.prototype.toString.call(this.value) === '[object Object]';
  }

  entries(): [string, Given][] {
    if (!this.isMapping) throw this.#expected('a mapping of keys to values');
    const pathOf = (key: string): string =>
      /^[\w-]+$/.test(key) ? [this.#path, key].filter(Boolean).join('.') : `${this.#path}[${quoted(key)}]`;
    const node = this.#node;
    if (!node || !isMap(node))
      return Object.entries(this.value as object).map(([key, value]) => [key, this.#child(value, pathOf(key))]);
    return (node.items as Pair<YamlNode, YamlNode | null>[]).map(({ key, value }) => {
      if (!isScalar(key)) throw this.invalid('a key must be plain text');
      return [nameOf(key), this.#child(value?.toJSON() ?? null, pathOf(nameOf(key)), value, key)];
    });
  }

  /** The entries that have a value. @param known the allowed keys; undefined allows any key */
  fields<Key extends string = string>(known?: readonly Key[]): Partial<Record<Key, Given>> {
    const entries = this.entries();
    for (const [key, field] of entries) {
      if (known?.includes(key as Key) === false) throw field.invalid(`unknown key${didYouMean(key, known)}`);
    }
    const given = entries.filter(([, { value }]) => value !== undefined && value !== null);
    return Object.fromEntries(given) as Partial<Record<Key, Given>>;
  }

  /** @param field the result of `fields` for that key */
  required(key: string, field: Given | undefined): Given {
    if (field === undefined) throw this.invalid(`the key "${key}" is missing`);
    return field;
  }

  get #node(): YamlNode | undefined {
    return typeof this.#origin === 'string' ? undefined : (this.#origin.node ?? undefined);
  }

  #child(value: unknown, path: string, node?: YamlNode | null, place?: YamlNode): Given {
    const origin = this.#origin;
    return new Given(
      value,
      typeof origin === 'string' ? origin : { ...origin, node: node ?? null, at: place?.range?.[0] },
      path,
    );
  }

  #expected(what: string): VarveError {
    const { value } = this;
    if (value === null || value === undefined) return this.invalid(`expected ${what}, but there is no value`);
    const kind = typeof value === 'string' ? 'text' : `a ${typeof value}`;
    return this.invalid(
      `expected ${what}, not ${Array.isArray(value) ? 'a list' : this.isMapping ? 'a mapping' : kind}`,
    );
  }
}

/** True for no value, an empty list and an empty mapping. */
export function isBlank(given: Given | undefined): boolean {
  return given === undefined || (typeof given.value === 'object' && Object.keys(given.value ?? {}).length === 0);
}
