/**
 * The amqplib clients of a run, and the queues that they use. Each session has its own connection, to any node.
 *
 *     publishers ─┬─▶ ordered                     one active consumer, which checks the order
 *                 ├─▶ work ───── rejected ─┐      competing consumers, which also requeue and abandon messages
 *                 ├─▶ (delayed) ─▶ work    │
 *                 ├─▶ poison ─── limit ────┼─▶ dead
 *                 ├─▶ expiring ─ TTL ──────┘
 *                 └─▶ input ─ transaction ─▶ output
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Channel, ChannelModel, ConsumeMessage } from 'amqplib';
import { RunError } from '../../outcome/outcome.js';
import { ClientSessions } from '../load/client-sessions.js';
import { identifiedValue, identityOf } from '../../../harness/identified-value.js';
import type { BrokerRun } from '../load/load.js';
import type { QueueChecker } from '../load/queue-checker.js';
import { LONG_MS } from '../load/probes.js';

export type Amqplib = Pick<typeof import('amqplib'), 'connect'>;

export interface Run extends BrokerRun {
  readonly amqplib: Amqplib;
  readonly checker: QueueChecker;
  /** While consumers are paused, messages still move between queues, but none leaves them. */
  readonly consumers: { arePaused: boolean };
}

const TO_DEAD = { 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'dead' };
export const QUEUES = {
  ordered: { 'x-single-active-consumer': true },
  work: TO_DEAD,
  poison: { ...TO_DEAD, 'x-queue-type': 'quorum', 'x-delivery-limit': 2 },
  expiring: { ...TO_DEAD, 'x-message-ttl': 300 },
  dead: {},
  input: {},
  output: {},
} as const;
export type QueueName = keyof typeof QUEUES;

export const DELAYED = 'delayed';
const REJECTED = { key: 'work', endsIn: 'dead' } as const;
/** Publishers cycle through the routes. Their count is coprime with the number of value sizes. */
const ROUTES: readonly { readonly exchange?: string; readonly key: QueueName; readonly endsIn?: QueueName }[] = [
  ...Array.from({ length: 4 }, () => ({ key: 'ordered' }) as const),
  { key: 'work' },
  { key: 'work' },
  REJECTED,
  { exchange: DELAYED, key: 'work' },
  { key: 'poison', endsIn: 'dead' },
  { key: 'expiring', endsIn: 'dead' },
  { key: 'input' },
];

/** The heartbeat interval. It is shorter than the longer faults, so that clients give up on connections that the broker still holds. */
const HEARTBEAT_S = 1;
const CONNECT_MS = 3000;
const TICK_MS = 20;
const UNCONFIRMED_MAX = 500;
const PREFETCH = 50;
/** The only AMQP reply code that is expected under faults. */
const CONNECTION_FORCED = 320;

export class Client {
  readonly sessions: ClientSessions;
  /** Whether the client has made progress. Set by each confirm, acknowledgement or commit. */
  hasProgressed = false;
  readonly #run: Run;

  /** @param work runs until `isOver`, or fails */
  constructor(run: Run, name: string, work: Work) {
    this.#run = run;
    this.sessions = new ClientSessions(
      name,
      (session) => this.#session(session, work),
      ({ code, message }: Error & { code?: unknown }) => {
        if (typeof code !== 'number' || code === CONNECTION_FORCED) return;
        run.onBroken(new RunError('correctness', `${name} got an error that no fault explains: ${message}`));
      },
    );
  }

