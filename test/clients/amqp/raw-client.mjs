/** A client that sends any frames, through the project's codec. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { Writer } from '../../../dist/src/exchange/format/bytes.js';
import { decodeFrame, FrameType, frameBytes, PROTOCOL_HEADER } from '../../../dist/src/brokers/amqp/protocol/frames.js';
import { decodeMethod, writeMethod } from '../../../dist/src/brokers/amqp/protocol/methods.js';

export const NO_PROPERTIES = Buffer.alloc(2);

export function frame(type, channel, payload, end = 0xce) {
  return new Writer().int8(type).int16(channel).longString(payload).int8(end).take();
}

export function payloadOf(name, values = {}) {
  return writeMethod(new Writer(), name, values).take();
}

export function method(channel, name, values) {
  return frame(FrameType.METHOD, channel, payloadOf(name, values));
}

export function header(channel, bodySize, properties = NO_PROPERTIES, classId = 60) {
  return frame(
    FrameType.HEADER,
    channel,
    new Writer().int16(classId).int16(0).int64(bodySize).bytes(properties).take(),
  );
}

export function body(channel, content) {
  return frame(FrameType.BODY, channel, Buffer.from(content));
}

export class RawClient {
  socket;
  /** Received bytes that do not form a whole frame yet. */
  unread = Buffer.alloc(0);
  #chunks;

  static async connect(address) {
    const client = new RawClient();
    const [host, port] = address.split(':');
    client.socket = connect({ host, port: Number(port), noDelay: true });
    await once(client.socket, 'connect');
    client.socket.on('error', () => {});
    client.#chunks = client.socket[Symbol.asyncIterator]();
    return client;
  }

  send(...frames) {
    this.socket.write(Buffer.concat(frames));
  }

  /** Sends the whole handshake and opens channel 1. @returns `channel.open-ok`, or the method received instead */
  async open({ login = {}, tune = {}, vhost = '/' } = {}) {
    const steps = [
      PROTOCOL_HEADER,
      method(0, 'connection.start-ok', { mechanism: 'PLAIN', response: Buffer.from('\0guest\0guest'), ...login }),
      [
        method(0, 'connection.tune-ok', { channelMax: 10, frameMax: 8192, ...tune }),
        method(0, 'connection.open', { vhost }),
      ],
      method(1, 'channel.open'),
    ];
    let answer;
    for (const step of steps) {
      this.send(...[step].flat());
      answer = await this.nextMethod();
      if (answer === undefined || answer.name === 'connection.close') break;
    }
    return answer;
  }

  /** Returns the next frame, or undefined once the socket has closed. */
  async nextFrame() {
    for (;;) {
      const length = frameBytes(this.unread);
      if (length > 0 && length <= this.unread.length) {
        const bytes = this.unread.subarray(0, length);
        this.unread = this.unread.subarray(length);
        return decodeFrame(bytes);
      }
      const { value } = await this.#chunks.next().catch(() => ({}));
      if (value === undefined) return undefined;
      this.unread = Buffer.concat([this.unread, value]);
    }
  }

  async nextMethod() {
    for (let next = await this.nextFrame(); next; next = await this.nextFrame())
      if (next.type === FrameType.METHOD) return decodeMethod(next.payload);
  }

  call(name, values) {
    this.send(method(1, name, values));
    return this.nextMethod();
  }
}
