/**
 * The packets that this broker has sent to its connected sessions, and their acknowledgements.
 *
 * QoS 2 waits for the table before each step, since a repeat must have the same message id. QoS 1 waits for nothing: its message id is
 * stored when the connection ends, and an acknowledgement in the background. What a kill loses of these only leads to a repeat.
 * The session's next connection waits for both: handover.ts.
 */
import { randomInt } from 'node:crypto';
import { setImmediate } from 'node:timers/promises';
import type { Report } from '../error-reports.js';
import { inRounds } from '../rounds.js';
import { FORWARD_MS, type Handover, type Hold } from './handover.js';
import { type Connection, idOf, type Packet } from './host.js';
import { isOutage, RETRY_MS } from './publisher.js';
import type { Delivery, SessionQueues } from './session-queues.js';

interface Removal {
  readonly clientId: string;
  readonly id: string;
}

interface Sent {
  /** The ids of unacknowledged packets, by message id. */
  readonly byMessageId: Map<number | undefined, string>;
  /** The ids of later packets with the same message id, oldest first. Aedes goes on sending when all message ids are taken. */
  readonly sharingMessageId: Map<number | undefined, string[]>;
  /** The message ids of the backlog whose packets this connection has not been sent yet. */
  readonly reserved: Set<number | undefined>;
  /** The ids of unacknowledged packets, and those of packets that wait for `connected`. */
  readonly ids: Set<string>;
  /** The ids of the packets that were sent from the table as the client connected. */
  readonly backlog: Set<string>;
  /** The ids of the packets that the application has passed to `client.publish`, until Aedes sends or skips them. */
  readonly direct: Set<string>;
  readonly connected: Promise<void>;
  /** By broker, the highest counter that this connection was sent, and that the session's earlier ones were sent. */
  readonly counters: Map<string, number>;
  formerCounters?: ReadonlyMap<string, number>;
  hold?: Promise<Hold>;
  /** The wait of the last packet that needed the table, which later ones must not overtake. A failure ends the connection. */
  lastWait?: Promise<void>;
}

const MAX_MESSAGE_ID = 65_535;
/** The counters of at most so many brokers are passed to the next connection. Each start of a broker may bring a new id. */
const MAX_COUNTERS = 64;
/** So many acknowledgements wait for the end of an outage. The packets of further ones will be sent again. */
const MAX_KEPT_REMOVALS = 1_000_000;

export class Deliveries {
  /** Undefined for a broker that is alone. */
  handover: Handover | undefined;
  readonly #queues: SessionQueues;
  readonly #published: () => Promise<void>;
  readonly #report: Report;
  readonly #sent = new WeakMap<Connection, Sent>();
  readonly #nextRound = inRounds(() => this.#round().catch(this.#report));
  #lastRound: Promise<void> = Promise.resolve();
  #removals: Removal[] = [];
  #disconnected: Connection[] = [];

  /** @param published resolves once the table has the packets that this broker has published so far */
  constructor(queues: SessionQueues, published: () => Promise<void>, report: Report) {
    this.#queues = queues;
    this.#published = published;
    this.#report = report;
  }

  /** Resolves once the earlier acknowledgements are stored, or an attempt has failed. */
  settled(): Promise<void> {
    if (this.#removals.length + this.#disconnected.length > 0) this.#lastRound = this.#nextRound();
    return this.#lastRound;
  }

  /** Resolves once the table has what the session's former connection did. */
  async takeOver(client: Connection): Promise<void> {
    if (this.handover === undefined) return;
    const sent = this.#sentTo(client);
    sent.hold ??= this.handover.take(client);
    sent.formerCounters = new Map((await sent.hold).formerCounters);
  }

  noteDirect(client: Connection, packet: Packet): void {
    this.#sentTo(client).direct.add(idOf(packet));
  }

  /** Aedes sends the packet when this resolves. */
  async beforeSend(client: Connection, packet: Packet): Promise<void> {
    const sent = this.#sentTo(client);
    const id = idOf(packet);
    sent.ids.add(id);
    const isDirect = sent.direct.delete(id);
    const isLive = !isDirect && 'nl' in packet;
    const { brokerId, brokerCounter, qos } = packet as Required<Packet>;
    if (!isLive) {
      if (client.connecting) sent.backlog.add(id);
    } else if (client.connecting || sent.backlog.has(id)) {
      // A live packet must not overtake the backlog, which may also hold it.
      releaseEmitter(packet);
      await sent.connected;
      if (sent.backlog.has(id)) return neverSend();
    }
    this.#assignMessageId(client, packet);
    sent.counters.set(brokerId, Math.max(brokerCounter, sent.counters.get(brokerId) ?? 0));

    // A packet may reach this broker after the former connection has acknowledged it. The counter alone does not prove that.
    const mayBeAcknowledged = isLive && brokerCounter <= (sent.formerCounters?.get(brokerId) ?? 0);
    let isAcknowledged = false;
    // The callback of `client.publish` says that its packet is stored.
    if (qos === 2 || mayBeAcknowledged || isDirect || (!isLive && !client.connecting)) {
      const consulted = this.#published().then(async () => {
        isAcknowledged = mayBeAcknowledged && !(await this.#queues.has(client.id, id));
        if (qos === 2 && !client.clean) await this.#storeMessageId(client, packet);
      });
      sent.lastWait = Promise.all([sent.lastWait, consulted]).then(() => {});
    }
    await sent.lastWait;
    if (!isAcknowledged) return;
    if (this.find(client, packet) === id) this.#freeMessageId(sent, packet);
    releaseEmitter(packet);
    return neverSend();
  }

