/**
 * Transactions over several shards, by two-phase commit. The first shard of a transaction decides it.
 *
 *   stage, prepare   each shard keeps its messages aside and pins its deliveries, or refuses; the first shard before the others
 *   decide           the first shard applies its part, and keeps the decision
 *   finish           the others apply theirs; then the first one forgets the decision
 *
 * If the node that runs this is lost, the leader of any of the shards completes it: it asks the first shard to abort, which
 * answers with the decision that stands. A transaction that the first shard does not know can never commit, since it was prepared
 * there first. With one shard, `prepare` commits at once.
 */
import { copyOfData } from '../../concurrency/data-copy.js';
import { invariant, VarveError } from '../../main.js';
import { BOOLEAN, checkFields, invalid, type Rule } from '../../errors/arguments.js';
import { checkMessage, DELETED } from '../contract/arguments.js';
import type { MessageLimits } from '../contract/message-format.js';
import type { Settlement } from '../shard/shard-commands.js';
import { type Encoded, encode, HeldDelivery } from './shard-session.js';
import type { Shard, Shards } from './shards.js';
import type { Queue, QueueTransaction, Topology } from '../contract/types.js';
import type { Lifetime } from '../contract/waiting.js';

/** The most items in a transaction, which keeps `prepare` within one batch. */
const MAX_ITEMS = 100_000;
/** The bytes encoded per turn of the event loop, and the overhead counted for each message. */
const TURN_BYTES = 4 * 1024 * 1024;
const MESSAGE_BYTES = 512;
const LIST: Rule = { expected: 'an array', test: Array.isArray };
const OUTCOMES = ['ack', 'release', 'postpone', 'reject'] as const;

interface Part {
  readonly shard: Shard;
  readonly messages: (readonly [queues: number[], Encoded])[];
  readonly settlements: Settlement[];
}

export async function commitTransaction(
  given: QueueTransaction,
  shards: Shards,
  topology: Topology,
  lifetime: Lifetime,
  limits: MessageLimits,
): Promise<void> {
  checkTransaction(given);
  const transaction = given.isBorrowed ? given : atCall(given);
  const encoding = partsOf(transaction, shards, topology, limits);
  let step = encoding.next();
  for (; !step.done; step = encoding.next()) await new Promise<void>(lifetime.environment.nextTurn);
  const parts = step.value;
  const [first, ...others] = parts;
  if (first === undefined) return;
  for (const outcome of OUTCOMES)
    for (const delivery of transaction[outcome] ?? []) (delivery as HeldDelivery).noteSettlement('transaction');
  const targets = transaction.skipDeleted ? [] : [...new Set(transaction.publish?.flatMap(({ queues }) => queues))];
  const abort = async (deleted: Queue | undefined): Promise<never> => {
    await Promise.all(OUTCOMES.flatMap((outcome) => transaction[outcome] ?? []).map((delivery) => delivery.release()));
    const why =
      deleted === undefined
        ? 'a queue is full, a delivery is no longer held, or a shard was unavailable'
        : `queue ${JSON.stringify(deleted.name)} ${DELETED}`;
    throw new VarveError('TRANSACTION_ABORTED', `the transaction was rolled back: ${why}`);
  };
  const needsQueues = targets.length > 0;
  const id = lifetime.environment.randomBytes(12).toString('base64url');
  const indexes = parts.map(({ shard }) => shard.index);
  const prepare = async ({ shard: { session }, messages, settlements }: Part): Promise<boolean> => {
    for (const [queues, encoded] of messages) {
      const { envelope } = encoded;
      session.send<'stage'>(
        needsQueues ? ['stage', queues, envelope, true] : ['stage', queues, envelope],
        session.sendChunks(encoded),
      );
    }
    return session.submit<'prepare'>(['prepare', id, indexes, messages.length, settlements]);
  };
  let isCommitted: boolean;
  if (others.length === 0) {
    isCommitted = await prepare(first);
  } else {
    const tryToPrepare = (part: Part): Promise<boolean> => prepare(part).catch(() => false);
    const isPrepared = (await tryToPrepare(first)) && (await Promise.all(others.map(tryToPrepare))).every(Boolean);
    isCommitted = await completeTransaction(id, indexes, isPrepared, shards);
    invariant(isPrepared || !isCommitted, 'a transaction commits only after all of its shards have prepared it');
  }
  if (!isCommitted) return abort(targets.find(({ id }) => topology.isCurrent && topology.queueById(id) === undefined));
}

