/**
 * The packets that this broker has sent to its connected sessions, and their acknowledgements.
 *
 * QoS 2 waits for the table before each step, since a repeat must have the same message id. QoS 1 waits for nothing: its message id is
 * stored when the connection ends, and an acknowledgement in the background. What a kill loses of these only leads to a repeat.
 */
import { setImmediate } from 'node:timers/promises';
import type { Report } from '../error-reports.js';
import { inRounds } from '../rounds.js';
import { type Connection, idOf, type Packet } from './host.js';
import type { Delivery, SessionQueues } from './session-queues.js';

interface Sent {
  /** The ids of unacknowledged packets, by message id. */
  readonly byMessageId: Map<number | undefined, string>;
  /** The same ids, and those of packets that wait for `connected`. */
  readonly ids: Set<string>;
  /** The ids of the packets that were sent from the table as the client connected. */
  readonly backlog: Set<string>;
  readonly connected: Promise<void>;
  /** The wait of the last packet that needed the table, which later ones must not overtake. A failure ends the connection. */
  lastWait?: Promise<void>;
}

/** A stored packet reaches the other brokers within this time, or not at all. */
const FORWARD_MS = 60_000;
const MAX_MESSAGE_ID = 65_535;

export class Deliveries {
  readonly #queues: SessionQueues;
  readonly #published: () => Promise<void>;
  readonly #report: Report;
  readonly #sent = new WeakMap<Connection, Sent>();
  readonly #nextRound = inRounds(() => this.#write().catch(this.#report));
  #lastRound: Promise<void> = Promise.resolve();
  readonly #removals: { readonly clientId: string; readonly id: string }[] = [];
  readonly #disconnected: Connection[] = [];

  /** @param published resolves once the table has the packets that this broker has published so far */
  constructor(queues: SessionQueues, published: () => Promise<void>, report: Report) {
    this.#queues = queues;
    this.#published = published;
    this.#report = report;
  }

  /** Resolves once the earlier acknowledgements are stored, or given up. */
  settled(): Promise<void> {
    return this.#lastRound;
  }

  /** Aedes sends the packet when this resolves. */
  async beforeSend(client: Connection, packet: Packet): Promise<void> {
    const sent = this.#sentTo(client);
    const id = idOf(packet);
    sent.ids.add(id);
    const isLive = 'nl' in packet;
    if (!isLive) {
      if (client.connecting) sent.backlog.add(id);
    } else if (client.connecting || sent.backlog.has(id)) {
      // A live packet must not overtake the backlog, which may also hold it. The emitter need not wait for that.
      packet.writeCallback!();
      packet.writeCallback = () => {};
      await sent.connected;
      if (sent.backlog.has(id)) return new Promise(() => {});
    }
    this.#avoidTakenMessageId(client, packet);
    const { messageId, qos } = packet;
    sent.byMessageId.set(messageId, id);
    // The callback of `client.publish` says that its packet is stored.
    let stored = qos === 2 || (!isLive && !client.connecting) ? this.#published() : undefined;
    if (qos === 2 && !client.clean)
      stored = stored!.then(() => this.#queues.update(client.id, id, ({ order }) => ({ order, messageId })));
    if (stored !== undefined) sent.lastWait = Promise.all([sent.lastWait, stored]).then(() => {});
    await sent.lastWait;
  }

  /** Keeps the stored message ids of a backlog from other packets, also from those that are sent earlier. */
  reserve(client: Connection, backlog: ReadonlyMap<string, Delivery>): void {
    for (const [id, { messageId }] of backlog) {
      if (messageId !== undefined) this.#sentTo(client).byMessageId.set(messageId, id);
    }
  }

  /** Notes a PUBREL of the backlog, which does not say which packet it belongs to. */
  resume(client: Connection, { messageId }: Packet, id: string): void {
    const sent = this.#sentTo(client);
    sent.byMessageId.set(messageId, id);
    sent.backlog.add(id);
  }

  /** Undefined for a packet that was not stored, such as a retained one. */
  find(client: Connection, { messageId }: Packet): string | undefined {
    return this.#sent.get(client)?.byMessageId.get(messageId);
  }

  acknowledge(client: Connection, { messageId }: Packet, id: string): void {
    const sent = this.#sentTo(client);
    sent.byMessageId.delete(messageId);
    sent.ids.delete(id);
    this.#remove(client, id);
  }

  /**
   * Aedes has decided not to send a packet. If `authorizeForward` has refused it, it is removed. It stays if a later one has overtaken it,
   * or if it is being sent for another of the client's subscriptions, which Aedes reveals a turn later.
   * One that Aedes has sent with QoS 0 for an overlapping filter is removed, as by Aedes' own persistence: no acknowledgement will come.
   */
  async skip(client: Connection, packet: Packet): Promise<void> {
    if (client.duplicates[packet.brokerId!] !== packet.brokerCounter) return;
    await setImmediate();
    if (!this.#sentTo(client).ids.has(idOf(packet))) this.#remove(client, idOf(packet));
  }

  disconnect(client: Connection): void {
    if (client.clean || !this.#sent.get(client)?.byMessageId.size) return;
    this.#disconnected.push(client);
    this.#lastRound = this.#nextRound();
  }

  /** Aedes does not check that a message id is free, and one packet's acknowledgement would remove the other. */
  #avoidTakenMessageId(client: Connection, packet: Packet): void {
    const { byMessageId } = this.#sentTo(client);
    if (byMessageId.size >= MAX_MESSAGE_ID) return;
    while (byMessageId.has(packet.messageId) && byMessageId.get(packet.messageId) !== idOf(packet)) {
      packet.messageId = client._nextId;
      client._nextId = (client._nextId % MAX_MESSAGE_ID) + 1;
    }
  }

  #remove(client: Connection, id: string): void {
    this.#removals.push({ clientId: client.id, id });
    this.#lastRound = this.#nextRound();
  }

  async #write(): Promise<void> {
    const removals = this.#removals.splice(0);
    const disconnected = this.#disconnected.splice(0);
    await this.#published();
    // An id that is stored already may be that of the client's next connection.
    const storeIds = (client: Connection): Promise<void>[] =>
      Array.from(this.#sentTo(client).byMessageId, ([messageId, id]) =>
        this.#queues.update(client.id, id, (delivery) => ({ messageId, ...delivery })),
      );
    const removed = removals.map(({ clientId, id }) => this.#queues.remove(clientId, id));
    await Promise.all([...removed, ...disconnected.flatMap(storeIds)]);
  }

  #sentTo(client: Connection): Sent {
    let sent = this.#sent.get(client);
    if (sent === undefined) {
      const backlog = new Set<string>();
      const connected = new Promise<void>((resolve) =>
        client.connecting ? client.once('connected', resolve) : resolve(),
      );
      void connected.then(() => backlog.size > 0 && setTimeout(backlog.clear.bind(backlog), FORWARD_MS).unref());
      sent = { byMessageId: new Map(), ids: new Set(), backlog, connected };
      this.#sent.set(client, sent);
    }
    return sent;
  }
}
