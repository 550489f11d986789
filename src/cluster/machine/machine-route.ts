/** Routes the calls of a state machine's handle and sessions to its leader. */
import { attemptMsWithin, backoffMs, CALL_BACKOFF } from '../../concurrency/backoff.js';
import { refuseEarly } from './command-gate.js';
import { type Origin, refuseIfAbandoned, requireAwaited } from '../../concurrency/change-origin.js';
import { type Environment, sleep } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { type BatchTarget, type CommandBatch, withoutCommands } from '../../machine/batcher.js';
import type { RunningMachine } from '../../machine/running-machine.js';
import type { AnyStateMachine } from '../../machine/state-machine.js';
import { unpack } from '../../machine/values.js';
import { DEFAULT_LOG_OPTIONS } from '../../log/resolved-options.js';
import { isMember } from '../../raft/membership.js';
import type { Sender } from '../../raft/types.js';
import { retryWithin, timeoutError } from '../../concurrency/retry.js';
import { FrameType } from '../../rpc/protocol.js';
import type { Authorize } from '../../table-leader/authorize.js';
import type { ControlPlane } from '../control/control-plane.js';
import { askMachine } from '../control/controller.js';
import type { ForwardedPartition } from '../partition/forwarded-partition.js';
import type { LocalPartition } from '../partition/local-partition.js';
import type { Partitions } from '../replica/partitions.js';
import type { HostedMachines } from './hosted-machines.js';
import { crcOf } from './call-replies.js';
import {
  callMachine,
  type MachineCallHeader,
  type MachineCallReplyHeader,
  type MachineOperation,
  type MachineResult,
} from './machine-calls.js';

export interface MachineRouteOptions {
  readonly environment: Environment;
  readonly self: Sender;
  readonly plane: ControlPlane;
  readonly partitions: Partitions;
  readonly machines: HostedMachines;
  /** Aborted, with CLOSED, when the node stops. */
  readonly closing: AbortSignal;
}

export const TIMEOUT_MS = 30_000;
const NO_BYTES = Buffer.alloc(0);

export class MachineRoute implements BatchTarget {
  readonly environment: Environment;
  readonly self: Sender;
  readonly partition: LocalPartition;
  readonly #forwarded: ForwardedPartition;
  readonly #options: MachineRouteOptions;

  constructor(partition: LocalPartition, forwarded: ForwardedPartition, options: MachineRouteOptions) {
    this.environment = options.environment;
    this.self = options.self;
    this.partition = partition;
    this.#forwarded = forwarded;
    this.#options = options;
  }

  get name(): string {
    return this.partition.name;
  }

  get maxBatchBytes(): number {
    return this.#options.plane.topics.get(this.partition.topic)?.log.maxBatchBytes ?? DEFAULT_LOG_OPTIONS.maxBatchBytes;
  }

  /** A promise that rejects if the cluster lacks the command's feature, or as `HostedMachines.refuseGrowth`. */
  refuse(command: unknown): Promise<never> | undefined {
    const { machines, plane } = this.#options;
    const { topic } = this.partition;
    return refuseEarly(topic, command, plane.controller.machine.version) ?? machines.refuseGrowth(topic, command);
  }

  /** The machine of this node's replica, while that is a member of the partition. */
  get local(): RunningMachine<AnyStateMachine> | undefined {
    const { partitions, machines } = this.#options;
    const replica = partitions.find(this.partition.topicId, this.partition.index);
    if (replica === undefined) return undefined;
    return isMember(replica.membership.configuration, this.self) ? machines.of(replica) : undefined;
  }

