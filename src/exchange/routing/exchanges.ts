/**
 * Exchanges and bindings. They are replicated as entries of the engine's topology, and each node keeps this index of them for
 * routing. The default exchange and the `amq.*` exchanges exist in every virtual host without an entry.
 */
import { NO_CLIENT, type Origin } from '../../concurrency/change-origin.js';
import type { ClusterAccess } from '../../main.js';
import { createHash } from 'node:crypto';
import { idOfEntry, type RequestGuard } from '../../queue/contract/connections.js';
import type { Queue, Topology, TopologyEntry } from '../../queue/main.js';
import { decodeFields, decodeTable, encodeTable, NO_FIELDS, type Table } from '../format/field-table.js';
import { keyOf, textOf } from '../format/bytes.js';
import type { Properties } from '../format/properties.js';
import { HASH_ARGUMENTS } from './hash-matchers.js';
import { isHashType, MATCHERS, type Matcher, type MatcherType, matcherBytes, type Pattern } from './matchers.js';
import { qualify } from './names.js';
import { type Pace, runSearch, type Search } from './pacing.js';
import { isAdopted } from './queue-declaration.js';

export const DELAYED_TYPE = 'x-delayed-message';
export const EXCHANGE_ARGUMENTS: readonly string[] = ['alternate-exchange', 'x-delayed-type', ...HASH_ARGUMENTS];

const EXCHANGE_PREFIX = 'amqp/exchange/';
const BINDING_PREFIX = 'amqp/binding/';
/** The capacity of the route cache, counted as the exchanges and queues of the cached routes. */
const ROUTE_CACHE_SIZE = 20_000;
/** Estimated memory that one exchange and one binding take in this index. */
const BYTES = { exchange: 1000, binding: 280 };
/** The most predeclared exchanges without bindings to keep in memory, since virtual hosts come and go. */
const UNBOUND_MAX = 1024;
/** The number of bindings removed in each step of an exchange's deletion. */
const DELETION_BINDINGS = 1000;
const PREDECLARED: ReadonlyMap<string, MatcherType> = new Map([
  ['', 'direct'],
  ['amq.direct', 'direct'],
  ['amq.fanout', 'fanout'],
  ['amq.topic', 'topic'],
  ['amq.headers', 'headers'],
  ['amq.match', 'headers'],
]);

export interface ExchangeDefinition {
  readonly vhost: string;
  readonly name: string;
  readonly type: MatcherType | typeof DELAYED_TYPE;
  readonly durable: boolean;
  readonly autoDelete: boolean;
  readonly internal: boolean;
  readonly arguments: Table;
}

export interface Exchange extends ExchangeDefinition {
  readonly matcher: Matcher<Binding>;
}

export interface BindingDefinition {
  readonly source: Exchange;
  readonly destination: Exchange | Queue;
  readonly routingKey: string;
  readonly arguments: Table;
}

interface Binding extends Pattern {
  readonly source: Exchange;
  readonly destination: Exchange | Queue;
}

/** The values of the topology entries, with encoded tables. They are stored, so they must stay readable. */
type StoredExchange = Omit<ExchangeDefinition, 'arguments'> & { readonly arguments: Uint8Array };
interface StoredBinding {
  readonly vhost: string;
  readonly source: string;
  /** The destination exchange; null if the destination is a queue. */
  readonly destination: string | null;
  readonly routingKey: string;
  readonly arguments: Uint8Array;
  readonly position?: number;
}

export interface Route {
  readonly queues: readonly Queue[];
  /** Delayed-message exchanges that the message has reached, and that route it later. */
  readonly delayedBy: readonly Exchange[];
  /** The exchanges that the message has reached, including barred ones. */
  readonly through: readonly Exchange[];
}

export class Exchanges {
  readonly #topology: Topology;
  readonly #access: ClusterAccess;
  readonly #exchanges = new Map<string, Exchange>();
  readonly #bindings = new Map<string, Binding>();
  readonly #byDestination = new WeakMap<Exchange | Queue, Set<Binding>>();
  readonly #keysBySource = new WeakMap<Exchange, Set<string>>();
  /** Cached routes by exchange and routing key, for messages whose route depends on nothing else. Any topology change clears the cache. */
  #routes = new Map<Exchange, Map<string, Route>>();
  #routeSize = 0;
  #bindingBytes = 0;
  /** Predeclared exchanges without bindings, oldest first. For the others, `#bindingCounts` counts the bindings from and to them. */
  readonly #unbound = new Set<Exchange>();
  readonly #bindingCounts = new WeakMap<Exchange, number>();
  /** The highest binding `position` that this node has seen or assigned. */
  #lastPosition = 0;

