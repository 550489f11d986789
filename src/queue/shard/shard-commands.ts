/**
 * The commands of a shard's log, and the constants that their meaning depends on. They are stored, so they can only be
 * extended: a new command or rule needs a new version (shard-rules.ts). All commands but `worker` are submitted
 * through a session.
 */
import type { Revision } from '../contract/revisions.js';
import type { WorkerStep } from './worker-sessions.js';
import { SHARD_FEATURES } from '../../conventions/machine-features.js';
import type { Queue, QueueAdjustment, QueueSettings, RemoteClient } from '../contract/types.js';
import type { WallTime } from '../../conventions/log-time.js';
import type { StoredStats } from './stored-stats.js';

/** The most shards. A queue's id modulo this value is the index of its shard. */
export const MAX_SHARDS = 256;
/** An encoded message is cut into pieces of this size. All but the last are `chunk` commands. */
export const CHUNK_BYTES = 512 * 1024;
/** A delivery costs its consumer one credit, and one more per this many bytes. */
export const CREDIT_BYTES = 4096;

/** The message fields that the shard's state needs, since `apply` never reads the message itself. */
export type Envelope = readonly [
  chunks: number,
  bodySize: number,
  priority?: number,
  ttlMs?: number | null,
  delayMs?: number,
  group?: number,
  id?: string,
  producer?: string,
  sequence?: number,
  isProducerUnique?: boolean,
];

/**
 * How a delivery is settled. A number is a release after that delay. 'unseen' means that the message never reached the application, so
 * the delivery has not failed. 'interrupted' means that the broker lost its link to a remote client, which may or may not have seen the
 * message: it becomes a redelivery, but the delivery has not failed either.
 */
export type Outcome = 'ack' | 'reject' | 'release' | 'postpone' | 'unseen' | 'interrupted' | number;
/** With `isExcused`, a release after a delay counts as an interruption, and not as a failure. */
export type Settlement = readonly [outcome: Outcome, deliveries: number[], isExcused?: true];

/** Adds a delivery to a list of settlements. Consecutive ones with the same outcome share an item. */
export function addSettlement(
  list: Settlement[],
  outcome: Outcome,
  delivery: number,
  isExcused: true | undefined,
): void {
  const last = list.at(-1);
  if (last?.[0] === outcome && last[2] === isExcused) last[1].push(delivery);
  else list.push(isExcused ? [outcome, [delivery], true] : [outcome, [delivery]]);
}

/** How much memory a session's unsettled deliveries may take on its node: see session-holds.ts. */
export interface HoldQuota {
  readonly bytes: number;
  /** The quota that replaces `bytes` for consumers with a prefetch, which may wait for that many messages before they settle any. */
  readonly prefetchBytes: number;
  /** True if the node has no replica of the shard, and so keeps message bodies in memory too. */
  readonly withBodies: boolean;
}

export interface ConsumerSettings {
  readonly prefetch: number;
  readonly priority: number;
  readonly isExclusive: boolean;
  readonly isSingle?: boolean;
  /** If true, the consumer gets only the messages that its node has matched against a filter: see selection.ts. */
  readonly isFiltered?: boolean;
  /** The consumer gets messages while it has spent fewer credits than this, or holds none. */
  readonly limit: number;
  /** Set if the messages go to another process. The end of the session then interrupts their deliveries, instead of failing them. */
  readonly client?: RemoteClient;
  /** The consumer gets nothing until these sessions have ended, or until `resume`. */
  readonly awaited?: readonly number[];
  /** A node's worker. Every consumer of a client's worker session is a worker too. */
  readonly isWorker?: boolean;
}

/** Why a job queue has not stored a job: it has that job, it has another one with that id, or it is full and has no `overflow`. */
export type JobRefusal = 'duplicate' | 'DUPLICATE_ID' | 'QUEUE_FULL';
export type PublishAnswer = boolean | 'UNKNOWN_QUEUE' | JobRefusal;

/** The answer for a message that went to several queues. */
export function worstOf(answers: readonly PublishAnswer[]): PublishAnswer {
  const worstFirst = ['UNKNOWN_QUEUE', 'QUEUE_FULL', 'DUPLICATE_ID', false, 'duplicate'] as const;
  return worstFirst.find((each) => answers.includes(each)) ?? true;
}

