/**
 * Performs the steps of a generated program, and writes down what its client sees. The order is compared only within a *stream*: the
 * messages of one consumer, the fate of one published message, or the answers on one channel. Each line ends with the
 * queues' counts of messages and consumers, followed by `q` for a quorum queue.
 */
import { FrameType } from '../../../dist/src/brokers/amqp/protocol/frames.js';
import { decodeMethod } from '../../../dist/src/brokers/amqp/protocol/methods.js';
import { Field } from '../../../dist/src/exchange/format/field-table.js';
import { decodeProperties, encodeProperties } from '../../../dist/src/exchange/format/properties.js';
import { body, header, method, RawClient } from './raw-client.mjs';

const CONTENT = 'ten bytes.';
const WITH_CONTENT = ['basic.deliver', 'basic.get-ok', 'basic.return'];

function fieldOf(value) {
  if (Array.isArray(value)) return Field.array(value.map(fieldOf));
  if (typeof value === 'object') return new Field(Buffer.from(value.hex, 'hex'));
  return Field[{ string: 'text', number: 'long', boolean: 'boolean' }[typeof value]](value);
}

function tableOf(fields = {}) {
  return new Map(Object.entries(fields).map(([name, value]) => [name, fieldOf(value)]));
}

function describeMessage({ redelivered, exchange, routingKey, properties: { messageId, headers, expiration } }) {
  const count = headers?.get('x-delivery-count')?.integer;
  const deaths = (headers?.get('x-death')?.items ?? []).map(
    ({ table }) => `${table.get('reason').text}*${table.get('count').integer}@${table.get('queue').text}`,
  );
  const marks = [redelivered && 'redelivered', count !== undefined && `count=${count}`, expiration && 'expires'];
  return [messageId, `${exchange}/${routingKey}`, ...marks, ...deaths].filter(Boolean).join(' ');
}

/** A connection that hands each method, with its content's properties, to the channel's listener. */
class Connection {
  isClosed = false;
  #client;
  #channels = new Map();
  #lastChannel = 1;

  /** Connects to the first node that answers. */
  static async open(addresses) {
    for (const address of addresses) {
      const client = await RawClient.connect(address).catch(() => undefined);
      if (client === undefined) continue;
      const capabilities = Field.table(tableOf({ consumer_cancel_notify: true }));
      const login = { properties: new Map([['capabilities', capabilities]]), locale: 'en_US' };
      const answer = await client.open({ login, tune: { channelMax: 2047 } });
      if (answer?.name === 'channel.open-ok') return new Connection(client);
    }
    throw new Error(`no node of ${addresses} accepts a connection`);
  }

  constructor(client) {
    this.#client = client;
    void this.#read();
  }

  /** @returns a channel, whose `call` resolves with the answer, which may be a close */
  async channel(onMethod = () => {}) {
    const id = ++this.#lastChannel;
    const send = (name, values, ...content) => this.#client.send(method(id, name, values), ...content);
    const call = (name, values) =>
      new Promise((resolve) => {
        if (channel.isClosed) return resolve({ name: 'closed' });
        channel.onAnswer = resolve;
        send(name, values);
      });
    const channel = { id, isClosed: this.isClosed, onMethod, send, call };
    this.#channels.set(id, channel);
    await call('channel.open');
    return channel;
  }

  async close() {
    if (!this.isClosed) this.#client.send(method(0, 'connection.close', { replyCode: 200 }));
    if (!this.#client.socket.closed) await new Promise((resolve) => this.#client.socket.once('close', resolve));
  }

  drop() {
    this.isClosed = true;
    this.#client.socket.destroy();
    for (const channel of this.#channels.values()) this.#end(channel, { name: 'closed' });
  }

  async #read() {
    const incomplete = new Map();
    for (let frame = await this.#client.nextFrame(); frame; frame = await this.#client.nextFrame()) {
      const { type, channel, payload } = frame;
      if (type === FrameType.HEADER)
        incomplete.get(channel).properties = decodeProperties(Buffer.from(payload.subarray(12)));
      if (type === FrameType.BODY) this.#dispatch(channel, incomplete.get(channel));
      if (type !== FrameType.METHOD) continue;
      const received = decodeMethod(payload);
      if (WITH_CONTENT.includes(received.name)) incomplete.set(channel, received);
      else this.#dispatch(channel, received);
    }
    this.drop();
  }

  #dispatch(id, received) {
    const { name } = received;
    if (name.endsWith('.close')) this.#client.send(method(id, `${name}-ok`));
    if (name === 'connection.close') for (const channel of this.#channels.values()) channel.onMethod(received);
    if (name.startsWith('connection.close')) return this.drop();
    const channel = this.#channels.get(id);
    channel?.onMethod(received);
    if (name.startsWith('channel.close') && channel) this.#end(channel, received);
    else if (/-ok|-empty/.test(name)) channel?.onAnswer(received);
  }

  #end(channel, received) {
    channel.isClosed = true;
    this.#channels.delete(channel.id);
    channel.onAnswer(received);
  }
}

export class ProgramSession {
  #addresses;
  #name;
  /** Those of channels 0 and 1, of channel 2, and of the observer that counts the queues. */
  #connections = [];
  #channels = [];
  #observer;
  /** The type of each queue. */
  #queues = new Map();
  #streams = new Map();

  constructor(addresses, name) {
    this.#addresses = addresses;
    this.#name = name;
  }

