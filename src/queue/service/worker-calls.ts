/** Serves a client's workers on the shard's leader. Nothing that a client sends reaches the log unchecked, since `apply` trusts its commands. */
import { check, integer, invalid, type Rule } from '../../errors/arguments.js';
import { type Node, VarveError } from '../../main.js';
import { DELETED, DURATION } from '../contract/arguments.js';
import {
  CLIENT_BATCH_MESSAGES,
  CLIENT_MESSAGE_BYTES,
  type DeliveryPage,
  LEASE_MS,
  MAX_CLIENT_CONCURRENCY,
  type SentDelivery,
  type Served,
  type SessionName,
  type WorkerCalls,
} from '../contract/client-calls.js';
import { type Revision, revisionOf } from '../contract/revisions.js';
import type { Lifetime } from '../contract/waiting.js';
import type { Engine } from '../engine/engine.js';
import { piecesOf } from '../shard/message-ref.js';
import type { Hold } from '../shard/holders.js';
import { CHUNK_BYTES, type Outcome, type Settlement, type ShardErrorCode } from '../shard/shard-commands.js';
import type { WorkerCommand, WorkerSession } from '../shard/worker-sessions.js';
import { leadingMachine, type ShardReader } from '../sessions/shard-reader.js';
import { MAX_DETAIL_LENGTH, SETTLE_DELIVERIES } from '../sessions/shard-session.js';
import type { Leader, Lease } from '../sessions/worker-leases.js';
import type { QueueCaller } from './queue-caller.js';

const NUMBER = integer(0);
const KEY: Rule = { expected: '24 hex digits', test: (key) => typeof key === 'string' && /^[0-9a-f]{24}$/.test(key) };
const OUTCOMES: readonly unknown[] = [
  'ack',
  'reject',
  'release',
  'postpone',
  'unseen',
  'interrupted',
] satisfies Outcome[];
const MAX_POLL_MS = 10_000;
/** A poll checks the right on each queue that it delivers from. It checks those of the session's other consumers this often. */
const AUTHORIZE_MS = 1000;
const PIECES_PER_RESPONSE = CLIENT_MESSAGE_BYTES / CHUNK_BYTES;

/**
 * The deliveries whose messages are corrupted beyond repair. A page has none of their pieces, so the client calls `read`, gets the error,
 * and goes on with the next delivery.
 */
const corruptedHolds = new WeakMap<Hold, VarveError>();

/** A worker session on its leader. */
interface Found {
  readonly reader: ShardReader;
  readonly leader: Leader;
  readonly worker: WorkerSession;
  readonly lease: Lease;
}

export class WorkerService implements Served<WorkerCalls> {
  readonly #node: Node;
  readonly #engine: Engine;
  readonly #lifetime: Lifetime;
  readonly #caller: QueueCaller;

  constructor(node: Node, engine: Engine, lifetime: Lifetime, caller: QueueCaller) {
    this.#node = node;
    this.#engine = engine;
    this.#lifetime = lifetime;
    this.#caller = caller;
  }

