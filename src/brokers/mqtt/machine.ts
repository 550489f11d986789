/**
 * The replicated state of MQTT: which connection has each client id, when its session expires, its will, and retained
 * messages. Subscriptions and messages are in the queue engine. Commands and snapshots are stored, so they must stay
 * readable.
 *
 * Connections, sessions and retained messages are numbered by *stamps*, which are increasing sequence numbers. A
 * connection belongs to a *holder*, the machine session of its node, so a node that is lost counts as the loss of its
 * connections, and their wills are published.
 *
 * A node that was frozen or cut off submits its commands late, perhaps after the client has reconnected elsewhere. So these commands
 * carry a stamp, except in old logs, and stale ones are refused:
 *
 *   connect   carries the latest stamp that the node knew while the client was still waiting. It is refused if the client id has had a
 *             later connection.
 *   retain    must come from the session's current connection, or from the one that it took over. The older connection may finish its
 *             packets until the newer one submits `fence`.
 *   bare      records whether the session is without subscriptions. It must come from the session's current connection.
 *   expire    ends an offline session for the operator's limit. It names the last connection, so a client that has returned is spared.
 */
import { MQTT_FEATURES } from '../../conventions/machine-features.js';
import { type Entry, type PartedStateMachine, qualifyName, type SessionInfo } from '../../main.js';
import { Deadlines } from './deadlines.js';
import { type RetainedMessage, RetainedMessages, type RetainedPage, type RetainedQuery } from './retained.js';
import { logTime, type MachineClock, STOPPED_CLOCK } from '../../conventions/log-time.js';

/** After a takeover, the will waits this long for the old connection's node, which may have received a DISCONNECT. */
const EVICTION_MS = 1000;
/** The state machine's timer wake-ups are at least this far apart, so that timers share their entries in the log. */
const WAKE_MS = 250;
/** When delayed wills take more memory than this, wills are published without their delay. */
const MAX_WAITING_WILL_BYTES = 64 * 2 ** 20;
/** When wills take more memory than this, connections with a will are refused. Due wills pile up while disks are full, and none is dropped. */
const MAX_WILL_BYTES = 2 * MAX_WAITING_WILL_BYTES;
/** Memory that a will takes besides its packet. */
const WILL_OVERHEAD_BYTES = 1024;
/** Memory that a session takes besides its names and its will. */
const SESSION_BYTES = 384;
const PART_ITEMS = 64;

export interface Will {
  readonly vhost: string;
  readonly clientId: string;
  readonly packet: Uint8Array;
  readonly delayMs: number;
  /** The principal whose rights the will is published with. From feature level 6. */
  readonly principal?: string;
}

/** The user that claims a client id. From feature level 6. */
export interface Claim {
  /** The user's name; empty for an anonymous client. */
  readonly user: string;
  /** Whether the user may take over the client id from another user. */
  readonly mayTake: boolean;
  /** Whether the user becomes the session's owner. Other users then need `mayTake` to use its client id. */
  readonly mayOwn: boolean;
}

export interface Session {
  /** The name of the session's queue, which contains the virtual host and the client id. */
  readonly client: string;
  /** The sequence number (stamp) of the session's first connection. */
  readonly id: number;
  /** The sequence number (stamp) of the session's latest connection. */
  readonly connection: number;
  /** The state machine session of the client's node; undefined while no client is connected. */
  holder: SessionInfo | undefined;
  expiryMs: number;
  expiresAt: number;
  will: Will | undefined;
  /** The user who has claimed the client id. */
  readonly owner?: string;
  /** True while the session needs no queue, since it has no subscription. Otherwise a missing queue means that its state is lost. */
  isBare?: boolean;
  /** The connection that the latest one has taken over. It may still retain messages until the `fence` command clears this field. */
  predecessor?: number;
  /** Set if the last connection has ended cleanly, so that no late change from it or an earlier connection can still arrive. */
  isReleased?: true;
}