  /** Keeps the stored message ids of a backlog from other packets, also from those that are sent earlier. */
  reserve(client: Connection, backlog: ReadonlyMap<string, Delivery>): void {
    const { byMessageId, reserved } = this.#sentTo(client);
    for (const [id, { messageId }] of backlog) {
      if (messageId === undefined || byMessageId.has(messageId)) continue;
      byMessageId.set(messageId, id);
      reserved.add(messageId);
    }
    // Aedes numbers retained packets without asking the persistence. New ones must avoid the stored ids, and the client may still hold
    // the ids next to these for old ones.
    if (reserved.size > 0) client._nextId = messageIdFarFrom([...byMessageId.keys()] as number[]);
  }

  /** Notes a PUBREL of the backlog, which does not say which packet it belongs to. */
  resume(client: Connection, { messageId }: Packet, id: string): void {
    const sent = this.#sentTo(client);
    sent.byMessageId.set(messageId, id);
    sent.reserved.delete(messageId);
    sent.backlog.add(id);
  }

  /** Undefined for a packet that was not stored, such as a retained one. */
  find(client: Connection, { messageId }: Packet): string | undefined {
    const sent = this.#sent.get(client);
    return sent?.reserved.has(messageId) ? undefined : sent?.byMessageId.get(messageId);
  }

  acknowledge(client: Connection, packet: Packet, id: string): void {
    const sent = this.#sentTo(client);
    this.#freeMessageId(sent, packet);
    sent.ids.delete(id);
    this.#remove(client, id);
  }

  /**
   * Aedes has decided not to send a packet. If `authorizeForward` has refused it, it is removed. It stays if a later one has overtaken it,
   * or if it is being sent for another of the client's subscriptions, which Aedes reveals a turn later.
   * One that Aedes has sent with QoS 0 for an overlapping filter is removed, as by Aedes' own persistence: no acknowledgement will come.
   */
  async skip(client: Connection, packet: Packet): Promise<void> {
    const isDirectEcho = this.#sentTo(client).direct.delete(idOf(packet)) && packet.nl && packet.clientId === client.id;
    if (!isDirectEcho && client.duplicates[packet.brokerId!] !== packet.brokerCounter) return;
    await setImmediate();
    if (!this.#sentTo(client).ids.has(idOf(packet))) this.#remove(client, idOf(packet));
  }

  disconnect(client: Connection): void {
    if (client.clean || !this.#sent.has(client)) return;
    this.#disconnected.push(client);
    this.#lastRound = this.#nextRound();
  }

  /** Aedes does not check that a message id is free, and one packet's acknowledgement would remove the other. */
  #assignMessageId(client: Connection, packet: Packet): void {
    const { byMessageId, sharingMessageId, reserved } = this.#sentTo(client);
    const id = idOf(packet);
    while ((byMessageId.get(packet.messageId) ?? id) !== id) {
      if (byMessageId.size >= MAX_MESSAGE_ID) {
        sharingMessageId.set(packet.messageId, [...(sharingMessageId.get(packet.messageId) ?? []), id]);
        return;
      }
      packet.messageId = client._nextId;
      client._nextId = (client._nextId % MAX_MESSAGE_ID) + 1;
    }
    byMessageId.set(packet.messageId, id);
    reserved.delete(packet.messageId);
  }

  #freeMessageId({ byMessageId, sharingMessageId }: Sent, { messageId }: Packet): void {
    const later = sharingMessageId.get(messageId);
    if (later === undefined) byMessageId.delete(messageId);
    else byMessageId.set(messageId, later.shift()!);
    if (later?.length === 0) sharingMessageId.delete(messageId);
  }

