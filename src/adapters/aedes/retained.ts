/** Aedes' retained messages. As in memory, a subscriber gets them in the order in which their topics came to have one. */
import type { Table } from '../../table/main.js';
import { inRounds } from '../rounds.js';
import type { Packet } from './host.js';
import { within } from './keys.js';
import { compareOrders, type Order } from './session-queues.js';
import { Matcher } from './subscriptions.js';

type Stored = Packet & { readonly order?: Order };

const PAGE = 128;
/** Version 0.4.0 stores no order. Its messages come first, sorted by topic. */
const FIRST: Order = [0, 0];

export class Retained {
  readonly #table: Table<string, unknown>;
  /** For each scan that has not ended, the topics that have got a newer retained message since it began. */
  readonly #superseded = new Set<Set<string>>();
  /** The keys whose writes wait for `nextLookup`. */
  readonly #waiting = new Set<string>();
  readonly #nextLookup = inRounds(() => this.#lookUp());
  #lastStore: Promise<void> = Promise.resolve();
  #added = 0;

  constructor(table: Table<string, unknown>) {
    this.#table = table;
  }

  store(packet: Packet): Promise<void> {
    this.#lastStore = this.#write({ ...packet });
    return this.#lastStore;
  }

  /** Resolves once the earlier calls of `store` have ended. */
  settled(): Promise<void> {
    return this.#lastStore.catch(() => {});
  }

  /** A new subscriber gets this topic's newer message live, and must not get the older one after it. */
  supersede(topic: string): void {
    for (const topics of this.#superseded) topics.add(topic);
  }

  /** @param written resolves once the table has the messages that were published before the call */
  async *matching(filters: readonly string[], written: () => Promise<void>): AsyncGenerator<Packet> {
    const superseded = new Set<string>();
    this.#superseded.add(superseded);
    try {
      await written();
      await this.settled();
      for (const filter of filters) {
        for await (const { order: _, ...packet } of this.#inOrder(filter)) {
          if (!superseded.has(packet.topic!)) yield packet;
        }
      }
    } finally {
      this.#superseded.delete(superseded);
    }
  }

  /** The writes of one round are made before the next round reads, and share `orders`, so each sees the earlier ones. */
  async #write(packet: Packet): Promise<void> {
    const key = `r${packet.topic}`;
    this.#waiting.add(key);
    const { revision, orders } = await this.#nextLookup();
    if (!packet.payload?.length) {
      orders.delete(key);
      return this.#table.del(key);
    }
    const order = orders.get(key) ?? [revision, this.#added++];
    orders.set(key, order);
    return this.#table.put(key, { ...packet, order });
  }

  async #lookUp(): Promise<{ revision: number; orders: Map<string, Order | undefined> }> {
    const keys = [...this.#waiting];
    this.#waiting.clear();
    const [revision, found] = await Promise.all([this.#table.revision(), this.#read(keys)]);
    return { revision, orders: new Map(found.map((stored, i) => [keys[i]!, stored && (stored.order ?? FIRST)])) };
  }

  /** Beyond one page, only the keys are kept for sorting, and the packets are read again as the subscriber takes them. */
  async *#inOrder(filter: string): AsyncGenerator<Stored> {
    const matcher = new Matcher();
    matcher.change('add', { clientId: '', topic: filter, qos: 0 });
    const matches: { readonly key: string; readonly order: Order }[] = [];
    const firstPage = new Map<string, Stored>();
    for await (const stored of this.#scan(filter)) {
      if (matcher.match(stored.topic!).length === 0) continue;
      const key = `r${stored.topic}`;
      matches.push({ key, order: stored.order ?? FIRST });
      if (matches.length <= PAGE) firstPage.set(key, stored);
    }
    matches.sort((a, b) => compareOrders(a.order, b.order));
    for (let start = 0; start < matches.length; start += PAGE) {
      const keys = matches.slice(start, start + PAGE).map(({ key }) => key);
      const page = matches.length <= PAGE ? keys.map((key) => firstPage.get(key)) : await this.#read(keys);
      yield* page.filter((stored) => stored !== undefined);
    }
  }

  #read(keys: string[]): Promise<(Stored | undefined)[]> {
    return this.#table.getMany<string, Stored>(keys, {});
  }

  /** Each page has an iterator of its own, so that a slow subscriber holds none open. */
  async *#scan(filter: string): AsyncGenerator<Stored> {
    const [literal, wildcard] = `r${filter}`.split(/([+#])/) as [string, string?];
    const end = wildcard ? { lt: within(literal).lt } : { lte: literal };
    // The range begins before the last slash, since "a/#" matches "a".
    let start: object = { gte: wildcard ? literal.replace(/\/$/, '') : literal };
    for (;;) {
      const page = await this.#table.values<string, Stored>({ ...start, ...end, limit: PAGE }).all();
      yield* page;
      if (page.length < PAGE) return;
      start = { gt: `r${page.at(-1)!.topic}` };
    }
  }
}
