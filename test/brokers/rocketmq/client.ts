/** A RocketMQ client for tests. It shares no code with the broker. */
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { until } from '../../cluster/harness.js';
import { destroyAfterTest } from '../shared/destroy-after-test.js';
import { onFrames } from '../shared/frames.js';

type Fields = Record<string, string | number | boolean>;

export interface Frame {
  readonly code: number;
  readonly remark?: string;
  readonly extFields: Record<string, string>;
  readonly body: Buffer;
}

export interface Delivered {
  readonly text: string;
  readonly body: Buffer;
  readonly topic: string;
  readonly offset: number;
  readonly physical: bigint;
  readonly sysFlag: number;
  readonly storedAt: number;
  readonly reconsumeTimes: number;
  readonly properties: Record<string, string>;
}

export function jsonFrame(header: object, body: Buffer = Buffer.alloc(0)): Buffer {
  const text = Buffer.from(JSON.stringify(header));
  const prefix = Buffer.alloc(8);
  prefix.writeInt32BE(4 + text.length + body.length);
  prefix.writeInt32BE(text.length, 4);
  return Buffer.concat([prefix, text, body]);
}

export function propertiesText(properties: Fields): string {
  return Object.entries(properties)
    .map(([name, value]) => `${name}\x01${value}`)
    .join('\x02');
}

export function sendFields(topic: string, properties: Fields = {}, more: Fields = {}): Fields {
  return {
    a: 'producers',
    b: topic,
    c: 'TBW102',
    d: 1,
    e: 0,
    f: 0,
    g: 1,
    h: 0,
    i: propertiesText(properties),
    ...more,
  };
}

export function batchBody(...texts: string[]): Buffer {
  const encode = (text: string): Buffer => {
    const bytes = Buffer.alloc(22 + text.length);
    bytes.writeInt32BE(bytes.length);
    bytes.write(text, bytes.writeInt32BE(text.length, 16));
    return bytes;
  };
  return Buffer.concat(texts.map(encode));
}

/** Decodes messages. Assumes IPv4 host fields. */
export function messagesIn(bytes: Buffer): Delivered[] {
  const messages: Delivered[] = [];
  for (let at = 0; at < bytes.length; at += bytes.readInt32BE(at)) {
    const body = bytes.subarray(at + 88, at + 88 + bytes.readInt32BE(at + 84));
    const topicAt = at + 89 + body.length;
    const topicEnd = topicAt + bytes[topicAt - 1]!;
    const entries = bytes.toString('utf8', topicEnd + 2, topicEnd + 2 + bytes.readInt16BE(topicEnd)).split('\x02');
    messages.push({
      body,
      text: body.toString(),
      topic: bytes.toString('utf8', topicAt, topicEnd),
      offset: Number(bytes.readBigInt64BE(at + 20)),
      physical: bytes.readBigInt64BE(at + 28),
      sysFlag: bytes.readInt32BE(at + 36),
      storedAt: Number(bytes.readBigInt64BE(at + 56)),
      reconsumeTimes: bytes.readInt32BE(at + 72),
      properties: Object.fromEntries(entries.filter(Boolean).map((entry) => entry.split('\x01'))),
    });
  }
  return messages;
}

export class TestClient {
  readonly socket: Socket;
  readonly closed: Promise<unknown>;
  /** Requests that the broker has sent to this client. */
  readonly notices: Frame[] = [];
  credentials: readonly [accessKey: string, secret: string] | undefined;
  readonly #waiting = new Map<number, (frame: Frame) => void>();
  #opaque = 0;

  /** The client is closed after the test. */
  constructor(port: number, credentials?: readonly [string, string]) {
    this.credentials = credentials;
    this.socket = connect(port, '127.0.0.1').setNoDelay(true);
    this.closed = once(this.socket, 'close').catch(() => {});
    onFrames(this.socket, (bytes) => {
      const bodyAt = 8 + bytes.readInt32BE(4);
      const frame = { ...JSON.parse(bytes.toString('utf8', 8, bodyAt)), body: bytes.subarray(bodyAt) };
      if (frame.flag & 1) this.#waiting.get(frame.opaque)?.(frame);
      else this.notices.push(frame);
    });
    destroyAfterTest(this.socket);
  }

