/**
 * Bounds the memory of responses. A request reserves an estimate before its handler runs, and is afterwards charged for
 * the bytes that the client has yet to read. Routes that return messages have their own budget, so other routes never
 * wait for them.
 */
import type { RequestListener, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { MiddlewareHandler } from 'hono';
import { Budget } from '../listener/budget.js';
import type { Environment } from '../system/environment.js';
import { HttpError } from './api/failures.js';
import type { HttpEnv } from './api/handler.js';

const MIB = 2 ** 20;
const ESTIMATED_BYTES = { messages: 32 * MIB, other: MIB };
const RETURNS_MESSAGES = /^\/v1\/(?:topic\/(?:records?|export)|queue\/messages?)$|^\/api\/queues\/.+\/get\/?$/;
/** How many copies of a response are in memory at once: one as text, and one as bytes. */
const COPIES = 2;
const SLICE_BYTES = 256 * 1024;
const WAIT_MS = 30_000;
/** While the response memory budget is exhausted, a client that reads nothing for this long is disconnected. */
const STALL_MS = 5000;
const CHECK_MS = 1000;
const MAX_PIPELINED = 64;

/** Handles a pipelined request only after earlier responses are sent, so that they are not all built at once. */
export function oneAtATime(handle: RequestListener): RequestListener {
  const waiting = new WeakMap<Socket, number>();
  return (request, response) => {
    if (response.socket !== null) return handle(request, response);
    const { socket } = request;
    waiting.set(socket, (waiting.get(socket) ?? 0) + 1);
    if (waiting.get(socket)! > MAX_PIPELINED) return void socket.destroy();
    response.once('socket', () => {
      waiting.set(socket, waiting.get(socket)! - 1);
      queueMicrotask(() => handle(request, response));
    });
  };
}

export function boundedResponses(environment: Environment, maxTotalBytes: number): MiddlewareHandler<HttpEnv> {
  const budgets = { messages: new Budget(maxTotalBytes), other: new Budget(maxTotalBytes / 2) };
  return async (c, next) => {
    const kind = RETURNS_MESSAGES.test(c.req.path) ? 'messages' : 'other';
    // Requests that change something have small responses, so they need no reservation.
    if (kind === 'other' && c.req.method !== 'GET' && c.req.method !== 'HEAD') return next();
    const share = new ResponseShare(budgets[kind], environment);
    await share.take(ESTIMATED_BYTES[kind]);
    c.set('idle', (wait: Promise<unknown>) => share.idle(wait));
    try {
      const { outgoing } = c.env;
      if (outgoing.destroyed) throw new HttpError(400, 'CONNECTION_LOST', 'the client has gone');
      await next();
      if (c.res.body === null || c.req.method === 'HEAD') return share.end();
      c.res = new Response(await share.meter(c.res.body, outgoing), c.res);
    } catch (error) {
      share.end();
      throw error;
    }
  };
}

/** The part of a memory budget that one response has reserved. */
class ResponseShare {
  readonly #budget: Budget;
  readonly #environment: Environment;
  #bytes = 0;
  #hasEnded = false;

  constructor(budget: Budget, environment: Environment) {
    this.#budget = budget;
    this.#environment = environment;
  }

  /** @throws HttpError 503 */
  take(bytes: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const onTaken = (): void => {
        this.#bytes = bytes;
        this.#environment.cancel(timer);
        resolve();
      };
      const timer = this.#environment.after(WAIT_MS, () => {
        this.#budget.cancel(onTaken);
        reject(new HttpError(503, 'OVERLOADED', 'too many large responses are being sent: try again'));
      });
      timer.unref();
      if (this.#budget.take(bytes, onTaken)) onTaken();
    });
  }

  /** Releases the reserved memory during `wait`, and reserves it again afterwards. @throws HttpError 503 */
  async idle(wait: Promise<unknown>): Promise<void> {
    const bytes = this.#bytes;
    this.#resize(0);
    await wait;
    await this.take(bytes);
  }

  /**
   * Streams the body in slices, so that a slow client can be told from one that has stopped reading. The reservation is released when the
   * response ends.
   */
  async meter(body: ReadableStream<Uint8Array>, response: ServerResponse): Promise<ReadableStream<Uint8Array>> {
    const [environment, reader] = [this.#environment, body.getReader()];
    const read = async (): Promise<Uint8Array | undefined> => {
      const { value } = await reader.read();
      if (value !== undefined) this.#resize(COPIES * value.length);
      return value;
    };
    let rest = await read();
    let offeredAt = environment.monotonic();
    const timer = environment.every(CHECK_MS, () => {
      if (this.#budget.isExhausted && environment.monotonic() - offeredAt > STALL_MS) response.destroy();
    });
    timer.unref();
    const end = (): void => {
      environment.cancel(timer);
      this.end();
      reader.cancel().catch(() => {});
    };
    if (response.destroyed) end();
    else response.once('close', end);
    const pull = async (controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
      offeredAt = Infinity;
      while (rest?.length === 0) rest = await read();
      offeredAt = environment.monotonic();
      if (rest === undefined) return controller.close();
      controller.enqueue(rest.subarray(0, SLICE_BYTES));
      rest = rest.subarray(SLICE_BYTES);
    };
    return new ReadableStream({ pull }, { highWaterMark: 0 });
  }

  end(): void {
    this.#resize(0);
    this.#hasEnded = true;
  }

  #resize(bytes: number): void {
    if (this.#hasEnded) return;
    this.#budget.add(bytes);
    this.#budget.release(this.#bytes);
    this.#bytes = bytes;
  }
}