  async #session(name: string, work: Work): Promise<void> {
    const { amqplib, cluster, random } = this.#run;
    const url = `amqp://${random.pick(cluster.listeners)}?heartbeat=${HEARTBEAT_S}`;
    const socket = new AbortController();
    const socketOptions = { noDelay: true, timeout: CONNECT_MS, signal: socket.signal };
    const connection = await amqplib.connect(url, socketOptions);
    let fail!: (error: Error) => void;
    const failed = new Promise<never>((_, reject) => {
      fail = reject;
    });
    connection.on('error', fail).on('close', (error?: Error) => fail(error ?? new Error('the connection was closed')));
    const open = async <C extends Channel>(opening: Promise<C>): Promise<C> => {
      const channel = await opening;
      channel.on('error', fail);
      await declare(channel);
      return channel;
    };
    const isOver = (): boolean => this.sessions.isStopping || socket.signal.aborted;
    const onProgress = (): void => {
      this.hasProgressed = true;
    };
    try {
      await Promise.race([failed, work({ ...this.#run, name, connection, open, isOver, onProgress })]);
    } finally {
      // Drop the socket like a crashed client, so that the broker must requeue its messages.
      socket.abort();
    }
  }
}

interface Session extends Run {
  readonly name: string;
  readonly connection: ChannelModel;
  /** Watches a new channel for errors, and declares the queues. */
  open<C extends Channel>(opening: Promise<C>): Promise<C>;
  isOver(): boolean;
  onProgress(): void;
}

export type Work = (session: Session) => Promise<void>;

async function declare(channel: Channel): Promise<void> {
  for (const [queue, args] of Object.entries(QUEUES)) await channel.assertQueue(queue, { arguments: args });
  await channel.assertExchange(DELAYED, 'x-delayed-message', { arguments: { 'x-delayed-type': 'direct' } });
  await channel.bindQueue('work', DELAYED, 'work');
}

export function publishing(perSecond: number): Work {
  return async ({ name, connection, open, isOver, onProgress, checker, tally, random }) => {
    const channel = await open(connection.createConfirmChannel());
    let unconfirmed = 0;
    const publish = (sequence: number): void => {
      const { exchange = '', key, endsIn = key } = ROUTES[sequence % ROUTES.length]!;
      const options = {
        persistent: true,
        ...(exchange === DELAYED && { headers: { 'x-delay': random.below(2000) } }),
        // No run lags by as much as this TTL, so only a wrong clock can expire the message.
        ...(key === 'ordered' && sequence % 2 === 0 && { expiration: 5 * LONG_MS }),
      };
      const identity = `${name}-${sequence}`;
      checker.sending(identity);
      unconfirmed++;
      channel.publish(exchange, key, identifiedValue(name, sequence), options, (error: unknown) => {
        unconfirmed--;
        // A nack leaves the outcome unknown: the queue may still have the message.
        tally[error ? 'unknown' : 'acknowledged']++;
        if (error) return;
        checker.confirmed(endsIn, identity);
        onProgress();
      });
    };
    for (let sequence = 0, due = 0; !isOver(); await delay(TICK_MS)) {
      due = Math.min(due + (perSecond * TICK_MS) / 1000, sequence + UNCONFIRMED_MAX - unconfirmed);
      while (sequence + 1 <= due) publish(sequence++);
    }
    await channel.waitForConfirms();
  };
}

/** Settles each delivery a tick later, so that every fault meets unacknowledged messages. */
export function consuming(queue: QueueName): Work {
  return async (session) => {
    const { checker, random, count } = session;
    const channel = await session.open(session.connection.createChannel());
    for await (const deliveries of batches(session, channel, queue)) {
      while (session.consumers.arePaused && queue !== 'poison' && !session.isOver()) await delay(TICK_MS);
      if (random.chance(0.003)) return count('consumers that left with unacknowledged messages');
      for (const { message, identity } of deliveries) {
        const route = ROUTES[Number(identity.slice(identity.lastIndexOf('-') + 1)) % ROUTES.length];
        if (queue === 'poison' || (queue === 'work' && random.chance(0.05))) channel.nack(message, false, true);
        else if (queue === 'work' && route === REJECTED) channel.reject(message, false);
        else {
          channel.ack(message);
          checker.settling(queue, identity);
        }
      }
      session.onProgress();
    }
  };
}

/**
 * Moves messages from `input` to `output` in transactions, some after a rollback. The checker reports an input that was
 * acknowledged without its output as lost, and one that was moved twice as an unflagged repeat.
 */
export const transacting: Work = async (session) => {
  const { name, checker, random, count } = session;
  const channel = await session.open(session.connection.createChannel());
  const tx = (method: keyof typeof TX): Promise<unknown> =>
    (channel as unknown as Rpc).rpc(TX[method], {}, TX[method] + 1);
  await tx('select');
  let rollbacks = 0;
  for await (const deliveries of batches(session, channel, 'input')) {
    if (random.chance(0.2)) {
      checker.sending(`${name}-${rollbacks}`);
      checker.refused('output', `${name}-${rollbacks}`);
      channel.sendToQueue('output', identifiedValue(name, rollbacks++));
      channel.ack(deliveries[0]!.message);
      await tx('rollback');
    }
    for (const { message, identity } of deliveries) {
      channel.sendToQueue('output', message.content, { persistent: true });
      channel.ack(message);
      // If this transaction does not commit, a later one must.
      checker.settling('input', identity);
      checker.confirmed('output', identity);
    }
    await tx('commit');
    for (const { identity } of deliveries) checker.settled('input', identity);
    count('transactions');
    session.onProgress();
  }
};

/** amqplib encodes the `tx` class but has no calls for it. Each `-ok` has the next id. */
const TX = { select: (90 << 16) | 10, commit: (90 << 16) | 20, rollback: (90 << 16) | 30 } as const;
interface Rpc {
  rpc(method: number, fields: object, reply: number): Promise<unknown>;
}

/** Yields the deliveries of each tick that has any. */
async function* batches(
  { name, checker, tally, count, isOver }: Session,
  channel: Channel,
  queue: QueueName,
): AsyncIterable<{ readonly message: ConsumeMessage; readonly identity: string }[]> {
  const arrived: { message: ConsumeMessage; identity: string }[] = [];
  await channel.prefetch(PREFETCH);
  checker.subscribing(name);
  await channel.consume(queue, (message) => {
    if (message === null) return void channel.emit('error', Object.assign(new Error('it was cancelled'), { code: 0 }));
    const [identity, isRedelivered] = [identityOf(message.content), message.fields.redelivered];
    checker.delivered({ queue, identity, consumer: name, isRedelivered, isOrdered: queue === 'ordered' });
    tally.read++;
    if (isRedelivered) count('redeliveries');
    arrived.push({ message, identity });
  });
  for (; !isOver(); await delay(TICK_MS)) if (arrived.length > 0) yield arrived.splice(0);
}
