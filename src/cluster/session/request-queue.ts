/**
 * Defers a client's requests while it has used up its work allowance for this turn (`Pacer`), or does not read its
 * replies. One socket read can hold thousands of small requests that each list the whole cluster. They are copied and
 * wait in order, and reading pauses.
 */
import type { Environment } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { type Connection, Hold } from '../../rpc/connection.js';
import type { Frame } from '../../rpc/frame.js';
import { FrameType } from '../../rpc/protocol.js';
import { Pacer } from '../../concurrency/scheduler.js';

const FRAME_STEPS = 5;
/** The pacer is charged one unit of work per this many bytes of request header and immediate reply. */
const BYTES_PER_STEP = 16;
/** The pacer cost of a refused request, whose error captures a stack trace. */
export const REFUSAL_STEPS = 20;
/** Requests whose work is asynchronous, and grows with the cluster or a log. */
const COSTLY: ReadonlySet<number> = new Set([
  FrameType.DescribeTopics,
  FrameType.ListLogs,
  FrameType.ReadLog,
  FrameType.ListPositions,
  FrameType.BrokerGroups,
]);

export class RequestQueue {
  readonly pacer: Pacer;
  readonly #connection: Connection;
  readonly #environment: Environment;
  readonly #serve: (frame: Frame) => void;
  #deferred: Frame[] = [];
  #isSliceAwaited = false;
  #isLost = false;

  /** @param serve handles one request; a VarveError that it throws closes the connection */
  constructor(connection: Connection, environment: Environment, serve: (frame: Frame) => void) {
    this.#connection = connection;
    this.#environment = environment;
    this.#serve = serve;
    this.pacer = new Pacer(environment);
  }

  get isBehind(): boolean {
    return this.#deferred.length > 0;
  }

  onFrame(frame: Frame): void {
    if (this.#deferred.length === 0 && this.#mayRun) {
      this.#run(frame);
      return;
    }
    this.#deferred.push({ ...frame, header: Buffer.from(frame.header), body: Buffer.from(frame.body) });
    this.#connection.hold(Hold.Paced);
    this.#awaitSlice();
  }

  #awaitSlice(): void {
    if (this.#isSliceAwaited || !this.pacer.isSpent) return;
    this.#isSliceAwaited = true;
    void this.pacer.nextSlice().then(() => {
      this.#isSliceAwaited = false;
      this.proceed();
    });
  }

  /** Serves deferred requests while the pacer and the connection allow. */
  proceed(): void {
    try {
      while (this.#deferred.length > 0 && this.#mayRun) this.#run(this.#deferred.shift()!);
    } catch (error) {
      if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') throw error;
      this.#deferred = [];
      this.#connection.close(error);
    }
    if (this.#deferred.length === 0) this.#connection.release(Hold.Paced);
    else this.#awaitSlice();
  }

  /** Still serves deferred produce requests after a disconnect, since a producer with acks 0 may hang up right after sending. */
  onClose({ code }: VarveError): void {
    this.#isLost = code === 'CONNECTION_LOST';
    this.#deferred = this.#deferred.filter(({ type }) => this.#isLost && type === FrameType.Produce);
    if (this.isBehind) this.#environment.nextTurn(() => this.proceed());
  }

  #run(frame: Frame): void {
    const before = this.#connection.outgoingBytes;
    this.#serve(frame);
    // Do not charge for a fetch reply, whose batches are sent without being encoded.
    const replyBytes = frame.type === FrameType.Fetch ? 0 : Math.max(0, this.#connection.outgoingBytes - before);
    const steps = COSTLY.has(frame.type) ? Pacer.SLICE_STEPS : FRAME_STEPS;
    this.pacer.add(steps + (frame.header.length + replyBytes) / BYTES_PER_STEP);
    this.#awaitSlice();
  }

  get #mayRun(): boolean {
    return !this.pacer.isSpent && (this.#connection.writable || this.#isLost);
  }
}
