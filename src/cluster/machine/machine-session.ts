/**
 * The client side of a session (machine/session-table.ts). Batches are numbered and kept until they are answered. After any failure,
 * all unanswered ones are sent again in order; the machine applies only the next number, and repeats its answers for earlier ones.
 *
 * While a batch is unanswered, further batches are sent only when full: a Raft round costs as much for one command as for hundreds.
 *
 * Questions wait in the same queue, but are never in flight together with commands. They are not in the log, so a question that is
 * repeated after a failure would otherwise see later commands.
 */
import { Closing, within } from '../../concurrency/closing.js';
import { NOT_APPLIED, REPEATABLE } from '../../concurrency/repeated-errors.js';
import type { AbortOptions } from '../../concurrency/abort.js';
import { NO_CLIENT, type Origin } from '../../concurrency/change-origin.js';
import { VarveError } from '../../errors/errors.js';
import { Batcher, type CommandBatch, rejectAll, waitFor } from '../../machine/batcher.js';
import { BLANK_REQUEST } from '../../machine/machine-record.js';
import { SESSION_WINDOW } from '../../machine/session-table.js';
import type { AnswerOf, AnyStateMachine, CommandOf } from '../../machine/state-machine.js';
import { unpack } from '../../machine/values.js';
import { type Withdrawal, withSubstitutes } from '../../machine/withdrawal.js';
import { encodeQuestion, type MachineResult } from './machine-calls.js';
import { deliver, type MachineRoute, TIMEOUT_MS } from './machine-route.js';

const QUESTIONS_IN_FLIGHT = 64;
const UNTIL_REPAIRED: ReadonlySet<string> = new Set([...REPEATABLE, 'MACHINE_FAILED', 'UNSUPPORTED_VERSION']);

/** A batch of commands, or one encoded question. */
interface Call extends CommandBatch {
  readonly isQuestion?: true;
  /** The attempts that are not known to have failed. Any of them may have applied the commands. */
  openAttempts: number;
}

/** Commands that are applied exactly once and in order, through leader changes and moves: see `MachineHandle.session`. */
export class MachineSession<Machine extends AnyStateMachine = AnyStateMachine> {
  readonly #route: MachineRoute;
  readonly #batcher: Batcher;
  readonly #nonce: number;
  /** Resolves to the session id, or to undefined if opening failed. */
  readonly #opened: Promise<number | undefined>;
  /** The unanswered calls, oldest first. */
  readonly #queue: Call[] = [];
  /** The pending attempts for the calls at the head of the queue. */
  #inFlight: Promise<MachineResult | VarveError>[] = [];
  /** The sequence number of the first batch in the queue. */
  #answered = 0;
  #id: number | undefined;
  #pumping: Promise<void> | undefined;
  #ended: VarveError | undefined;
  readonly #closing = new Closing('the session was closed');

  /** @internal */
  constructor(route: MachineRoute) {
    const { environment, self } = route;
    this.#route = route;
    this.#nonce = environment.randomBytes(6).readUIntBE(0, 6);
    this.#batcher = new Batcher(route, environment, (batch) => this.#add(batch), BLANK_REQUEST);
    // Retry without a deadline: an attempt with an unknown outcome may have opened the session, and ending it needs its id.
    // But once this node's disk has failed, no retry can help, and each further session would retry for ever.
    const timeoutMs = route.diskFailure === undefined ? Number.POSITIVE_INFINITY : TIMEOUT_MS;
    this.#opened = route.retry(REPEATABLE, ['open', this.#nonce, self.id, self.incarnation], undefined, timeoutMs).then(
      (id) => (this.#id = id as number),
      (error: VarveError) => void this.#fail(error),
    );
  }

  /** Why the session takes no more commands; undefined while it does. An expiry is noticed only by the next command. */
  get ended(): VarveError | undefined {
    return this.#ended;
  }

  /**
   * Applies a command after all earlier ones of this session. Answers arrive in the same order.
   * @param body stored beside the command as it is: see `Entry.body`
   * @throws VarveError INVALID_ARGUMENT, BATCH_TOO_LARGE, OVERLOADED: it was refused. If the session ends, because it expired or had no answer
   *   for 30 s: OUTCOME_UNKNOWN for commands that may have been applied, of which a prefix was, and SESSION_EXPIRED for the others
   */
  submit(command: CommandOf<Machine>, body?: Uint8Array, options?: AbortOptions): Promise<AnswerOf<Machine>> {
    return this.#submit(command, body, options?.signal, NO_CLIENT);
  }

