/**
 * gRPC on one of the listener's connections. Node's HTTP/2 reads and writes through it, so the listener's TLS, limits and metrics
 * apply. This file is not simulated: the simulator calls `Session` directly.
 *
 *   a message in a stream   u8 compressed | u32 length | protobuf
 */
import { type IncomingHttpHeaders, performServerHandshake, type ServerHttp2Stream } from 'node:http2';
import { Duplex } from 'node:stream';
import { invariant, type Timer, VarveError } from '../../../main.js';
import { EMPTY } from '../../../listener/bytes.js';
import type { BrokerConnection, FrameHandler } from '../../../listener/connection.js';
import type { Call, Reply } from './call.js';
import { acceptTls } from './self-signed.js';
import type { Service } from './service.js';
import { Session } from './session.js';
import { CallError, Code } from './status.js';

/** The first bytes of HTTP/2 and of TLS. No frame of the remoting protocol is long enough to begin with either. */
const FIRST_BYTE = { Preface: 0x50, TlsHandshake: 0x16 };
const PATH = '/apache.rocketmq.v2.MessagingService/';
const PREFIX_BYTES = 5;
const MIB = 2 ** 20;
/** The size limit of a gRPC message: a body of 4 MiB and its properties. */
const MAX_MESSAGE_BYTES = 4 * MIB + 64 * 1024;
const OPTIONS = {
  /** Node.js takes this limit in MiB. It covers unsent responses too. */
  maxSessionMemory: 96,
  settings: { maxConcurrentStreams: 1024, maxHeaderListSize: 8192, initialWindowSize: MIB },
};
/** The approximate memory of an open HTTP/2 stream. */
const STREAM_BYTES = 4096;
const MAX_CALLS_BEFORE_LOGIN = 16;
/** The time that a client has to finish a message, or to read a response. */
const PATIENCE_MS = 30_000;
const BODY_SLICE_BYTES = 64 * 1024;
const HEADERS = { ':status': 200, 'content-type': 'application/grpc' };
const GrpcStatus = { Ok: 0, ResourceExhausted: 8, Unimplemented: 12 };

export function isGrpc(firstByte: number): boolean {
  return firstByte === FIRST_BYTE.Preface || firstByte === FIRST_BYTE.TlsHandshake;
}

export class Http2Connection implements FrameHandler {
  readonly #transport: BrokerConnection;
  readonly #session: Session;
  readonly #bytes: Duplex;
  #isPaused = false;
  #anonymousCalls = 0;

