/**
 * One STOMP socket: the handshake, heart-beats, and the responses to frames, which are sent in the order of the frames. Other responses
 * overtake those of sends only while the sends wait for disk space.
 *
 * As in ActiveMQ, a frame that is refused gets an ERROR, and the connection stays open. It is closed after a malformed frame, a failed
 * login, and a frame whose outcome is unknown.
 */
import { type Node, type Timer, VarveError } from '../../../main.js';
import type { QuotaKind } from '../../../listener/client-quota.js';
import type { BrokerConnection, FrameHandler } from '../../../listener/connection.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import { Client } from '../jms/client.js';
import { JmsError, unsupported } from '../jms/errors.js';
import { logIn, QUORUM_WAIT_MS } from '../jms/login.js';
import {
  encodeFrame,
  type Frame,
  FrameDecoder,
  HEART_BEAT,
  type Headers,
  MAX_FRAME_BYTES,
  VERSIONS,
} from './frames.js';
import { type AfterReceipt, Session } from './session.js';

const CONNECT_MS = 30_000;
/** Heart-beats that a client asks for are kept within this range. */
const BEAT_MS = { min: 100, max: 2 ** 30 };
/** Silence is measured in half heart-beat intervals. The connection is closed after more than two intervals. */
const SILENT_TICKS = 4;

export class StompConnection implements FrameHandler {
  readonly #node: Node;
  readonly #transport: BrokerConnection;
  readonly #onFinishing: (work: Promise<void>) => void;
  readonly #decoder = new FrameDecoder();
  readonly #timers: Timer[] = [];
  #session: Session | undefined;
  /** Settles when all frames so far have been answered. Never rejects. */
  #answered: Promise<unknown> = Promise.resolve();
  /** Like `#answered`, for sends and commits that may wait for disk space. */
  #held: Promise<unknown> | undefined;
  #unanswered = 0;
  #silentTicks = 0;
  /** The bytes that have arrived of a frame whose length is not known yet. */
  #headBytes = 0;
  /** Once set, no further frame is handled. */
  #isEnding = false;

  /** @param onFinishing receives the work that continues after the socket has closed */
  constructor(node: Node, transport: BrokerConnection, onFinishing: (work: Promise<void>) => void) {
    this.#node = node;
    this.#transport = transport;
    this.#onFinishing = onFinishing;
    this.#awaitSession(CONNECT_MS, 'no CONNECT frame in time');
  }

