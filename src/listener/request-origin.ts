/**
 * Tells a client that has given up from one that sends and closes at once, as AMQP and MQTT allow. Both have left when their request is
 * handled. The second is served; the first may have gone on elsewhere, so its request is dropped (concurrency/change-origin.ts).
 * A client can have given up only if this node has held its request up.
 */
import { type Origin, whenSocketsRead } from '../concurrency/change-origin.js';
import type { Environment } from '../main.js';

/** No client's time-out is this short. */
const HELD_UP_MS = 250;
/** How long after a freeze the requests that waited in sockets may still come up, since connections are accepted and log in one by one. */
const BACKLOG_MS = 10_000;

/** Notices that the process was frozen, by a periodic timer that comes late. */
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

  /** Call it when the timer is set, and each time it fires. */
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

  /** Like `isAbandoned`, once the socket has been read to its end. */
  async hasGivenUp(): Promise<boolean> {
    if (this.isHeldUp) await whenSocketsRead(this.#environment);
    return this.isAbandoned;
  }
}
