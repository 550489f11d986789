/**
 * What RocketMQ's brokers keep about consumer groups, as a state machine that all nodes share: members, committed offsets, queue
 * locks and settings. It also numbers the queues for physical offsets. Clients divide a group's queues among themselves.
 */
import { ROCKETMQ_GROUP_FEATURES } from '../../../conventions/machine-features.js';
import { type Entry, invariant, type SessionInfo, type StateMachine } from '../../../main.js';
import { QUEUE_NUMBERS } from '../protocol/message.js';
import { type MachineClock, STOPPED_CLOCK } from '../../../conventions/log-time.js';

/** How long a queue lock lasts, as in RocketMQ. A client renews its locks every 20 s, and stops using one after 30 s without a renewal. */
export const LOCK_MS = 60_000;
/**
 * A client times its lock by its own clock, so a jump of the cluster's time must not expire the lock. While locks are
 * held, a timer ticks this often. If a tick is late, the time has jumped or the cluster was down, and the locks are
 * extended by as much.
 */
const TICK_MS = 10_000;

/** Estimated memory of a group, a member and a queue. */
const BYTES = { group: 900, member: 400, queue: 350 };

/** A partition, by the name and id of its Varve topic. */
export type QueueRef = readonly [topic: string, topicId: string, partition: number];
export type Committed = readonly [queue: QueueRef, offset: number];

/** What an operator has set for a subscription group. Only consumers whose retries the broker manages, those on gRPC, are affected. */
export interface GroupSettings {
  readonly isOrdered: boolean;
  readonly maxRetries: number;
  /** The wait before the first, second, … retry. The last one repeats. */
  readonly backoffMs?: readonly number[] | undefined;
}

export type GroupCommand =
  /**
   * `join` and `leave` answer with the nodes whose members must rebalance. A `leave` that names a connection does not affect a client
   * that has reconnected.
   */
  | {
      readonly type: 'join';
      readonly group: string;
      readonly client: string;
      readonly connection: number;
      /** Whether the join keeps the client's connections to other nodes. It is a member until the last one ends. */
      readonly keepsOthers?: boolean;
    }
  | { readonly type: 'leave'; readonly group: string; readonly client: string; readonly connection: number | null }
  /** `lock` answers with the indexes of the queues that the client holds. */
  | {
      readonly type: 'lock' | 'unlock';
      readonly group: string;
      readonly client: string;
      readonly queues: readonly QueueRef[];
      /** Starts the timer that extends locks after a jump of the cluster's time. */
      readonly ticks?: boolean;
    }
  /** `reset` and `delete` answer false, and do nothing, while the group has members. */
  | { readonly type: 'commit' | 'reset'; readonly group: string; readonly offsets: readonly Committed[] }
  | { readonly type: 'delete'; readonly group: string }
  | { readonly type: 'configure'; readonly group: string; readonly settings: GroupSettings | null }
  | { readonly type: 'number'; readonly queue: QueueRef }
  | { readonly type: 'forget'; readonly topicIds: readonly string[] };

// A new command states its feature in conventions/machine-features.ts: see CONTRIBUTING.md.
ROCKETMQ_GROUP_FEATURES satisfies Record<GroupCommand['type'], string>;

export type GroupQuestion =
  | { readonly type: 'names' }
  | { readonly type: 'members' | 'offsets' | 'settings'; readonly group: string }
  | { readonly type: 'configured' }
  | { readonly type: 'readers'; readonly topicId: string }
  | { readonly type: 'offset'; readonly group: string; readonly queue: QueueRef; readonly formerIds: readonly string[] }
  // Only a leader of 0.7.0 or earlier reads `now`.
  | { readonly type: 'has-locks'; readonly group: string; readonly now: number }
  | { readonly type: 'queue'; readonly number: number };

/** A member's connection to one node. */
interface Link {
  readonly node: number;
  readonly session: number;
  readonly connection: number;
}

interface Lock {
  readonly queue: QueueRef;
  readonly client: string;
  readonly until: number;
}

interface Group {
  /** The members' connections, by client id. Each member has at least one, and at most one to each node. */
  readonly members: Map<string, readonly Link[]>;
  readonly offsets: Map<string, Committed>;
  readonly locks: Map<string, Lock>;
  settings?: GroupSettings | undefined;
  /** The group's memory when it was last counted. */
  bytes?: number;
}

interface Snapshot {
  readonly groups: [
    name: string,
    links: [string, Link][],
    offsets: Committed[],
    locks: Lock[],
    settings?: GroupSettings,
  ][];
  readonly queues: [number, QueueRef][];
  readonly lastNumber: number;
  readonly tickAt?: number | undefined;
}

type StoredGroup = Snapshot['groups'][number];
/** A part of a snapshot. The first part is the snapshot without its groups. */
type Part = Snapshot | StoredGroup;

