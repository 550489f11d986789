/**
 * Moves ready messages from one queue to another, for operators. A message is taken only once its target is known to have room, and
 * leaves its queue only after the target has stored it. A failure in between leaves it in both.
 */
import { check, integer } from '../../errors/arguments.js';
import type { Origin } from '../../concurrency/change-origin.js';
import { VarveError } from '../../main.js';
import { encodeMessage } from '../contract/message-format.js';
import type { Message, Queue } from '../contract/types.js';
import type { Engine } from './engine.js';
import { TakenMessages } from './taken-messages.js';
import type { Place } from '../shard/shard-commands.js';

const REFUSALS = ['NOT_AUTHORIZED', 'UNKNOWN_QUEUE', 'INVALID_ARGUMENT', 'BATCH_TOO_LARGE', 'TRANSACTION_ABORTED'];
const HEAD_MESSAGES = 1024;
const NO_BODY = Buffer.alloc(0);

export interface Candidate {
  readonly key: Place;
  readonly message: Message;
  readonly redeliveries: number;
}

export class Redrive {
  /** How many messages were stored in their target queues. */
  moved = 0;
  /** How many moved messages could not be removed from the source afterwards, since a consumer held them or their group. */
  kept = 0;
  /** The messages that were not moved. Without an `error`, the message was no longer ready, or a consumer had its group. */
  readonly skipped: { readonly key: Place; readonly error: VarveError | undefined }[] = [];
  readonly #engine: Engine;
  readonly #source: Queue;

  constructor(engine: Engine, source: Queue) {
    this.#engine = engine;
    this.#source = source;
  }

  /**
   * @param targetOf may reject a target name by throwing a VarveError
   * @throws any error that leaves the outcome unknown
   */
  async move(
    candidates: readonly Candidate[],
    to: string | undefined,
    targetOf: (name: string) => Queue | Promise<Queue>,
  ): Promise<void> {
    const byTarget = new Map<string | undefined, Candidate[]>();
    for (const candidate of candidates) {
      const name = to ?? candidate.message.deadLetterQueue;
      if (!byTarget.get(name)?.push(candidate)) byTarget.set(name, [candidate]);
    }
    for (const [name, list] of byTarget) {
      if (name === undefined) {
        this.skip(list, new VarveError('UNKNOWN_QUEUE', 'it is not a dead letter: name a queue to move it to'));
        continue;
      }
      const target = await Promise.resolve(name)
        .then(targetOf)
        .catch((error: unknown) => this.#skipIfRefused(list, error));
      if (target !== undefined) await this.#moveTo(target, await this.#thatFit(target, this.#publishable(list)));
    }
  }

  skip(candidates: readonly Pick<Candidate, 'key'>[], error?: VarveError): void {
    for (const { key } of candidates) this.skipped.push({ key, error });
  }

  /** Leaves out messages whose metadata has grown too large to publish, so that they do not hold up the others. */
  #publishable(candidates: readonly Candidate[]): Candidate[] {
    return candidates.filter((candidate) => {
      try {
        return encodeMessage(Object.assign({}, candidate.message, { body: NO_BODY }));
      } catch (error) {
        return this.#skipIfRefused([candidate], error);
      }
    });
  }

