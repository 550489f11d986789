/**
 * Applies the rule of `RequestKind` (concurrency/change-origin.ts) to a listener's connection.
 *
 * A client that sends a request and disconnects at once, as AMQP and MQTT allow, looks like one that has timed out: both are gone by the
 * time that the request is handled. But a client can have timed out only if this node has delayed ("held up") its request.
 */
import type { Origin } from '../concurrency/change-origin.js';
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

  /** When the last freeze ended. */
  get wokeAt(): number {
    return this.#wokeAt;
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

/** The origin of a request that is dropped only if this node has held it up, and its client has left. */
export class HeldUpOrigin implements Origin {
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
}
