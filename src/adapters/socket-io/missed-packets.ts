/**
 * Collects the packets that reconnecting clients have missed. What this server had delivered when a collection began is read from the
 * topic, and what it delivers from then on is kept until the socket is connected. Clients that return together share their reads.
 */
import { VarveError } from '../../main.js';
import type { Bus } from '../bus.js';
import { decode, encode } from '../host-values.js';
import { inRounds } from '../rounds.js';
import { History } from './history.js';
import {
  type Audience,
  type Broadcast,
  channelsOfBroadcast,
  channelsOfSocket,
  type Envelope,
  type Packet,
  Type,
} from './messages.js';
import { covers, formatPosition, type Position } from './position.js';
import { noRoomChanges, type RoomChanges, recentRooms, roomsAt } from './room-changes.js';
import type { StoredSession } from './session-store.js';
import type { Ticket, Trace } from './unstored.js';

/** A client that has missed more starts a new session. */
const MAX_MISSED_BYTES = 128 * 1024 * 1024;

export class Collection {
  readonly session: StoredSession;
  readonly channels: readonly string[];
  /** The client needs nothing up to this offset. */
  readonly after: number;
  readonly received: Position;
  bytes = 0;
  readonly #nsp: string;
  readonly #rooms: ReadonlySet<string>;
  readonly #roomChanges: RoomChanges;
  /** A client that has got nothing in this session presents the position of its previous one. */
  readonly #sessionStart: Position;
  readonly #liveAfter: Position;
  readonly #stored: { readonly packet: Packet; readonly offset: number }[] = [];
  readonly #live: Packet[] = [];

