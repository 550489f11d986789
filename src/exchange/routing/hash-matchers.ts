/**
 * The exchange types that give each message to one binding, by a hash. Every node must choose the same one, so the choice depends only
 * on what the bindings store, and not on the order in which this node has learnt of them.
 */
import { AmqpError } from '../format/errors.js';
import type { Field, Table } from '../format/field-table.js';
import type { Properties } from '../format/properties.js';
import { jumpHash, listHash, seedOf } from './hashes.js';
import type { Matcher, Pattern } from './matchers.js';
import type { Search } from './pacing.js';

export const HASH_ARGUMENTS: readonly string[] = ['hash-header', 'hash-property'];

const WEIGHT_MAX = 1_000_000_000;
const JUMP_STEPS = 8;

type Hashed = (routingKey: string, properties: Properties) => string | Field | undefined;

const PROPERTIES: ReadonlyMap<string | undefined, Hashed> = new Map<string, Hashed>([
  ['correlation_id', (_, { correlationId }) => correlationId],
  ['message_id', (_, { messageId }) => messageId],
  ['timestamp', (_, { timestamp }) => timestamp?.readBigUInt64BE().toString()],
]);

/** @throws AmqpError PRECONDITION_FAILED unless `args` are valid for an `x-consistent-hash` exchange */
export function checkHashArguments(args: Table): void {
  const [header, property] = HASH_ARGUMENTS.map((name) => args.get(name));
  const refuse = (detail: string): AmqpError => new AmqpError('PRECONDITION_FAILED', detail);
  if (header && property) throw refuse('hash-header and hash-property are mutually exclusive');
  if (property && !PROPERTIES.has(property.text)) throw refuse(`Unsupported property: ${property}`);
  if (header && !header.isName) throw refuse("invalid arg 'hash-header': expected the name of a header");
}

/** @throws AmqpError PRECONDITION_FAILED unless the binding key is a weight */
export function checkWeight(key: string): void {
  if (weightOf(key) > 0) return;
  const expected = Number(key) > WEIGHT_MAX ? `at most ${WEIGHT_MAX}` : 'greater than 0';
  const detail = /^[+-]?\d+$/.test(key) ? expected : `an integer: <<"${key}">>`;
  throw new AmqpError('PRECONDITION_FAILED', `The binding key must be ${detail}`);
}

/** A binding key's weight. An invalid key, stored while the exchange had another type, has no weight. */
function weightOf(key: string): number {
  return /^\+?\d+$/.test(key) && Number(key) <= WEIGHT_MAX ? Number(key) : 0;
}

/** A matcher that keeps a lookup table of its bindings, and rebuilds it for the first message after a change. */
abstract class Tabulated<B extends Pattern, Row> {
  readonly #bindings = new Set<B>();
  #rows: readonly Row[] | undefined;

  add(binding: B): void {
    this.#bindings.add(binding);
    this.#rows = undefined;
  }

  remove(binding: B): void {
    this.#bindings.delete(binding);
    this.#rows = undefined;
  }

  *match(routingKey: string, properties: Properties, found: Set<B>): Search {
    const tabulated = this.#rows === undefined ? this.#bindings.size : 0;
    this.#rows ??= this.tabulate([...this.#bindings].sort(byAge));
    const steps = this.#rows.length === 0 ? 1 : this.choose(this.#rows, routingKey, properties, found);
    yield tabulated + steps;
  }

  /** @param bindings oldest first */
  protected abstract tabulate(bindings: B[]): Row[];
  /** @returns the number of pacing steps that the choice took */
  protected abstract choose(rows: readonly Row[], routingKey: string, properties: Properties, found: Set<B>): number;
}

interface Buckets<B> {
  readonly binding: B;
  /** The cumulative bucket count, including this destination's. */
  readonly end: number;
}

/** The consistent-hash exchange. A destination has as many buckets as its first binding's weight. Adding one moves keys only to it. */
export class ConsistentHash<B extends Pattern> extends Tabulated<B, Buckets<B>> implements Matcher<B> {
  readonly usesProperties: boolean;
  readonly #hashed: Hashed;

  constructor(args: Table) {
    super();
    const header = args.get('hash-header')?.bytes.toString('latin1', 5);
    const property = PROPERTIES.get(args.get('hash-property')?.text);
    this.usesProperties = header !== undefined || property !== undefined;
    this.#hashed = property ?? ((key, { headers }) => (header === undefined ? key : headers?.get(header)));
  }

  protected tabulate(bindings: B[]): Buckets<B>[] {
    const seen = new Set<unknown>();
    const rows: Buckets<B>[] = [];
    for (const binding of bindings) {
      const weight = weightOf(binding.key);
      if (weight === 0 || seen.has(binding.destination)) continue;
      seen.add(binding.destination);
      rows.push({ binding, end: (rows.at(-1)?.end ?? 0) + weight });
    }
    return rows;
  }

  protected choose(rows: readonly Buckets<B>[], routingKey: string, properties: Properties, found: Set<B>): number {
    const value = this.#hashed(routingKey, properties);
    const bucket = jumpHash(seedOf(value), rows.at(-1)!.end);
    found.add(rows.find(({ end }) => bucket < end)!.binding);
    return JUMP_STEPS + (rows.length >> 7) + (typeof value === 'object' ? value.bytes.length >> 6 : 0);
  }
}

/** Gives each binding an equal share of routing keys, whatever its own key. Any change of bindings remaps most keys. */
export class ModulusHash<B extends Pattern> extends Tabulated<B, B> implements Matcher<B> {
  protected tabulate(bindings: B[]): B[] {
    return bindings;
  }

  protected choose(rows: readonly B[], routingKey: string, _properties: Properties, found: Set<B>): number {
    found.add(rows[listHash(routingKey) % rows.length]!);
    return 1;
  }
}

/** Orders bindings by age. Bindings that were made concurrently on two nodes may have the same position. */
function byAge(a: Pattern, b: Pattern): number {
  const compare = (x: string, y: string): number => Number(x > y) - Number(x < y);
  const kinds = Number('id' in a.destination) - Number('id' in b.destination);
  return (
    (a.position ?? 0) - (b.position ?? 0) ||
    kinds ||
    compare(a.destination.name, b.destination.name) ||
    compare(a.key, b.key)
  );
}
