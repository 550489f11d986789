/**
 * The commands of a machine's handle, which have no session. Nothing numbers them, so a batch that is refused and sent again would fall
 * behind a later one. One batch is therefore in flight at a time, and the commands that come meanwhile form the next.
 */
import { NOT_APPLIED } from '../../concurrency/repeated-errors.js';
import { VarveError } from '../../errors/errors.js';
import { Batcher, type CommandBatch, rejectAll } from '../../machine/batcher.js';
import { BLANK_REQUEST, NO_SESSION } from '../../machine/machine-record.js';
import { deliver, type MachineRoute, TIMEOUT_MS } from './machine-route.js';

/** The commands of a batch share a deadline, so a batch takes new ones only for this long. */
const OPEN_MS = 1000;

interface Queued {
  batch: CommandBatch;
  /** When its last command was submitted. */
  readonly sinceMs: number;
}

export class CommandQueue {
  readonly #route: MachineRoute;
  readonly #batcher: Batcher;
  /** The batch in flight, and those that wait for it. */
  readonly #queue: Queued[] = [];
  #openedAtMs: number | undefined;
  #submittedAtMs = 0;
  /** A backlog that is being answered does not time out, however long it has waited. */
  #answeredAtMs = Number.NEGATIVE_INFINITY;

  constructor(route: MachineRoute) {
    this.#route = route;
    this.#batcher = new Batcher(route, route.environment, (batch) => this.#enqueue(batch), BLANK_REQUEST);
  }

  add(command: unknown, body: Uint8Array | undefined, signal: AbortSignal | undefined): Promise<unknown> {
    const now = this.#route.environment.monotonic();
    if (now - (this.#openedAtMs ?? now) > OPEN_MS) this.#batcher.flush();
    this.#submittedAtMs = now;
    const answer = this.#batcher.addCommand(command, body, signal);
    this.#openedAtMs ??= now;
    return answer;
  }

  #enqueue({ bytes, waiters }: CommandBatch): void {
    this.#openedAtMs = undefined;
    this.#batcher.hold(true);
    if (this.#queue.push({ batch: { bytes: Buffer.from(bytes), waiters }, sinceMs: this.#submittedAtMs }) === 1)
      void this.#sendAll();
  }

  async #sendAll(): Promise<void> {
    for (; this.#queue.length > 0; this.#queue.shift()) {
      const first = this.#queue[0]!;
      await this.#send(first).catch((error: VarveError) => rejectAll(first.batch, error));
    }
    this.#batcher.hold(false);
  }

  async #send(queued: Queued): Promise<void> {
    const route = this.#route;
    const { monotonic } = route.environment;
    for (;;) {
      const leftMs = Math.ceil(Math.max(queued.sinceMs, this.#answeredAtMs) + TIMEOUT_MS - monotonic());
      if (leftMs <= 0)
        throw new VarveError(
          'TIMEOUT',
          `${route.name}: earlier commands had no answer in ${TIMEOUT_MS} ms, so this one was not sent`,
        );
      const answers = await route.retry(NOT_APPLIED, ['request', ...NO_SESSION], queued.batch.bytes, leftMs);
      this.#answeredAtMs = monotonic();
      const rest = deliver(queued.batch, answers as Buffer);
      if (rest === undefined) return;
      queued.batch = rest;
    }
  }
}