  constructor(nsp: string, session: StoredSession, received: Position, liveAfter: Position) {
    this.session = session;
    this.#roomChanges = session.roomChanges ?? noRoomChanges();
    this.channels = channelsOfSocket(nsp, recentRooms(session.rooms, this.#roomChanges));
    this.#nsp = nsp;
    this.#rooms = new Set(session.rooms);
    this.received = received;
    this.#sessionStart = { offset: session.since - 1, own: session.sinceOwn };
    this.#liveAfter = liveAfter;
    this.after = Math.max(received.offset, this.#sessionStart.offset);
  }

  offerStored(message: Envelope & Broadcast, offset: number, bytes: number): void {
    if (covers(this.received, message, offset) || covers(this.#sessionStart, message, offset)) return;
    if (!covers(this.#liveAfter, message, offset)) return;
    if (!this.#isIn(message.nsp, message.data.opts, roomsAt(this.#rooms, this.#roomChanges, message, offset))) return;
    const wasItsServer = message.uid === this.session.server || message.uid === this.received.own?.uid;
    if (message.type === Type.LocalBroadcast && !wasItsServer) return;
    this.bytes += bytes;
    if (this.bytes <= MAX_MISSED_BYTES) this.#stored.push({ packet: message.data.packet, offset });
  }

  offerLive(nsp: string, audience: Audience, packet: Packet, bytes: number): void {
    if (!this.#isIn(nsp, audience, this.#rooms)) return;
    this.bytes += bytes;
    if (this.bytes <= MAX_MISSED_BYTES) this.#live.push(packet);
  }

  /** A client handles these together, once it is connected. So only the last stored one needs to have the position of this server. */
  packets(): Packet[] {
    const stored = this.#stored.map(({ packet, offset }, i) =>
      stamped(packet, formatPosition(i + 1 === this.#stored.length ? this.#liveAfter : { ...this.received, offset })),
    );
    return [...stored, ...this.#live];
  }

  #isIn(nsp: string, { rooms, except }: Audience, joined: ReadonlySet<string>): boolean {
    const isMember = (room: string): boolean => joined.has(room);
    return nsp === this.#nsp && (rooms.length === 0 || rooms.some(isMember)) && !except.some(isMember);
  }
}

export function stamped(packet: Packet, ticket: string): Packet {
  return { ...packet, data: [...packet.data, ticket] };
}

export class MissedPackets {
  readonly history: History;
  readonly #bus: Bus;
  readonly #byChannel = new Map<string, Set<Collection>>();
  /** The collections that wait for the next pass over the topic. */
  readonly #queued: Collection[] = [];
  /** Further offsets from which that pass must index the topic. */
  readonly #wanted: number[] = [];
  readonly #pass = inRounds(() => this.#read(this.#queued.splice(0), this.#wanted.splice(0)));

  constructor(bus: Bus) {
    this.#bus = bus;
    this.history = new History(bus);
  }

  begin(collection: Collection): void {
    for (const channel of collection.channels) addTo(this.#byChannel, channel, collection);
  }

  end(collection: Collection): void {
    for (const channel of collection.channels) {
      const others = this.#byChannel.get(channel);
      if (others?.delete(collection) && others.size === 0) this.#byChannel.delete(channel);
    }
  }

  /** Call this once the topic has returned all that this server sent before `begin`. */
  readStored(collection: Collection): Promise<void> {
    this.#queued.push(collection);
    return this.#pass();
  }

  /** The broadcasts that these tickets of silent servers prove to be lost, unless that is known already. */
  async findLost(tickets: readonly Ticket[]): Promise<Trace[]> {
    const { history } = this;
    // If a ticket's broadcasts were stored, they lie after its offset.
    const isInDoubt = ({ received, traces }: Ticket): boolean =>
      received.offset + 1 >= history.start && traces.some((trace) => history.lost.isNews(trace));
    const doubted = tickets.filter(isInDoubt);
    if (doubted.length === 0) return [];
    for (const { received } of doubted) this.#wanted.push(received.offset + 1);
    await this.#pass();
    const lost = doubted.filter(isInDoubt).flatMap(({ traces }) => traces.filter((each) => history.lost.isNews(each)));
    lost.sort((a, b) => a.seq - b.seq);
    const lastOfChannel = new Map(lost.map((trace) => [trace.uid + trace.tag, trace]));
    return [...lastOfChannel.values()];
  }

  isWhole({ after, bytes, channels, received }: Collection): boolean {
    if (after + 1 < this.history.start || bytes > MAX_MISSED_BYTES) return false;
    return !this.history.lost.affects(this.#bus.topicId, channels, after, received.own);
  }

  addLive(nsp: string, audience: Audience, packet: Packet): void {
    if (this.#byChannel.size === 0) return;
    const collections = new Set(
      channelsOfBroadcast(nsp, audience).flatMap((channel) => [...(this.#byChannel.get(channel) ?? [])]),
    );
    if (collections.size === 0) return;
    // The application may change the arguments after `emit`.
    const bytes = encode(packet);
    const copy = decode<Packet>(bytes);
    for (const collection of collections) collection.offerLive(nsp, audience, copy, bytes.length);
  }

  async #read(queued: readonly Collection[], wanted: readonly number[]): Promise<void> {
    const { history } = this;
    await history.trim();
    const collections = queued.filter((collection) => this.isWhole(collection));
    const starts = [...wanted, ...collections.map(({ after }) => after + 1)];
    await history.extendTo(starts.reduce((min, start) => Math.min(min, start), Infinity));

    const readers = new Map<number, Set<Collection>>();
    for (const collection of collections) {
      for (const channel of collection.channels)
        for (const offset of history.find(channel, collection.after)) addTo(readers, offset, collection);
    }
    const spans = Array.from(readers.keys(), (offset) => history.spanOf(offset));
    spans.sort((a, b) => a.firstOffset - b.firstOffset);
    await this.#bus.reread(spans, ({ offset, value }) => {
      if (!readers.has(offset)) return;
      const message = decode<Envelope & Broadcast>(value!);
      for (const collection of readers.get(offset)!) collection.offerStored(message, offset, value!.length);
      readers.delete(offset);
    });
    if (readers.size > 0)
      throw new VarveError(
        'OFFSET_OUT_OF_RANGE',
        "broadcasts are missing from the adapter's topic: it must not be compacted",
      );
  }
}

function addTo<Key>(sets: Map<Key, Set<Collection>>, key: Key, collection: Collection): void {
  sets.set(key, (sets.get(key) ?? new Set<Collection>()).add(collection));
}