  /** Sends a request. A lost connection resolves with code -1. */
  request(code: number, fields: Fields = {}, content: Buffer | object = Buffer.alloc(0)): Promise<Frame> {
    const body = Buffer.isBuffer(content) ? content : Buffer.from(JSON.stringify(content));
    const extFields = Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, String(value)]));
    if (this.credentials !== undefined) {
      extFields.AccessKey = this.credentials[0];
      const values = Object.keys(extFields)
        .sort()
        .map((name) => extFields[name]);
      extFields.Signature = createHmac('sha1', this.credentials[1])
        .update(values.join(''))
        .update(body)
        .digest('base64');
    }
    const opaque = ++this.#opaque;
    this.socket.write(jsonFrame({ code, opaque, extFields }, body));
    const lost = this.closed.then(() => ({ code: -1, extFields: {}, body: Buffer.alloc(0) }));
    return Promise.race([new Promise<Frame>((resolve) => this.#waiting.set(opaque, resolve)), lost]);
  }

  /** Repeats a request while the broker says that it had no effect. */
  async call(...request: Parameters<TestClient['request']>): Promise<Frame> {
    let response!: Frame;
    await until('the service is available', async () => {
      response = await this.request(...request);
      return response.code !== 14;
    });
    return response;
  }

  send(topic: string, body: string | Buffer, properties: Fields = {}, more: Fields = {}): Promise<Frame> {
    return this.call(310, sendFields(topic, properties, more), Buffer.from(body));
  }

  pull(topic: string, queueOffset: number, more: Fields = {}): Promise<Frame> {
    const limits = { maxMsgNums: 32, sysFlag: 4, subscription: '*', suspendTimeoutMillis: 60_000 };
    return this.call(11, { consumerGroup: 'readers', topic, queueId: 0, queueOffset, ...limits, ...more });
  }

  /** Waits until queue 0 has `count` messages, and returns them. */
  async read(topic: string, count: number): Promise<Delivered[]> {
    const messages: Delivered[] = [];
    let offset = 0;
    await until(`${topic} has ${count} messages`, async () => {
      const { code, body, extFields } = await this.pull(topic, offset, { sysFlag: 6 });
      if (code === 0) messages.push(...messagesIn(body));
      offset = Number(extFields.nextBeginOffset ?? offset);
      return messages.length >= count;
    });
    return messages;
  }

  heartbeat(clientID: string, group: string, subscriptionDataSet: object[] = []): Promise<Frame> {
    return this.call(34, {}, { clientID, consumerDataSet: [{ groupName: group, subscriptionDataSet }] });
  }

  async members(consumerGroup: string): Promise<string[]> {
    const { code, body } = await this.call(38, { consumerGroup });
    return code === 0 ? JSON.parse(body.toString()).consumerIdList.sort() : [];
  }

  /** Locks queues, and returns the ids of those that the client holds. */
  async lock(consumerGroup: string, clientId: string, topic: string, queueIds: number[]): Promise<number[]> {
    const mqSet = queueIds.map((queueId) => ({ topic, brokerName: 'varve', queueId }));
    const { body } = await this.call(41, {}, { consumerGroup, clientId, mqSet });
    return JSON.parse(body.toString()).lockOKMQSet.map(({ queueId }: { queueId: number }) => queueId);
  }

  /** Sends a half message. @returns the fields that name it when its transaction ends */
  async prepare(topic: string, text: string, producerGroup: string, properties: Fields = {}): Promise<Fields> {
    const { extFields } = await this.send(
      topic,
      text,
      { TRAN_MSG: true, PGROUP: producerGroup, ...properties },
      { f: 4 },
    );
    const commitLogOffset = String(BigInt(`0x${extFields.msgId!.slice(16)}`));
    return { producerGroup, commitLogOffset, tranStateTableOffset: extFields.queueOffset! };
  }
}