  /** Selects the messages that fit into the target. A full queue would drop its oldest messages, or refuse all of them. */
  async #thatFit(target: Queue, candidates: readonly Candidate[]): Promise<readonly Candidate[]> {
    const { maxLength = Infinity, maxBytes = Infinity } = this.#engine.settingsInForce(
      await this.#engine.withRevision(target),
    );
    if (maxLength === Infinity && maxBytes === Infinity) return candidates;
    let { ready, readyBytes } = await this.#engine.stats(target);
    const firstOver = candidates.findIndex(({ message }) => {
      readyBytes += message.body.length;
      return ++ready > maxLength || readyBytes > maxBytes;
    });
    if (firstOver < 0) return candidates;
    this.skip(
      candidates.slice(firstOver),
      new VarveError('TRANSACTION_ABORTED', `queue ${JSON.stringify(target.name)} is full`),
    );
    return candidates.slice(0, firstOver);
  }

  async #moveTo(target: Queue, candidates: readonly Candidate[]): Promise<void> {
    if (candidates.length === 0) return;
    const { maxDeliveries = Infinity } = this.#engine.settingsInForce(await this.#engine.withRevision(this.#source));
    const isLast = candidates.some(({ redeliveries }) => redeliveries + 1 >= maxDeliveries);
    await (isLast ? this.#copyAndTake(target, candidates) : this.#takeAndCopy(target, candidates));
  }

  #take(candidates: readonly Candidate[]): Promise<TakenMessages> {
    const places = candidates.map(({ key }) => key);
    return TakenMessages.take(this.#engine.shards.of(this.#source), this.#source, places);
  }

  /** Takes the messages before copying them, which keeps consumers and other redrives from getting them too. */
  async #takeAndCopy(target: Queue, candidates: readonly Candidate[]): Promise<void> {
    const taken = await this.#take(candidates).catch((error: unknown) => this.#skipIfRefused(candidates, error));
    if (taken === undefined) return;
    const held = candidates.filter((_, i) => taken.has(i));
    this.skip(candidates.filter((_, i) => !taken.has(i)));
    try {
      await this.#copy(target, held);
    } catch (error) {
      await taken.settle('unseen');
      return this.#skipIfRefused(held, error);
    }
    await taken.settle('ack');
    this.moved += held.length;
  }

  /** Copies before taking. Used for a message's last allowed delivery, which the queue would drop if it timed out or this node failed. */
  async #copyAndTake(target: Queue, candidates: readonly Candidate[]): Promise<void> {
    try {
      await this.#copy(target, candidates);
    } catch (error) {
      return this.#skipIfRefused(candidates, error);
    }
    const removed = await (await this.#take(candidates)).settle('ack');
    this.moved += candidates.length;
    this.kept += candidates.length - removed;
  }

  /**
   * Copies the messages, separately from their acknowledgements. The abort of a single transaction would count as a failed delivery.
   * @throws VarveError TRANSACTION_ABORTED, UNKNOWN_QUEUE
   */
  async #copy(target: Queue, candidates: readonly Candidate[]): Promise<void> {
    const publish = candidates.map(({ message }) => ({
      queues: [target],
      message: redriven(message, this.#source.name),
    }));
    await this.#engine.commit({ publish, skipDeleted: true, isBorrowed: true });
    // Check that the target still exists. Queue ids are never reused, so it then also existed at the commit.
    await this.#engine.touch(target);
  }

  #skipIfRefused(candidates: readonly Candidate[], error: unknown): undefined {
    if (!(error instanceof VarveError && REFUSALS.includes(error.code))) throw error;
    this.skip(candidates, error);
  }
}

/**
 * Moves messages from the head of a queue, stopping at the first that has no target queue. A message that cannot be moved causes an error
 * only if no other was moved.
 * @param targetOf finds a queue, and checks the caller's right on it
 * @param id moves only the messages with this id, wherever they are
 * @returns how many it has moved, at most `limit`
 */
export async function redriveHead(
  engine: Engine,
  source: Queue,
  to: string | undefined,
  limit: number,
  targetOf: (name: string) => Queue,
  origin: Origin,
  id?: string,
): Promise<number> {
  check('limit', limit, integer(1));
  if (to !== undefined) targetOf(to);
  const count = Math.min(limit, HEAD_MESSAGES);
  const head = await (id === undefined ? engine.reader.head(source, count) : engine.reader.withId(source, id, count));
  const end = head.findIndex(({ message }) => !engine.topology.queue(to ?? message.deadLetterQueue ?? ''));
  if (end === 0) throw noTarget(source.name, head[0]!.message);
  await engine.shards.of(source).handle.confirm(origin);
  const redrive = new Redrive(engine, source);
  await redrive.move(end < 0 ? head : head.slice(0, end), to, targetOf);
  const { moved, kept, skipped } = redrive;
  // Fail if messages were left in both queues, since the next call might copy them again.
  if (kept > 0) {
    const what = `${moved} more messages were copied, but ${kept} of them could not be removed from ${JSON.stringify(source.name)}`;
    throw new VarveError('QUEUE_IN_USE', `${what}: stop its consumers`);
  }
  const refusal = skipped.find(({ error }) => error !== undefined)?.error;
  if (moved === 0 && refusal !== undefined) throw refusal;
  return moved;
}

function noTarget(name: string, { deadLetterQueue }: Message): VarveError {
  const why =
    deadLetterQueue === undefined
      ? 'is not a dead letter'
      : `came from the deleted queue ${JSON.stringify(deadLetterQueue)}`;
  return new VarveError(
    'UNKNOWN_QUEUE',
    `the next message of ${JSON.stringify(name)} ${why}: name a queue with --to, or { to }`,
  );
}

/** The message to republish. It always gets a `deadLetterQueue`, which keeps deduplication from dropping it as a repeat of itself. */
function redriven(message: Message, source: string): Message {
  // In V8, a spread with further fields gives each copy a hidden class of its own, which makes checking and encoding it much slower.
  return Object.assign({}, message, { deadLetterQueue: message.deadLetterQueue ?? source, delayMs: undefined });
}
