/**
 * The watches that wait on a leader. Those of one handle form a group, which has one long poll. A poll adds and cancels watches, and its
 * reply answers those that have changes. An answered watch is forgotten until its reader wants more, so a slow reader costs nothing.
 *
 *   idle    has seen every change of its prefix. It is found through the keys that are written, and otherwise never looked at
 *   behind  must read the history from its cursor. Watches with the same cursor form a cohort, which reads it once
 *
 * Nothing here is replicated. Each reply has a token that the next poll must show. After a lost reply or an election it does not match,
 * and the handle adds all its watches to a new group.
 */
import type { Environment } from '../system/environment.js';
import type { RunningMachine } from '../machine/running-machine.js';
import type { Change } from '../table-state/change-history.js';
import { keyOf } from '../table-state/key-map.js';
import { PrefixMap } from './prefix-map.js';
import type { Cursor, Delivery, Location, PollReply, PollRequest, Refusal } from '../table-state/table-calls.js';
import { WORK } from '../table-state/table-reads.js';
import type { TableState } from '../table-state/table-state.js';

/** A poll without changes is answered after any of these, so that what its handle knows stays within the next leader's history. */
const POLL = { ms: 2000, revisions: 1024, changes: 16_384, shareOfHistory: 1 / 4 };
/** A group is dropped this long after its last poll began. */
const GROUP_IDLE_MS = 15_000;
/** The memory of a group, or of a watch besides its prefix, and the share of the limit that all may take. */
const MEMORY = { bytes: 512, share: 1 / 8 };

export interface WatchHost {
  readonly name: string;
  readonly environment: Environment;
  readonly memory: { readonly limitBytes: number };
}

interface Watch {
  readonly id: number;
  readonly prefix: string;
  readonly group: WatchGroup;
  /** The idle watches of its prefix, or those of its cohort. */
  peers?: Set<Watch>;
}

interface Cohort {
  readonly cursor: Cursor;
  readonly watches: Set<Watch>;
}

interface WatchGroup {
  readonly id: number;
  readonly watches: Map<number, Watch>;
  /** By cursor, in the order in which they are served. */
  readonly cohorts: Map<string, Cohort>;
  /** The watches for which there was no memory. */
  readonly refused: number[];
  token: number;
  polledAt: number;
  /** Whether the poll must be answered even without changes. */
  isDue: boolean;
  wake?: (() => void) | undefined;
}

export class WatchGroups {
  memoryBytes = 0;
  readonly #state: TableState;
  readonly #host: WatchHost;
  readonly #groups = new Map<number, WatchGroup>();
  readonly #idle = new PrefixMap<Set<Watch>>();
  /** The revision at which all polls were last made due, and the changes and the bytes of commands since. */
  #reported = { revision: 0, changes: 0, bytes: 0 };

  constructor(state: TableState, host: WatchHost) {
    this.#state = state;
    this.#host = host;
  }