/** The will of a connection that has ended. */
export interface PendingWill extends Will {
  readonly client: string;
  readonly connection: number;
  /** When the will is due; 0 once it is to be published. */
  dueAt: number;
  /** Whether the will waits for its delay, in which case it is dropped if the session is resumed. */
  isDelayed: boolean;
}

export interface Connected {
  readonly connection: number;
  readonly session: number;
  readonly holder: number;
  /** The connection that was taken over. */
  readonly evicted: { readonly node: number; readonly connection: number } | undefined;
  readonly hasPendingWill: boolean;
  /** Set if a session was resumed that has no subscription. */
  readonly isBare?: true;
  /** Set if a session was resumed whose earlier connections may still hold its messages, or change its subscriptions. */
  readonly isContested?: true;
}

/**
 * The connection on whose behalf a message is retained. Connection 0 stands for a client that left before its CONNECT was served.
 * `knownStamp` is then a stamp from before that CONNECT, and the message is refused if the client id has connected since.
 */
export type Writer = readonly [client: string, connection: number, knownStamp?: number];

export type MqttCommand =
  | readonly [
      'connect',
      client: string,
      isClean: boolean,
      expiryMs: number,
      will: Will | undefined,
      claim?: Claim | undefined,
      knownStamp?: number,
    ]
  | readonly [
      'disconnect',
      client: string,
      connection: number,
      expiryMs: number,
      sendsWill: boolean,
      isReleased?: boolean,
    ]
  | readonly ['fence', client: string, connection: number]
  | readonly ['expire', client: string, connection: number]
  | readonly ['bare', client: string, session: number, isBare: boolean, connection?: number]
  | readonly ['published', client: string, connection: number]
  | readonly [
      'retain',
      key: string,
      packet: Uint8Array | undefined,
      ttlMs: number,
      maxBytes: number,
      willOf?: string | undefined,
      writer?: Writer,
    ]
  | readonly ['delete-vhost', vhost: string]
  | readonly ['clear-retained'];

// A new command states its feature in conventions/machine-features.ts: see CONTRIBUTING.md.
MQTT_FEATURES satisfies Record<MqttCommand[0], string>;

/**
 * The result of a command. 'owned' means that the client id belongs to another user, and 'replaced' that the command's connection may no
 * longer write. A number means that a `connect` was refused: it is the stamp of a newer connection of that client id, which the submitting
 * node did not know of.
 */
export type MqttResult = Connected | boolean | 'owned' | 'replaced' | number;

/** The machine's answer to each kind of query. */
export interface Answers {
  /** The connections of a node's session that were taken over and have not ended; undefined if that session itself has ended. */
  evicted(holder: number): number[] | undefined;
  hasPendingWill(client: string): boolean;
  /** The stamp of a session's latest connection. */
  connectionOf(client: string): number | undefined;
  /** The latest sequence number (stamp); 0 if no message is retained. */
  retainedStamp(): number;
  retained(query: RetainedQuery): RetainedPage;
}

export type Question = { [Name in keyof Answers]: readonly [Name, ...Parameters<Answers[Name]>] }[keyof Answers];

type Part =
  | readonly ['head', stamp: number, wakeAt: number, wokeAt: number, evicted: [number, number[]][]]
  | readonly ['sessions', Session[]]
  | readonly ['wills', PendingWill[]]
  | readonly ['retained', RetainedMessage[]];

