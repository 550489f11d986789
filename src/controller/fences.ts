/**
 * The controller's record of recoveries from a survivor (docs/internals/recovery.md). Pure.
 *
 * A partition's fence is a leader epoch. Logs that end before it may never lead again. Each change names the epoch that its sender has
 * seen, so of two nodes that act at once, one is refused.
 */
import { invariant, VarveError } from '../errors/errors.js';
import { includes, sameMember } from '../raft/membership.js';
import type { LogEnd, Member } from '../raft/types.js';
import { type Place, partitionKey } from './moves.js';

/** How many accepted losses of one partition are remembered. */
const LOSSES_MAX = 16;

/** What a survivor intends in one attempt at a recovery. */
export interface RecoveryPlan {
  readonly survivor: Member;
  /** The voters that lost their majority. */
  readonly former: readonly Member[];
  /** The number of voters that the partition is to have again. */
  readonly replicas: number;
  /** The members that copy the survivor's log. */
  readonly receivers: readonly Member[];
  readonly bytes: number;
  /** The end of the survivor's log, if an operator has accepted the loss of what lies beyond it. */
  readonly kept?: LogEnd;
}

export interface Attempt extends RecoveryPlan {
  readonly epoch: number;
}

/** A loss that an operator has accepted: the history that began at `epoch` has only the records up to `kept`. */
export interface AcceptedLoss {
  readonly epoch: number;
  readonly kept: LogEnd;
}

export interface Fence extends Place {
  /** The epoch from which the last recovery may have committed records; 0 if none has come that far. */
  readonly epoch: number;
  /** The voters before and after that recovery, with the survivor first. Absent if the survivor took over directly, below level 9. */
  readonly confirmed?: { readonly former: readonly Member[]; readonly voters: readonly Member[] };
  /** The attempt under way. Nothing is committed in its epochs, so another one may replace it. */
  readonly attempt?: Attempt;
  readonly losses?: readonly AcceptedLoss[];
}

/** Begins an attempt at `epoch`. Without `recovery`, it announces a direct takeover instead. */
export interface FenceCommand extends Place {
  readonly type: 'fence-partition';
  readonly epoch: number;
  /** The sender's `Fences.epochOf`. */
  readonly previous: number;
  readonly recovery?: RecoveryPlan;
}

/** Ends the attempt of `epoch`: these members hold the survivor's log, up to its provisional configuration at `offset`. */
export interface ConfirmCommand extends Place {
  readonly type: 'confirm-recovery';
  readonly epoch: number;
  readonly offset: number;
  readonly voters: readonly Member[];
}

/** The one term that the survivor leads in an attempt. It becomes the fence's epoch if the attempt is confirmed. */
export function termOfAttempt(epoch: number): number {
  return epoch + 1;
}

export class Fences {
  readonly #fences: Map<string, Fence>;

  constructor(rows: readonly Fence[] = []) {
    this.#fences = new Map(rows.map((fence) => [partitionKey(fence), fence]));
  }

  get rows(): Fence[] {
    return [...this.#fences.values()];
  }

  get size(): number {
    return this.#fences.size;
  }

  /** It is read for every Raft message, so a cluster without fences builds no key. */
  of(place: Place): Fence | undefined {
    return this.#fences.size === 0 ? undefined : this.#fences.get(partitionKey(place));
  }

  /** The epoch before which no leader is followed; 0 for a partition without a fence. */
  epochOf(place: Place): number {
    const fence = this.of(place);
    return fence?.attempt?.epoch ?? fence?.epoch ?? 0;
  }

  raise(command: FenceCommand): VarveError | null {
    const { topicId, partition, epoch, previous, recovery } = command;
    if (this.epochOf(command) !== previous || epoch <= previous) return overtaken();
    const before = this.of(command) ?? { topicId, partition, epoch: 0 };
    if (recovery === undefined)
      return this.#set({ topicId, partition, epoch, ...(before.losses && { losses: before.losses }) });
    const losses = recovery.kept && withLoss(before.losses ?? [], { epoch, kept: recovery.kept });
    return this.#set({ ...before, attempt: { ...recovery, epoch }, ...(losses && { losses }) });
  }

  confirm(command: ConfirmCommand): VarveError | null {
    const before = this.of(command);
    if (before?.attempt?.epoch !== command.epoch) return overtaken();
    const { attempt, ...fence } = before;
    const [first, ...others] = command.voters;
    if (!sameMember(first!, attempt.survivor) || !others.every((voter) => includes(attempt.receivers, voter)))
      return new VarveError('INVALID_ARGUMENT', 'the voters of a recovery must be its survivor and its receivers');
    const confirmed = { former: attempt.former, voters: command.voters };
    return this.#set({ ...fence, epoch: termOfAttempt(attempt.epoch), confirmed });
  }

  forget(topicId: string): void {
    for (const [key, fence] of this.#fences) if (fence.topicId === topicId) this.#fences.delete(key);
  }

  #set(fence: Fence): null {
    const before = this.epochOf(fence);
    this.#fences.set(partitionKey(fence), fence);
    invariant(this.epochOf(fence) > before, 'every change raises the fence, so that its epoch identifies its state');
    return null;
  }
}

/** Adds a loss. It replaces those whose history the kept log has never entered, since that history is now given up itself. */
function withLoss(losses: readonly AcceptedLoss[], loss: AcceptedLoss): AcceptedLoss[] {
  return [...losses.filter(({ epoch }) => epoch <= loss.kept.lastEpoch), loss].slice(-LOSSES_MAX);
}

function overtaken(): VarveError {
  return new VarveError('CHANGE_FAILED', 'another recovery of this partition has begun');
}