  constructor(service: Service, transport: BrokerConnection, firstByte: number) {
    this.#transport = transport;
    this.#session = new Session(service, transport);
    this.#bytes = new Duplex({
      read: () => this.#setPaused(false),
      write: (chunk: Buffer, _, done) => {
        transport.write(chunk);
        if (transport.writable) done();
        else void transport.whenWritable().then(() => done());
      },
    });
    this.#bytes.on('error', this.#fail);
    if (firstByte === FIRST_BYTE.Preface) this.#serve(this.#bytes);
    else acceptTls(this.#bytes, (secured) => this.#serve(secured), this.#fail);
  }

  /** Pass on all bytes, since Node's HTTP/2 does its own framing. */
  frameBytes(head: Buffer): number {
    return head.length;
  }

  onFrame(chunk: Buffer): void {
    if (!this.#bytes.push(chunk)) this.#setPaused(true);
  }

  onClose(): void {
    this.#session.close();
    // Deferred, so that the stream is not destroyed from within its own callback.
    this.#transport.environment.nextTurn(() => this.#bytes.destroy());
  }

  #serve(stream: Duplex): void {
    this.#session.service.dropIfCutOff(this.#transport);
    if (this.#transport.closed) return;
    const http2 = performServerHandshake(stream, OPTIONS);
    http2.on('error', this.#fail);
    http2.on('connect', () => http2.destroyed || http2.setLocalWindowSize(4 * MIB));
    http2.on('close', () => this.#transport.close());
    http2.on('stream', (opened, headers) => {
      // Errors are handled by the 'close' event that follows.
      opened.on('error', () => {});
      if (this.#transport.closed) return opened.destroy();
      try {
        if (!this.#transport.isAuthenticated && ++this.#anonymousCalls > MAX_CALLS_BEFORE_LOGIN)
          throw new VarveError('AUTHENTICATION_FAILED', 'too many calls without a valid signature');
        this.#transport.retained.charge(STREAM_BYTES, 'open calls');
        opened.on('close', () => this.#transport.retained.release(STREAM_BYTES));
        new CallStream(this.#session, opened, headers).read();
      } catch (error) {
        this.#transport.close(error);
      }
    });
    const farewell = (): Promise<void> =>
      new Promise((resolve) => {
        this.#bytes.on('close', resolve);
        this.#session.windUp();
        http2.close();
      });
    const { farewells } = this.#session.service;
    farewells.add(farewell);
    this.#bytes.on('close', () => {
      farewells.delete(farewell);
      http2.destroy();
    });
  }

  readonly #fail = ({ message }: Error): void => {
    this.#transport.close(new VarveError('PROTOCOL_ERROR', `gRPC: ${message}`));
  };

  #setPaused(isPaused: boolean): void {
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.#transport.pause();
    else queueMicrotask(() => this.#transport.resume());
  }
}

/** One gRPC call's stream: splits the input into messages, and buffers the response until the client has read it. */
class CallStream implements Reply {
  readonly #session: Session;
  readonly #stream: ServerHttp2Stream;
  readonly #call: Call | undefined;
  /** The buffer for the bytes of an unfinished message. It grows as they arrive, and is charged to the connection. */
  #buffer = EMPTY;
  #filledBytes = 0;
  #unsentBytes = 0;
  #deadline: Timer | undefined;
  #hasEnded = false;
  #status: number | undefined;
  /** The send in progress, which later writes wait for. Set from the first large body on. */
  #sending: Promise<void> | undefined;

  constructor(session: Session, stream: ServerHttp2Stream, headers: IncomingHttpHeaders) {
    this.#session = session;
    this.#stream = stream;
    this.#expectProgress();
    const path = headers[':path'] ?? '';
    if (headers[':method'] !== 'POST' || !headers['content-type']?.startsWith('application/grpc')) {
      this.#hasEnded = true;
      stream.respond({ ':status': 415 }, { endStream: true });
      return;
    }
    if (path.startsWith(PATH)) this.#call = session.open(path.slice(PATH.length), headers, this);
    if (this.#call === undefined) this.#finish(GrpcStatus.Unimplemented, 'Varve does not implement this method');
  }

  read(): void {
    const { transport } = this.#session;
    this.#stream.on('data', (chunk: Buffer) => {
      try {
        if (!this.#hasEnded) this.#onData(chunk);
      } catch (error) {
        this.#call!.fail(error);
      }
    });
    this.#stream.on('end', () => this.#call?.onEnd());
    this.#stream.on('close', () => {
      this.#hasEnded = true;
      transport.environment.cancel(this.#deadline);
      transport.retained.release(this.#buffer.length);
      this.#onSent(this.#unsentBytes);
      this.#call?.cancel();
      if (this.#status !== GrpcStatus.Ok || this.#stream.sentTrailers === undefined) this.#call?.onLost();
    });
  }

  write(message: Buffer, body?: Buffer): void {
    if (!this.#isOpen) return;
    const bytes = Buffer.allocUnsafe(PREFIX_BYTES + message.length);
    bytes.set(message, bytes.writeUInt32BE(message.length + (body?.length ?? 0), bytes.writeUInt8(0, 0)));
    try {
      this.#session.addUnsent(bytes.length, body?.length);
    } catch (error) {
      this.#finish(GrpcStatus.ResourceExhausted, (error as Error).message);
      return;
    }
    this.#unsentBytes += bytes.length;
    if (!this.#stream.headersSent) this.#stream.respond(HEADERS, { waitForTrailers: true });
    this.#expectProgress();
    this.#inOrder(() =>
      this.#stream.write(bytes, () => {
        this.#onSent(Math.min(bytes.length, this.#unsentBytes));
        this.#onProgress();
      }),
    );
    if (body !== undefined) this.#sending = this.#sendBody(body);
  }

  #inOrder(send: () => void): void {
    if (this.#sending === undefined) send();
    else this.#sending = this.#sending.then(() => void (this.#stream.writable && send()));
  }

  /** Sends a body slice by slice, since HTTP/2 copies all that the client's window allows. */
  async #sendBody(body: Buffer): Promise<void> {
    const [stream, { service, transport }] = [this.#stream, this.#session];
    invariant(service.bodies.hold(body), 'a large body is sent without having been held');
    const closed = new Promise((resolve) => stream.once('close', resolve));
    await this.#sending;
    for (let at = 0; at < body.length && stream.writable; at += BODY_SLICE_BYTES) {
      if (at % MIB === 0) this.#deadline = void transport.environment.cancel(this.#deadline);
      this.#expectProgress();
      const slice = body.subarray(at, at + BODY_SLICE_BYTES);
      const sent = new Promise<void>((resolve) => stream.write(slice, () => transport.afterSent(resolve)));
      await Promise.race([sent, closed]);
    }
    service.bodies.release(body);
    this.#session.removeUnsent(0, body.length);
  }

  end(): void {
    this.#finish(GrpcStatus.Ok, '');
  }

  get #isOpen(): boolean {
    return !this.#hasEnded && !this.#stream.closed && !this.#stream.destroyed;
  }

  #onSent(bytes: number): void {
    this.#unsentBytes -= bytes;
    this.#session.removeUnsent(bytes);
  }

  #finish(status: number, message: string): void {
    if (!this.#isOpen) return;
    this.#hasEnded = true;
    this.#status = status;
    this.#expectProgress();
    const stream = this.#stream;
    const trailers = { 'grpc-status': status, ...(message !== '' && { 'grpc-message': encodeURI(message) }) };
    if (!stream.headersSent) stream.respond({ ...HEADERS, ...trailers }, { endStream: true });
    else this.#inOrder(() => stream.once('wantTrailers', () => stream.sendTrailers(trailers)).end());
  }

  #onData(chunk: Buffer): void {
    const filledBytes = this.#filledBytes + chunk.length;
    if (filledBytes > this.#buffer.length) this.#resize(Math.max(filledBytes, 2 * this.#buffer.length), 0);
    this.#filledBytes += chunk.copy(this.#buffer, this.#filledBytes);
    let at = 0;
    while (!this.#hasEnded && at + PREFIX_BYTES <= filledBytes) {
      const length = this.#buffer.readUInt32BE(at + 1);
      if (this.#buffer[at] !== 0) throw new CallError(Code.NotImplemented, "gRPC's compression is not supported");
      if (length > MAX_MESSAGE_BYTES)
        throw new CallError(Code.PayloadTooLarge, `the request has ${length} bytes; the limit is ${MAX_MESSAGE_BYTES}`);
      if (at + PREFIX_BYTES + length > filledBytes) break;
      at += PREFIX_BYTES + length;
      this.#call!.onMessage(this.#buffer.subarray(at - length, at));
    }
    if (this.#hasEnded) return;
    if (at > 0) {
      // The call keeps views of its messages, so the remaining bytes move to a new buffer.
      this.#resize(filledBytes - at, at);
      this.#onProgress();
    }
    if (this.#filledBytes > 0) this.#expectProgress();
  }

  /** Replaces the buffer with one of this size, keeping the bytes from `start` on. @throws VarveError if there is no memory */
  #resize(bytes: number, start: number): void {
    const { retained } = this.#session.transport;
    const more = bytes - this.#buffer.length;
    if (more > 0) retained.charge(more, 'unfinished requests');
    else retained.release(-more);
    const kept = this.#buffer.subarray(start, this.#filledBytes);
    this.#buffer = Buffer.allocUnsafe(bytes);
    this.#filledBytes = kept.copy(this.#buffer);
  }

  /** Cancels the stall deadline once the client has no response left to read and no message left to finish. */
  #onProgress(): void {
    if (this.#hasEnded || this.#unsentBytes > 0 || this.#filledBytes > 0) return;
    this.#session.transport.environment.cancel(this.#deadline);
    this.#deadline = undefined;
  }

  #expectProgress(): void {
    this.#deadline ??= this.#session.transport.environment.after(PATIENCE_MS, () => this.#stream.destroy());
  }
}
