/**
 * The outgoing packets of stored sessions, in the table. keys.ts has the layout.
 *
 * A packet for several sessions is stored once, with the number of queues that hold it. That number changes in the same batch as the
 * queues, on the condition that nobody has changed it meanwhile. So the packet goes with its last holder, whichever brokers are killed.
 */
import assert from 'node:assert';
import type { Table, TableOperation } from '../../table/main.js';
import { inRounds } from '../rounds.js';
import { type Broker, idOf, type Packet, storedForm } from './host.js';
import { keyOf, within } from './keys.js';

/** The table's revision when a packet was published, and a count among those of its broker. */
export type Order = readonly [number, number];
export const compareOrders = (a: Order, b: Order): number => a[0] - b[0] || a[1] - b[1];

export interface Delivery {
  readonly order: Order;
  readonly messageId?: number | undefined;
  readonly isReleased?: boolean;
}

interface Holders {
  readonly count: number;
  readonly revision: number;
  /** For each key that was asked about, whether it exists. */
  readonly holds: readonly boolean[];
}
const NO_HOLDERS: Holders = { count: 0, revision: 0, holds: [] };

type Operation = TableOperation<string, unknown>;

/** So many keys with the longest client ids fit into one batch. */
const BATCH_SESSIONS = 1024;

const put = (key: string, value: unknown): Operation => ({ type: 'put', key, value });
const del = (key: string): Operation => ({ type: 'del', key });

export class SessionQueues {
  /** Whether a packet may be stored once for all of its sessions. */
  canShare: (packet: Packet) => boolean = () => true;
  readonly #table: Table<string, unknown>;
  /** The ids of clients, by the id of the packet that is to leave their queues. */
  readonly #removals = new Map<string, Set<string>>();
  readonly #nextRemoval = inRounds(() => this.#removeAll());
  /** What the first attempt of an `add` has decided. A repeat in the other form would queue the packet twice. */
  readonly #isShared = new WeakMap<Order, boolean>();
  #added = 0;
  /** This broker, if its id is fixed. */
  #counting: Broker | undefined;
  #storedCounter = 0;

  constructor(table: Table<string, unknown>) {
    this.#table = table;
  }