  /** Waits until some of the group's watches have changes, or the poll is due. @throws as `RunningMachine.query` */
  async poll(running: RunningMachine<TableState>, request: PollRequest): Promise<PollReply<Location>> {
    const [, , token, , , mayWait] = request;
    if (token === 0 && this.#isFull) return this.#overloaded;
    const group = await running.query(() => this.#accept(request));
    if (group === undefined) return 'lost';
    for (; ; await this.#changed(group)) {
      const { deliveries, quietTo } = await running.inspect(() => this.#collect(group));
      if (!this.#has(group)) return 'lost';
      if (mayWait && !group.isDue && deliveries.length === 0 && group.cohorts.size === 0) continue;
      group.isDue = false;
      return [group.token, quietTo, deliveries];
    }
  }

  /** Makes a group's poll return, or its next one if none is waiting. */
  interrupt(id: number): void {
    const group = this.#groups.get(id);
    if (group === undefined) return;
    group.isDue = true;
    group.wake?.();
  }

  /** Takes the changes that have just joined the history. */
  notify(changes: readonly Change[]): void {
    if (this.#groups.size === 0) return;
    const cursor: Cursor = [changes[0]!.revision - 1, 0];
    for (const { key } of changes) {
      for (const watches of this.#idle.matching(key)) for (const watch of watches) this.#setBehind(watch, cursor);
    }
    const { revision } = this.#state;
    this.#reported.changes += changes.length;
    if (revision - this.#reported.revision >= POLL.revisions || this.#reported.changes >= POLL.changes) this.report();
  }

  /** Counts a command. The pieces of a large value push changes out of the history before they make one. */
  noteCommand(bytes: number): void {
    if (this.#groups.size === 0) return;
    const { revision, historyBytes } = this.#state;
    this.#reported.bytes += bytes;
    if (revision > this.#reported.revision && this.#reported.bytes >= POLL.shareOfHistory * historyBytes) this.report();
  }

  dropIdle(): void {
    const idleSince = this.#host.environment.monotonic() - GROUP_IDLE_MS;
    for (const group of this.#groups.values()) if (group.polledAt < idleSince) this.#drop(group);
  }

  clear(): void {
    for (const group of this.#groups.values()) this.#drop(group);
  }

  /** Answers all polls, so that their handles learn the present revision. */
  report(): void {
    this.#reported = { revision: this.#state.revision, changes: 0, bytes: 0 };
    for (const id of this.#groups.keys()) this.interrupt(id);
  }

  get #isFull(): boolean {
    return this.memoryBytes > MEMORY.share * this.#host.memory.limitBytes;
  }

  get #overloaded(): Refusal {
    const advice = 'end some watches, or raise memoryLimitBytes';
    return { code: 'OVERLOADED', message: `table "${this.#host.name}" has no memory for more watches: ${advice}` };
  }

  /** Begins a poll. @returns undefined unless it follows the group's last reply, or is its first */
  #accept([, id, token, added, cancelled]: PollRequest): WatchGroup | undefined {
    const group = this.#groups.get(id) ?? (token === 0 ? this.#create(id) : undefined);
    if (group === undefined) return undefined;
    if (group.token !== token) {
      this.#drop(group);
      return undefined;
    }
    const { environment } = this.#host;
    group.token = 1 + (token || environment.randomBytes(6).readUIntBE(0, 6));
    group.polledAt = environment.monotonic();
    for (const watchId of cancelled) this.#remove(group.watches.get(watchId));
    for (const [watchId, prefix, cursor] of added) this.#add({ id: watchId, prefix: keyOf(prefix), group }, cursor);
    return group;
  }

  #has(group: WatchGroup): boolean {
    return this.#groups.get(group.id) === group;
  }

  /** Resolves when a watch of the group is behind, or its poll is due. */
  async #changed(group: WatchGroup): Promise<void> {
    if (group.isDue || group.cohorts.size > 0) return;
    const { environment } = this.#host;
    const timer = environment.after(POLL.ms, () => this.interrupt(group.id));
    group.wake?.();
    await new Promise<void>((resolve) => {
      group.wake = resolve;
    });
    environment.cancel(timer);
  }

  /**
   * Reads the history for the cohorts that fit into one reply.
   * @returns also the revision up to which the watches that remain have no changes
   */
  #collect(group: WatchGroup): { deliveries: Delivery<Location>[]; quietTo: number } {
    const deliveries: Delivery<Location>[] = [];
    if (group.refused.length > 0) deliveries.push([this.#overloaded, 0, [[group.refused.splice(0), []]]]);
    let quietTo = this.#state.revision;
    let work = 0;
    for (const [name, cohort] of group.cohorts) {
      if (work >= WORK) {
        const [after] = cohort.cursor;
        quietTo = Math.min(quietTo, after);
      } else {
        group.cohorts.delete(name);
        if (cohort.watches.size > 0) work += this.#serve(cohort, deliveries);
      }
    }
    return { deliveries, quietTo };
  }

  #drop(group: WatchGroup): void {
    if (!this.#has(group)) return;
    this.interrupt(group.id);
    for (const watch of group.watches.values()) this.#remove(watch);
    this.#groups.delete(group.id);
    this.memoryBytes -= MEMORY.bytes;
  }

  /** Answers each watch of a cohort, or makes it idle. @returns the work that this took */
  #serve({ cursor, watches }: Cohort, deliveries: Delivery<Location>[]): number {
    const { history, revision } = this.#state;
    const [after, steps] = cursor;
    if (after < history.floor || after > revision) {
      deliveries.push([this.#outOfRange(after), 0, [[this.#answer([...watches]), []]]]);
      return 0;
    }
    const byPrefix = new PrefixMap<{ watches: Watch[]; items: number[] }>();
    const prefixes = [];
    for (const watch of watches) {
      const prefix = byPrefix.ensure(watch.prefix, () => ({ watches: [], items: [] }));
      if (prefix.watches.length === 0) prefixes.push(prefix);
      prefix.watches.push(watch);
    }
    const { items, next, work } = history.read(cursor, (key, item) => {
      const matches = byPrefix.matching(key);
      for (const match of matches) match.items.push(item);
      return matches.length > 0;
    });
    const receivers: Delivery[2] = [];
    for (const prefix of prefixes) {
      // A watch within a bulk revision must learn that it is complete, even if the rest has nothing for it.
      if (prefix.items.length > 0 || next !== undefined || steps > 0)
        receivers.push([this.#answer(prefix.watches), prefix.items]);
      else for (const watch of prefix.watches) this.#setIdle(watch);
    }
    const [reached, reachedSteps] = next ?? [revision, 0];
    if (receivers.length > 0) deliveries.push([[reached, next !== undefined, items], reachedSteps, receivers]);
    return work;
  }

  #outOfRange(after: number): Refusal {
    const { history, revision } = this.#state;
    const kept = `a watch can begin after revisions ${history.floor} to ${revision}, not after ${after}`;
    const advice = 'take revision(), read the keys again, and watch after that revision';
    return { code: 'OFFSET_OUT_OF_RANGE', message: `table "${this.#host.name}": ${kept}: ${advice}` };
  }

  #create(id: number): WatchGroup {
    const group = { id, watches: new Map(), cohorts: new Map(), refused: [], token: 0, polledAt: 0, isDue: false };
    this.#groups.set(id, group);
    this.memoryBytes += MEMORY.bytes;
    return group;
  }

  #add(watch: Watch, cursor: Cursor): void {
    const { group, id, prefix } = watch;
    this.#remove(group.watches.get(id));
    if (this.#isFull) {
      group.refused.push(id);
      return;
    }
    group.watches.set(id, watch);
    this.memoryBytes += MEMORY.bytes + prefix.length;
    const [seen, steps] = cursor;
    if (seen === this.#state.revision && steps === 0) this.#setIdle(watch);
    else this.#setBehind(watch, cursor);
  }

  /** Forgets the watches. @returns their ids */
  #answer(watches: readonly Watch[]): number[] {
    for (const watch of watches) this.#remove(watch);
    return watches.map(({ id }) => id);
  }

  #remove(watch: Watch | undefined): void {
    if (watch === undefined) return;
    this.#leavePeers(watch);
    watch.group.watches.delete(watch.id);
    this.memoryBytes -= MEMORY.bytes + watch.prefix.length;
  }

  #setIdle(watch: Watch): void {
    this.#leavePeers(watch);
    watch.peers = this.#idle.ensure(watch.prefix, () => new Set()).add(watch);
  }

  #setBehind(watch: Watch, cursor: Cursor): void {
    const { cohorts, wake } = watch.group;
    const name = cursor.join();
    this.#leavePeers(watch);
    if (!cohorts.has(name)) cohorts.set(name, { cursor, watches: new Set() });
    watch.peers = cohorts.get(name)!.watches.add(watch);
    wake?.();
  }

  #leavePeers(watch: Watch): void {
    watch.peers?.delete(watch);
    if (watch.peers?.size === 0) this.#idle.delete(watch.prefix, watch.peers);
  }
}