/** The arguments and the answer of each command. Consumer ids are chosen by the session; `notice` is the number of a `Notice`. */
export interface ShardCommands {
  /**
   * @param adjustment applies only if the queue is new
   * @param shards the shard count as the sender knows it, if it has been raised
   * @returns null instead of creating a queue, if a `locate` command has reported a higher shard count
   */
  declare(
    name: string,
    settings: QueueSettings,
    owner: string | undefined,
    adjustment?: QueueAdjustment,
    shards?: number,
  ): Declared | null;
  /**
   * Returns whether this shard has the queue. From then on, a sender that knows fewer than `shards` shards cannot create queues here (see
   * shards.ts).
   */
  locate(name: string, shards: number): boolean;
  /** Replaces the queue's adjustment. Adjustments come from policies. */
  adjust(queue: number, adjustment: QueueAdjustment | undefined): undefined | ShardErrorCode;
  /** Like a `declare` with this revision, but only for the queue with this id. @returns false unless the revision was the higher one */
  revise(queue: number, revision: Revision): boolean | ShardErrorCode;
  /** @param owner the queue counts as in use if another owner has adopted it */
  delete(
    queue: number,
    ifUnused: boolean,
    ifEmpty: boolean,
    owner?: string,
  ): { ready: number; notice: number } | ShardErrorCode;
  /** Ties an exclusive queue to this session and owner, unless a later connection of the client has adopted it. */
  adopt(queue: number, owner: string, connection: number): undefined | ShardErrorCode;
  purge(queue: number): number | ShardErrorCode;
  touch(queue: number): StoredStats | ShardErrorCode;

  /** Carries, as its body, a piece of the session's next `publish`, `stage` or `move`. Index 0 begins a new message. */
  chunk(index: number): void;
  /**
   * @param needsQueues whether to report a deleted queue; the others get the message either way.
   * @param reportsDuplicate whether to report that a queue has dropped the message for its id.
   * @param jobDigest set if an application has published the message: 48 bits of its hash, or 0 if it has no id.
   * @returns false if a queue was full
   */
  publish(
    queues: readonly number[],
    envelope: Envelope,
    needsQueues?: boolean,
    reportsDuplicate?: boolean,
    jobDigest?: number,
  ): PublishAnswer;
  /** Removes the ready or delayed job with this id. @returns false if there is none */
  removeJob(queue: number, id: string): boolean | ShardErrorCode;
  /** @returns the message's ticket; 0 if the log refused a piece */
  deposit(queue: number, envelope: Envelope): number | ShardErrorCode;
  /**
   * Publishes a dead letter from a shard's outbox, exactly once. With `needsQueue`, it is refused if all of the queues
   * have been deleted. With `withinLimits`, a full queue does not take it; with both, one full queue makes all of them
   * refuse it. With `isJob` it comes from a job queue, and marks its targets, so that a full one drops nothing for it.
   */
  move(
    queues: readonly number[],
    envelope: Envelope,
    letter: LetterTag,
    needsQueue?: boolean,
    withinLimits?: boolean,
    isJob?: true,
  ): boolean | 'UNKNOWN_QUEUE' | 'QUEUE_FULL';
  /** Records that a message of this producer was refused before it reached the log, so that its retry is stored. */
  refuse(queues: readonly number[], producer: string, sequence: number): void;
  /** Drops the expired producer sequences of these queues and of the archive. */
  forget(queues: readonly number[]): void;

  /** Returns the position at which the session's delivery feed begins. */
  attach(): FeedPosition;
  quota(quota: HoldQuota): void;
  consume(queue: number, consumer: number, settings: ConsumerSettings): null | ShardErrorCode;
  /** Sets `isWorker` for a consumer that started before version 7. @returns false if it is too early for that */
  work(consumer: number): boolean;
  /** Sets the remote client of a consumer that started before version 5, and of its unsettled deliveries. It needs version 6. */
  identify(consumer: number, client: RemoteClient): void;
  /** Cancels the consumers of the client's earlier connections to this queue, and interrupts their deliveries. */
  takeOver(queue: number, client: RemoteClient): undefined | ShardErrorCode;
  flow(consumer: number, prefetch: number, limit: number): void;
  /**
   * Cancels a consumer, and requeues its deliveries after `lastSeen` without counting them as failed.
   * @param handsOver the next single active consumer does not wait for the remaining deliveries
   * @param isInterrupted the broker has ended its client's connection: as after a crash, a full queue drops nothing for the requeued
   *   messages, and an auto-delete queue waits for the client
   * @returns the notice number if that deleted the queue, or 0
   */
  cancel(consumer: number, lastSeen: number, handsOver?: boolean, isInterrupted?: boolean): number;
  /**
   * Pauses a consumer until `resume`, and requeues its deliveries after `lastSeen` without counting them as failed. Both commands return
   * the number of the shard's last delivery.
   */
  yield(consumer: number, lastSeen: number): number;
  resume(consumer: number): number;
  /** Reports which messages of one priority a filter has checked, and which match. @returns the command's offset */
  select(consumer: number, priority: number, checked: readonly number[], matches: readonly number[]): number;
  /** Takes one message. @param place selects a particular one @returns delivery 0 if more must expire first */
  get(
    queue: number,
    consumer: number,
    place?: Place,
    client?: RemoteClient,
  ): { delivery: number; ready: number } | null | ShardErrorCode;
  /**
   * @returns with `answersEach`, the positions of the deliveries that the session no longer held, counted through all settlements
   */
  settle(settlements: readonly Settlement[], answersEach?: boolean): number[] | undefined;
  /** Rejects a delivery. The body is the dead letter's `deadLetterDetail`. @returns false if the session no longer held it */
  reject(delivery: number): boolean;
  /** Gives a delivery at least this much more time; by default the queue's `ackTimeoutMs`. @returns as `reject` */
  extend(delivery: number, ms?: number): boolean;
  /**
   * A step of a client's worker session. It is the one command that needs no node's session.
   * @returns the answer of the command that it runs; 'ended' if there is no such session
   */
  worker(key: string, step: WorkerStep): unknown;
  /** Settles a message by its ticket. */
  redeem(queue: number, ticket: number, outcome: 'ack' | 'reject'): boolean | ShardErrorCode;

