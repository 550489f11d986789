/** The probe clients of `varve torture amqp`. Without heartbeats, a frozen node keeps the messages that they hold. */
import { EventEmitter, once } from 'node:events';
import type { ConfirmChannel } from 'amqplib';
import { identityOf } from '../../../harness/identified-value.js';
import { changesTo, LONG_MS, type Probes, probeQueues } from '../load/probes.js';
import type { BackupContents } from '../load/restore-checker.js';
import { DELAYED, QUEUES, type Run } from './clients.js';

const HELD = 'held';
const NOT_FOUND = 404;

interface Link {
  readonly channel: ConfirmChannel;
  /** Emits the body of each message that `consume` has acknowledged, and `error` when the channel closes. */
  readonly arrivals: EventEmitter;
  readonly socket: AbortController;
}

export class AmqpProbes implements Probes {
  readonly #run: Run;
  readonly #sockets = new Map<AbortController, string>();
  /** The round-trip probes' connections, by listener. */
  readonly #links = new Map<string, Link>();
  #trips = 0;

  constructor(run: Run) {
    this.#run = run;
  }

  async roundTrip(listener: string): Promise<void> {
    const queues = probeQueues(listener);
    const open = async (link: Link): Promise<Link> => {
      for (const queue of queues) await consume(link, queue);
      return link;
    };
    const link = this.#links.get(listener) ?? (await this.#connect(listener, open));
    this.#links.set(listener, link);
    try {
      const trips = queues.map((queue) => {
        const body = `${this.#trips++}`;
        return [once(link.arrivals, body), publish(link, '', queue, body)];
      });
      await Promise.all(trips.flat());
    } catch (error) {
      this.#links.delete(listener);
      link.socket.abort();
      throw error;
    }
  }

  readonly holding = {
    hold: (listener: string): Promise<void> =>
      this.#connect(listener, async (link) => {
        await link.channel.assertQueue(HELD);
        await link.channel.purgeQueue(HELD);
        await publish(link, '', HELD, HELD);
        if ((await link.channel.get(HELD)) === false) throw new Error('the queue is empty');
      }),
    take: (listener: string): Promise<void> =>
      this.#connect(listener, async (link) => {
        await Promise.all([once(link.arrivals, HELD), consume(link, HELD)]);
        await link.channel.close();
      }),
  };

  async plant(listener: string, queue: string): Promise<() => Promise<string[]>> {
    await this.#connect(listener, async (link) => {
      await link.channel.assertQueue(queue, { expires: LONG_MS });
      await link.channel.bindQueue(queue, DELAYED, queue);
      await publish(link, '', queue, 'kept', { expiration: LONG_MS });
      await publish(link, DELAYED, queue, 'delayed', { headers: { 'x-delay': LONG_MS } });
    });
    const inspect = async ({ channel }: Link): Promise<string[]> => {
      const messages = [await channel.get(queue), await channel.get(queue)];
      return changesTo(messages.map((message) => (message ? message.content.toString() : '')));
    };
    return () =>
      this.#connect(listener, inspect).catch((error: Error & { code?: unknown }) =>
        error.code === NOT_FOUND ? ['a queue with a long x-expires was deleted'] : Promise.reject(error),
      );
  }

  beginBackup(): Promise<() => Promise<BackupContents>> {
    return this.#run.checker.beginBackup(async (isPaused) => {
      this.#run.consumers.arePaused = isPaused;
    });
  }

  read(listener: string, onFound: (identity: string) => void): Promise<void> {
    return this.#connect(listener, async ({ channel }) => {
      for (const queue of Object.keys(QUEUES))
        await channel.consume(queue, (message) => message && onFound(identityOf(message.content)), { noAck: true });
    });
  }

  async disconnect(listener: string): Promise<void> {
    for (const [socket, address] of this.#sockets) if (address === listener) socket.abort();
  }

  /** Opens a connection and passes it to `use`. It stays open unless `use` fails. */
  async #connect<T>(listener: string, use: (link: Link) => Promise<T>): Promise<T> {
    const socket = new AbortController();
    this.#sockets.set(socket, listener);
    socket.signal.addEventListener('abort', () => this.#sockets.delete(socket));
    try {
      const options = { noDelay: true, signal: socket.signal };
      const connection = await this.#run.amqplib.connect(`amqp://${listener}?heartbeat=0`, options);
      connection.on('error', () => {});
      const channel = await connection.createConfirmChannel();
      const arrivals = new EventEmitter().on('error', () => {});
      channel.on('error', () => {}).on('close', () => arrivals.emit('error', new Error('the channel was closed')));
      return await use({ channel, arrivals, socket });
    } catch (error) {
      socket.abort();
      throw error;
    }
  }
}

async function consume({ channel, arrivals }: Link, queue: string): Promise<void> {
  await channel.assertQueue(queue);
  await channel.consume(queue, (message) => {
    if (message === null) return void arrivals.emit('error', new Error('the consumer was cancelled'));
    channel.ack(message);
    arrivals.emit(message.content.toString());
  });
}

function publish({ channel }: Link, exchange: string, key: string, body: string, options = {}): Promise<void> {
  return new Promise((resolve, reject) => {
    const onAnswer = (error: unknown): void => (error ? reject(error) : resolve());
    channel.publish(exchange, key, Buffer.from(body), { persistent: true, ...options }, onAnswer);
  });
}