  frameBytes(head: Buffer): number {
    try {
      const bytes = this.#decoder.frameBytes(head);
      // Suspend the heart-beat check during a partial frame, which has a deadline of its own.
      // The same bytes are offered again after each write, and are then no sign of life.
      if (bytes !== 0 || head.length !== this.#headBytes) this.#silentTicks = bytes > head.length ? -Infinity : 0;
      this.#headBytes = bytes === 0 ? head.length : 0;
      return bytes;
    } catch (error) {
      this.#giveUp(error);
      // Consume one byte, which is discarded.
      return 1;
    }
  }

  quotaOf(head: Buffer): QuotaKind | undefined {
    return head.toString('latin1', 0, 4) === 'SEND' ? 'produce' : undefined;
  }

  onFrame(bytes: Buffer, budget: RequestBudget): unknown {
    if (this.#isEnding) return undefined;
    this.#silentTicks = 0;
    try {
      const frame = this.#decoder.decode(bytes);
      if (frame === undefined) return undefined;
      if (frame.command === 'SEND') this.#transport.quota.count('produce', bytes.length);
      const isBlocked = this.#session?.client.isBlocked === true;
      const work = this.#handle(frame, budget);
      this.#session?.hurryAcksBefore(frame);
      return this.#answer(frame, work, isBlocked);
    } catch (error) {
      return this.#giveUp(error);
    }
  }

  onOversized(): void {
    const limit = this.#transport.isAuthenticated ? `${MAX_FRAME_BYTES} bytes` : '64 KiB before the login';
    this.#writeError(new Error(`the frame is too large: the limit is ${limit}`));
  }

  onShutdown(): void {
    this.#session?.client.interrupt();
    if (this.#session !== undefined) this.#writeError(new Error('the broker has closed the connection'));
  }

  onAbort(reason: VarveError): void {
    this.#writeError(reason);
  }

  onClose(): void {
    for (const timer of this.#timers) this.#node.environment.cancel(timer);
    if (this.#session !== undefined) this.#onFinishing(this.#session.client.close());
  }

  async #handle(frame: Frame, budget: RequestBudget): Promise<AfterReceipt | undefined> {
    const { command, headers } = frame;
    if (command === 'DISCONNECT') {
      this.#stopReading();
      // Finish earlier frames first: acknowledgements, and sends that need this connection's temporary destinations.
      await Promise.all([this.#answered, this.#held]);
      await this.#session?.disconnect();
      return () => this.#transport.close();
    }
    if (this.#session !== undefined) {
      if (isConnect(command)) throw new VarveError('PROTOCOL_ERROR', 'Already connected.');
      return this.#session.handle(frame, budget);
    }
    if (!isConnect(command)) throw new JmsError('IllegalState', 'Not connected.');
    return this.#connect(headers);
  }

  #answer({ command, headers }: Frame, work: Promise<AfterReceipt | undefined>, isBlocked: boolean): Promise<unknown> {
    const receipt = isConnect(command) ? undefined : headers.get('receipt');
    // The error is reported later, in frame order.
    work.catch((error) => error instanceof JmsError || this.#stopReading());
    this.#unanswered++;
    const held = this.#held;
    const isSend = command === 'SEND' && !headers.has('transaction');
    const mayWait = (isBlocked && (isSend || command === 'COMMIT')) || (isSend && held !== undefined);
    // The receipt for a SEND must still follow the receipts of earlier SENDs that are held back.
    const answered: Promise<unknown> = this.#answered
      .then(() => (isSend && held !== undefined ? work.then((after) => held.then(() => after)) : work))
      .then((after) => {
        if (receipt !== undefined) this.#write('RECEIPT', [['receipt-id', receipt]]);
        after?.();
      })
      .catch((error: unknown) => {
        if (error instanceof JmsError && this.#session !== undefined) this.#writeError(error, receipt);
        else this.#close(error, receipt);
      })
      .then(() => this.#unanswered--);
    if (mayWait) {
      const all = Promise.all([held, answered]).then(() => {
        if (this.#held === all) this.#held = undefined;
      });
      this.#held = all;
    } else this.#answered = answered;
    return answered;
  }

  async #connect(headers: Headers): Promise<undefined> {
    const transport = this.#transport;
    const accepted = (headers.get('accept-version') ?? '1.0').split(',').map((each) => each.trim());
    const version = VERSIONS.findLast((each) => accepted.includes(each));
    if (version === undefined) throw new VarveError('PROTOCOL_ERROR', `supported versions are ${VERSIONS.join()}`);
    const beats = /^(\d+) *, *(\d+)$/.exec(headers.get('heart-beat') ?? '0,0');
    if (beats === null) throw new VarveError('PROTOCOL_ERROR', 'invalid heart-beat: expected two integers');
    const option = [...headers.keys()].find((name) => name.startsWith('activemq.'));
    if (option !== undefined) throw unsupported(`the header ${JSON.stringify(option.slice(0, 100))} in CONNECT`);
    const [receiveMs, sendMs] = [beatOf(beats[1]!), beatOf(beats[2]!)];
    for (const timer of this.#timers.splice(0)) this.#node.environment.cancel(timer);
    transport.pause();
    const router = await logIn(this.#node, transport, headers.get('login'), headers.get('passcode'), () =>
      this.#awaitSession(QUORUM_WAIT_MS, 'this node has no quorum'),
    );
    const clientId = headers.get('client-id');
    const client = new Client(router, transport, { clientId, onLost: (error) => this.#close(error) });
    try {
      if (clientId !== undefined) await client.claimId(transport.originOfRequest('adds'));
      if (transport.closed) throw new VarveError('CLOSED', 'the client has gone');
    } catch (error) {
      this.#onFinishing(client.close());
      throw error;
    }
    const connected = { server: 'Varve', session: client.clientId, version, 'heart-beat': `${sendMs},${receiveMs}` };
    const request = headers.get('request-id') ?? headers.get('receipt');
    const response = request === undefined ? {} : { 'response-id': request, 'receipt-id': request };
    this.#write('CONNECTED', Object.entries({ ...connected, ...response }));
    this.#decoder.version = version;
    this.#session = new Session(client, transport, version);
    for (const timer of this.#timers.splice(0)) this.#node.environment.cancel(timer);
    if (sendMs > 0) this.#every(sendMs / 2, () => transport.writable && transport.write(HEART_BEAT));
    // Defer the check, so that input that arrived while the event loop was blocked is read first.
    if (receiveMs > 0) this.#every(receiveMs / 2, () => transport.environment.nextTurn(() => this.#checkSilence()));
    transport.environment.nextTurn(() => transport.resume());
    return undefined;
  }

  #awaitSession(ms: number, why: string): void {
    this.#timers.push(this.#node.environment.after(ms, () => this.#close(new VarveError('TIMEOUT', why))));
    this.#timers.at(-1)!.unref();
  }

  #every(ms: number, tick: () => void): void {
    this.#timers.push(this.#node.environment.every(ms, tick));
    this.#timers.at(-1)!.unref();
  }

  /** Checks for a heart-beat timeout. The broker may not be reading while it has unanswered frames or unsent output. */
  #checkSilence(): void {
    if (this.#unanswered > 0 || this.#session!.client.isPaused || !this.#transport.writable) {
      this.#silentTicks = Math.min(this.#silentTicks, 0);
    } else if (++this.#silentTicks > SILENT_TICKS) {
      this.#close(new VarveError('TIMEOUT', 'the client has sent no heart-beat in time'));
    }
  }

  #stopReading(): void {
    if (!this.#isEnding) this.#transport.pause();
    this.#isEnding = true;
  }

  /** Closes the connection once the earlier frames have been answered. */
  #giveUp(error: unknown): void {
    this.#stopReading();
    void this.#answered.then(() => this.#close(error));
  }

  #close(error: unknown, receipt?: string): void {
    this.#writeError(error, receipt);
    this.#transport.close(error instanceof JmsError ? error.message : error);
  }

  #writeError(error: unknown, receipt?: string): void {
    const { message } = error as Error;
    const headers: Headers = new Map([['message', message.slice(0, 1000)]]);
    if (receipt !== undefined) headers.set('receipt-id', receipt);
    if (this.#session === undefined) headers.set('version', VERSIONS.join());
    this.#write('ERROR', headers);
  }

  #write(command: string, headers: Iterable<readonly [string, string]>): void {
    this.#transport.write(encodeFrame(command, headers, this.#decoder.version ?? '1.0'));
  }
}

function isConnect(command: string): boolean {
  return command === 'CONNECT' || command === 'STOMP';
}

function beatOf(text: string): number {
  return Number(text) && Math.max(BEAT_MS.min, Math.min(Number(text), BEAT_MS.max));
}
