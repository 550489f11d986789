/** Aedes' retained messages. */
import type { Table } from '../../table/main.js';
import type { Packet } from './host.js';
import { within } from './keys.js';
import { Matcher } from './subscriptions.js';

const PAGE = 128;

export class Retained {
  readonly #table: Table<string, unknown>;
  /** For each scan that has not ended, the topics that have got a newer retained message since it began. */
  readonly #superseded = new Set<Set<string>>();

  constructor(table: Table<string, unknown>) {
    this.#table = table;
  }

  store(packet: Packet): Promise<void> {
    const key = `r${packet.topic}`;
    return packet.payload?.length ? this.#table.put(key, packet) : this.#table.del(key);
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
      for (const filter of filters) {
        const matcher = new Matcher();
        matcher.change('add', { clientId: '', topic: filter, qos: 0 });
        for await (const packet of this.#scan(filter)) {
          if (!superseded.has(packet.topic!) && matcher.match(packet.topic!).length > 0) yield packet;
        }
      }
    } finally {
      this.#superseded.delete(superseded);
    }
  }

  /** Each page has an iterator of its own, so that a slow subscriber holds none open. */
  async *#scan(filter: string): AsyncGenerator<Packet> {
    const [literal, wildcard] = `r${filter}`.split(/([+#])/) as [string, string?];
    const end = wildcard ? { lt: within(literal).lt } : { lte: literal };
    // The range begins before the last slash, since "a/#" matches "a".
    let start: object = { gte: wildcard ? literal.replace(/\/$/, '') : literal };
    for (;;) {
      const page = await this.#table.values<string, Packet>({ ...start, ...end, limit: PAGE }).all();
      yield* page;
      if (page.length < PAGE) return;
      start = { gt: `r${page.at(-1)!.topic}` };
    }
  }
}
