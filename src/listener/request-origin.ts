/**
 * Distinguishes a client that has timed out from one that sends a request and disconnects at once, as AMQP and MQTT allow. Both are gone by
 * the time that the request is handled. A client can have timed out only if this node has delayed ("held up") its request. Such a client
 * may have made further changes on another node, so its request is dropped (concurrency/change-origin.ts). The other client's request is
 * served.
 */
import { type Origin, whenSocketsRead } from '../concurrency/change-origin.js';
import type { Environment } from '../main.js';

/** A request that has waited longer than this in the node is held up. No client times out sooner, so none has given up before. */
const HELD_UP_MS = 250;
/**
 * For this long after a freeze, every request counts as held up. Requests that waited in sockets appear only gradually, since their
 * connections are accepted and log in one by one.
 */
const BACKLOG_MS = 10_000;

/** Notices that the process was frozen, from a periodic timer that fires late. */
export class FreezeWatch {
  readonly #environment: Environment;
  #dueAt = Infinity;
  #wokeAt = -Infinity;

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  /** Whether a request that is read now may have waited through a freeze. */
  get isRecent(): boolean {
    const now = this.#environment.monotonic();
    return now > this.#dueAt + HELD_UP_MS || now < this.#wokeAt + BACKLOG_MS;
  }

  /** Notes when the periodic timer is due next. Call it when the timer is set, and each time it fires. */
  expectTimer(intervalMs: number): void {
    const now = this.#environment.monotonic();
    if (now > this.#dueAt + HELD_UP_MS) this.#wokeAt = now;
    this.#dueAt = now + intervalMs;
  }
}

export class RequestOrigin implements Origin {
  readonly #connection: Origin;
  readonly #environment: Environment;
  readonly #heldUpAt: number;

  constructor(connection: Origin, environment: Environment, freezes: FreezeWatch) {
    this.#connection = connection;
    this.#environment = environment;
    this.#heldUpAt = freezes.isRecent ? -Infinity : environment.monotonic() + HELD_UP_MS;
  }

  get isHeldUp(): boolean {
    return this.#environment.monotonic() > this.#heldUpAt;
  }

  get isAbandoned(): boolean {
    return this.#connection.isAbandoned && this.isHeldUp;
  }

  /** Like `isAbandoned`, but first lets the event loop read the socket, whose closing a frozen process has not seen yet. */
  async hasGivenUp(): Promise<boolean> {
    if (this.isHeldUp) await whenSocketsRead(this.#environment);
    return this.isAbandoned;
  }
}
