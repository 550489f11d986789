/** `node.machine(topic, index)`: a handle through which any node can use a partition's state machine. */
import { CommandQueue } from './command-queue.js';
import { NOT_APPLIED, REPEATABLE } from '../../concurrency/repeated-errors.js';
import { type AbortOptions, abortable, checkSignal } from '../../concurrency/abort.js';
import { NO_CLIENT, type Origin } from '../../concurrency/change-origin.js';
import type { VarveError } from '../../errors/errors.js';
import { Batcher, type CommandBatch, rejectAll } from '../../machine/batcher.js';
import { BLANK_REQUEST, NO_SESSION } from '../../machine/machine-record.js';
import type { RunningMachine } from '../../machine/running-machine.js';
import type { AnswerOf, AnyStateMachine, CommandOf } from '../../machine/state-machine.js';
import { unpack } from '../../machine/values.js';
import { encodeQuestion, type MachineResult } from './machine-calls.js';
import { deliver, type MachineRoute } from './machine-route.js';
import { MachineSession } from './machine-session.js';

/**
 * The state machine of a partition, whether or not this node has a replica: docs/reference/machines.md. Calls go to the leader, and wait up
 * to 30 s for one. They fail with UNKNOWN_TOPIC once the topic is deleted, and with CLOSED when the node stops.
 */
export class MachineHandle<Machine extends AnyStateMachine = AnyStateMachine> {
  /** @internal */
  readonly route: MachineRoute;
  readonly #commands: CommandQueue;

  /** @internal */
  constructor(route: MachineRoute) {
    this.route = route;
    this.#commands = new CommandQueue(route);
  }

  /** The leader's node id, as far as this node knows; 0 if there is none. */
  get leader(): number {
    return this.route.partition.leader;
  }

  /** The leader epoch, as far as this node knows. */
  get epoch(): number {
    return this.route.partition.epoch;
  }

  /** The machine of this node's replica. Undefined if there is none, or it has stopped. Do not keep it: a move replaces it. */
  get local(): RunningMachine<Machine> | undefined {
    return this.route.local as RunningMachine<Machine> | undefined;
  }

  /**
   * Applies a command at most once, and resolves with its answer. The commands of this handle are applied in call order,
   * except that one with an unknown outcome may be applied later. A session repeats that one too.
   * @param body bytes that are stored unchanged beside the command: see `Entry.body`
   * @throws VarveError INVALID_ARGUMENT, BATCH_TOO_LARGE, OVERLOADED, TIMEOUT, MACHINE_FAILED: the command was not applied; OUTCOME_UNKNOWN: it
   *   may have been
   */
  submit(command: CommandOf<Machine>, body?: Uint8Array, options?: AbortOptions): Promise<AnswerOf<Machine>> {
    const refusal = this.route.refuse(command);
    if (refusal !== undefined) return refusal;
    return this.#commands.add(command, body, options?.signal) as Promise<AnswerOf<Machine>>;
  }

  /**
   * Like `submit`, for a client's administrative change (see concurrency/change-origin.ts). The command is sent in a batch of its own, and
   * only while the client still waits for it.
   * @throws VarveError CHANGE_FAILED if the client has gone, or has made a later change; otherwise as `submit`
   * @internal
   */
  submitChange(command: CommandOf<Machine>, origin: Origin): Promise<AnswerOf<Machine>> {
    if (origin === NO_CLIENT) return this.submit(command);
    const { route } = this;
    const send = (batch: CommandBatch): void => {
      const bytes = Buffer.from(batch.bytes);
      const attempt = (leftMs: number): Promise<MachineResult> =>
        route.confirm(origin).then(() => route.call(['request', ...NO_SESSION], bytes, leftMs));
      route
        .repeat(NOT_APPLIED, attempt)
        .then((answers) => deliver(batch, answers as Buffer))
        .catch((error: VarveError) => rejectAll(batch, error));
    };
    const batcher = new Batcher(route, route.environment, send, BLANK_REQUEST);
    const answer = route.refuse(command) ?? batcher.addCommand(command, undefined, undefined, origin.changeId);
    return answer as Promise<AnswerOf<Machine>>;
  }

  /**
   * Checks that the leader is reachable, and then that the client still waits for its change. Call it right before submitting that change
   * to a session, since a session cannot take a command back.
   * @throws VarveError CHANGE_FAILED if the client has gone; TIMEOUT
   * @internal
   */
  async confirm(origin: Origin): Promise<void> {
    if (origin !== NO_CLIENT) await this.route.repeat(NOT_APPLIED, () => this.route.confirm(origin));
  }

  /**
   * A linearizable read: calls the machine's `answer` on the leader, without writing to the log. It sees the commands that were
   * answered before the call, and is not ordered with calls in flight; `MachineSession.ask` is.
   * @throws VarveError INVALID_ARGUMENT if `answer` is missing or throws; TIMEOUT
   */
  async ask(
    question: Parameters<NonNullable<Machine['answer']>>[0],
    options?: AbortOptions,
  ): Promise<ReturnType<NonNullable<Machine['answer']>>> {
    checkSignal(options?.signal);
    const answer = await abortable(this.route.retry(REPEATABLE, ['ask'], encodeQuestion(question)), options?.signal);
    return unpack(answer as Buffer) as ReturnType<NonNullable<Machine['answer']>>;
  }

  /** Opens a session, whose commands are applied once and in order. It can be used at once; close it when done. */
  session(): MachineSession<Machine> {
    return new MachineSession(this.route);
  }
}
