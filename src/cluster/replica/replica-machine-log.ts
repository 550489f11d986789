/** Adapts a partition's replica to the log interface that a state machine uses. */
import { type ErrorCode, VarveError } from '../../errors/errors.js';
import type { Downtime } from '../../log/log.js';
import { type CommittedLog, checkMachineLog, type MachineLog } from '../../machine/machine-log.js';
import { isSoleVoter } from '../../raft/membership.js';
import { ProduceRequest } from './produce-request.js';
import type { Replica } from './replica.js';

export class ReplicaMachineLog implements MachineLog {
  readonly #replica: Replica;

  /** `isClaimed` means that the caller has already set `replica.isMachine`. @throws VarveError INVALID_ARGUMENT */
  constructor(replica: Replica, { isClaimed = false } = {}) {
    checkMachineLog(replica.log);
    if (replica.isMachine && !isClaimed) {
      throw new VarveError('INVALID_ARGUMENT', `${replica.name}: a state machine is already running on this log`);
    }
    replica.isMachine = true;
    this.#replica = replica;
  }

  get name(): string {
    return this.#replica.name;
  }

  get log(): CommittedLog {
    return this.#replica.log;
  }

  get isReplicated(): boolean {
    return !isSoleVoter(this.#replica.membership.configuration, this.#replica.host.self);
  }

  get maxBatchBytes(): number {
    return this.#replica.log.options.maxBatchBytes;
  }

  get leadingTerm(): number {
    return this.#replica.mayRead ? this.#replica.term : -1;
  }

  get isLeader(): boolean {
    return this.#replica.role === 'leader';
  }

  get downtime(): Downtime {
    return this.#replica.log.downtime;
  }

  get stopped(): VarveError | undefined {
    return this.#replica.stopped;
  }

  watch(onChange: () => void): () => void {
    return this.#replica.watchers.add(onChange);
  }

  whenWritable(): Promise<void> | undefined {
    return this.#replica.throttled ? this.#replica.whenWritable() : undefined;
  }

  append(batch: Buffer, onLost: (error: VarveError) => void): number {
    const baseOffset = this.#replica.log.end;
    const request = new ProduceRequest(-1, 1, batch.length, Number.POSITIVE_INFINITY, (_request, [result]) => {
      const [code, message] = result!;
      if (code !== '') onLost(new VarveError(code as ErrorCode, message));
    });
    this.#replica.produce(request, 0, batch, 0, batch.length);
    return baseOffset;
  }

  readIndex(): Promise<number> {
    return this.#replica.readIndex();
  }

  async deleteBefore(offset: number): Promise<void> {
    while (this.#replica.trimHold !== undefined) await this.#replica.trimHold.ended;
    await this.#replica.deleteBefore(offset);
  }
}
