/**
 * The requests of a queue client (client/) to a node (service/). Each is `[name, ...arguments]`, on the channel `CLIENT_CHANNEL`. Clients of
 * the release before keep working, so what they send must stay readable. Messages travel in their stored form: message-format.ts.
 */

import type { WallTime } from '../../conventions/log-time.js';
import type { VarveError } from '../../main.js';
import type { Revision } from './revisions.js';
import type { Declaration, Queue, QueuedMessage, QueueSettings, QueueStats } from './types.js';

export const CLIENT_CHANNEL = 'queue-clients';
/** The limit on a client's message, and on the messages of one request or response, which must fit a frame of 4 MiB. */
export const CLIENT_MESSAGE_BYTES = 3 * 1024 * 1024;
export const CLIENT_BATCH_MESSAGES = 1000;
export const MAX_CLIENT_CONCURRENCY = 65_536;
export const LEASE_MS = { min: 1000, default: 30_000, max: 3_600_000 };

/** A queue's name, with its id if the caller means only that queue. */
export type QueueTarget = readonly [name: string, id?: number];
/** A worker session: its shard, and the client's random name for it. */
export type SessionName = readonly [shard: number, key: string];

export type SentMessage = readonly [
  bytes: Buffer,
  producer: string,
  sequence: number,
  isProducerUnique?: boolean,
  /** The publish of the producer's previous message may have failed, so the numbers that this one skips must not count as stored. */
  mayFollowFailure?: boolean,
];
export type SentListing = readonly [fields: Omit<QueuedMessage, 'message'>, message: Buffer];
export type Refusal = readonly [code: VarveError['code'], message: string];
/** False if the queue was full. */
export type PublishResult = boolean | 'duplicate' | Refusal;

/** A delivery, with as many of its message's pieces as fit the response; none if it is corrupted beyond repair. `read` gives the others. */
export type SentDelivery = readonly [
  number: number,
  consumer: number,
  storedAt: WallTime,
  failures: number,
  interruptions: number,
  ticket: number,
  pieceCount: number,
  pieces: Buffer[],
];

export interface DeliveryPage {
  readonly deliveries: SentDelivery[];
  /** The `after` of the next poll. */
  readonly after: number;
  /** The settings in force for each queue of the deliveries, by its id. */
  readonly revisions: (readonly [queue: number, Revision])[];
  /** The consumers that the shard has removed. The client cancels them. */
  readonly ended: readonly (readonly [consumer: number, reason: 'deleted' | 'denied'])[];
}

/** Any node answers these. */
export interface QueueCalls {
  /** The id of the node that answers, and of the shard's leader as that node knows it, or 0. */
  route(shard?: number): [node: number, leader: number];
  /** Creates the cluster's first shards, for an administrator who is about to create a queue. */
  start(): null;
  declare(name: string, settings: QueueSettings): Declaration;
  find(name: string): Queue;
  /** @param areJobs a client of 0.8.0 leaves it out, and expects no refusal of a job @returns the queue's id, and a result for each message */
  publish(queue: QueueTarget, messages: readonly SentMessage[], areJobs?: true): [id: number, PublishResult[]];
  stats(queue: QueueTarget): QueueStats;
  peek(queue: QueueTarget, count: number, state: 'ready' | 'delayed'): SentListing[];
  findJob(queue: QueueTarget, id: string): SentListing | null;
  removeJob(queue: QueueTarget, id: string): boolean;
  /** Whether dead letters or failed jobs would go to a queue of this name. */
  isTarget(name: string): boolean;
  purge(queue: QueueTarget): number;
  delete(queue: QueueTarget, ifUnused: boolean, ifEmpty: boolean): number;
  /** Moves some messages from the head, at most `limit`. @returns how many */
  redrive(queue: QueueTarget, to: string | null, limit: number): number;
  /** A call of its own, since a node of 0.8.0 would ignore the id, and move other messages. */
  redriveJob(queue: QueueTarget, to: string | null, limit: number, id: string): number;
}

/** Only the shard's leader answers these. All but `open` and `end` fail with SESSION_EXPIRED once the session has ended. */
export interface WorkerCalls {
  /** Needs a right on the queue, since a session takes room on the nodes. @returns the `after` of the first poll */
  open(session: SessionName, leaseMs: number, firstQueue: string): number;
  consume(session: SessionName, consumer: number, queue: number, prefetch: number): void;
  /** Waits for the deliveries after a number, and renews the lease. A client has one poll of a session at a time. */
  poll(session: SessionName, after: number, waitMs: number): DeliveryPage;
  /** @returns null if the session no longer holds the delivery */
  read(session: SessionName, delivery: number, firstPiece: number): Buffer[] | null;
  /** @returns the positions of the deliveries that the session no longer held */
  settle(
    session: SessionName,
    settlements: readonly (readonly [outcome: string | number, deliveries: number[], isExcused?: true])[],
  ): number[];
  reject(session: SessionName, delivery: number, detail: Buffer): boolean;
  extend(session: SessionName, delivery: number, ms: number | null): boolean;
  /** Returns the consumer's deliveries after `lastSeen` to the queue, and gives it no more. */
  drain(session: SessionName, consumer: number, lastSeen: number): void;
  cancel(session: SessionName, consumer: number, lastSeen: number): void;
  end(session: SessionName, lastSeen: number): void;
}

export type ClientCalls = QueueCalls & WorkerCalls;

/** What a node implements: the same calls, answered later. */
export type Served<Calls> = {
  [Name in keyof Calls]: Calls[Name] extends (...given: infer Given) => infer Answer
    ? (...given: Given) => Answer | Promise<Answer>
    : never;
};