  /** Like `publish`, but stages the message for the session's next `prepare`. With `needsQueues`, a deleted queue aborts that. */
  stage(queues: readonly number[], envelope: Envelope, needsQueues?: boolean): void;
  /** Prepares a transaction: see transactions.ts. @returns false if it is aborted */
  prepare(id: string, shards: readonly number[], staged: number, settlements: readonly Settlement[]): boolean;
  /** @returns whether the transaction is committed */
  decide(id: string, commit: boolean): boolean;
  finish(id: string, commit: boolean): void;

  /** Records that the topology has applied this shard's notices up to this number. */
  noticed(number: number): void;
  /**
   * Fixes which dead letters are appended to partitions together (a round), so that a retry sends the same batches: see dead-letters.ts.
   * @returns the open round; null unless it has exactly the letters from `first` to `proposed.last`
   */
  seal(queue: number, first: number, proposed: Round): Round | null;
  /** Records that a queue's dead letters have been delivered up to this number. */
  moved(queue: number, number: number): void;
  /** Like `moved`, but the dead letters numbered in `waiting` have no target, and wait in their queue. */
  defer(queue: number, number: number, waiting: readonly number[]): void;
  /** Returns these waiting dead letters to the outbox. */
  retry(queue: number, waiting: readonly number[]): undefined | ShardErrorCode;
  /** Carries, as its body, a copy of the message piece at this offset, for the session's next `relocate`. */
  copy(offset: number): void;
  /** Points messages at the session's copies. @param upTo skip the blocks whose messages all lie after this offset */
  relocate(upTo?: number): void;
}

export type CommandName = keyof ShardCommands;
export type CommandOf<Name extends CommandName> = readonly [Name, ...Parameters<ShardCommands[Name]>];
export type AnswerOf<Name extends CommandName> = ReturnType<ShardCommands[Name]>;
export type ShardCommand = { [Name in CommandName]: CommandOf<Name> }[CommandName];

// A new command states its feature in conventions/machine-features.ts: see CONTRIBUTING.md.
SHARD_FEATURES satisfies Record<CommandName, string>;

export type ShardErrorCode = 'UNKNOWN_QUEUE' | 'QUEUE_IN_USE' | 'QUEUE_NOT_EMPTY';

export interface Declared {
  readonly queue: Queue;
  readonly isNew: boolean;
  readonly stats: StoredStats;
  readonly notice: number;
  readonly revision?: Revision;
}

/** Tells the topology of a new queue, or of the id of a deleted one. Numbered from 1 in each shard. */
export type Notice = readonly [number: number, queue: Queue | number];

/**
 * Identifies a dead letter. Its queue's dead letters below `queueFloor` have left the outbox, and so have all below
 * `shardFloor`.
 */
export type LetterTag = readonly [queue: number, number: number, queueFloor: number, shardFloor: number];

/** A batch of a queue's dead letters, up to number `last`, that is appended to partitions under this producer id. */
export interface Round {
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly last: number;
}

/** A message's position in its queue. */
export type Place = readonly [priority: number, seq: number];

export interface ScanPosition {
  readonly queue: number;
  readonly session: number;
  readonly consumer: number;
  /** The log offset of the consumer's last `select` command. */
  readonly offset: number;
}

export interface FeedPosition {
  readonly session: number;
  /** A log offset at which the session existed. A replica that has applied it and lacks the session knows that the session has ended. */
  readonly offset: number;
  /** The number of the last delivery that the feed has covered. */
  readonly after: number;
}

/** A message's location in the log, with the metadata that a reader gets. */
export type MessageRow = readonly [
  pieces: number[],
  storedAt: WallTime,
  failures: number,
  priority: number,
  seq: number,
  interruptions?: number,
];
/** One delivery in a session's feed. `spent` is the credit that the consumer had spent, including this delivery. */
export type DeliveryRow = readonly [number: number, consumer: number, spent: number, message: MessageRow];

export function placeOf([_pieces, _storedAt, _failures, priority, seq]: MessageRow): Place {
  return [priority, seq];
}

/** How often a message was delivered before, whether those deliveries failed or were interrupted. */
export function redeliveriesOf([_pieces, _storedAt, failures, _priority, _seq, interruptions = 0]: MessageRow): number {
  return failures + interruptions;
}

export function shardOf(queue: number): number {
  return queue % MAX_SHARDS;
}

/** FNV-1a over UTF-16 code units, never 0. It places queues on shards and identifies message groups. */
export function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  // The low bits of FNV depend only on the low bits of the input.
  return (hash ^ (hash >>> 16)) >>> 0 || 1;
}
