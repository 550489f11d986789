/** A minimal gRPC client, for requests that real clients would not send. */
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { type ClientHttp2Session, type ClientHttp2Stream, connect, type SecureClientSessionOptions } from 'node:http2';
import { decode, encode, type Name, toTime, type Wire } from '../../../src/brokers/rocketmq/grpc/schema.js';
import { METHODS } from '../../../src/brokers/rocketmq/grpc/session.js';
import { destroyAfterTest } from '../shared/destroy-after-test.js';

type Headers = Record<string, string | undefined>;
type Response = Wire<'ReceiveResponse'> & Wire<'RouteResponse'> & Wire<'SendResponse'> & Wire<'Command'>;

export function framed(message: Buffer): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(5), message]);
  bytes.writeUInt32BE(message.length, 1);
  return bytes;
}

export function signedBy(user: string, secret = 'secret'): Headers {
  const date = '20250101T000000Z';
  const signature = createHmac('sha1', secret).update(date).digest('hex');
  const authorization = `MQv2-HMAC-SHA1 Credential=${user}, SignedHeaders=x-mq-date-time, Signature=${signature}`;
  return { authorization, 'x-mq-date-time': date };
}

export class GrpcClient {
  readonly http2: ClientHttp2Session;
  /** Headers to send with the next calls. */
  headers: Headers = {};

  constructor(port: number, tls?: SecureClientSessionOptions) {
    this.http2 = connect(`${tls ? 'https' : 'http'}://127.0.0.1:${port}`, tls).on('error', () => {});
    destroyAfterTest(this.http2);
  }

  open(method: string): ClientHttp2Stream {
    const path = `/apache.rocketmq.v2.MessagingService/${method}`;
    const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc', 'x-mq-client-id': 'test' };
    return this.http2.request({ ...headers, ...this.headers }).on('error', () => {});
  }

  /** @param request a message to encode, or bytes that are sent unchanged */
  async call(method: string, request: Wire<Name> | Buffer): Promise<Response[]> {
    const names = METHODS.get(method)!;
    const stream = this.open(method).end(Buffer.isBuffer(request) ? request : framed(encode(names.request, request)));
    const responses: Response[] = [];
    const bytes = Buffer.concat(await stream.toArray());
    for (let at = 0; at < bytes.length; at += 5 + bytes.readUInt32BE(at + 1))
      responses.push(decode(names.response, bytes.subarray(at + 5, at + 5 + bytes.readUInt32BE(at + 1))));
    return responses;
  }

  async code(method: string, request: Wire<Name> | Buffer): Promise<number | undefined> {
    return (await this.call(method, request))[0]!.status!.code;
  }

  /** Opens a telemetry stream, and leaves it open. */
  async announce(settings: Wire<'Settings'>): Promise<Wire<'Command'>> {
    const stream = this.open('Telemetry');
    stream.write(framed(encode('Command', { settings })));
    return decode('Command', (await once(stream, 'data'))[0].subarray(5));
  }

  send(name: string, body: string | Buffer, system: Wire<'System'> = {}): Promise<number | undefined> {
    return this.code('SendMessage', sendRequest(name, body, system));
  }

  /** Receives messages, without a long poll unless `more` asks for one. */
  async receive(name: string, more: Wire<'ReceiveRequest'> = {}): Promise<Wire<'Message'>[]> {
    const responses = await this.call('ReceiveMessage', receiveRequest(name, more));
    return responses.flatMap(({ message }) => message ?? []);
  }

  async take(name: string, count: number, more: Wire<'ReceiveRequest'> = {}): Promise<Wire<'Message'>[]> {
    const messages: Wire<'Message'>[] = [];
    while (messages.length < count)
      messages.push(...(await this.receive(name, { batchSize: count - messages.length, wait: toTime(1000), ...more })));
    return messages;
  }

  ack({ topic, system }: Wire<'Message'>, group = topic): Promise<number | undefined> {
    return this.code('AckMessage', { group, topic, entries: [{ receipt: system!.receipt }] });
  }
}

export function sendRequest(name: string, body: string | Buffer, system: Wire<'System'> = {}): Wire<'SendRequest'> {
  return { messages: [{ topic: { name }, body: Buffer.from(body), system: { messageId: 'id', ...system } }] };
}

/** Builds a receive request whose consumer group has the topic's name. */
export function receiveRequest(name: string, more: Wire<'ReceiveRequest'> = {}): Wire<'ReceiveRequest'> {
  const times = { invisible: toTime(3_600_000), wait: toTime(0) };
  return { group: { name }, queue: { topic: { name } }, batchSize: 32, ...times, ...more };
}

export const texts = (messages: readonly Wire<'Message'>[]): string[] => messages.map(({ body }) => `${body}`);
