/**
 * WebSocket on a broker's own port: a connection that begins with an HTTP `GET` is upgraded, and its messages then carry the
 * protocol's bytes. `ws` is loaded by the first such connection. It works on a stream in memory, so the socket stays with
 * `BrokerConnection`, whose limits and deadlines hold as for any client.
 *
 * A browser lets every page connect to every address, with the user's network position and client certificate. Only the `Origin`
 * header identifies the page. It is not compared with `Host`, which DNS rebinding would defeat.
 */
import { isLoopback } from '../access/open-port.js';
import { isUtf8 } from 'node:buffer';
import { Duplex } from 'node:stream';
import { VarveError } from '../main.js';

const MAX_REQUEST_BYTES = 16 * 1024;
/** The memory that a piece of an unfinished message takes besides its bytes. */
const CHUNK_OVERHEAD_BYTES = 256;
/** The header size of a client's ping or pong. */
const CONTROL_HEADER_BYTES = 6;
const Opcode = { text: 1, binary: 2, pong: 10 } as const;
const FIRST_BYTE = 'G'.charCodeAt(0);

/** The options of a listener that also serves WebSocket clients. */
export interface WebSocketOptions {
  /**
   * The origins of the web pages that may connect, such as `https://app.example.com`; `*` admits all. Default: pages from
   * localhost. Clients that send no `Origin` are not browsers, and are always admitted.
   */
  readonly allowedOrigins?: readonly string[];
}

/** How a protocol travels over WebSocket. Its plain connections must not begin with the letter G, which marks an HTTP `GET`. */
export interface WebSocketProtocol {
  /** The values of `Sec-WebSocket-Protocol` that the protocol accepts, in order of preference. */
  readonly subprotocols: readonly string[];
  /** Each `write` is one message: a text message if this is set and each of its buffers is UTF-8, else a binary one. */
  readonly prefersText: boolean;
  /** Whether a page of this origin may connect. */
  admits(origin: string): boolean;
}

/** Builds a `Protocol.webSocket`. @param name the listener's name @throws VarveError INVALID_CONFIG */
export function webSocketProtocol(
  name: string,
  { allowedOrigins }: WebSocketOptions,
  framing: Omit<WebSocketProtocol, 'admits'>,
): WebSocketProtocol {
  if (allowedOrigins === undefined) return { ...framing, admits: isLocalPage };
  const origins = Array.isArray(allowedOrigins) ? allowedOrigins.map(normalized) : [undefined];
  if (!origins.includes(undefined))
    return { ...framing, admits: (origin) => origins.includes('*') || origins.includes(origin.toLowerCase()) };
  const expected = 'a list of origins without a path, such as https://app.example.com, or *';
  const message = `${name} listener: invalid allowedOrigins ${JSON.stringify(allowedOrigins)}: expected ${expected}`;
  throw new VarveError('INVALID_CONFIG', message);
}

