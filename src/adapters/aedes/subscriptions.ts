/** Aedes' stored subscriptions, and this broker's index of them, which follows the table through a watch. */
// @ts-expect-error qlobber has no types
import QlobberSub from 'qlobber/aedes/qlobber-sub.js';
import type { VarveError } from '../../main.js';
import type { Table, TableOperation, TableUpdate } from '../../table/main.js';
import type { Packet } from './host.js';
import { within } from './keys.js';

export interface Subscription {
  readonly clientId: string;
  readonly topic: string;
  readonly qos: number;
  readonly [option: string]: unknown;
}

const LAST_CHANGE = 's';

/** Finds the subscriptions that match a topic. */
export class Matcher {
  readonly #trie = new QlobberSub({ separator: '/', wildcard_one: '+', wildcard_some: '#', match_empty_levels: true });

  change(how: 'add' | 'remove', subscription: Subscription): void {
    try {
      this.#trie[how](subscription.topic, subscription);
    } catch {
      // Aedes stores all filters of a SUBSCRIBE once it has checked the first. One with too many levels matches nothing.
    }
  }

  match(topic: string): Subscription[] {
    return this.#trie.match(topic);
  }
}

export class Subscriptions {
  readonly all = new Map<string, Subscription>();
  /** Holds the subscriptions above QoS 0. */
  matcher = new Matcher();
  readonly #table: Table<string, unknown>;
  #updates: AsyncGenerator<TableUpdate<string, unknown>, void> | undefined;
  #revision = -1;
  #step: Promise<void> | undefined;
  #writing: { readonly text: string; readonly done: Promise<void> } | undefined;

  constructor(table: Table<string, unknown>) {
    this.#table = table;
  }

  /** Aedes stores all filters of a SUBSCRIBE once for each of them, so a write that repeats the one in flight joins it. */
  async write(changes: TableOperation<string, unknown>[]): Promise<void> {
    if (changes.length === 0) return;
    const text = JSON.stringify(changes);
    if (this.#writing?.text === text) return this.#writing.done;
    this.#writing = { text, done: this.#table.batch([...changes, { type: 'put', key: LAST_CHANGE, value: true }]) };
    await this.#writing.done.finally(() => (this.#writing = undefined));
  }

  /** Resolves once the index has every change that any broker has stored before this call. @returns the table's revision */
  async sync(): Promise<number> {
    const [revision, lastChange] = await Promise.all([this.#table.revision(), this.#table.getEntry(LAST_CHANGE)]);
    // The index is loaded even if it is empty, so that it follows the first subscription without a further call.
    while (this.#revision < (lastChange?.revision ?? 0)) await this.#advance();
    return revision;
  }

  /** The ids of the clients that store this packet. */
  sessionsOf(packet: Packet): string[] {
    const matches = this.#matching(packet).filter((each) => !refusesOwn(each, packet));
    return [...new Set(matches.map(({ clientId }) => clientId))];
  }

  /** Whether a packet matches only such subscriptions of its publisher as refuse their own messages. */
  isEcho(packet: Packet): boolean {
    const own = this.#matching(packet).filter(({ clientId }) => clientId === packet.clientId);
    return own.length > 0 && own.every((each) => refusesOwn(each, packet));
  }

  /** As in Aedes, a leading wildcard does not match `$SYS`. */
  #matching({ topic }: Packet): Subscription[] {
    const isSystem = topic!.startsWith('$SYS/');
    return this.matcher.match(topic!).filter((each) => !isSystem || !/^[+#]/.test(each.topic));
  }

  /** Takes one step, and goes on in the background. After a failure, the next `sync` that needs it loads the index anew. */
  #advance(): Promise<void> {
    this.#step ??= (this.#updates === undefined ? this.#load() : this.#follow()).then(
      () => {
        this.#step = undefined;
        this.#advance().catch(() => {});
      },
      (error: VarveError) => {
        this.#step = this.#updates = undefined;
        if (error.code !== 'OFFSET_OUT_OF_RANGE') throw error;
      },
    );
    return this.#step;
  }

  async #load(): Promise<void> {
    const after = await this.#table.revision();
    const entries = await this.#table.iterator(within(LAST_CHANGE)).all();
    this.all.clear();
    this.matcher = new Matcher();
    for (const [key, value] of entries) this.#set(key, value as Subscription);
    this.#updates = this.#table.watch({ prefix: LAST_CHANGE, after });
    this.#revision = after;
  }

  async #follow(): Promise<void> {
    const { done, value } = await this.#updates!.next();
    if (done) throw new Error('the persistence was destroyed');
    for (const change of value.changes)
      this.#set(change.key, change.type === 'put' ? (change.value as Subscription) : undefined);
    this.#revision = value.revision;
  }

  #set(key: string, subscription: Subscription | undefined): void {
    if (key === LAST_CHANGE) return;
    if (this.all.get(key)?.qos) this.matcher.change('remove', this.all.get(key)!);
    if (subscription?.qos) this.matcher.change('add', subscription);
    if (subscription === undefined) this.all.delete(key);
    else this.all.set(key, subscription);
  }
}

/** MQTT's "no local" option, which all subscriptions of a bridge have. */
function refusesOwn({ nl, clientId }: Subscription, packet: Packet): boolean {
  return Boolean(nl) && clientId === packet.clientId;
}