  nextOrder(revision: number): Order {
    return [revision, this.#added++];
  }

  /** May be repeated after a failure, with the same `order`. */
  async add(clientIds: readonly string[], packet: Packet, order: Order): Promise<void> {
    if (clientIds.length > 0) this.#storeCounter();
    const isShared = this.#isShared.get(order) ?? (clientIds.length > 1 && this.canShare(packet));
    this.#isShared.set(order, isShared);
    if (isShared) {
      for (const some of batchesOf(clientIds)) await this.#addHolders(some, packet, { order });
      return;
    }
    const id = idOf(packet);
    const addCopy = (clientId: string): Promise<void> =>
      this.#table.batch([put(keyOf('p', clientId, id), storedForm(packet)), put(keyOf('q', clientId, id), { order })]);
    await Promise.all(clientIds.map(addCopy));
  }

  /** Removals are written in rounds, since those of one shared packet would otherwise all fail each other's condition. */
  remove(clientId: string, id: string): Promise<void> {
    this.#removals.set(id, (this.#removals.get(id) ?? new Set<string>()).add(clientId));
    return this.#nextRemoval();
  }

  /** Changes how far a delivery has come. One that is gone stays gone. */
  async update(clientId: string, id: string, change: (delivery: Delivery) => Delivery): Promise<void> {
    const keys = [keyOf('q', clientId, id), keyOf('o', clientId, id)];
    for (;;) {
      const entries = await Promise.all(keys.map((key) => this.#table.getEntry(key)));
      const found = entries.findIndex(Boolean);
      if (found < 0) return;
      const key = keys[found]!;
      const { value, revision } = entries[found]!;
      if (await this.#table.batchIf([{ key, revision }], [put(key, change(value as Delivery))])) return;
    }
  }

  async has(clientId: string, id: string): Promise<boolean> {
    return (await this.#table.hasMany([keyOf('q', clientId, id), keyOf('o', clientId, id)])).includes(true);
  }

  /** A client's deliveries by packet id, oldest first. */
  async list(clientId: string): Promise<Map<string, Delivery>> {
    const read = async (prefix: string): Promise<[string, Delivery][]> => {
      const entries = await this.#table.iterator<string, Delivery>(within(prefix)).all();
      return entries.map(([key, delivery]) => [key.slice(prefix.length), delivery]);
    };
    const entries = (await Promise.all([read(keyOf('q', clientId)), read(keyOf('o', clientId))])).flat();
    return new Map(entries.sort(([, a], [, b]) => compareOrders(a.order, b.order)));
  }

  /** The packet that is to be sent next for a delivery: the message, or its PUBREL. */
  async read(clientId: string, id: string): Promise<Packet | undefined> {
    const [copy, ofCopy, shared, ofShared] = await this.#table.getMany([
      ...copyKeys(clientId, id),
      `m${id}`,
      keyOf('o', clientId, id),
    ]);
    const packet = (ofCopy ? copy : shared) as Packet | undefined;
    const delivery = (ofCopy ?? ofShared) as Delivery | undefined;
    if (packet === undefined || delivery === undefined) return undefined;
    const { messageId, isReleased } = delivery;
    return isReleased ? { cmd: 'pubrel', messageId } : { ...storedForm(packet), messageId };
  }

  /**
   * A broker with a fixed id would count from 0 after a restart. Its packets would replace those that still wait, or be taken for those
   * that other brokers have just sent. So it continues where it was. It must not jump ahead: version 0.4.0 publishes a dead broker's will
   * under that broker's id with its own counter, and clients that have seen a higher one skip it.
   */
  async continueCounter(broker: Broker): Promise<void> {
    const stored = (await this.#table.get(`b${broker.id}`)) as number | undefined;
    broker.counter = Math.max(await this.#lastCounterOf(broker.id), stored ?? 0, broker.counter);
    this.#counting = broker;
  }

  /** The write shares a request with the packets that follow it. If it fails, the next packet repeats it. */
  #storeCounter(): void {
    const broker = this.#counting;
    if (broker === undefined || broker.counter === this.#storedCounter) return;
    this.#storedCounter = broker.counter;
    this.#table.put(`b${broker.id}`, broker.counter).catch(() => (this.#storedCounter = 0));
  }

  /** The highest counter among a broker's packets that still wait. Version 0.4.0 leaves no other record. */
  async #lastCounterOf(brokerId: string): Promise<number> {
    let last = 0;
    for (const prefix of ['q', `n${brokerId}/`]) {
      for await (const key of this.#table.keys(within(prefix))) {
        const counter = key.slice(key.lastIndexOf('/') + 1);
        if (key.endsWith(`${brokerId}/${counter}`)) last = Math.max(last, Number(counter));
      }
    }
    return last;
  }

  async #removeAll(): Promise<void> {
    const entries = [...this.#removals];
    this.#removals.clear();
    const isShared = await this.#table.hasMany(entries.map(([id]) => `n${id}`));
    const copies: string[] = [];
    const remove = async ([id, clientIds]: (typeof entries)[number], i: number): Promise<void> => {
      if (isShared[i]) for (const some of batchesOf([...clientIds])) await this.#removeHolders(some, id);
      else for (const clientId of clientIds) copies.push(...copyKeys(clientId, id));
    };
    const shared = entries.map(remove);
    await Promise.all([...shared, ...batchesOf(copies).map((keys) => this.#table.batch(keys.map(del)))]);
  }

  async #addHolders(clientIds: readonly string[], packet: Packet, delivery: Delivery): Promise<void> {
    const id = idOf(packet);
    const keys = clientIds.map((clientId) => keyOf('o', clientId, id));
    // The first attempt saves a read, since the packet is new unless this is a repeat or a further batch.
    for (let holders = NO_HOLDERS; ; holders = await this.#holders(id, keys)) {
      const { count, revision, holds } = holders;
      const added = keys.filter((_, i) => !holds[i]).map((key) => put(key, delivery));
      const operations = [...added, put(`n${id}`, count + added.length)];
      if (count === 0) operations.push(put(`m${id}`, storedForm(packet)));
      if (await this.#table.batchIf([{ key: `n${id}`, revision }], operations)) return;
    }
  }

  async #removeHolders(clientIds: readonly string[], id: string): Promise<void> {
    const keys = clientIds.map((clientId) => keyOf('o', clientId, id));
    const copies = clientIds.map((clientId) => keyOf('q', clientId, id));
    for (;;) {
      const [{ count, revision, holds }, hasCopy] = await Promise.all([
        this.#holders(id, keys),
        this.#table.hasMany(copies),
      ]);
      // A client may have a copy under the same id, from `client.publish` or version 0.4.0. `read` prefers it, so only it was sent.
      const leaves = holds.map((isHolder, i) => isHolder && !hasCopy[i]);
      const removed = clientIds.flatMap((clientId, i) => (leaves[i] ? keys[i]! : copyKeys(clientId, id)));
      const left = count - leaves.filter(Boolean).length;
      const rest = left === 0 ? [del(`n${id}`), del(`m${id}`)] : [put(`n${id}`, left)];
      if (!(await this.#table.batchIf([{ key: `n${id}`, revision }], [...removed.map(del), ...rest]))) continue;
      assert(left >= 0, 'a shared packet has more holders than its count says');
      return;
    }
  }

  /** The count is read first. If it still has this revision later, no holder has come or gone since. */
  async #holders(id: string, keys: string[]): Promise<Holders> {
    const [entry, holds] = await Promise.all([this.#table.getEntry(`n${id}`), this.#table.hasMany(keys)]);
    return { count: (entry?.value as number | undefined) ?? 0, revision: entry?.revision ?? 0, holds };
  }
}

function copyKeys(clientId: string, id: string): string[] {
  return [keyOf('p', clientId, id), keyOf('q', clientId, id)];
}

function batchesOf(items: readonly string[]): string[][] {
  return Array.from({ length: Math.ceil(items.length / BATCH_SESSIONS) }, (_, i) =>
    items.slice(i * BATCH_SESSIONS, (i + 1) * BATCH_SESSIONS),
  );
}
