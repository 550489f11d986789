/**
 * The way of a published packet: to this broker's subscribers at once, then into the table, then to the other brokers. Each stage keeps
 * the order of the publishes. Other brokers come last, since their clients' acknowledgements delete what was stored.
 *
 * Aedes has acknowledged a QoS 1 packet before it gets here. So its write is repeated through an outage.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { VarveError } from '../../main.js';
import { MAX_WAITING_BYTES, MESSAGE_OVERHEAD_BYTES, noRoomFor } from '../bus.js';
import { inRounds } from '../rounds.js';
import { StallWatch } from '../stall-watch.js';
import type { Packet } from './host.js';
import type { Retained } from './retained.js';
import { type Route, STALL_MS } from './route.js';
import type { Order, SessionQueues } from './session-queues.js';
import type { Subscriptions } from './subscriptions.js';

interface Publish {
  readonly packet: Packet;
  /** The one session that is to store the packet, which then is not forwarded. */
  readonly clientId: string | undefined;
  readonly bytes: number;
  readonly resolve: (forwarded: Promise<void> | undefined) => void;
  readonly reject: (error: Error) => void;
  isWritten: boolean;
  order?: Order;
}

const OUTAGE_CODES: ReadonlySet<string> = new Set([
  'TIMEOUT',
  'OUTCOME_UNKNOWN',
  'CONNECTION_LOST',
  'NOT_LEADER',
  'SESSION_EXPIRED',
]);
export const isOutage = (error: unknown): boolean => OUTAGE_CODES.has((error as VarveError).code);
export const RETRY_MS = 250;

export class Publisher {
  readonly #route: Route;
  readonly #subscriptions: Subscriptions;
  readonly #queues: SessionQueues;
  readonly #retained: Retained;
  readonly #outage = new StallWatch(STALL_MS);
  readonly #nextRound = inRounds(() => this.#round());
  /** The packets that have not been forwarded, oldest first. */
  readonly #waiting: Publish[] = [];
  #waitingBytes = 0;
  /** The round that takes the newest packet. */
  #lastRound: Promise<void> = Promise.resolve();

  constructor(route: Route, subscriptions: Subscriptions, queues: SessionQueues, retained: Retained) {
    this.#route = route;
    this.#subscriptions = subscriptions;
    this.#queues = queues;
    this.#retained = retained;
  }

  publish(packet: Packet): Promise<unknown> {
    if (packet.retain) this.#retained.supersede(packet.topic!);
    const canPass = !packet.qos && !packet.retain && this.#waiting.length === 0;
    // Delivery comes second, since a listener may publish too.
    return Promise.all([canPass ? this.#forward(packet) : this.#enqueue({ ...packet }), this.#route.deliver(packet)]);
  }

  /** Stores a packet that Aedes sends to one of its clients directly. A failure is only reported. */
  storeFor(clientId: string, packet: Packet): void {
    this.#enqueue({ ...packet }, clientId)?.catch(() => {});
  }

  /** Resolves once the table has all earlier packets, and rejects if an attempt to write them fails. */
  settled(): Promise<void> {
    return this.#lastRound;
  }

  #enqueue(packet: Packet, clientId?: string): Promise<void> | undefined {
    const bytes = (packet.payload?.length ?? 0) + packet.topic!.length + 4 * MESSAGE_OVERHEAD_BYTES;
    const mustLast = Boolean(packet.qos) && (packet.retain || this.#sessionsOf(packet, clientId).length > 0);
    // Half of the room is reserved, so that a flood of QoS 0 cannot displace acknowledged messages.
    const room = mustLast || this.#waiting.length === 0 ? MAX_WAITING_BYTES : MAX_WAITING_BYTES / 2;
    if (this.#waitingBytes + bytes > room) {
      this.#route.report(noRoomFor(bytes));
      return mustLast ? Promise.reject(noRoomFor(bytes)) : undefined;
    }
    this.#waitingBytes += bytes;
    const done = new Promise<void>((resolve, reject) => {
      this.#waiting.push({ packet, clientId, bytes, resolve, reject, isWritten: !packet.qos && !packet.retain });
    });
    this.#schedule();
    return mustLast ? done : this.#outage.unlessStalled(done);
  }

  #schedule(): void {
    const round = this.#nextRound();
    if (round === this.#lastRound) return;
    this.#lastRound = round;
    round.catch(async (error: Error) => {
      this.#route.report(error);
      await sleep(RETRY_MS);
      this.#schedule();
    });
  }

  async #round(): Promise<void> {
    const count = this.#waiting.length;
    await this.#outage.track(this.#writeAll(this.#waiting.filter(({ isWritten }) => !isWritten)));
    for (const { packet, clientId, bytes, resolve } of this.#waiting.splice(0, count)) {
      this.#waitingBytes -= bytes;
      resolve(clientId === undefined ? this.#forward(packet) : undefined);
    }
  }

  /** @throws at an outage. Any other error fails only its own packet. */
  async #writeAll(publishes: readonly Publish[]): Promise<void> {
    const synced = publishes.some(({ packet }) => packet.qos) ? this.#subscriptions.sync() : Promise.resolve(0);
    let outage: Error | undefined;
    const write = async (publish: Publish): Promise<void> => {
      const { packet, clientId } = publish;
      try {
        const revision = await synced;
        const sessions = this.#sessionsOf(packet, clientId);
        publish.order ??= this.#queues.nextOrder(revision);
        await Promise.all([
          packet.retain && clientId === undefined && this.#retained.store(packet),
          this.#queues.add(sessions, packet, publish.order),
        ]);
      } catch (error) {
        if (isOutage(error)) {
          outage = error as Error;
          return;
        }
        this.#route.report(error as Error);
        publish.reject(error as Error);
      }
      // A retained packet is repeated with the others, so that an older one of its topic cannot replace it.
      publish.isWritten = !packet.retain;
    };
    await Promise.all(publishes.map(write));
    if (outage !== undefined) throw outage;
  }

  #sessionsOf(packet: Packet, clientId: string | undefined): string[] {
    if (clientId !== undefined) return [clientId];
    return packet.qos ? this.#subscriptions.sessionsOf(packet) : [];
  }

  /** A failure is not the publisher's: the packet is stored, and has reached this broker's subscribers. */
  #forward(packet: Packet): Promise<void> | undefined {
    return this.#route.forward(packet)?.catch(this.#route.report);
  }
}