export class GroupMachine implements StateMachine<GroupCommand, unknown, Snapshot> {
  #groups = new Map<string, Group>();
  #queues = new Map<number, QueueRef>();
  #numbers = new Map<string, number>();
  #lastNumber = 0;
  #tickAt: number | undefined;
  #clock = STOPPED_CLOCK;
  #groupBytes = 0;

  memoryBytes(): number {
    return this.#groupBytes + this.#queues.size * BYTES.queue;
  }

  apply(command: GroupCommand, entry: Entry): unknown {
    if (command.type === 'number') return this.#number(command.queue);
    if (command.type === 'forget') return this.#forget(new Set(command.topicIds));
    const group = this.#groups.get(command.group) ?? { members: new Map(), offsets: new Map(), locks: new Map() };
    const answer = applyTo(group, command, entry);
    this.#keep(command.group, group);
    if (command.type === 'lock' && command.ticks === true) this.#tickAt ??= entry.time + TICK_MS;
    return answer;
  }

  wakeAt(): number | undefined {
    return this.#tickAt;
  }

  wake({ time }: Entry): void {
    const due = this.#tickAt!;
    this.#tickAt = undefined;
    for (const { locks } of this.#groups.values()) {
      for (const [key, lock] of locks) {
        if (lock.until <= due) continue;
        locks.set(key, { ...lock, until: lock.until + time - due });
        this.#tickAt = time + TICK_MS;
      }
    }
  }

  sessionEnded({ id }: SessionInfo): void {
    for (const [name, group] of this.#groups) {
      for (const client of group.members.keys()) unlink(group, client, ({ session }) => session === id);
      this.#keep(name, group);
    }
  }

  onMachineClock(clock: MachineClock): void {
    this.#clock = clock;
  }

