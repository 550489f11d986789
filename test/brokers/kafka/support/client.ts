/** A client that sends exactly the requests a test gives it. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { decodeResponse, encodeRequest } from '../../../../src/brokers/kafka/protocol/frames.js';
import type { Api, Decoded, Encodable } from '../../../../src/brokers/kafka/protocol/schema.js';
import { SimulatedHost } from '../../../cluster/simulated-host.js';
import { onFrames } from '../../shared/frames.js';

export class RawClient {
  readonly socket: Socket;
  /** Resolves when the connection has closed. */
  readonly closed: Promise<void>;
  clientId: string | null = 'test';
  readonly #waiting: { resolve: (frame: Buffer) => void; reject: (error: Error) => void }[] = [];
  #correlationId = 0;

  /** @param socket a connected TCP or TLS socket */
  constructor(socket: Socket) {
    this.socket = socket;
    socket.setNoDelay(true);
    onFrames(socket, (frame) => this.#receive(frame));
    socket.on('error', () => {});
    this.closed = new Promise((resolve) => socket.once('close', () => resolve()));
    void this.closed.then(() => {
      for (const { reject } of this.#waiting.splice(0)) reject(new Error('connection closed'));
    });
  }

  static async connect(port: number): Promise<RawClient> {
    const { transport } = SimulatedHost.current?.runtime ?? {};
    if (transport !== undefined) {
      return new Promise((resolve, reject) => {
        const stream = transport.connect('127.0.0.1', port, () => resolve(new RawClient(stream)));
        stream.on('error', reject).on('end', () => stream.destroy());
      });
    }
    const socket = connect(port, '127.0.0.1');
    await once(socket, 'connect');
    return new RawClient(socket);
  }

  /** Sends a request; calls can be pipelined. Rejects with "connection closed" if the broker disconnects. */
  async send<A extends Api>(
    api: A,
    version: number,
    body: Encodable<A['request']> = {},
  ): Promise<Decoded<A['response']>> {
    const correlationId = this.sendOnly(api, version, body);
    const frame = await this.nextFrame();
    if (frame.readInt32BE(4) !== correlationId)
      throw new Error(`response ${frame.readInt32BE(4)} to request ${correlationId}`);
    return decodeResponse(api, version, frame);
  }

  /** Sends a request without waiting for a response. @returns its correlation id */
  sendOnly<A extends Api>(api: A, version: number, body: Encodable<A['request']>): number {
    const correlationId = ++this.#correlationId;
    this.socket.write(Buffer.concat(encodeRequest(api, { version, correlationId, clientId: this.clientId }, body)));
    return correlationId;
  }

  /** Returns the next frame with its length prefix. Call it in the same turn as the write that it answers. */
  nextFrame(): Promise<Buffer> {
    if (this.socket.destroyed) return Promise.reject(new Error('connection closed'));
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }

  close(): void {
    this.socket.destroy();
  }

  #receive(frame: Buffer): void {
    const waiter = this.#waiting.shift();
    if (waiter === undefined) throw new Error('a response that nobody asked for');
    waiter.resolve(frame);
  }
}