/**
 * Completes a transaction. Only the node that prepared it may ask to commit, and only once: after the decision is
 * forgotten, the answer is false.
 * @returns whether it is committed
 */
export async function completeTransaction(
  id: string,
  indexes: readonly number[],
  commit: boolean,
  shards: Shards,
): Promise<boolean> {
  await shards.whenKnown(Math.max(...indexes));
  const [first, ...others] = indexes.map((index) => shards.all[index]!);
  const isCommitted = await first!.session.submit<'decide'>(['decide', id, commit]);
  await Promise.all(others.map(({ session }) => session.submit<'finish'>(['finish', id, isCommitted])));
  if (isCommitted) first!.session.send<'finish'>(['finish', id, true]);
  return isCommitted;
}

function checkTransaction(transaction: QueueTransaction): void {
  checkFields('a transaction', transaction, {
    publish: LIST,
    ack: LIST,
    release: LIST,
    postpone: LIST,
    reject: LIST,
    skipDeleted: BOOLEAN,
    isBorrowed: BOOLEAN,
  });
  const items = OUTCOMES.reduce(
    (sum, name) => sum + (transaction[name]?.length ?? 0),
    transaction.publish?.length ?? 0,
  );
  if (items > MAX_ITEMS) throw invalid('transaction size', items, `at most ${MAX_ITEMS} messages and deliveries`);
}

/** The transaction as it is now. Deliveries and queues are handles, and stay the same objects. */
function atCall(given: QueueTransaction): QueueTransaction {
  const transaction = { ...given };
  for (const outcome of OUTCOMES) transaction[outcome] = [...(given[outcome] ?? [])];
  const { publish = [] } = given;
  transaction.publish = publish.map(({ queues, message }) => ({
    queues: Array.isArray(queues) ? [...queues] : queues,
    message: copyOfData(message),
  }));
  return transaction;
}

/** Splits a transaction by shard, yielding whenever the event loop should get a turn. */
function* partsOf(
  transaction: QueueTransaction,
  shards: Shards,
  topology: Topology,
  limits: MessageLimits,
): Generator<void, Part[]> {
  const parts = new Map<Shard, Part>();
  const partOf = (shard: Shard): Part => {
    if (!parts.has(shard)) parts.set(shard, { shard, messages: [], settlements: [] });
    return parts.get(shard)!;
  };
  let bytes = 0;
  for (const { queues, message } of transaction.publish ?? []) {
    if (bytes > TURN_BYTES) {
      bytes = 0;
      yield;
    }
    checkMessage(message);
    const encoded = encode(message, limits);
    bytes += encoded.bytes.length + MESSAGE_BYTES;
    for (const [shard, ids] of shards.group(queues)) partOf(shard).messages.push([ids, encoded]);
  }
  const outcomes = new Map<HeldDelivery, (typeof OUTCOMES)[number]>();
  for (const outcome of OUTCOMES) {
    for (const delivery of transaction[outcome] ?? []) {
      if (!(delivery instanceof HeldDelivery)) throw invalid('delivery', delivery, 'one from consume() or get()');
      const earlier = outcomes.get(delivery) ?? outcome;
      if (earlier !== outcome) {
        throw new VarveError(
          'INVALID_ARGUMENT',
          `a transaction has one delivery in both "${earlier}" and "${outcome}": choose one`,
        );
      }
      outcomes.set(delivery, outcome);
      if (transaction.skipDeleted && topology.queueById(delivery.queue.id) === undefined) continue;
      const { settlements } = partOf(shards.of(delivery.queue));
      if (settlements.at(-1)?.[0] !== outcome) settlements.push([outcome, []]);
      settlements.at(-1)![1].push(delivery.number);
    }
  }
  return [...parts.values()];
}
