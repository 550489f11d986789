/**
 * Moves dead letters from a shard's outbox into queues and partitions, exactly once. Queues detect a duplicate by its
 * number (shard/letter-outbox.ts).
 *
 * Partitions detect it as for any idempotent producer. Before the first append, the shard *seals* a *round*: a run of
 * dead letters, with a producer id and epoch. Each partition gets one batch per round, with sequence 0. A repeated
 * round sends the same batches, which are duplicates, or are fenced if a later round has arrived. A producer id
 * therefore begins a round only after its last one is complete.
 *
 * Each queue's dead letters move independently, so an unavailable target holds up only the queues that send to it. No
 * single letter holds up its queue: one without a target or room, or corrupted beyond repair, waits apart
 * (waiting-letters.ts), and one that cannot be processed is set aside.
 */
import { inspect } from 'node:util';
import { corruptedLetter, corruptedOrphan } from '../contract/corrupted-messages.js';
import {
  BatchBuilder,
  type Node,
  Pacer,
  type Partition,
  type RecordInput,
  type RunningMachine,
  VarveError,
} from '../../main.js';
import { invalid } from '../../errors/arguments.js';
import { checkMessage } from '../contract/arguments.js';
import { failedQueueOf, sourceOf, suffixed } from '../contract/job-queues.js';
import { decodeMessage, MAX_BODY_BYTES, MAX_DEAD_LETTER_HEAD_BYTES } from '../contract/message-format.js';
import { declarersOf, onBehalfOf, rightsToForward } from './declarers.js';
import type { DiskAlarm } from '../sessions/disk-alarm.js';
import { HAS_TIMED_OUT, hasDetail, type MessageRef, piecesOf } from '../shard/message-ref.js';
import { reasonOf, type Source } from '../shard/letter-outbox.js';
import type { LetterTag, Round } from '../shard/shard-commands.js';
import type { ShardMachine } from '../shard/shard-machine.js';
import { encode } from '../sessions/shard-session.js';
import type { Shard, Shards } from '../sessions/shards.js';
import { type LimitedQueues, TargetRoom } from './target-room.js';
import type { QueueEngine } from '../contract/engine-types.js';
import type {
  DeadLetter,
  DeadLetterRoute,
  DeadLetterRouter,
  Queue,
  QueueSettings,
  QueueStats,
  TopicQueues,
} from '../contract/types.js';
import { isRecoverable, type Lifetime, Signal } from '../contract/waiting.js';

/** Limits on the dead letters moved at once, over all queues. */
const MOVE = { messages: 1024, bytes: 4 * 1024 * 1024 };
/** One move of dead letters ends once it has stored this many copies in target queues. */
const MOVE_COPIES = 20_000;
/** The cost of decoding, routing and encoding one dead letter, in the steps of a `Pacer`. */
const LETTER_STEPS = 80;
/** Each queue may move at least this many dead letters at a time. */
const MIN_SHARE = 16;
/** A dead-letter move that takes longer than this continues in parallel with the next ones. */
const SLOW_MS = 100;
/** The retry delay after a failure that was not caused by an election. */
const RETRY_MS = 1000;
/** The same after a corrupted dead letter of a deleted queue. Each attempt reports it, and writes to the log. */
const CORRUPTED_RETRY_MS = 60_000;
/** How long to wait for a missing router: a starting node registers its routers just after the engine has opened. */
const ROUTER_MS = 500;
/** How long a failing router is retried; longer for an unknown topic, which this node may not have learned of yet. */
const GRACE_MS = { usual: 1500, unknownTopic: 30_000 };
/** For this long after a dead letter was moved to `<queue>/refused`, further ones from its queue get no second attempt. */
const NO_GRACE_MS = 60_000;
const REPORT_MS = 10_000;
const MAX_EPOCH = 32_000;
const TIMED_OUT = "the job has timed out: call extend() in time, or raise the queue's ackTimeoutMs";
/** Errors for which a retry of the append would not help. */
const REFUSED: ReadonlySet<string> = new Set([
  'BATCH_TOO_LARGE',
  'FRAME_TOO_LARGE',
  'INVALID_BATCH',
  'INVALID_ARGUMENT',
]);