/** An origin as browsers write it. Apps have schemes of their own, such as `capacitor://localhost`. */
function normalized(origin: string): string | undefined {
  if (origin === '*') return origin;
  if (!/^[a-z][\w+.-]*:\/\/[^/*?#@\s]+\/?$/i.test(origin) || !URL.canParse(origin)) return undefined;
  const { protocol, host } = new URL(origin);
  return `${protocol}//${host}`.toLowerCase();
}

function isLocalPage(origin: string): boolean {
  return /^https?:/.test(origin) && URL.canParse(origin) && isLoopback(new URL(origin).hostname.replace(/[[\]]/g, ''));
}

export function isHttpRequest(first: Buffer): boolean {
  return first[0] === FIRST_BYTE;
}

/** The underlying connection of a WebSocket tunnel. */
export interface TunnelEnds {
  send(bytes: Buffer): void;
  /** The client has closed the WebSocket. */
  onEnd(): void;
  close(reason: unknown): void;
}

/** The part of the `ws` library's socket that is used here, since `ws` must not appear in the public types. */
interface Socket {
  readonly readyState: number;
  readonly OPEN: number;
  /** A private field of `ws`, read because no event reports the fragments of an unfinished message. */
  readonly _receiver?: { readonly _fragments: readonly Buffer[] };
  close(code: number): void;
}

export class WebSocketTunnel {
  /** When the unfinished request or message began, by the monotonic clock. */
  heldSince = 0;
  readonly #protocol: WebSocketProtocol;
  readonly #maxMessageBytes: number;
  readonly #ends: TunnelEnds;
  readonly #wire: Duplex;
  #socket: Socket | undefined;
  #request = '';
  #messages: Buffer[] = [];
  /** The answers to the pings of the current chunk. */
  readonly #pongs: Buffer[] = [];
  /** Bytes received since the last chunk that completed a message, without pings and pongs. */
  #pendingBytes = 0;
  /** The memory of the unfinished message, including pings, pongs and chunk overhead: a fragment of one byte keeps its whole chunk alive. */
  #heldBytes = 0;

  constructor(protocol: WebSocketProtocol, maxMessageBytes: number, ends: TunnelEnds) {
    this.#protocol = protocol;
    this.#maxMessageBytes = maxMessageBytes;
    this.#ends = ends;
    this.#wire = new Duplex({
      read() {},
      write(bytes: Buffer, _, done) {
        ends.send(bytes);
        done();
      },
      final(done) {
        ends.onEnd();
        done();
      },
    });
    // `ws` gives up on a client by destroying the stream.
    this.#wire.once('close', () => ends.onEnd());
  }

  /** The memory of the unfinished request or message, to within one chunk. */
  get heldBytes(): number {
    return this.#heldBytes + CHUNK_OVERHEAD_BYTES * (this.#socket?._receiver?._fragments.length ?? 0);
  }

  /** @returns the protocol's bytes in the messages that the chunk completes */
  receive(chunk: Buffer, now: number): Buffer {
    if (this.#pendingBytes === 0) this.heldSince = now;
    this.#pendingBytes += chunk.length;
    this.#heldBytes += chunk.length;
    if (this.#socket === undefined) {
      this.#readRequest(chunk);
      return chunk.subarray(0, 0);
    }
    // The data is emitted directly, since `push` may deliver it later.
    this.#wire.emit('data', chunk);
    if (this.#pongs.length > 0) this.#sendFrames([Buffer.concat(this.#pongs.splice(0))]);
    const messages = this.#messages;
    this.#messages = [];
    if (messages.length > 0 || this.#pendingBytes <= 0) [this.#pendingBytes, this.#heldBytes] = [0, 0];
    else this.#heldBytes += CHUNK_OVERHEAD_BYTES;
    return messages.length === 1 ? messages[0]! : Buffer.concat(messages);
  }

  /** Sends one message. It bypasses `ws`, which needs a single buffer and so would copy the body for each client. */
  send(bytes: Buffer | string | readonly Buffer[]): void {
    const parts = typeof bytes === 'string' ? [Buffer.from(bytes, 'latin1')] : Buffer.isBuffer(bytes) ? [bytes] : bytes;
    const isText = this.#protocol.prefersText && parts.every((part) => isUtf8(part));
    const length = parts.reduce((sum, part) => sum + part.length, 0);
    this.#sendFrames([frameHeader(isText ? Opcode.text : Opcode.binary, length), ...parts]);
  }

  close(): void {
    this.#socket?.close(1000);
    this.#wire.destroy();
  }

  /** Sends frames, unless the WebSocket is closing: nothing may follow a close frame. */
  #sendFrames(parts: readonly Buffer[]): void {
    if (this.#socket === undefined || this.#socket.readyState !== this.#socket.OPEN) return;
    for (const part of parts) this.#ends.send(part);
  }

  /** Reads the upgrade request. It ends at the end of a chunk, since a client sends nothing more until it has the response. */
  #readRequest(chunk: Buffer): void {
    const isRepeated = this.#request.endsWith('\r\n\r\n');
    this.#request += chunk.toString('latin1');
    const end = this.#request.indexOf('\r\n\r\n');
    if (this.#request.length > MAX_REQUEST_BYTES) this.#refuse('431 Too Large', 'the HTTP request is too large');
    else if (isRepeated || (end >= 0 && end + 4 < this.#request.length))
      this.#refuse('400 Bad Request', 'the client sent data before the WebSocket handshake had ended');
    else if (end >= 0) this.#upgrade(this.#request.slice(0, end)).catch((error) => this.#ends.close(error));
  }

  async #upgrade(request: string): Promise<void> {
    const [first, ...lines] = request.split('\r\n');
    const headers: Record<string, string | undefined> = Object.create(null);
    for (const line of lines) {
      const name = line.slice(0, Math.max(0, line.indexOf(':'))).toLowerCase();
      const value = line.slice(name.length + 1).trim();
      headers[name] = name in headers ? `${headers[name]}, ${value}` : value;
    }
    const { subprotocols, admits } = this.#protocol;
    const origin = headers['origin'] ?? headers['sec-websocket-origin'];
    const offered = headers['sec-websocket-protocol']?.split(',').map((each) => each.trim());
    const chosen = subprotocols.find((each) => offered?.includes(each));
    if (origin !== undefined && !admits(origin)) {
      const why = `pages of ${JSON.stringify(origin.slice(0, 200))} may not connect: add it to the listener's allowed origins`;
      return this.#refuse('403 Forbidden', why, 'NOT_AUTHORIZED');
    }
    if (offered !== undefined && chosen === undefined)
      return this.#refuse('400 Bad Request', `expected one of the WebSocket subprotocols ${subprotocols.join(', ')}`);
    const { WebSocketServer } = await import('ws');
    if (this.#wire.destroyed) return;
    const server = new WebSocketServer({
      noServer: true,
      clientTracking: false,
      autoPong: false,
      maxPayload: this.#maxMessageBytes,
      handleProtocols: () => chosen!,
    });
    server.on('wsClientError', ({ message }) => this.#refuse('400 Bad Request', `expected a WebSocket: ${message}`));
    const [method, url] = first!.split(' ');
    server.handleUpgrade({ method, url, headers } as never, this.#wire, Buffer.alloc(0), (socket) => {
      const onControl = ({ length }: Buffer): number => (this.#pendingBytes -= CONTROL_HEADER_BYTES + length);
      socket.on('ping', onControl).on('pong', onControl);
      socket.on('ping', (data) => this.#pongs.push(frameHeader(Opcode.pong, data.length), data));
      socket.on('message', (message: Buffer) => this.#messages.push(message));
      socket.on('error', ({ message }) => this.#ends.close(message));
      [this.#socket, this.#request, this.#pendingBytes, this.#heldBytes] = [socket, '', 0, 0];
    });
  }

  #refuse(status: string, why: string, code: VarveError['code'] = 'PROTOCOL_ERROR'): void {
    const headers = `Connection: close\r\nContent-Type: text/plain\r\nX-Content-Type-Options: nosniff`;
    this.#ends.send(Buffer.from(`HTTP/1.1 ${status}\r\n${headers}\r\n\r\n${why}\n`));
    this.#ends.close(new VarveError(code, why));
  }
}

/** The header of a server's final, unmasked frame (RFC 6455 §5.2). */
function frameHeader(opcode: number, length: number): Buffer {
  const header = Buffer.allocUnsafe(length < 126 ? 2 : length < 2 ** 16 ? 4 : 10);
  header[0] = 0x80 | opcode;
  header[1] = length < 126 ? length : length < 2 ** 16 ? 126 : 127;
  if (header.length === 4) header.writeUInt16BE(length, 2);
  if (header.length === 10) header.writeBigUInt64BE(BigInt(length), 2);
  return header;
}