  async open(session: SessionName, leaseMs: number, firstQueue: string): Promise<number> {
    this.#caller.require('any', firstQueue);
    check('leaseMs', leaseMs, integer(LEASE_MS.min, LEASE_MS.max));
    const leader = this.leaderOf(session);
    const [_shard, key] = session;
    if (leader.machine.state.workers.get(key) === undefined) this.#caller.admitWorker(this.#engine);
    await leader.submit(['worker', key, ['open', this.#caller.user, leaseMs]]);
    return this.#find(session).lease.lastSent;
  }

  async consume(session: SessionName, consumer: number, queue: number, prefetch: number): Promise<void> {
    check('consumer', consumer, NUMBER);
    check('queue', queue, NUMBER);
    check('concurrency', prefetch, integer(1, MAX_CLIENT_CONCURRENCY));
    const found = this.#find(session);
    const known = found.leader.machine.state.queues.get(queue)?.declared;
    if (known === undefined) throw new VarveError('UNKNOWN_QUEUE', `the queue ${DELETED}`);
    this.#caller.requireOnQueue(this.#engine, 'consume', known);
    this.#caller.admitWorker(this.#engine, prefetch);
    // The node keeps no bodies for a client, so its prefetch alone limits it, and no credit does.
    const settings = { prefetch, priority: 0, isExclusive: false, limit: Number.MAX_SAFE_INTEGER };
    const refusal = (await this.#run(found, ['consume', queue, consumer, settings])) as ShardErrorCode | null;
    const problem = refusal === 'QUEUE_IN_USE' ? 'is in use by an exclusive consumer' : DELETED;
    if (refusal !== null) throw new VarveError(refusal, `queue ${JSON.stringify(known.name)} ${problem}`);
  }

  async poll(session: SessionName, after: number, waitMs: number): Promise<DeliveryPage> {
    check('after', after, NUMBER);
    check('waitMs', waitMs, integer(0, MAX_POLL_MS));
    const { environment } = this.#lifetime;
    const found = this.#find(session);
    const { leader, worker, lease } = found;
    const { origin } = this.#caller;
    const poll = { isAbandoned: () => origin.isAbandoned };
    const deadline = environment.monotonic() + waitMs;
    lease.heardAt = environment.monotonic();
    lease.poll = poll;
    lease.address = this.#caller.address;
    leader.machine.workerSignal(worker).fire();
    try {
      for (;;) {
        while (lease.recall !== undefined) await lease.recall;
        if (this.#find(session).lease !== lease) throw new VarveError('NOT_LEADER', 'the shard has had an election');
        if (lease.poll !== poll || origin.isAbandoned) throw new VarveError('CONNECTION_LOST', 'the poll was given up');
        if (worker.isAway) {
          await leader.submit(['worker', worker.key, ['back']]);
          continue;
        }
        const { holds, isWhole } = holdsAfter(found, after);
        const denied = this.#deniedConsumers(found, holds);
        if (denied.length > 0) {
          // The client has none of the deliveries after its own number, even if an earlier response had them.
          const { leases } = this.#engine.shards.all[session[0]]!;
          await Promise.all(denied.map((consumer) => leases.recall(leader, worker, lease, ['deny', consumer, after])));
          continue;
        }
        const leftMs = Math.ceil(deadline - environment.monotonic());
        if (holds.length > 0 || worker.ended.length > 0 || leftMs <= 0) {
          const next = isWhole ? Math.max(after, leader.machine.state.last.delivery) : holds.at(-1)!.number;
          return await this.#page(found, holds, next);
        }
        await this.#lifetime.wait(leftMs, leader.machine.workerSignal(worker));
      }
    } finally {
      if (lease.poll === poll) lease.poll = undefined;
      if (!origin.isAbandoned) lease.heardAt = environment.monotonic();
    }
  }

  async read(session: SessionName, delivery: number, firstPiece: number): Promise<Buffer[] | null> {
    check('piece', firstPiece, NUMBER);
    const { reader, leader, worker, lease } = this.#find(session);
    const hold = leader.machine.state.holds.get(check('delivery', delivery, NUMBER));
    if (hold?.session !== worker.id) return null;
    this.#caller.requireOnQueue(this.#engine, 'consume', hold.queue.declared);
    lease.heardAt = this.#lifetime.environment.monotonic();
    const offsets = piecesOf(hold.message).slice(firstPiece, firstPiece + PIECES_PER_RESPONSE);
    const pieces =
      corruptedHolds.get(hold) ??
      (await this.#caller.holding(CLIENT_MESSAGE_BYTES, () => reader.readApart(leader, [offsets])))[0]!;
    if (!(pieces instanceof VarveError)) return pieces;
    corruptedHolds.set(hold, pieces);
    throw pieces;
  }

  settle(session: SessionName, given: Parameters<WorkerCalls['settle']>[1]): Promise<number[]> {
    const isSettlement = (each: unknown): boolean => {
      const [outcome, numbers] = Array.isArray(each) ? each : [];
      const hasOutcome = OUTCOMES.includes(outcome) || DURATION.test(outcome);
      return hasOutcome && Array.isArray(numbers) && numbers.length > 0 && numbers.every(NUMBER.test);
    };
    const isValid = Array.isArray(given) && given.every(isSettlement);
    if (!isValid || given.reduce((count, [, numbers]) => count + numbers.length, 0) > SETTLE_DELIVERIES)
      throw invalid('settlements', typeof given, `outcomes for up to ${SETTLE_DELIVERIES} deliveries`);
    const settlements = given.map(
      ([outcome, numbers, isExcused]): Settlement =>
        isExcused === true ? [outcome as Outcome, numbers, true] : [outcome as Outcome, numbers],
    );
    return this.#run(this.#find(session), ['settle', settlements, true]) as Promise<number[]>;
  }

  reject(session: SessionName, delivery: number, detail: Buffer): Promise<boolean> {
    if (!(detail instanceof Uint8Array) || detail.length === 0 || detail.length > 3 * MAX_DETAIL_LENGTH)
      throw invalid('reason', typeof detail, `text of 1 to ${MAX_DETAIL_LENGTH} characters`);
    return this.#run(this.#find(session), ['reject', check('delivery', delivery, NUMBER)], detail) as Promise<boolean>;
  }

  extend(session: SessionName, delivery: number, ms: number | null): Promise<boolean> {
    const command = ['extend', check('delivery', delivery, NUMBER)] as const;
    return this.#run(
      this.#find(session),
      ms === null ? command : [...command, check('ms', ms, DURATION)],
    ) as Promise<boolean>;
  }

  async drain(session: SessionName, consumer: number, lastSeen: number): Promise<void> {
    await this.#run(this.#find(session), [
      'yield',
      check('consumer', consumer, NUMBER),
      check('lastSeen', lastSeen, NUMBER),
    ]);
  }

  async cancel(session: SessionName, consumer: number, lastSeen: number): Promise<void> {
    await this.#run(this.#find(session), [
      'cancel',
      check('consumer', consumer, NUMBER),
      check('lastSeen', lastSeen, NUMBER),
    ]);
  }

  async end(session: SessionName, lastSeen: number): Promise<void> {
    check('lastSeen', lastSeen, NUMBER);
    const leader = this.leaderOf(session);
    const [_shard, key] = session;
    if (leader.machine.state.workers.get(key)?.user === this.#caller.user)
      await leader.submit(['worker', key, ['end', lastSeen]]);
  }

  leaderOf(session: SessionName): Leader {
    const [index, key] = Array.isArray(session) ? session : [];
    check('session', key, KEY);
    const shard = this.#engine.shards.all[check('shard', index, NUMBER)!];
    if (shard === undefined) throw new VarveError('NOT_LEADER', `this node does not know shard ${index} yet`);
    this.#lifetime.check();
    return leadingMachine(this.#node, shard.handle, shard.index);
  }

  #find(session: SessionName): Found {
    const leader = this.leaderOf(session);
    const [shard, key] = session;
    const worker = leader.machine.state.workers.get(key);
    if (worker?.user !== this.#caller.user) throw sessionEnded();
    const { reader, leases } = this.#engine.shards.all[shard]!;
    return { reader, leader, worker, lease: leases.of(leader, worker) };
  }

  async #run({ leader, worker }: Found, command: WorkerCommand, body?: Buffer): Promise<unknown> {
    const answer = await leader.submit(['worker', worker.key, ['run', command]], body);
    if (answer === 'ended') throw sessionEnded();
    return answer;
  }

  /** The consumers whose queues the client may no longer read. */
  #deniedConsumers({ leader, worker, lease }: Found, holds: readonly Hold[]): number[] {
    const { queues, sessions } = leader.machine.state;
    const now = this.#lifetime.environment.monotonic();
    const checked = new Map(holds.map(({ id, queue }) => [id, queue.declared]));
    if (now - lease.authorizedAt >= AUTHORIZE_MS) {
      for (const { id, queue } of sessions.get(worker.id)!.consumers.values())
        checked.set(id, queues.get(queue)!.declared);
      lease.authorizedAt = now;
    }
    return [...checked].filter(([, { name }]) => !this.#caller.may('consume', name)).map(([consumer]) => consumer);
  }

  async #page({ reader, leader, worker, lease }: Found, holds: readonly Hold[], after: number): Promise<DeliveryPage> {
    const offsets = holds.map(({ message }) => piecesOf(message));
    const sent = offsets.map((pieces, i) =>
      corruptedHolds.has(holds[i]!) ? [] : pieces.slice(0, PIECES_PER_RESPONSE),
    );
    const revisions = new Map<number, Revision>();
    const dateOf = leader.clock.converter();
    // The fields are read before the bodies, since a delivery may end meanwhile.
    const headers = holds.map(({ number, id, queue: { queue, retries }, message }, i) => {
      const deadLetter = queue.settings.deadLetter ?? retries?.deadLetter;
      if (!revisions.has(queue.id)) revisions.set(queue.id, revisionOf({ ...queue.settings, deadLetter }));
      const { storedAt, failures, interruptions, seq } = message;
      return [number, id, dateOf(storedAt), failures, interruptions, seq, offsets[i]!.length] as const;
    });
    const ended = [...worker.ended];
    // The deliveries count as sent before their bodies are read, since nothing may take them back meanwhile.
    lease.lastSent = Math.max(lease.lastSent, after);
    const bytes = Math.min(
      CLIENT_MESSAGE_BYTES,
      holds.reduce((sum, { message }) => sum + message.size, 0),
    );
    const messages = holds.length === 0 ? [] : await this.#caller.holding(bytes, () => reader.readApart(leader, sent));
    const deliveries = messages.map((pieces, i): SentDelivery => {
      if (!(pieces instanceof VarveError)) return [...headers[i]!, pieces];
      corruptedHolds.set(holds[i]!, pieces);
      return [...headers[i]!, []];
    });
    return { deliveries, after, revisions: [...revisions], ended };
  }
}

/** The session's deliveries after a number that fit one response, but at least one. */
function holdsAfter({ leader, worker }: Found, after: number): { holds: Hold[]; isWhole: boolean } {
  const { state } = leader.machine;
  const holds: Hold[] = [];
  let bytes = 0;
  for (const hold of state.sessions.get(worker.id)!.holds.size === 0 ? [] : state.holds.values(after + 1)) {
    // A consumer that has ended keeps only deliveries that its client already has.
    if (hold.session !== worker.id || state.consumerOf(hold) === undefined) continue;
    bytes += hold.message.size;
    if (holds.length === CLIENT_BATCH_MESSAGES || (holds.length > 0 && bytes > CLIENT_MESSAGE_BYTES))
      return { holds, isWhole: false };
    holds.push(hold);
  }
  return { holds, isWhole: true };
}

function sessionEnded(): VarveError {
  return new VarveError('SESSION_EXPIRED', "the worker's lease has run out");
}