  constructor(topology: Topology, access: ClusterAccess) {
    this.#topology = topology;
    this.#access = access;
    access.watch(() => this.#forgetRoutes());
    for (const entry of topology.entries()) this.#onAdded(entry);
    topology.watch((change) => {
      this.#forgetRoutes();
      if (change.type === 'entry-added') this.#onAdded(change.entry);
      else if (change.type === 'entry-removed') this.#onRemoved(change.entry);
    });
  }

  get memoryBytes(): number {
    return this.#exchanges.size * BYTES.exchange + this.#bindingBytes;
  }

  get(vhost: string, name: string): Exchange | undefined {
    const exchange = this.#exchanges.get(qualify(vhost, name));
    const type = exchange === undefined ? PREDECLARED.get(name) : undefined;
    if (type === undefined) return exchange;
    for (const oldest of this.#unbound) {
      if (this.#unbound.size < UNBOUND_MAX) break;
      this.#unbound.delete(oldest);
      this.#exchanges.delete(qualify(oldest.vhost, oldest.name));
    }
    const added = this.#index({
      vhost,
      name,
      type,
      durable: true,
      autoDelete: false,
      internal: false,
      arguments: NO_FIELDS,
    });
    this.#unbound.add(added);
    return added;
  }

  /** The declared exchanges, plus the predeclared exchanges of their virtual hosts and of `vhosts`. */
  all(vhosts: Iterable<string>): Exchange[] {
    const declared = [...this.#exchanges.values()].filter(hasEntry);
    const used = new Set([...vhosts, ...declared.map(({ vhost }) => vhost)]);
    return [...used]
      .flatMap((vhost) => Array.from(PREDECLARED.keys(), (name) => this.get(vhost, name)!))
      .concat(declared);
  }

  /** All arguments of an exchange, including those that routing ignores, which are not kept decoded. */
  declaredArguments(exchange: ExchangeDefinition): Table {
    const stored = this.#topology.entry(exchangeKey(exchange))?.value as StoredExchange | undefined;
    return stored === undefined ? exchange.arguments : decodeTable(stored.arguments);
  }

  bindings(): Iterable<Binding> {
    return this.#bindings.values();
  }

  bindingsTo(destination: Exchange | Queue): Iterable<Binding> {
    return this.#byDestination.get(destination) ?? [];
  }

  /** @returns the definition in effect, which is the old one if the exchange existed */
  async declare(definition: ExchangeDefinition): Promise<ExchangeDefinition> {
    const value: StoredExchange = { ...definition, arguments: encodeTable(definition.arguments) };
    const { autoDelete } = definition;
    const entry = { key: exchangeKey(definition), value, autoDelete, since: this.#topology.version };
    return definitionOf((await this.#topology.add(entry))!);
  }

  /**
   * Deletes an exchange. The topology would remove all its bindings in one event-loop turn, so if there are many, most are removed
   * beforehand. A failed deletion may therefore have removed some.
   * @returns false if `ifUnused` prevented the deletion
   */
  async delete(exchange: Exchange, ifUnused: boolean, origin: Origin): Promise<boolean> {
    const guard = this.#pinned(exchangeKey(exchange), { origin });
    const bound = ifUnused ? undefined : this.#keysBySource.get(exchange);
    for (const keys = [...(bound ?? [])]; keys.length > DELETION_BINDINGS; ) {
      await Promise.all(
        keys
          .splice(-DELETION_BINDINGS)
          .map((key) => bound!.has(key) && this.#topology.remove(key, {}, this.#pinned(key, { origin }))),
      );
    }
    return (await this.#topology.remove(exchangeKey(exchange), { ifUnused }, guard)) !== 'in-use';
  }

  /** @returns false if the source or the destination has been deleted meanwhile */
  async bind(binding: BindingDefinition, guard: RequestGuard): Promise<boolean> {
    const { source, destination, routingKey } = binding;
    const value: StoredBinding = {
      vhost: source.vhost,
      source: source.name,
      destination: isExchange(destination) ? destination.name : null,
      routingKey,
      arguments: encodeTable(binding.arguments),
      ...(isHashType(matcherTypeOf(source)) && { position: ++this.#lastPosition }),
    };
    const entry: TopologyEntry = {
      key: bindingKey(binding),
      value,
      since: this.#topology.version,
      ...(hasEntry(source) && { parent: exchangeKey(source) }),
      ...(isExchange(destination)
        ? hasEntry(destination) && { target: exchangeKey(destination) }
        : { queue: destination.id }),
    };
    return (await this.#topology.add(entry, guard)) !== undefined;
  }

  async unbind(binding: BindingDefinition, guard: RequestGuard): Promise<void> {
    const key = bindingKey(binding);
    await this.#topology.remove(key, {}, this.#pinned(key, guard));
  }

  /** Makes a client's removal spare any entry but the one that this node knows now. */
  #pinned(key: string, guard: RequestGuard): RequestGuard {
    if ('fence' in guard || guard.origin === NO_CLIENT) return guard;
    return { ...guard, ifId: idOfEntry(this.#topology.entry(key)) };
  }

  /** The topology's entry for a binding. One that is removed and added again has another entry. */
  entryOf(binding: BindingDefinition): TopologyEntry | undefined {
    return this.#topology.entry(bindingKey(binding));
  }

  /**
   * @param isBarred whether the message must not pass an exchange
   * @returns a promise only if the search is long @throws AmqpError as `runSearch`
   */
  route(
    from: readonly Exchange[],
    routingKeys: readonly string[],
    properties: Properties,
    isDelayed: boolean,
    pace: Pace,
    isBarred?: (exchange: Exchange) => boolean,
  ): Route | Promise<Route> {
    const isPlain = from.length === 1 && routingKeys.length === 1 && !isDelayed;
    const known = isPlain ? this.#routes.get(from[0]!)?.get(routingKeys[0]!) : undefined;
    if (known !== undefined && !(isBarred && known.through.some(isBarred))) return known;
    return runSearch(this.#search(from, routingKeys, properties, isDelayed, isPlain, isBarred), pace);
  }

  #remember(exchange: Exchange, key: string, route: Route): void {
    if (this.#routeSize >= ROUTE_CACHE_SIZE) this.#forgetRoutes();
    this.#routeSize += route.through.length + route.queues.length;
    this.#routes.set(exchange, (this.#routes.get(exchange) ?? new Map<string, Route>()).set(key, route));
  }

  /** The name of the alternate exchange. The exchange's argument takes precedence over a policy. */
  #alternateOf({ vhost, name, arguments: args }: Exchange): string | undefined {
    const key = 'alternate-exchange';
    return (
      args.get(key)?.text ?? (this.#access.policyFor(vhost, name, 'exchange')?.definition[key] as string | undefined)
    );
  }

  #forgetRoutes(): void {
    this.#routes = new Map();
    this.#routeSize = 0;
  }

  /** Finds a message's queues. Each exchange is visited once, so cycles end, and each queue is returned once. */
  *#search(
    from: readonly Exchange[],
    routingKeys: readonly string[],
    properties: Properties,
    isDelayed: boolean,
    isPlain: boolean,
    isBarred: ((exchange: Exchange) => boolean) | undefined,
  ): Search<Route> {
    const routes = this.#routes;
    const keys = isPlain ? routingKeys : [...new Set(routingKeys)];
    const exchanges = new Set(from);
    const queues = new Set<Queue>();
    const delayedBy: Exchange[] = [];
    let usesProperties = false;
    let usesSender = false;
    if (!isPlain) yield routingKeys.length;
    for (const exchange of exchanges) {
      if (isBarred?.(exchange)) {
        usesSender = true;
      } else if (exchange.name === '') {
        for (const key of keys) {
          const queue = this.#topology.queue(qualify(exchange.vhost, textOf(key)));
          // If the default exchange is reached as an alternate exchange, skip streams on pre-existing topics: their ACLs were not checked.
          if (queue !== undefined && (exchange === from[0] || !isAdopted(queue))) queues.add(queue);
          yield 1;
        }
      } else if (isDelayed && exchange.type === DELAYED_TYPE) {
        delayedBy.push(exchange);
      } else {
        const type = matcherTypeOf(exchange);
        const found = new Set<Binding>();
        usesProperties ||= exchange.matcher.usesProperties === true;
        // `CC` and `BCC` keys apply only to exchange types that match on the routing key.
        for (const key of type === 'direct' || type === 'topic' ? keys : [keys[0]!])
          yield* exchange.matcher.match(key, properties, found);
        for (const { destination } of found) {
          if (isExchange(destination)) exchanges.add(destination);
          else queues.add(destination);
        }
        const name = found.size > 0 ? undefined : this.#alternateOf(exchange);
        const alternate = name === undefined ? undefined : this.get(exchange.vhost, name);
        if (alternate !== undefined) exchanges.add(alternate);
      }
    }
    const route = { queues: [...queues], delayedBy, through: [...exchanges] };
    // Cache the route only if the topology has not changed while the search waited.
    if (isPlain && !usesProperties && !usesSender && routes === this.#routes) this.#remember(from[0]!, keys[0]!, route);
    return route;
  }

  #index(definition: ExchangeDefinition): Exchange {
    const exchange = { ...definition, matcher: MATCHERS[matcherTypeOf(definition)]<Binding>(definition.arguments) };
    this.#exchanges.set(qualify(definition.vhost, definition.name), exchange);
    return exchange;
  }

  #onAdded(entry: TopologyEntry): void {
    if (entry.key.startsWith(EXCHANGE_PREFIX)) this.#index(definitionOf(entry));
    if (!entry.key.startsWith(BINDING_PREFIX)) return;
    const { vhost, source, destination, routingKey, arguments: args, position } = entry.value as StoredBinding;
    const binding: Binding = {
      source: this.#countBinding(this.get(vhost, source)!, 1),
      destination:
        destination === null
          ? this.#topology.queueById(entry.queue!)!
          : this.#countBinding(this.get(vhost, destination)!, 1),
      key: keyOf(routingKey),
      arguments: args,
      position,
    };
    this.#lastPosition = Math.max(this.#lastPosition, position ?? 0);
    binding.source.matcher.add(binding);
    this.#bindingBytes += bytesOf(binding);
    this.#bindings.set(entry.key, binding);
    this.#keysBySource.set(
      binding.source,
      (this.#keysBySource.get(binding.source) ?? new Set<string>()).add(entry.key),
    );
    const siblings = this.#byDestination.get(binding.destination) ?? new Set();
    this.#byDestination.set(binding.destination, siblings.add(binding));
  }

  #onRemoved({ key }: TopologyEntry): void {
    if (key.startsWith(EXCHANGE_PREFIX)) this.#exchanges.delete(key.slice(EXCHANGE_PREFIX.length));
    const binding = this.#bindings.get(key);
    if (binding === undefined) return;
    binding.source.matcher.remove(binding);
    this.#byDestination.get(binding.destination)!.delete(binding);
    this.#keysBySource.get(binding.source)!.delete(key);
    this.#bindings.delete(key);
    this.#bindingBytes -= bytesOf(binding);
    for (const end of [binding.source, binding.destination]) if (isExchange(end)) this.#countBinding(end, -1);
  }

  #countBinding(exchange: Exchange, change: 1 | -1): Exchange {
    if (hasEntry(exchange)) return exchange;
    const count = (this.#bindingCounts.get(exchange) ?? 0) + change;
    this.#bindingCounts.set(exchange, count);
    if (count === 0) this.#unbound.add(exchange);
    else this.#unbound.delete(exchange);
    return exchange;
  }
}

function bytesOf(binding: Binding): number {
  return BYTES.binding + matcherBytes(matcherTypeOf(binding.source), binding);
}

export function storedBindingIn({ key, value }: TopologyEntry): StoredBinding | undefined {
  return key.startsWith(BINDING_PREFIX) ? (value as StoredBinding) : undefined;
}

export function matcherTypeOf({ type, arguments: args }: ExchangeDefinition): MatcherType {
  return type === DELAYED_TYPE ? (args.get('x-delayed-type')!.text as MatcherType) : type;
}

function isExchange(destination: Exchange | Queue): destination is Exchange {
  return 'matcher' in destination;
}

function hasEntry({ name }: Exchange): boolean {
  return !PREDECLARED.has(name);
}

function definitionOf(entry: TopologyEntry): ExchangeDefinition {
  const stored = entry.value as StoredExchange;
  return { ...stored, arguments: decodeFields(stored.arguments, (name) => EXCHANGE_ARGUMENTS.includes(name)) };
}

function exchangeKey({ vhost, name }: ExchangeDefinition): string {
  return EXCHANGE_PREFIX + qualify(vhost, name);
}

/** Bindings are the same if their arguments have the same values, in any order. */
function bindingKey({ source, destination, routingKey, arguments: args }: BindingDefinition): string {
  const values = [...args.keys()].sort().map((name) => [name, args.get(name)!.identity]);
  const to = isExchange(destination) ? destination.name : destination.id;
  const identity = JSON.stringify([source.vhost, source.name, to, routingKey, values]);
  return BINDING_PREFIX + createHash('sha256').update(identity).digest('base64url');
}