  /** Makes one attempt at a call, on whichever node is the leader. */
  async call(operation: MachineOperation, bytes: Buffer = NO_BYTES, leftMs = TIMEOUT_MS): Promise<MachineResult> {
    if (!this.#forwarded.isRemote) return await this.callHere(operation, bytes);
    const { topic, index, topicId } = this.partition;
    const request: MachineCallHeader = [topic, index, topicId, crcOf(bytes), operation];
    const limitMs = Math.min(TIMEOUT_MS, attemptMsWithin(leftMs));
    const { header, body } = await this.#forwarded.request(FrameType.MachineCall, request, limitMs, bytes);
    const [crc, result] = header as MachineCallReplyHeader;
    if (crc !== crcOf(body))
      throw new VarveError('OUTCOME_UNKNOWN', `${this.name}: the reply was corrupted in transit`);
    return result === undefined ? body : result;
  }

  /** @throws VarveError, perhaps at once: NOT_LEADER unless this node leads and its machine runs; MACHINE_FAILED if it runs nowhere */
  callHere(operation: MachineOperation, bytes: Buffer, authorize?: Authorize): Promise<MachineResult> {
    const { plane, machines } = this.#options;
    const { replica, topicId } = this.partition;
    if (!replica.isLeader) throw replica.notLeader();
    const running = machines.of(replica);
    if (running === undefined) return machines.refusal(replica).then((refusal) => Promise.reject(refusal));
    // A configured topic is served before the controller has registered it. Refuse calls until then, since only the controller's
    // record tells every node that the topic holds a machine.
    if (plane.controller.state.topicOf(topicId)?.settings['machine'] === undefined) {
      throw new VarveError('NOT_LEADER', `${this.name}: the state machine is not registered with the controller yet`);
    }
    return askMachine(running, () => callMachine(running, operation, bytes, authorize));
  }

  /** One attempt at `MachineHandle.confirm`. It asks the leader for an offset, which tests the connection that the change will use. */
  async confirm(origin: Origin): Promise<void> {
    refuseIfAbandoned(origin);
    await this.#forwarded.offsetFor('end');
    await requireAwaited(this.environment, origin);
  }

  /** Repeats a call while it fails with one of these codes. @throws VarveError TIMEOUT, or another failure of the call */
  retry(
    codes: ReadonlySet<string>,
    operation: MachineOperation,
    bytes?: Buffer,
    timeoutMs = TIMEOUT_MS,
  ): Promise<MachineResult> {
    return this.repeat(codes, (leftMs) => this.call(operation, bytes, leftMs), timeoutMs);
  }

  /** Like `retry`, for any attempt. */
  repeat<T>(codes: ReadonlySet<string>, attempt: (leftMs: number) => Promise<T>, timeoutMs = TIMEOUT_MS): Promise<T> {
    // Once this node's disk has failed it hears of no leader, so a call with a time limit fails at once. A session's calls have no time
    // limit, and are still retried until the node stops.
    const when = ({ code }: VarveError): boolean =>
      codes.has(code) && (this.diskFailure === undefined || timeoutMs === Number.POSITIVE_INFINITY);
    const timedOut = (cause: VarveError): VarveError => timeoutError(this.name, timeoutMs, cause);
    const policy = { when, timeoutMs, timedOut, signal: this.#options.closing };
    return retryWithin(this.environment, policy, attempt).catch(this.blameDisk);
  }

  /** The failure of this node's disk, after which it hears of no leader until it is restarted. */
  get diskFailure(): VarveError | undefined {
    const stopped = this.partition.found?.stopped;
    return stopped?.code === 'DISK_FAILED' ? stopped : undefined;
  }

  /**
   * Rethrows an error. NOT_LEADER is replaced by the failure of this node's disk, if there is one, since that is why no leader is known.
   */
  readonly blameDisk = (error: VarveError): never => {
    throw (error.code === 'NOT_LEADER' && this.diskFailure) || error;
  };

  /** @throws VarveError CLOSED */
  pause(attempt: number): Promise<void> {
    return sleep(this.environment, backoffMs(CALL_BACKOFF, attempt), this.#options.closing);
  }
}

/** Decodes a request's answers, and passes each to the caller that waits for it. @returns the commands to send again, if it was cut */
export function deliver(batch: CommandBatch, encoded: Buffer): CommandBatch | undefined {
  // Decode a copy: the leader keeps these bytes in its session table, and decoded buffers are views into them.
  const answers = unpack(Buffer.from(encoded)) as unknown[];
  for (let i = 0; i < answers.length; i++) {
    const { resolve, reject } = batch.waiters[i]!;
    const answer = answers[i];
    if (answer instanceof Error)
      reject(new VarveError('OUTCOME_UNKNOWN', `the command was applied, but ${answer.message}`));
    else resolve(answer);
  }
  return answers.length < batch.waiters.length ? withoutCommands(batch, answers.length) : undefined;
}
