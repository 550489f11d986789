/**
 * Empties a shard's outbox into queues and partitions, exactly once. Queues recognize a repeat by its number (shard/outbox.ts).
 *
 * Partitions recognize it as they do for any idempotent producer. Before the first append, the shard *seals* a round: a run of
 * letters, with a producer id and epoch. Each partition gets one batch of a round, with sequence 0. Whoever repeats the round sends
 * the same batches, which are duplicates, or are fenced if a later round has arrived.
 */
import { BatchBuilder, type Node, type Partition, type RecordInput, VarveError } from '../main.js';
import { checkMessage } from './contract/arguments.js';
import { decodeMessage, MAX_DEAD_LETTER_HEAD_BYTES } from './contract/message-format.js';
import { piecesOf } from './shard/message-ref.js';
import type { Round } from './shard/shard-commands.js';
import type { ShardMachine } from './shard/shard-machine.js';
import { encode } from './shard-session.js';
import type { Shard, Shards } from './shards.js';
import type { DeadLetter, DeadLetterRoute, DeadLetterRouter, Queue, QueueEngine } from './contract/types.js';
import type { Lifetime } from './contract/waiting.js';

const MOVE = { messages: 1024, bytes: 4 * 1024 * 1024 };
/** A node that is starting registers its routers just after the engine has opened. */
const ROUTER_MS = 500;
const MAX_EPOCH = 32_000;
/** Repeating the append would not help. */
const REFUSED: ReadonlySet<string> = new Set([
  'BATCH_TOO_LARGE',
  'FRAME_TOO_LARGE',
  'INVALID_BATCH',
  'INVALID_ARGUMENT',
]);

export interface MoverOptions {
  readonly node: Node;
  readonly engine: Pick<QueueEngine, 'topology' | 'declare'>;
  readonly shards: Shards;
  readonly lifetime: Lifetime;
  readonly routers: ReadonlyMap<string, DeadLetterRouter>;
  onError(error: Error): void;
}

export interface StoredLetter extends Omit<DeadLetter, 'message'> {
  readonly number: number;
  readonly pieces: number[];
  readonly isSealed: boolean;
}

interface Routed {
  readonly number: number;
  readonly letter: DeadLetter;
}

interface Batch {
  readonly builder: BatchBuilder;
  readonly letters: Routed[];
}

/** Those of the open round, if there is one. */
export function nextLetters({ state: { outbox } }: ShardMachine): StoredLetter[] {
  const { round } = outbox;
  const letters: StoredLetter[] = [];
  let bytes = 0;
  for (const message of outbox.letters) {
    const number = message.seq;
    letters.push({ number, pieces: piecesOf(message), isSealed: round !== undefined, ...outbox.originOf(message) });
    bytes += message.size;
    if (round === undefined ? letters.length >= MOVE.messages || bytes >= MOVE.bytes : number === round.last) break;
  }
  return letters;
}

export class LetterMover {
  readonly #shard: Shard;
  readonly #options: MoverOptions;
  /** This process's own, so that a shard that was restored from a backup never uses an epoch twice. */
  #producer = { producerId: -1, producerEpoch: MAX_EPOCH };

  constructor(shard: Shard, options: MoverOptions) {
    this.#shard = shard;
    this.#options = options;
  }