  /** A connection that has ended will not send the packet, and must not replace what its successor has stored. */
  #storeMessageId(client: Connection, packet: Packet): Promise<void> {
    return this.#queues.update(client.id, idOf(packet), (delivery) =>
      client.closed ? delivery : { order: delivery.order, messageId: packet.messageId },
    );
  }

  #remove(client: Connection, id: string): void {
    this.#removals.push({ clientId: client.id, id });
    this.#lastRound = this.#nextRound();
  }

  async #round(): Promise<void> {
    const removals = this.#removals.splice(0);
    const disconnected = this.#disconnected.splice(0);
    try {
      await this.#write(removals, disconnected);
      await Promise.all(disconnected.map((client) => this.#release(client)));
    } catch (error) {
      if (isOutage(error)) {
        this.#removals = [...removals, ...this.#removals].slice(0, MAX_KEPT_REMOVALS);
        this.#disconnected = [...disconnected, ...this.#disconnected];
        setTimeout(() => this.settled(), RETRY_MS).unref();
      }
      throw error;
    }
  }

  async #write(removals: readonly Removal[], disconnected: readonly Connection[]): Promise<void> {
    await this.#published();
    // An id that is stored already may be that of the client's next connection.
    const storeIds = (client: Connection): Promise<void>[] =>
      Array.from(this.#sentTo(client).byMessageId, ([messageId, id]) =>
        this.#queues.update(client.id, id, (delivery) => ({ messageId, ...delivery })),
      );
    const removed = removals.map(({ clientId, id }) => this.#queues.remove(clientId, id));
    // What the table refuses must not keep the sessions from being released.
    const reportRefusal = (error: Error): void => {
      if (isOutage(error)) throw error;
      this.#report(error);
    };
    const writes = new Set([...removed, ...disconnected.flatMap(storeIds)]);
    await Promise.all(Array.from(writes, (write) => write.catch(reportRefusal)));
  }

  async #release(client: Connection): Promise<void> {
    const sent = this.#sentTo(client);
    // A failure to take the session has ended the connection, and was reported there.
    const hold = await sent.hold?.catch(() => undefined);
    if (hold === undefined) return;
    const counters = new Map(sent.counters);
    for (const [brokerId, counter] of hold.formerCounters)
      counters.set(brokerId, Math.max(counter, counters.get(brokerId) ?? 0));
    await this.handover!.release(client, hold, [...counters].slice(0, MAX_COUNTERS));
  }

  #sentTo(client: Connection): Sent {
    let sent = this.#sent.get(client);
    if (sent === undefined) {
      const backlog = new Set<string>();
      const connected = new Promise<void>((resolve) =>
        client.connecting ? client.once('connected', resolve) : resolve(),
      );
      void connected.then(() => backlog.size > 0 && setTimeout(backlog.clear.bind(backlog), FORWARD_MS).unref());
      sent = {
        byMessageId: new Map(),
        sharingMessageId: new Map(),
        reserved: new Set(),
        counters: new Map(),
        ids: new Set(),
        direct: new Set(),
        backlog,
        connected,
      };
      this.#sent.set(client, sent);
    }
    return sent;
  }
}

/** An id in the middle half of the longest run of free ones. It is random, since several connections may begin with the same backlog. */
function messageIdFarFrom(taken: readonly number[]): number {
  const sorted = taken.toSorted((a, b) => a - b);
  const gaps = sorted.map((after, i) => ({ after, free: (sorted[i + 1] ?? sorted[0]! + MAX_MESSAGE_ID) - after - 1 }));
  const { after, free } = gaps.reduce((longest, gap) => (gap.free > longest.free ? gap : longest));
  const skipped = Math.floor(free / 4) + randomInt(Math.max(1, Math.floor(free / 2)));
  return ((after + skipped) % MAX_MESSAGE_ID) + 1;
}

/** Aedes offers no other way to hold a packet back for good. */
const neverSend = (): Promise<void> => new Promise(() => {});

/** Lets the emitter go on without waiting for this subscriber. */
function releaseEmitter(packet: Packet): void {
  packet.writeCallback!();
  packet.writeCallback = () => {};
}