  /** Like `submit`, under the identity of a client's administrative change, if it has one. Call `MachineHandle.confirm` first. @internal */
  submitChange(command: CommandOf<Machine>, origin: Origin, body?: Uint8Array): Promise<AnswerOf<Machine>> {
    return this.#submit(command, body, undefined, origin);
  }

  #submit(
    command: CommandOf<Machine>,
    body: Uint8Array | undefined,
    signal: AbortSignal | undefined,
    origin: Origin,
  ): Promise<AnswerOf<Machine>> {
    if (this.#ended !== undefined) return Promise.reject(this.#ended);
    const refusal = this.#route.refuse(command);
    if (refusal !== undefined) return refusal;
    return this.#batcher.addCommand(command, body, signal, origin.changeId) as Promise<AnswerOf<Machine>>;
  }

  /**
   * A linearizable read that sees all earlier commands of this session and none of its later ones. Answers to questions and commands
   * arrive in call order.
   * @throws VarveError INVALID_ARGUMENT if `answer` is missing or throws; the reason, if the session ends
   */
  ask(
    question: Parameters<NonNullable<Machine['answer']>>[0],
    options?: AbortOptions,
  ): Promise<ReturnType<NonNullable<Machine['answer']>>> {
    return waitFor(options?.signal, (waiter) => {
      if (this.#ended !== undefined) throw this.#ended;
      const bytes = encodeQuestion(question);
      this.#batcher.flush();
      this.#add({ bytes, waiters: [waiter], isQuestion: true });
    }) as Promise<ReturnType<NonNullable<Machine['answer']>>>;
  }

  /**
   * Calls `submit`, and attaches `withdrawal` to the command that it submits. If the command's client disconnects, a retry sends a no-op in
   * the command's place, and the caller may get the no-op's answer: see machine/withdrawal.ts.
   * @internal
   */
  withdrawable<T>(withdrawal: Withdrawal, submit: () => T): T {
    return this.#batcher.withdrawable(withdrawal, submit);
  }

  /** Starts a new record batch for the next command, if the current batch already holds `commands` commands. @internal */
  limitBatch(commands: number): void {
    this.#batcher.flush(commands);
  }

  /**
   * Ends the session after its pending commands. Resolves when the machine has ended it or failed, the topic is deleted or the node stops.
   * Without an answer it resolves after 30 s, and the node keeps trying.
   */
  close(): Promise<void> {
    const { environment, name } = this.#route;
    const deadline = environment.monotonic() + TIMEOUT_MS;
    const finish = (): Promise<void> | undefined => {
      this.#batcher.flush();
      this.#ended ??= new VarveError('CLOSED', `${name}: the session was closed`);
      return this.#pumping;
    };
    return this.#closing.close(finish, () =>
      within(environment, Math.max(0, deadline - environment.monotonic()), this.#end()),
    );
  }

  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #end(): Promise<void> {
    const id = await this.#opened;
    if (id === undefined) return;
    const end = (codes: ReadonlySet<string>): Promise<unknown> =>
      this.#route.retry(codes, ['end', id, this.#nonce], undefined, Number.POSITIVE_INFINITY);
    // A failed machine may be repaired while this process lives, and would then keep the session for ever.
    await end(REPEATABLE).catch(() => void end(UNTIL_REPAIRED).catch(() => {}));
  }

  #add(batch: Omit<Call, 'openAttempts'>): void {
    if (this.#ended !== undefined) {
      rejectAll(batch, this.#ended);
      return;
    }
    this.#queue.push({ ...batch, bytes: Buffer.from(batch.bytes), openAttempts: 0 });
    this.#batcher.hold(true);
    // Send at once only if calls are in flight. Otherwise the send loop is about to send, or is waiting to retry.
    if (this.#inFlight.length > 0) this.#send();
    this.#pumping ??= this.#pump();
  }

  #send(leftMs = TIMEOUT_MS): void {
    if (this.#queue[0]!.isQuestion) this.#sendQuestions(leftMs);
    else this.#sendCommands(leftMs);
  }

  /** Questions in flight were sent together, so one leader answers them in order, and none sees an older state than the one before. */
  #sendQuestions(leftMs: number): void {
    if (this.#inFlight.length > 0) return;
    for (const { bytes, isQuestion } of this.#queue) {
      if (!isQuestion || this.#inFlight.length === QUESTIONS_IN_FLIGHT) return;
      this.#inFlight.push(this.#route.call(['ask'], bytes, leftMs).catch((error: VarveError) => error));
    }
  }

  #sendCommands(leftMs: number): void {
    while (this.#inFlight.length < Math.min(SESSION_WINDOW, this.#queue.length)) {
      const { length } = this.#inFlight;
      const sequence = this.#answered + length;
      const batch = this.#queue[length]!;
      if (batch.isQuestion) return;
      const bytes = withSubstitutes(batch.bytes, batch.waiters);
      const call = this.#route.call(['request', this.#id!, this.#nonce, sequence, this.#answered], bytes, leftMs);
      const note = (result: MachineResult | VarveError): typeof result => {
        if (result instanceof VarveError ? NOT_APPLIED.has(result.code) : !Buffer.isBuffer(result))
          batch.openAttempts--;
        return result;
      };
      batch.openAttempts++;
      this.#inFlight.push(call.then(note, note));
    }
  }

  async #pump(): Promise<void> {
    try {
      do await this.#completeFirst();
      while (this.#queue.length > 0);
    } catch (error) {
      this.#fail(error as VarveError);
    }
    this.#pumping = undefined;
  }

  /** @throws VarveError why the session must end */
  async #completeFirst(): Promise<void> {
    const route = this.#route;
    const deadline = route.environment.monotonic() + TIMEOUT_MS;
    if (this.#id === undefined) await this.#whenOpened();
    for (let attempt = 0; ; attempt++) {
      this.#send(deadline - route.environment.monotonic());
      const result = await this.#inFlight[0]!;
      if (Buffer.isBuffer(result)) return this.#deliver(result);
      if (this.#queue[0]!.isQuestion && result instanceof VarveError && result.code === 'INVALID_ARGUMENT') {
        rejectAll(this.#queue[0]!, result);
        return this.#advance();
      }
      if (result === 'ended') throw this.#expired('the leader has ended it');
      this.#inFlight = [];
      if (result instanceof VarveError && !REPEATABLE.has(result.code)) throw result;
      if (route.diskFailure !== undefined) throw route.diskFailure;
      if (route.environment.monotonic() >= deadline) throw this.#expired(`no answer in ${TIMEOUT_MS} ms (${result})`);
      await route.pause(attempt);
    }
  }

  #deliver(result: Buffer): void {
    const call = this.#queue[0]!;
    if (call.isQuestion) {
      call.waiters[0]!.resolve(unpack(result));
      this.#advance();
      return;
    }
    const rest = deliver(call, result);
    if (rest === undefined) {
      this.#answered++;
      this.#advance();
    } else {
      // The request was cut, which made the others in flight void.
      this.#answered += SESSION_WINDOW;
      this.#queue[0] = { ...rest, openAttempts: 0 };
      this.#inFlight = [];
    }
  }

  #advance(): void {
    this.#queue.shift();
    void this.#inFlight.shift();
    this.#batcher.hold(this.#queue.length > 0);
  }

  async #whenOpened(): Promise<void> {
    await within(this.#route.environment, TIMEOUT_MS, this.#opened);
    if (this.#id === undefined) throw this.#expired(`no leader opened it in ${TIMEOUT_MS} ms`);
  }

  #expired(why: string): VarveError {
    return new VarveError('SESSION_EXPIRED', `${this.#route.name}: the session has expired: ${why}. Open a new one`);
  }

  #fail(reason: VarveError): void {
    this.#ended ??= reason;
    const message = `${reason.message}; the command may or may not have been applied`;
    const unknown = new VarveError('OUTCOME_UNKNOWN', message, { cause: reason });
    // The machine applies batches in order, so none that follows an unapplied one was applied.
    let mayBeApplied = true;
    for (const batch of this.#queue.splice(0)) {
      mayBeApplied &&= batch.openAttempts > 0;
      rejectAll(batch, mayBeApplied ? unknown : reason);
    }
    void this.close();
  }
}