export interface MoverOptions {
  readonly node: Node;
  readonly engine: Pick<QueueEngine, 'topology' | 'declare'> &
    LimitedQueues & { readonly topicQueues: TopicQueues | undefined };
  readonly shards: Shards;
  readonly alarm: DiskAlarm;
  readonly lifetime: Lifetime;
  readonly routers: ReadonlyMap<string, DeadLetterRouter>;
  onError(error: Error): void;
}

/** The next dead letters to move from one queue: those of its open round (a batch bound for partitions), if it has one. */
export interface PendingMove {
  readonly queue: Queue;
  readonly letters: readonly StoredLetter[];
  readonly round: Round | undefined;
  readonly shardFloor: number;
}

interface StoredLetter {
  readonly number: number;
  readonly reason: DeadLetter['reason'];
  /** Whether the first piece is the text that the message was rejected with. */
  readonly hasDetail: boolean;
  readonly hasTimedOut: boolean;
  readonly pieces: number[];
}

type Producer = Omit<Round, 'last'>;

interface Routed {
  readonly tag: LetterTag;
  readonly letter: DeadLetter;
}

/** A dead letter that is corrupted beyond repair. */
interface Corrupted {
  readonly number: number;
  readonly error: VarveError;
}

interface Batch {
  readonly builder: BatchBuilder;
  readonly letters: Routed[];
}

/** Monotonic times at which a queue's dead letters began to fail, were last set aside, and were last reported. */
interface FailureHistory {
  failingSince?: number | undefined;
  setAsideAt?: number;
  reportedAt?: number;
}

type Running = RunningMachine<ShardMachine>;
type QueueRoute = Exclude<DeadLetterRoute, { partition: Partition }>;

export class LetterMover {
  readonly #shard: Shard;
  readonly #options: MoverOptions;
  readonly #pacer: Pacer;
  /** The ids of the queues whose dead letters are being moved, or are waiting for a retry. */
  readonly #busy = new Set<number>();
  /**
   * Idle producer ids for appending dead letters. They belong to this process, so that a shard restored from a backup
   * never reuses an epoch.
   */
  readonly #producers: Producer[] = [];
  /** Consecutive failures, by queue id. */
  readonly #failures = new Map<number, number>();
  readonly #histories = new WeakMap<Queue, FailureHistory>();

  constructor(shard: Shard, options: MoverOptions) {
    this.#shard = shard;
    this.#options = options;
    this.#pacer = new Pacer(options.node.environment);
  }

