/** The connections and resource names of one scenario. */
import { setTimeout as sleep } from 'node:timers/promises';
import amqp from 'amqplib';

export const text = (message) => message.content.toString();

export class Session {
  #addresses;
  #prefix;
  #connections = [];
  /** Why the broker last closed a channel or a connection. */
  #closed = withResolvers();

  constructor(addresses, prefix) {
    this.#addresses = addresses;
    this.#prefix = prefix;
  }

  name(suffix) {
    return `${this.#prefix}${suffix}`;
  }

  /** Opens a connection, to each node in turn. */
  async connect(options = {}, socketOptions = {}) {
    const [hostname, port] = this.#addresses[this.#connections.length % this.#addresses.length].split(':');
    const connection = await amqp.connect({ hostname, port, ...options }, { noDelay: true, ...socketOptions });
    connection.on('error', (error) => this.#closed.resolve(`connection ${reason(error)}`));
    this.#connections.push(connection);
    return connection;
  }

  /** A channel with confirms on a new connection, unless the options say otherwise. */
  async channel({ connection, confirms = true } = {}) {
    connection ??= await this.connect();
    const channel = await (confirms ? connection.createConfirmChannel() : connection.createChannel());
    channel.on('error', (error) => this.#closed.resolve(`channel ${reason(error)}`));
    return channel;
  }

  /** Runs steps that should make the broker close a channel or a connection, and returns its reason. */
  async refusal(steps) {
    const channel = await this.channel({ confirms: false });
    const outcome = async () => {
      await steps(channel);
      await channel.checkExchange('amq.direct');
      return 'accepted';
    };
    return outcome().catch((error) => Promise.race([this.#closed.promise, sleep(5000, error.message, { ref: false })]));
  }

  async close() {
    await Promise.allSettled(this.#connections.map((connection) => connection.close()));
  }
}

function withResolvers() {
  let resolve;
  return { promise: new Promise((done) => (resolve = done)), resolve };
}

/** RabbitMQ explains an invalid value with an Erlang term, which is cut off here. */
const EXPLANATION = /(invalid (?:arg|expiration) '[^']*'|invalid message|Invalid x-match|server-named queue).*/;

function reason(error) {
  const [, code, detail] = /(\d{3}) \([A-Z-]+\) with message "(.*)"/s.exec(error.message) ?? [];
  if (code === undefined) return error.message;
  return `${code} ${detail.replace(/invalid type '\w+' for arg/, 'invalid arg').replace(EXPLANATION, '$1')}`;
}

/** Declares a durable queue, and returns its name. */
export async function declare(channel, name, args = {}, options = {}) {
  return (await channel.assertQueue(name, { arguments: args, ...options })).queue;
}

/** Resolves with `ack` or `nack`. */
export function publish(channel, exchange, key, body, options = {}) {
  return new Promise((resolve) => {
    channel.publish(exchange, key, Buffer.from(body), options, (error) => resolve(error ? 'nack' : 'ack'));
  });
}

export function fill(channel, queue, ...bodies) {
  return Promise.all(bodies.map((body) => publish(channel, '', queue, body, { persistent: true })));
}

/** Takes all ready messages. */
export async function drain(channel, queue) {
  const message = await channel.get(queue, { noAck: true });
  return message ? [message, ...(await drain(channel, queue))] : [];
}

export async function until(condition) {
  while (!(await condition())) await sleep(20);
}

export async function untilDepth(channel, queue, count) {
  await until(async () => (await channel.checkQueue(queue)).messageCount === count);
}

/** Starts a consumer. `take(count)` waits for its next messages; `null` means that it was cancelled. */
export async function subscribe(channel, queue, options = {}) {
  const waiting = [];
  const { consumerTag } = await channel.consume(queue, (message) => waiting.push(message), options);
  const take = async (count) => {
    await until(() => waiting.length >= count);
    return waiting.splice(0, count);
  };
  return { consumerTag, waiting, take };
}
