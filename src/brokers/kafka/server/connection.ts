/**
 * The order of requests and responses on one connection.
 *
 * A request starts when all earlier ones are answered, or earlier if it and all running requests are pipelined. It also
 * waits while the client has not read earlier responses. Reading stops only while a request is waiting, so that a
 * client which goes away during a long poll is noticed. Together this bounds what a slow client holds: one large
 * response, or a run of small ones.
 */
import { setMaxListeners } from 'node:events';
import type { Address } from '../../../main.js';
import type { QuotaKind } from '../../../listener/client-quota.js';
import type { BrokerConnection, FrameHandler } from '../../../listener/connection.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import { Produce } from '../protocol/apis/data.js';
import { KafkaError } from '../protocol/errors.js';
import { framed, LENGTH_BYTES, readRequestHeader } from '../protocol/frames.js';
import type { KafkaBroker } from './broker.js';
import type { PipelinedConnection } from './context.js';
import type { ClientConnection } from './contract.js';
import { serveRequest } from './request.js';

/** The maximum number of requests in progress on one connection. */
const MAX_PIPELINED = 256;

/** Whether a request's first bytes reach to the end of its client id, which follows the API key, the version and the correlation id. */
function hasClientId(head: Buffer): boolean {
  const start = LENGTH_BYTES + 10;
  return head.length >= start && head.length >= start + head.readInt16BE(start - 2);
}

interface Slot {
  readonly frame: Buffer;
  readonly budget: RequestBudget;
  /** Tells the listener that the frame's memory is free. */
  readonly release: () => void;
  /** The response, or an error for which the connection is closed instead. */
  outcome: Buffer[] | Error | undefined;
  readonly afterSent: (() => void)[];
}

export class KafkaConnection implements PipelinedConnection, FrameHandler {
  readonly transport: BrokerConnection;
  onToken: ClientConnection['onToken'];
  readonly #broker: KafkaBroker;
  readonly #closed = new AbortController();
  readonly #state = new Map<unknown, unknown>();
  readonly #waiting: Slot[] = [];
  /** The requests that were started and are not yet answered, in order. */
  readonly #running: Slot[] = [];
  /** Whether the running requests are pipelined. If not, there is only one. */
  #arePipelined = false;
  #holds = 0;
  #isPaused = false;
  #isEnding = false;

  constructor(broker: KafkaBroker, transport: BrokerConnection) {
    this.#broker = broker;
    this.transport = transport;
    setMaxListeners(0, this.#closed.signal);
  }

  get remote(): Address {
    return this.transport.remote;
  }

  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  state<T>(create: (connection: ClientConnection) => T): T {
    if (!this.#state.has(create)) this.#state.set(create, create(this));
    return this.#state.get(create) as T;
  }

  afterResponse(done: () => void): void {
    // Attach the callback to the newest request, which is answered no earlier than the caller's own.
    this.#running.at(-1)!.afterSent.push(done);
  }

  end(): void {
    this.#isEnding = true;
    if (this.#running.length === 0) this.transport.close();
  }

  holdNext(until: Promise<unknown>): void {
    this.#holds++;
    const release = (): void => {
      this.#holds--;
      this.#advance();
    };
    until.then(release, release);
  }

  frameBytes(head: Buffer): number {
    // The length is read as unsigned, so that a negative one counts as oversized.
    return head.length < LENGTH_BYTES ? 0 : LENGTH_BYTES + head.readUInt32BE(0);
  }

  /** Only the buffers of Produce frames can be reused, since the log copies their records. Other handlers may keep their bytes. */
  borrows(head: Buffer): boolean {
    return head.length >= LENGTH_BYTES + 2 && head.readInt16BE(LENGTH_BYTES) === Produce.key;
  }

  /** KIP-219: a response reports the throttle time at once, and the connection of a client that ignores it is muted. */
  quotaOf(head: Buffer): QuotaKind | undefined {
    if (head.length < LENGTH_BYTES + 2) return this.transport.quota.waitMs('consume') > 0 ? 'consume' : 'produce';
    const kind = this.#broker.routes.get(head.readInt16BE(LENGTH_BYTES))?.quota;
    // The request's own client id selects the quota, since no earlier request may have named it.
    if (kind !== undefined && hasClientId(head)) this.transport.name = readRequestHeader(head).header.clientId ?? '';
    return kind;
  }

  onFrame(frame: Buffer, budget: RequestBudget): Promise<void> {
    return new Promise((release) => {
      this.#waiting.push({ frame, budget, release, outcome: undefined, afterSent: [] });
      this.#advance();
    });
  }

  onClose(): void {
    this.#isEnding = true;
    for (const { release } of this.#waiting.splice(0)) release();
    this.#closed.abort();
  }

  #advance(): void {
    while (this.#running[0]?.outcome !== undefined) this.#respond(this.#running.shift()!);
    while (this.#waiting.length > 0 && !this.#isEnding && this.#holds === 0) {
      const isPipelined = this.#isPipelined(this.#waiting[0]!.frame);
      const { length } = this.#running;
      if (length > 0 && !(isPipelined && this.#arePipelined && length < MAX_PIPELINED)) break;
      if (!this.transport.writable) {
        this.holdNext(this.transport.whenWritable());
        break;
      }
      this.#arePipelined = isPipelined;
      this.#start(this.#waiting.shift()!);
    }
    if (this.#isEnding && this.#running.length === 0) this.transport.close();
    if (this.#isPaused === this.#waiting.length > 0) return;
    this.#isPaused = !this.#isPaused;
    // Pause or resume last, since resuming may deliver frames.
    if (this.#isPaused) this.transport.pause();
    else this.transport.resume();
  }

  #isPipelined(frame: Buffer): boolean {
    if (this.onToken !== undefined || frame.length < LENGTH_BYTES + 2) return false;
    return this.#broker.routes.get(frame.readInt16BE(LENGTH_BYTES))?.pipelined === true;
  }

  #start(slot: Slot): void {
    this.#running.push(slot);
    const serving = this.onToken
      ? this.#exchangeToken(slot.frame)
      : serveRequest(this.#broker, this, slot.frame, slot.budget);
    serving.then(
      (response) => {
        // Release the request's memory now, before its response is sent, since an earlier request may be waiting for it.
        slot.budget.end();
        slot.outcome = response;
        this.#advance();
      },
      (error: unknown) => {
        slot.budget.end();
        slot.outcome = error instanceof Error ? error : new Error(String(error));
        this.#isEnding = true;
        this.#advance();
      },
    );
  }

  async #exchangeToken(frame: Buffer): Promise<Buffer[]> {
    const token = await this.onToken!(frame.subarray(LENGTH_BYTES));
    return framed((writer) => writer.bytes(token));
  }

  #respond({ outcome, release, afterSent }: Slot): void {
    release();
    if (!Array.isArray(outcome)) this.transport.close(outcome instanceof KafkaError ? outcome.message : outcome);
    else this.transport.write(outcome);
    for (const done of afterSent) this.transport.afterSent(done);
  }
}