  next({ state: { outbox } }: ShardMachine): PendingMove[] {
    if (outbox.sources.size === 0) this.#failures.clear();
    // On a nearly full disk, leave the remaining space for copying old messages forward, which frees space.
    if (this.#options.alarm.reaches('tight')) return [];
    const pending: PendingMove[] = [];
    const share = Math.max(MIN_SHARE, MOVE.messages / Math.max(1, outbox.sources.size - this.#busy.size));
    const room = { ...MOVE };
    let shardFloor: number | undefined;
    for (const source of outbox.sources.values()) {
      if (room.messages <= 0 || room.bytes <= 0) break;
      if (this.#busy.has(source.queue.id)) continue;
      shardFloor ??= outbox.floor;
      pending.push({
        queue: source.queue,
        letters: firstLetters(source, share, room),
        round: source.round,
        shardFloor,
      });
    }
    return pending;
  }

  /** Resolves when the moves finish, or after SLOW_MS. */
  async start(pending: readonly PendingMove[], running: Running): Promise<void> {
    const ended = new Signal();
    void Promise.all(pending.map((move) => this.#attempt(move, running))).then(() => ended.fire());
    await this.#options.lifetime.wait(SLOW_MS, ended);
    if (this.#options.alarm.reaches('low')) await this.#options.alarm.whenMeasured();
  }

  newRoom(): TargetRoom {
    return new TargetRoom(this.#options.engine);
  }

  /**
   * Selects the waiting dead letters to return to the outbox: those that have a target now, or whose router fails.
   * @returns their numbers
   */
  async routable(queue: Queue, waiting: readonly MessageRef[], room: TargetRoom, running: Running): Promise<number[]> {
    const letters = waiting.map(storedLetter);
    const bodies = await this.#read(letters, running);
    const numbers: number[] = [];
    for (const [i, stored] of letters.entries()) {
      await this.#pacer.pace(LETTER_STEPS);
      const pieces = bodies[i]!;
      if (pieces instanceof VarveError) continue;
      const letter = decodeLetter(queue, stored, pieces);
      try {
        const route = await (await this.#routerOf(queue))(letter);
        if (this.#hasNoTarget(route) || (waitsForRoom(route) && !(await room.take(route.queues, route.message))))
          continue;
      } catch (error) {
        if (isRecoverable(error)) throw error;
      }
      numbers.push(stored.number);
    }
    return numbers;
  }

  #read(letters: readonly StoredLetter[], running: Running): Promise<(Buffer[] | VarveError)[]> {
    return this.#shard.reader.readApart(
      running,
      letters.map(({ pieces }) => pieces),
    );
  }

  async #attempt(move: PendingMove, running: Running): Promise<void> {
    const { lifetime, onError } = this.#options;
    const { id } = move.queue;
    const release = (): void => {
      this.#busy.delete(id);
      running.machine.hasLetters.fire();
    };
    this.#busy.add(id);
    try {
      await this.#move(move, running);
      this.#failures.delete(id);
      release();
    } catch (error) {
      const failures = this.#failures.get(id) ?? 0;
      this.#failures.set(id, failures + 1);
      if (!isRecoverable(error)) onError(error as Error);
      const retryMs = this.#shard.reader.isBeyondRepair(error) ? CORRUPTED_RETRY_MS : RETRY_MS;
      void (isRecoverable(error) ? lifetime.pause(failures) : lifetime.wait(retryMs)).then(release);
    }
  }

  /** Moves a queue's leading dead letters to their targets; all of the given ones if they belong to a pending partition append. */
  async #move({ queue, letters, round: sealed, shardFloor }: PendingMove, running: Running): Promise<void> {
    const bodies = await this.#read(letters, running);
    const first = letters[0]!.number;
    let last = first;
    const moves: (() => Promise<unknown>)[] = [];
    const batches = new Map<Partition, Batch>();
    const unroutable: Routed[] = [];
    const failed: Routed[] = [];
    const corrupted: Corrupted[] = [];
    const room = this.newRoom();
    let failure: unknown;
    let copies = 0;
    for (const [i, stored] of letters.entries()) {
      if (sealed === undefined && copies >= MOVE_COPIES) break;
      await this.#pacer.pace(LETTER_STEPS);
      const pieces = bodies[i]!;
      if (pieces instanceof VarveError) {
        corrupted.push({ number: stored.number, error: pieces });
        last = stored.number;
        continue;
      }
      const letter = decodeLetter(queue, stored, pieces);
      const routed: Routed = { tag: [queue.id, stored.number, first, shardFloor], letter };
      const router = await this.#routerOf(queue);
      try {
        const route = await router(letter);
        if ('partition' in route) {
          const batch = batches.get(route.partition) ?? { builder: new BatchBuilder(), letters: [] };
          if (typeof route.partition?.append !== 'function') throw invalid('partition', route.partition, 'a Partition');
          if (sealed === undefined && !this.#fits(route.partition, batch, route.record)) break;
          const { timestamp = this.#options.node.environment.now(), key, value, headers } = route.record;
          batch.builder.append(timestamp, key, value, headers);
          batch.letters.push(routed);
          batches.set(route.partition, batch);
        } else if (
          this.#hasNoTarget(route) ||
          (this.#needsCount(route) && !(await room.take(route.queues, route.message)))
        ) {
          unroutable.push(routed);
        } else {
          checkMessage(route.message);
          if (route.queues.length > 1 && this.#options.node.memory.isFull) await this.#checkDrained(route.queues);
          copies += route.queues.length;
          const move = this.#prepareMove(route, routed, MAX_DEAD_LETTER_HEAD_BYTES);
          moves.push(async () => (await move()) || unroutable.push(routed));
        }
      } catch (error) {
        if (this.#deservesRetry(queue, error)) throw error;
        failed.push(routed);
        failure ??= error;
      }
      last = stored.number;
    }
    if (failed.length > 0) moves.push(() => this.#setAside(failed, failure));
    this.#historyOf(queue).failingSince = undefined;
    const producer = batches.size > 0 && sealed === undefined ? await this.#takeProducer() : undefined;
    if (batches.size > 0) {
      const proposed = sealed ?? { ...producer!, last };
      const round = await this.#shard.session.submit<'seal'>(['seal', queue.id, first, proposed]);
      if (round === null) throw new VarveError('NOT_LEADER', 'another node is moving these dead letters');
      for (const [partition, batch] of batches) moves.push(() => this.#append(partition, batch, round));
    }
    await Promise.all(moves.map((move) => move()));
    await this.#finish(queue, last, unroutable, corrupted, running);
    if (producer !== undefined && producer.producerEpoch < MAX_EPOCH) {
      this.#producers.push({ ...producer, producerEpoch: producer.producerEpoch + 1 });
    }
  }

  /**
   * Refuses a move while memory is short, unless the target queues are empty. A dead letter for several queues takes more memory than it
   * frees, and this rule ensures that consuming the targets always unblocks it.
   * @throws VarveError OVERLOADED
   */
  async #checkDrained(queues: readonly Queue[]): Promise<void> {
    for (const [{ handle }, ids] of this.#options.shards.group(queues)) {
      const all = (await handle.ask(['stats', ids])) as (QueueStats | undefined)[];
      if (all.some((stats) => stats?.ready)) throw new VarveError('OVERLOADED', 'dead letters are waiting for memory');
    }
  }

  /** Removes the dead letters up to number `last` from the outbox. */
  async #finish(
    queue: Queue,
    last: number,
    unroutable: readonly Routed[],
    corrupted: readonly Corrupted[],
    running: Running,
  ): Promise<void> {
    const { session } = this.#shard;
    const { lifetime, onError } = this.#options;
    const hasQueue = running.machine.state.queues.has(queue.id);
    if (unroutable.length > 0 && !hasQueue)
      await this.#setAside(unroutable, new Error('they have no target, and their queue is gone'));
    const waiting = [
      ...(hasQueue ? unroutable.map(({ tag: [_queue, number] }) => number) : []),
      ...corrupted.map(({ number }) => number),
    ];
    if (waiting.length === 0) return void (await session.submit<'moved'>(['moved', queue.id, last]));
    await session.submit<'defer'>(['defer', queue.id, last, waiting]);
    const cause = corrupted[0]?.error;
    // Without its queue, a deferred letter returns to the end of the outbox. The error makes the next attempt wait.
    if (cause !== undefined && !hasQueue) throw corruptedOrphan(queue.name, cause);
    if (cause !== undefined) return onError(corruptedLetter(queue.name, cause));
    const history = this.#historyOf(queue);
    const now = lifetime.environment.monotonic();
    if (now - (history.reportedAt ?? -Infinity) < REPORT_MS) return;
    history.reportedAt = now;
    const what = `dead letters of queue ${JSON.stringify(queue.name)} are waiting for a target`;
    onError(new VarveError('UNKNOWN_QUEUE', `${what}: declare or bind it, make room in it, or purge the queue`));
  }

  async #routerOf(queue: Queue): Promise<DeadLetterRouter> {
    const { name, settings } = queue;
    const { node, engine } = this.#options;
    if (!engine.topology.isCurrent) await engine.topology.whenCurrent();
    const target = settings.deadLetter;
    // Drop dead letters that were waiting for a target under a policy that has since been removed.
    if (target === undefined && !queue.isJobQueue) return ({ message }) => ({ queues: [], message });
    if (target === undefined || 'queue' in target) {
      const to = await this.#queue(target === undefined ? failedQueueOf(name) : { name: target.queue });
      // Somebody else may have created a queue with the name of the failed jobs' queue. That one needs the rights like any target.
      const declarers = target === undefined && sourceOf(to) === name ? [] : declarersOf(engine.topology, queue);
      const { ttlMs, deadLetter: onward } = to.settings;
      // A queue that passes everything on may keep its messages in a topic, which this node learns together with its router.
      if (declarers.length > 0 && ttlMs === 0 && onward !== undefined && 'router' in onward)
        await this.#registered(onward.router, name);
      return ({ message }) =>
        onBehalfOf(node, declarers, rightsToForward(name, to.name), (sender) => {
          if (sender !== undefined) {
            engine.topicQueues?.authorize?.(sender, 'consume', queue);
            engine.topicQueues?.authorize?.(sender, 'produce', to);
          }
          return { queues: [to], message, atLeastOnce: true };
        });
    }
    return this.#registered(target.router, name);
  }

  /** @throws VarveError INVALID_CONFIG if this node lacks the router */
  async #registered(routerName: string, queueName: string): Promise<DeadLetterRouter> {
    const { routers, lifetime } = this.#options;
    if (!routers.has(routerName)) await lifetime.wait(ROUTER_MS);
    lifetime.check();
    const router = routers.get(routerName);
    if (router !== undefined) return router;
    const message = `dead letters of queue ${JSON.stringify(queueName)} are waiting for router ${JSON.stringify(routerName)}`;
    throw new VarveError('INVALID_CONFIG', `${message}: register it on every node`);
  }

  #hasNoTarget(route: DeadLetterRoute): boolean {
    const { topology } = this.#options.engine;
    return 'queues' in route && route.atLeastOnce === true && !route.queues.some(({ id }) => topology.queueById(id));
  }

  /**
   * Whether the targets' free room must be counted beforehand. One shard can refuse a dead letter for all of its queues at once, but
   * several shards cannot.
   */
  #needsCount(route: QueueRoute): boolean {
    return waitsForRoom(route) && this.#options.shards.group(route.queues).length > 1;
  }

  /** Whether to retry after a router has thrown, or returned an invalid route. */
  #deservesRetry(queue: Queue, error: unknown): boolean {
    if (error instanceof VarveError && error.code === 'NOT_AUTHORIZED') return false;
    const missesTopic = isRecoverable(error) && error.code === 'UNKNOWN_TOPIC';
    if (isRecoverable(error) && !missesTopic) return true;
    const history = this.#historyOf(queue);
    const now = this.#options.lifetime.environment.monotonic();
    history.failingSince ??= now;
    const hasGrace = now - (history.setAsideAt ?? -Infinity) >= NO_GRACE_MS;
    if (hasGrace && now - history.failingSince < (missesTopic ? GRACE_MS.unknownTopic : GRACE_MS.usual)) return true;
    history.setAsideAt = now;
    return false;
  }

  #historyOf(queue: Queue): FailureHistory {
    if (!this.#histories.has(queue)) this.#histories.set(queue, {});
    return this.#histories.get(queue)!;
  }

  async #queue({ name, settings }: { readonly name: string; readonly settings?: QueueSettings }): Promise<Queue> {
    const { engine } = this.#options;
    return engine.topology.queue(name) ?? (await engine.declare(name, settings)).queue;
  }

  /**
   * @returns a function that moves the letter, and resolves with false if it has to wait: its queues are deleted, or one is full
   */
  #prepareMove(route: QueueRoute, { tag, letter }: Routed, headBytes: number): () => Promise<boolean> {
    const targets = this.#options.shards.group(route.queues);
    const encoded = encode(route.message, {
      headBytes,
      bodyBytes: Math.max(MAX_BODY_BYTES, letter.message.body.length),
    });
    const needsQueue = route.atLeastOnce === true;
    const withinLimits = route.withinLimits === true && !this.#needsCount(route);
    return async () => {
      const answers = await Promise.all(
        targets.map(([{ session }, ids]) =>
          session.submit<'move'>(
            letter.queue.isJobQueue
              ? ['move', ids, encoded.envelope, tag, needsQueue, withinLimits, true]
              : ['move', ids, encoded.envelope, tag, needsQueue, withinLimits],
            session.sendChunks(encoded),
          ),
        ),
      );
      if (answers.includes(false)) throw new Error('a shard refused a piece of a dead letter');
      return !needsQueue || answers.includes(true);
    };
  }

  /** Whether the record fits into the batch. Only half of the size limit is used, since records may be slightly larger on a retry. */
  #fits(partition: Partition, { builder }: Batch, { key, value, headers = [] }: RecordInput): boolean {
    if (builder.count === 0) return true;
    const parts = [key, value, ...headers.flatMap((header) => [header.key, header.value])];
    const bytes = parts.reduce((sum, part) => sum + 8 + Buffer.byteLength(part ?? ''), builder.sizeBytes);
    return 2 * bytes <= (this.#options.node.cluster.view.topic(partition.topic)?.settings.maxBatchBytes ?? 0);
  }

  async #takeProducer(): Promise<Producer> {
    return this.#producers.pop() ?? { producerId: await this.#options.node.cluster.newProducerId(), producerEpoch: 0 };
  }

  async #append(partition: Partition, { builder, letters }: Batch, round: Round): Promise<void> {
    const { producerId, producerEpoch } = round;
    try {
      await partition.append(builder.finish({ producerId, producerEpoch, baseSequence: 0 }));
    } catch (error) {
      const { code } = error as VarveError;
      if (code === 'PRODUCER_FENCED') return;
      // OUT_OF_ORDER_SEQUENCE: the router chose other dead letters for this partition than before; some may be missing.
      if (!REFUSED.has(code) && code !== 'OUT_OF_ORDER_SEQUENCE') throw error;
      await this.#setAside(letters, error);
    }
  }

  /** Moves dead letters of one queue, unchanged, to `<queue>/refused`, so that they do not block the others. */
  async #setAside(letters: readonly Routed[], cause: unknown): Promise<void> {
    const name = suffixed(letters[0]!.letter.queue.name, '/refused');
    const queues = [await this.#queue({ name })];
    const moves = letters.map((routed) =>
      this.#prepareMove({ queues, message: routed.letter.message, atLeastOnce: true }, routed, Infinity),
    );
    const stored = await Promise.all(moves.map((move) => move()));
    if (stored.includes(false)) throw new VarveError('UNKNOWN_QUEUE', `queue ${JSON.stringify(name)} has been deleted`);
    const why = cause instanceof Error ? cause.message : inspect(cause);
    this.#options.onError(
      new Error(`${letters.length} dead letters were moved to queue ${JSON.stringify(name)}: ${why}`, { cause }),
    );
  }
}

function waitsForRoom(route: DeadLetterRoute): route is QueueRoute {
  return 'queues' in route && route.atLeastOnce === true && route.withinLimits === true;
}

function storedLetter(message: MessageRef): StoredLetter {
  const hasTimedOut = (message.reason & HAS_TIMED_OUT) !== 0;
  return {
    number: message.seq,
    reason: reasonOf(message),
    hasDetail: hasDetail(message),
    hasTimedOut,
    pieces: piecesOf(message),
  };
}

function decodeLetter(queue: Queue, letter: StoredLetter, pieces: readonly Buffer[]): DeadLetter {
  const { reason } = letter;
  const own = [...pieces];
  const detail = letter.hasDetail
    ? { deadLetterDetail: own.shift()!.toString() }
    : letter.hasTimedOut && { deadLetterDetail: TIMED_OUT };
  const { ttlMs, delayMs, deadLetterDetail: _earlier, ...stored } = decodeMessage(Buffer.concat(own));
  return { queue, reason, message: { ...stored, deadLetterQueue: queue.name, deadLetterReason: reason, ...detail } };
}

/** Takes the first dead letters of a queue, at least one. @param room the remaining budget, which is reduced by what they take */
function firstLetters({ letters, round }: Source, share: number, room: typeof MOVE): StoredLetter[] {
  const taken: StoredLetter[] = [];
  for (const message of letters) {
    taken.push(storedLetter(message));
    room.messages--;
    room.bytes -= message.size;
    if (round === undefined ? taken.length >= share || room.bytes <= 0 : message.seq === round.last) break;
  }
  return taken;
}