  /** Moves the first of the letters, or all if they are sealed. @param pieces their bodies */
  async move(letters: readonly StoredLetter[], pieces: Buffer[]): Promise<void> {
    const first = letters[0]!.number;
    let last = first;
    const moves: (() => Promise<void>)[] = [];
    const batches = new Map<Partition, Batch>();
    for (const { number, queue, reason, isSealed, pieces: offsets } of letters) {
      const { ttlMs, delayMs, ...stored } = decodeMessage(Buffer.concat(pieces.splice(0, offsets.length)));
      const letter = { queue, reason, message: { ...stored, deadLetterQueue: queue.name, deadLetterReason: reason } };
      const route = await this.#route(letter);
      if ('partition' in route) {
        const batch = batches.get(route.partition) ?? { builder: new BatchBuilder(), letters: [] };
        if (!isSealed && !this.#fits(route.partition, batch, route.record)) break;
        const { timestamp = this.#options.node.environment.now(), key, value, headers } = route.record;
        batch.builder.append(timestamp, key, value, headers);
        batch.letters.push({ number, letter });
        batches.set(route.partition, batch);
      } else {
        moves.push(this.#prepareMove(route, number, first));
      }
      last = number;
    }
    if (batches.size > 0) {
      const round = await this.#seal(first, last);
      if (round === null) throw new VarveError('NOT_LEADER', 'another node is moving these dead letters');
      for (const [partition, batch] of batches) moves.push(() => this.#append(partition, batch, round, first));
    }
    await Promise.all(moves.map((move) => move()));
    await this.#shard.session.submit<'moved'>(['moved', last]);
  }

  async #route(letter: DeadLetter): Promise<DeadLetterRoute> {
    const { engine, routers, lifetime } = this.#options;
    if (!engine.topology.isCurrent) await engine.topology.whenCurrent();
    const target = letter.queue.settings.deadLetter!;
    if ('queue' in target) return { queues: [await this.#queue(target.queue)], message: letter.message };
    if (!routers.has(target.router)) await lifetime.wait(ROUTER_MS);
    lifetime.check();
    const router = routers.get(target.router);
    if (router !== undefined) return router(letter);
    const message = `dead letters of queue ${JSON.stringify(letter.queue.name)} are waiting for router ${JSON.stringify(target.router)}`;
    throw new VarveError('INVALID_CONFIG', `${message}: register it on every node`);
  }

  async #queue(name: string): Promise<Queue> {
    const { engine } = this.#options;
    return engine.topology.queue(name) ?? (await engine.declare(name)).queue;
  }

  #prepareMove(
    { queues, message }: Exclude<DeadLetterRoute, { partition: Partition }>,
    number: number,
    floor: number,
  ): () => Promise<void> {
    checkMessage(message);
    const targets = this.#options.shards.group(queues);
    const encoded = encode(message, MAX_DEAD_LETTER_HEAD_BYTES);
    return async () => {
      const stored = targets.map(([{ session }, ids]) =>
        session.submit<'move'>(
          ['move', ids, encoded.envelope, this.#shard.index, number, floor],
          session.sendChunks(encoded),
        ),
      );
      if (!(await Promise.all(stored)).every(Boolean)) throw new Error('a shard refused a piece of a dead letter');
    };
  }

  /** Half of a batch stays free, since a record may be a little larger when the round is repeated. */
  #fits(partition: Partition, { builder }: Batch, { key, value, headers = [] }: RecordInput): boolean {
    if (builder.count === 0) return true;
    const parts = [key, value, ...headers.flatMap((header) => [header.key, header.value])];
    const bytes = parts.reduce((sum, part) => sum + 8 + Buffer.byteLength(part ?? ''), builder.sizeBytes);
    return 2 * bytes <= (this.#options.node.cluster.view.topic(partition.topic)?.settings.maxBatchBytes ?? 0);
  }

  async #seal(first: number, last: number): Promise<Round | null> {
    if (++this.#producer.producerEpoch > MAX_EPOCH) {
      this.#producer = { producerId: await this.#options.node.cluster.newProducerId(), producerEpoch: 0 };
    }
    return this.#shard.session.submit<'seal'>(['seal', first, { ...this.#producer, last }]);
  }

  async #append(partition: Partition, { builder, letters }: Batch, round: Round, floor: number): Promise<void> {
    const { producerId, producerEpoch } = round;
    try {
      await partition.append(builder.finish({ producerId, producerEpoch, baseSequence: 0 }));
    } catch (error) {
      const { code } = error as VarveError;
      if (code === 'PRODUCER_FENCED') return;
      // OUT_OF_ORDER_SEQUENCE: the router has chosen other letters for this partition than before, and some may be missing there.
      if (!REFUSED.has(code) && code !== 'OUT_OF_ORDER_SEQUENCE') throw error;
      await this.#setAside(letters, floor, error as Error);
    }
  }

  /** So that one record cannot stop all dead letters of the shard. */
  async #setAside(letters: readonly Routed[], floor: number, cause: Error): Promise<void> {
    const moves = [];
    for (const { number, letter } of letters) {
      const queue = await this.#queue(`${letter.queue.name.slice(0, 1000).replace(/\p{Surrogate}$/u, '')}/refused`);
      moves.push(this.#prepareMove({ queues: [queue], message: letter.message }, number, floor));
    }
    await Promise.all(moves.map((move) => move()));
    const where = JSON.stringify(`${letters[0]!.letter.queue.name}/refused`);
    this.#options.onError(
      new Error(`${letters.length} dead letters were moved to queue ${where}: ${cause.message}`, { cause }),
    );
  }
}
