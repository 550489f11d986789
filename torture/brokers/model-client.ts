/** A simulated client process and its connections. Model clients must get all clocks, timers and sockets from here. */
import type { Prng } from '../../harness/prng.js';
import { type Environment, sleep } from '../../src/system/environment.js';
import type { ByteStream, Transport } from '../../src/rpc/transport.js';
import { RunError } from '../outcome/outcome.js';

/** Every node listens on this port. Node 2 is the host `n2`. */
export const BROKER_PORT = 2000;
/** The port for other nodes and for Varve's own clients. */
export const NODE_PORT = 1000;
const CONNECT_MS = 1000;

/** An error expected under faults: the connection has ended, an answer is overdue, or the broker has said to try again. */
export class Outage extends Error {}

export function unlessOutage(error: unknown): undefined {
  if (!(error instanceof Outage)) throw error;
}

export function check(holds: boolean, anomaly: string): asserts holds {
  if (!holds) throw new RunError('correctness', anomaly);
}

export function brokersOf(ids: readonly number[]): string[] {
  return ids.map((id) => `n${id}:${NODE_PORT}`);
}

/** The length of the frame that starts the bytes, or 0 if more are needed to tell. */
export type FrameLength = (bytes: Buffer) => number;

export class ModelConnection {
  readonly nodeId: number;
  ended: Outage | undefined;
  readonly #stream: ByteStream;
  readonly #environment: Environment;
  readonly #frames: Buffer[] = [];
  #unread: Buffer = Buffer.alloc(0);
  #wake: (() => void) | undefined;

  constructor(nodeId: number, stream: ByteStream, environment: Environment, lengthOf: FrameLength) {
    this.nodeId = nodeId;
    this.#stream = stream;
    this.#environment = environment;
    stream.on('data', (chunk) => {
      this.#unread = Buffer.concat([this.#unread, chunk]);
      for (let length = lengthOf(this.#unread); length > 0 && length <= this.#unread.length; ) {
        this.#frames.push(this.#unread.subarray(0, length));
        this.#unread = this.#unread.subarray(length);
        length = this.#unread.length === 0 ? 0 : lengthOf(this.#unread);
      }
      this.#wake?.();
    });
    stream.on('error', ({ message }) => this.close(message));
    stream.on('end', () => this.close('closed by the broker'));
  }

  write(bytes: Buffer): void {
    this.#stream.write(bytes);
  }

  /**
   * Waits for the next frame; only one caller may wait at a time.
   * @returns undefined if no frame came in time
   * @throws Outage after the last frame
   */
  async poll(timeoutMs: number): Promise<Buffer | undefined> {
    const deadline = this.#environment.monotonic() + timeoutMs;
    while (this.#frames.length === 0) {
      if (this.ended !== undefined) throw this.ended;
      const leftMs = deadline - this.#environment.monotonic();
      if (leftMs <= 0) return undefined;
      await new Promise<void>((resolve) => {
        const timer = this.#environment.after(leftMs, resolve);
        this.#wake = () => resolve(this.#environment.cancel(timer));
      });
    }
    return this.#frames.shift();
  }

  /** Like `poll`, but closes the connection and throws `Outage` on timeout. */
  async next(timeoutMs: number): Promise<Buffer> {
    const frame = await this.poll(timeoutMs);
    if (frame === undefined) throw this.close(`no answer in ${timeoutMs} ms`);
    return frame;
  }

  close(why = 'closed by the client'): Outage {
    this.ended ??= new Outage(`node ${this.nodeId}: ${why}`);
    this.#stream.destroy();
    this.#wake?.();
    return this.ended;
  }
}

export class ModelClient {
  readonly name: string;
  readonly environment: Environment;
  readonly transport: Transport;
  readonly random: Prng;
  lastOutage = '';

  constructor(name: string, environment: Environment, transport: Transport, random: Prng) {
    this.name = name;
    this.environment = environment;
    this.transport = transport;
    this.random = random;
  }

  sleep(ms: number): Promise<void> {
    return sleep(this.environment, ms);
  }

  /** @throws Outage */
  connect(nodeId: number, lengthOf: FrameLength, port = BROKER_PORT): Promise<ModelConnection> {
    return new Promise((resolve, reject) => {
      const timer = this.environment.after(CONNECT_MS, () => reject(connection.close('cannot connect')));
      const stream = this.transport.connect(`n${nodeId}`, port, () => {
        this.environment.cancel(timer);
        resolve(connection);
      });
      const connection = new ModelConnection(nodeId, stream, this.environment, lengthOf);
      stream.on('error', () => reject(connection.ended));
    });
  }

  /** Repeats an attempt for as long as it fails with an `Outage`. */
  async retry<T>(attempt: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await attempt();
      } catch (error) {
        if (!(error instanceof Outage)) throw error;
        this.lastOutage = error.message;
      }
      await this.sleep(50 + this.random.below(200));
    }
  }
}