  async perform(step) {
    const { op, channel: number = 0, ...values } = JSON.parse(JSON.stringify(step).replaceAll('$', this.#name));
    if (op === 'kill') return this.#dropAll();
    const channel = await this.#channel(number);
    if (op === 'drop') return this.#connections[number >> 1].drop();
    if (op === 'connection.close') return this.#connections[number >> 1].close();
    if (op === 'queue.declare') this.#queues.set(values.queue, values.arguments['x-queue-type']);
    if (op === 'basic.get' || op === 'basic.consume') channel.noAck.set(values.consumerTag, values.noAck);
    if (op === 'confirm.select') channel.lastPublished = 0;
    if (op === 'basic.recover') channel.held = [];
    if (op === 'publish') this.#publish(channel, values);
    else if (op === 'settle') this.#settle(channel, values);
    else return channel.call(op, { replyCode: 200, ...values, arguments: tableOf(values.arguments) });
    // These two have no answer, so another method shows that the broker has read them.
    return channel.call('channel.flow', { active: true });
  }

  async look() {
    const counts = [];
    for (const [queue, type] of this.#queues) {
      if (this.#observer?.isClosed !== false) this.#observer = await (await this.#connection(2)).channel();
      const { messageCount, consumerCount, replyCode } = await this.#observer.call('queue.declare', {
        queue,
        passive: true,
      });
      counts.push(`${queue}=${replyCode ?? `${messageCount}/${consumerCount}${type === 'quorum' ? 'q' : ''}`}`);
    }
    const streams = Array.from(this.#streams, ([stream, events]) => `${stream}: ${events.join(', ')}`);
    return [...streams.sort(), counts.join(' ')].join('; ').replaceAll(this.#name, '$');
  }

  forget() {
    this.#streams.clear();
  }

  /** Deletes the queues too, since each one slows a restart of the broker. */
  async close() {
    await Promise.all(this.#connections.map((connection) => connection.close()));
    for (const queue of this.#queues.keys()) await (await this.#channel(0)).call('queue.delete', { queue });
    this.#dropAll();
  }

  #dropAll() {
    for (const connection of this.#connections) connection?.drop();
  }

  async #connection(index) {
    if (this.#connections[index]?.isClosed !== false) this.#connections[index] = await Connection.open(this.#addresses);
    return this.#connections[index];
  }

  /** Opens the channel again if it was closed. */
  async #channel(number) {
    if (this.#channels[number]?.isClosed === false) return this.#channels[number];
    const state = { held: [], noAck: new Map(), unconfirmed: new Map(), lastPublished: undefined };
    const connection = await this.#connection(number >> 1);
    let channel;
    channel = Object.assign(await connection.channel((received) => this.#record(number, channel, received)), state);
    this.#channels[number] = channel;
    return channel;
  }

  #publish(channel, { ids, exchange, routingKey, mandatory, headers, ...properties }) {
    for (const messageId of ids) {
      if (channel.lastPublished !== undefined) channel.unconfirmed.set(++channel.lastPublished, messageId);
      const encoded = encodeProperties({ ...properties, messageId, headers: headers && tableOf(headers) });
      const content = [header(channel.id, CONTENT.length, encoded), body(channel.id, CONTENT)];
      channel.send('basic.publish', { exchange, routingKey, mandatory }, ...content);
    }
  }

  /** Delivery tags depend on the order between streams, so messages are ranked by their names. */
  #settle(channel, { how, rank }) {
    if (channel.held.length === 0) return;
    const nameOf = ({ properties, consumerTag, routingKey }) => `${properties.messageId} ${consumerTag} ${routingKey}`;
    channel.held.sort((a, b) => nameOf(a).localeCompare(nameOf(b)));
    const settled = rank === 'all' ? channel.held.splice(0) : channel.held.splice(rank % channel.held.length, 1);
    const deliveryTag = Math.max(...settled.map((each) => each.deliveryTag));
    channel.send(how === 'ack' ? 'basic.ack' : 'basic.nack', {
      deliveryTag,
      multiple: rank === 'all',
      requeue: how === 'requeue',
    });
  }

  #record(number, channel, received) {
    const { name, consumerTag, deliveryTag, replyCode, messageCount } = received;
    const add = (stream, event) => this.#streams.set(stream, [...(this.#streams.get(stream) ?? []), event]);
    if (name === 'basic.ack' || name === 'basic.nack') {
      for (const [tag, id] of channel.unconfirmed) {
        if (tag !== deliveryTag && !(received.multiple && tag < deliveryTag)) continue;
        add(id, name);
        channel.unconfirmed.delete(tag);
      }
    } else if (name === 'basic.return') add(received.properties.messageId, 'returned');
    else if (name === 'basic.deliver' || name === 'basic.get-ok') {
      if (!channel.noAck.get(consumerTag)) channel.held.push(received);
      add(consumerTag ?? `channel ${number}`, describeMessage(received));
    } else if (name === 'basic.cancel') add(consumerTag, 'cancelled');
    else if (name.endsWith('.close')) add(`channel ${number}`, `${name} ${replyCode}`);
    else if (name === 'basic.get-empty') add(`channel ${number}`, 'empty');
    else if (name === 'queue.purge-ok' || name === 'queue.delete-ok')
      add(`channel ${number}`, `removed ${messageCount}`);
  }
}