export class MqttMachine implements PartedStateMachine<MqttCommand, MqttResult, Part> {
  sessions = new Map<string, Session>();
  retained = new RetainedMessages();
  /** Called on the leader when a will is due, or the given client's session has ended. Not replicated. */
  onWork: (client?: string) => void = () => {};
  /** Called on the leader when a session has been offline for too long. Not replicated. */
  onExpiry: (client: string, offlineMs: number) => void = () => {};
  /** Pending wills by client, oldest first. */
  #wills = new Map<string, PendingWill[]>();
  #willBytes = 0;
  /** Connections that were taken over, by the state machine session of their node. */
  #evicted = new Map<number, Set<number>>();
  #stamp = 0;
  #wakeAt = Infinity;
  #wokeAt = 0;
  #clock = STOPPED_CLOCK;
  // The fields below are derived from the replicated state.
  #sessionBytes = 0;
  #sessionExpiries = new Deadlines<Session>();
  #willDelays = new Deadlines<PendingWill>();
  /** The clients whose first will is due, by whether they have reconnected and are waiting for its publication. */
  #due = { connected: new Set<string>(), gone: new Set<string>() };

  apply(command: MqttCommand, entry: Entry): MqttResult {
    // A stamp (sequence number) is at least the entry's time, so that a restored backup never reissues a session id that a queue stores.
    this.#stamp = Math.max(this.#stamp + 1, entry.time);
    switch (command[0]) {
      case 'connect':
        if (command[4] !== undefined && this.#willBytes >= MAX_WILL_BYTES) return false;
        return this.#connect(command, entry);
      case 'disconnect':
        this.#disconnect(command, entry);
        return true;
      case 'fence': {
        const session = this.sessions.get(command[1]);
        if (session?.connection !== command[2]) return 'replaced';
        delete session.predecessor;
        return true;
      }
      case 'expire': {
        const [, client, connection] = command;
        const session = this.sessions.get(client);
        if (session?.connection !== connection || session.holder !== undefined) return 'replaced';
        this.#expire(session, entry);
        return true;
      }
      case 'bare': {
        const session = this.sessions.get(command[1]);
        if (command[4] !== undefined && session?.connection !== command[4]) return 'replaced';
        if (session?.id === command[2]) session.isBare = command[3];
        return true;
      }
      case 'published':
        this.#dropWills(command[1], ({ connection }) => connection === command[2]);
        return true;
      case 'retain':
        if (command[6] !== undefined && !this.#mayRetain(command[6], command[5] !== undefined)) return 'replaced';
        // The will was deleted with its virtual host while the leader was publishing it.
        if (command[5] !== undefined && !this.#wills.has(command[5])) return false;
        return this.#retain(command[1], command[2], command[3], command[4], entry);
      case 'delete-vhost':
        this.#deleteVirtualHost(command[1], entry);
        return true;
      case 'clear-retained':
        this.retained = new RetainedMessages();
        return true;
    }
  }

  onMachineClock(clock: MachineClock): void {
    this.#clock = clock;
  }

  answer([name, argument]: Question): unknown {
    if (name === 'retained') return this.retained.page(argument, this.#clock.converter());
    if (name === 'retainedStamp') return this.retained.all.length === 0 ? 0 : this.#stamp;
    if (name === 'hasPendingWill') return this.#wills.has(argument);
    if (name === 'connectionOf') return this.sessions.get(argument)?.connection;
    const evicted = this.#evicted.get(argument);
    return evicted && [...evicted];
  }

  memoryBytes(): number {
    return this.#sessionBytes + this.#willBytes + this.retained.bytes;
  }

  /** The time that an entry would get now. */
  now(): number {
    return this.#clock.now();
  }

  /** The latest sequence number (stamp) that this replica has applied. */
  get stamp(): number {
    return this.#stamp;
  }

  /** Whether a session has ended. Even on a lagging replica, true means that it has ended for good. */
  hasEnded(client: string, session: number): boolean {
    return session <= this.#stamp && this.sessions.get(client)?.id !== session;
  }

  /** Yields the due wills, at most one per client so that a client's wills keep their order. */
  *dueWills(): Iterable<PendingWill> {
    for (const clients of [this.#due.connected, this.#due.gone])
      for (const client of clients) yield this.#wills.get(client)![0]!;
  }

  sessionEnded({ id }: SessionInfo, entry: Entry): void {
    this.#evicted.delete(id);
    for (const session of this.sessions.values()) if (session.holder?.id === id) this.#leave(session, entry);
  }

  wakeAt(): number | undefined {
    return this.#wakeAt === Infinity ? undefined : Math.max(this.#wakeAt, this.#wokeAt + WAKE_MS);
  }

  wake(entry: Entry): void {
    this.#wokeAt = entry.time;
    for (const session of this.#sessionExpiries.takeDue(entry.time)) this.#expire(session, entry);
    for (const will of this.#willDelays.takeDue(entry.time)) this.#schedule(will, 0, entry);
    this.#wakeAt = Math.min(this.retained.expire(entry.time), this.#sessionExpiries.next, this.#willDelays.next);
  }

  *snapshotParts(): Iterable<Part> {
    const evicted = Array.from(this.#evicted, ([holder, all]): [number, number[]] => [holder, [...all]]);
    yield ['head', this.#stamp, this.#wakeAt, this.#wokeAt, evicted];
    for (const some of slices([...this.sessions.values()])) yield ['sessions', some];
    for (const some of slices([...this.#wills.values()].flat())) yield ['wills', some];
    for (const some of slices(this.retained.all)) yield ['retained', some];
  }

  async restoreParts(parts: AsyncIterable<Part>): Promise<void> {
    // The stamp stays 0 until the restore ends, so that `hasEnded` is false for sessions not yet restored.
    this.#stamp = 0;
    let stamp = 0;
    [this.sessions, this.#wills, this.#willBytes, this.retained] = [new Map(), new Map(), 0, new RetainedMessages()];
    [this.#sessionBytes, this.#sessionExpiries, this.#willDelays] = [0, new Deadlines(), new Deadlines()];
    this.#due = { connected: new Set(), gone: new Set() };
    for await (const part of parts) {
      if (part[0] === 'head') {
        [, stamp, this.#wakeAt, this.#wokeAt] = part;
        this.#evicted = new Map(part[4].map(([holder, all]) => [holder, new Set(all)]));
      } else if (part[0] === 'sessions') {
        for (const each of part[1]) this.#setSession({ ...each, will: each.will && copied(each.will) });
      } else if (part[0] === 'wills') for (const will of part[1]) this.#addWill(copied(will));
      else for (const message of part[1]) this.retained.set(message, Infinity);
    }
    this.#stamp = stamp;
  }

  #connect(command: Extract<MqttCommand, { 0: 'connect' }>, entry: Entry): Connected | 'owned' | number {
    const [, client, isClean, expiryMs, will, claim, knownStamp] = command;
    const hasFences = knownStamp !== undefined;
    const [holder, connection] = [entry.session!, this.#stamp];
    const old = this.sessions.get(client);
    const isForeign = claim?.mayTake === false && (old?.owner ?? claim.user) !== claim.user;
    if (isForeign && !(hasFences && claim.mayOwn && this.#isVacant(old!))) return 'owned';
    if (hasFences && old !== undefined && old.connection > knownStamp) return old.connection;
    const evicted = old?.holder && { node: old.holder.node, connection: old.connection };
    const resumes = old !== undefined && !isClean && !isForeign && old.expiryMs > 0 && old.expiresAt > entry.time;
    if (resumes) this.#dropWills(client, ({ isDelayed }) => isDelayed);
    else if (old !== undefined && old.expiresAt <= entry.time) this.#expire(old, entry);
    else if (old !== undefined) this.#end(old, entry);
    if (old?.holder !== undefined) {
      this.#evicted.get(old.holder.id)!.add(old.connection);
      if (old.will !== undefined && !(resumes && old.will.delayMs > 0))
        this.#schedule(this.#addWill(pending(old, old.will, false)), entry.time + EVICTION_MS, entry);
    }
    const id = resumes ? old.id : connection;
    const bare = resumes && old.isBare === true && ({ isBare: true } as const);
    const session = {
      client,
      id,
      connection,
      holder,
      expiryMs,
      expiresAt: Infinity,
      will: will && copied(will),
      ...bare,
      ...(hasFences && evicted && { predecessor: evicted.connection }),
    };
    this.#setSession(claim?.mayOwn ? { ...session, owner: claim.user } : session);
    this.#sortDue(client);
    if (!this.#evicted.has(holder.id)) this.#evicted.set(holder.id, new Set());
    const contested = hasFences && resumes && !old.isReleased && ({ isContested: true } as const);
    const hasPendingWill = this.#wills.has(client);
    return { connection, session: id, holder: holder.id, evicted, hasPendingWill, ...bare, ...contested };
  }

  /** Whether a session has no connection, subscription or will, so that its owner loses nothing if another user replaces it. */
  #isVacant({ client, holder, isBare }: Session): boolean {
    return holder === undefined && isBare === true && !this.#wills.has(client);
  }

  /**
   * Whether a writer may still set a retained message. A will may do so only while it is its client's oldest unpublished one, since a
   * deposed leader may repeat a will that the next leader has published.
   */
  #mayRetain([client, connection, knownStamp = 0]: Writer, isWill: boolean): boolean {
    if (isWill) return this.#wills.get(client)?.[0]?.connection === connection;
    const session = this.sessions.get(client);
    if (connection === 0) return session === undefined || session.connection <= knownStamp;
    if (session === undefined) return false;
    return session.predecessor === connection || (session.connection === connection && session.holder !== undefined);
  }

  #disconnect(command: Extract<MqttCommand, { 0: 'disconnect' }>, entry: Entry): void {
    const [, client, connection, expiryMs, sendsWill, isReleased] = command;
    const session = this.sessions.get(client);
    if (session?.connection === connection && session.holder !== undefined) {
      session.expiryMs = expiryMs;
      if (isReleased) session.isReleased = true;
      if (!sendsWill) this.#forgetWill(session);
      this.#leave(session, entry);
    } else if (this.#evicted.get(entry.session!.id)?.delete(connection)) {
      const will = this.#wills.get(client)?.find((each) => each.connection === connection);
      if (will !== undefined && sendsWill) this.#schedule(will, 0, entry);
      else this.#dropWills(client, (each) => each === will);
    }
  }

  #retain(key: string, packet: Uint8Array | undefined, ttlMs: number, maxBytes: number, { time }: Entry): boolean {
    if (packet === undefined) {
      this.retained.delete(key);
      return true;
    }
    this.#wakeAt = Math.min(this.#wakeAt, time + ttlMs);
    return this.retained.set(
      { key, packet, stamp: this.#stamp, storedAt: logTime(time), expiresAt: logTime(time + ttlMs) },
      maxBytes,
    );
  }

  #deleteVirtualHost(vhost: string, entry: Entry): void {
    const prefix = qualifyName(vhost, '');
    for (const client of this.#wills.keys()) this.#dropWills(client, (will) => will.vhost === vhost);
    for (const session of this.sessions.values()) if (session.client.startsWith(prefix)) this.#end(session, entry);
    this.retained.deleteVirtualHost(vhost);
  }

  #leave(session: Session, entry: Entry): void {
    const { will, expiryMs } = session;
    if (will !== undefined) {
      const delayMs = this.#willBytes < MAX_WAITING_WILL_BYTES ? will.delayMs : 0;
      this.#schedule(this.#addWill(pending(session, will, true)), entry.time + delayMs, entry);
    }
    session.holder = undefined;
    this.#forgetWill(session);
    this.#expireAt(session, entry.time + expiryMs, entry);
  }

  #expireAt(session: Session, time: number, entry: Entry): void {
    session.expiresAt = time;
    this.#sessionExpiries.set(session, time);
    if (time <= entry.time) this.#end(session, entry);
    else this.#wakeAt = Math.min(this.#wakeAt, time);
  }

  #setSession(session: Session): void {
    this.#uncount(session.client);
    this.sessions.set(session.client, session);
    this.#sessionBytes += sizeOf(session);
    this.#sessionExpiries.set(session, session.expiresAt);
  }

  #uncount(client: string): void {
    const session = this.sessions.get(client);
    if (session === undefined) return;
    this.#sessionBytes -= sizeOf(session);
    this.#sessionExpiries.delete(session);
  }

  #forgetWill(session: Session): void {
    this.#sessionBytes -= sizeOfWill(session.will);
    session.will = undefined;
  }

  #expire(session: Session, entry: Entry): void {
    const offlineMs = offlineMsOf(session, entry.time);
    this.#end(session, entry);
    entry.effect(() => this.onExpiry(session.client, offlineMs));
  }

  #end({ client }: Session, entry: Entry): void {
    this.#uncount(client);
    this.sessions.delete(client);
    for (const will of this.#wills.get(client) ?? []) if (will.isDelayed) this.#schedule(will, 0, entry);
    entry.effect(() => this.onWork(client));
  }

  #schedule(will: PendingWill, time: number, entry: Entry): void {
    if (time > entry.time) {
      will.dueAt = time;
      this.#wakeAt = Math.min(this.#wakeAt, time);
    } else {
      [will.dueAt, will.isDelayed] = [0, false];
      entry.effect(() => this.onWork());
    }
    this.#indexWill(will);
  }

  #indexWill(will: PendingWill): void {
    this.#willDelays.set(will, will.dueAt || Infinity);
    this.#sortDue(will.client);
  }

  #sortDue(client: string): void {
    const { connected, gone } = this.#due;
    connected.delete(client);
    gone.delete(client);
    const first = this.#wills.get(client)?.[0];
    if (first?.dueAt !== 0) return;
    ((this.sessions.get(client)?.connection ?? 0) > first.connection ? connected : gone).add(client);
  }

  #addWill(will: PendingWill): PendingWill {
    this.#wills.set(will.client, [...(this.#wills.get(will.client) ?? []), will]);
    this.#willBytes += sizeOfWill(will);
    this.#indexWill(will);
    return will;
  }

  #dropWills(client: string, isDropped: (will: PendingWill) => boolean): void {
    const wills = this.#wills.get(client) ?? [];
    for (const will of wills.filter(isDropped)) {
      this.#willBytes -= sizeOfWill(will);
      this.#willDelays.delete(will);
    }
    const kept = wills.filter((will) => !isDropped(will));
    if (kept.length > 0) this.#wills.set(client, kept);
    else this.#wills.delete(client);
    this.#sortDue(client);
  }
}

/** How long ago a session's last connection ended, by the log's time; 0 while it has one. */
export function offlineMsOf({ holder, expiresAt, expiryMs }: Session, now: number): number {
  return holder === undefined ? now - (expiresAt - expiryMs) : 0;
}

function sizeOf({ client, owner = '', will }: Session): number {
  return SESSION_BYTES + client.length + owner.length + sizeOfWill(will);
}

function sizeOfWill(will: Will | undefined): number {
  return will === undefined ? 0 : WILL_OVERHEAD_BYTES + will.packet.length;
}

function pending({ client, connection }: Session, will: Will, isDelayed: boolean): PendingWill {
  return { ...will, client, connection, dueAt: 0, isDelayed };
}

/** Copies a will's packet, since a view would keep its whole log batch in memory. */
function copied<T extends { readonly packet: Uint8Array }>(will: T): T {
  return { ...will, packet: new Uint8Array(will.packet) };
}

function* slices<T>(items: readonly T[]): Iterable<T[]> {
  for (let at = 0; at < items.length; at += PART_ITEMS) yield items.slice(at, at + PART_ITEMS);
}