  answer(question: GroupQuestion): unknown {
    if (question.type === 'names') return this.names();
    if (question.type === 'queue') return this.#queues.get(question.number);
    if (question.type === 'configured')
      return [...this.#groups].flatMap(([name, { settings }]) => (settings === undefined ? [] : [[name, settings]]));
    if (question.type === 'readers')
      return this.names().filter((name) => this.offsets(name).some(([queue]) => queue[1] === question.topicId));
    const group = this.#groups.get(question.group);
    switch (question.type) {
      case 'settings':
        return group?.settings;
      case 'members':
        return [...(group?.members.keys() ?? [])];
      case 'offsets':
        return this.offsets(question.group);
      case 'offset': {
        const [topic, topicId, partition] = question.queue;
        const found = [topicId, ...question.formerIds].map((id) => group?.offsets.get(keyOf([topic, id, partition])));
        return found.find((committed) => committed !== undefined)?.[1];
      }
      case 'has-locks':
        return [...(group?.locks.values() ?? [])].some(({ until }) => until > this.#clock.now());
    }
  }

  get size(): number {
    return this.#groups.size;
  }

  has(group: string): boolean {
    return this.#groups.has(group);
  }

  names(): string[] {
    return [...this.#groups.keys()];
  }

  offsets(group: string): Committed[] {
    return [...(this.#groups.get(group)?.offsets.values() ?? [])];
  }

  /** Every queue that the state refers to, some more than once. */
  *queues(): Iterable<QueueRef> {
    yield* this.#queues.values();
    for (const { offsets, locks } of this.#groups.values()) {
      for (const [queue] of offsets.values()) yield queue;
      for (const { queue } of locks.values()) yield queue;
    }
  }

  snapshot(groups: StoredGroup[] = Array.from(this.#groups, toStored)): Snapshot {
    return { groups, queues: [...this.#queues], lastNumber: this.#lastNumber, tickAt: this.#tickAt };
  }

  async restoreParts(parts: AsyncIterable<Part>): Promise<void> {
    for await (const part of parts) {
      if (Array.isArray(part)) this.#load(part);
      else this.restore(part);
    }
  }

  restore({ groups, queues, lastNumber, tickAt }: Snapshot): void {
    this.#groups = new Map();
    this.#groupBytes = 0;
    for (const group of groups) this.#load(group);
    this.#queues = new Map(queues);
    this.#numbers = new Map(queues.map(([number, queue]) => [keyOf(queue), number]));
    this.#lastNumber = lastNumber;
    this.#tickAt = tickAt;
    this.#checkNumbers();
  }

  *snapshotParts(): Iterable<Part> {
    yield this.snapshot([]);
    for (const group of this.#groups) yield toStored(group);
  }

  #load([name, links, offsets, locks, settings]: StoredGroup): void {
    const members = new Map<string, Link[]>();
    for (const [client, link] of links) members.set(client, [...(members.get(client) ?? []), link]);
    this.#keep(name, {
      members,
      settings,
      offsets: new Map(offsets.map((committed) => [keyOf(committed[0]), committed])),
      locks: new Map(locks.map((lock) => [keyOf(lock.queue), lock])),
    });
  }

  #keep(name: string, group: Group): void {
    const { members, offsets, locks, settings } = group;
    const isUsed = members.size + offsets.size + locks.size > 0 || settings !== undefined;
    const bytes = BYTES.group + name.length + members.size * BYTES.member + (offsets.size + locks.size) * BYTES.queue;
    this.#groupBytes += (isUsed ? bytes : 0) - (group.bytes ?? 0);
    group.bytes = bytes;
    if (isUsed) this.#groups.set(name, group);
    else this.#groups.delete(name);
  }

  /** Assigns a queue its number: counting up from 1, and then reusing the numbers of deleted topics. */
  #number(queue: QueueRef): number {
    const known = this.#numbers.get(keyOf(queue));
    if (known !== undefined) return known;
    for (let tries = 0; tries < QUEUE_NUMBERS; tries++) {
      this.#lastNumber = (this.#lastNumber % (QUEUE_NUMBERS - 1)) + 1;
      if (!this.#queues.has(this.#lastNumber)) break;
    }
    this.#queues.set(this.#lastNumber, queue);
    this.#numbers.set(keyOf(queue), this.#lastNumber);
    this.#checkNumbers();
    return this.#lastNumber;
  }

  /** Checks that queue numbers are unique, or a sent-back message would be looked up in the wrong queue. */
  #checkNumbers(): void {
    invariant(this.#queues.size === this.#numbers.size, 'each queue has one number, and each number one queue');
    invariant(
      !this.#queues.has(0) && this.#lastNumber < QUEUE_NUMBERS,
      'queue numbers are positive, and fit their bits',
    );
  }

  #forget(topicIds: ReadonlySet<string>): void {
    for (const [number, queue] of this.#queues) {
      if (!topicIds.has(queue[1])) continue;
      this.#queues.delete(number);
      this.#numbers.delete(keyOf(queue));
    }
    this.#checkNumbers();
    for (const [name, group] of this.#groups) {
      for (const [key, [queue]] of group.offsets) if (topicIds.has(queue[1])) group.offsets.delete(key);
      for (const [key, { queue }] of group.locks) if (topicIds.has(queue[1])) group.locks.delete(key);
      this.#keep(name, group);
    }
  }
}

function toStored([name, { members, offsets, locks, settings }]: [string, Group]): StoredGroup {
  const links = [...members].flatMap(([client, each]) => each.map((link): [string, Link] => [client, link]));
  const state = [name, links, [...offsets.values()], [...locks.values()]] satisfies StoredGroup;
  return settings === undefined ? state : [...state, settings];
}

function applyTo(group: Group, command: Extract<GroupCommand, { group: string }>, entry: Entry): unknown {
  const { members, offsets, locks } = group;
  const nodes = (): number[] => [...new Set([...members.values()].flat().map(({ node }) => node))];
  const { id: session = 0, node = 0 } = entry.session ?? {};
  if ((command.type === 'reset' || command.type === 'delete') && members.size > 0) return false;
  switch (command.type) {
    case 'join': {
      invariant(entry.session !== undefined, 'a member belongs to a session, whose end removes it');
      const { client, connection } = command;
      const old = members.get(client) ?? [];
      const others = command.keepsOthers === true ? old.filter((link) => link.node !== node) : [];
      members.set(client, [...others, { node, session, connection }]);
      const isKnown =
        others.length > 0 || old.some((link) => link.session === session && link.connection === connection);
      return isKnown ? [] : nodes();
    }
    case 'leave': {
      const isMeant = (link: Link): boolean =>
        command.connection === null || (link.session === session && link.connection === command.connection);
      return unlink(group, command.client, isMeant) ? nodes() : [];
    }
    case 'lock':
      return command.queues.flatMap((queue, index) => {
        const held = locks.get(keyOf(queue));
        if (held !== undefined && held.client !== command.client && held.until > entry.time) return [];
        locks.set(keyOf(queue), { queue, client: command.client, until: entry.time + LOCK_MS });
        return [index];
      });
    case 'unlock':
      for (const key of command.queues.map(keyOf)) if (locks.get(key)?.client === command.client) locks.delete(key);
      return true;
    case 'commit':
    case 'reset':
      for (const committed of command.offsets) offsets.set(keyOf(committed[0]), committed);
      return true;
    case 'delete':
      offsets.clear();
      locks.clear();
      group.settings = undefined;
      return true;
    case 'configure':
      group.settings = command.settings ?? undefined;
      return true;
  }
}

/** @returns whether the client was a member, and has lost its last link */
function unlink({ members }: Group, client: string, isLost: (link: Link) => boolean): boolean {
  const kept = members.get(client)?.filter((link) => !isLost(link)) ?? [];
  if (kept.length === 0) return members.delete(client);
  members.set(client, kept);
  return false;
}

function keyOf([, topicId, partition]: QueueRef): string {
  return `${topicId} ${partition}`;
}
