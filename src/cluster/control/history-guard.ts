/**
 * Keeps the history that a recovery gave up apart from the one that it began, by dropping Raft messages (docs/internals/recovery.md,
 * "The fence"). Dropping a message is always safe.
 */
import { termOfAttempt } from '../../controller/fences.js';
import { VarveError } from '../../errors/errors.js';
import { includes, isJoint, membersOf, sameMember, sameMembers } from '../../raft/membership.js';
import type { Configuration, LogEnd, Member, Message } from '../../raft/types.js';
import { isInternalTopic } from '../../conventions/topic-name.js';
import type { Replica } from '../replica/replica.js';
import { EPOCH_GAP, holdsGivenUpRecords } from '../replica/takeover.js';
import type { Controller } from './controller.js';

export class HistoryGuard {
  readonly #controller: Controller;
  /** Until this node has read the controller: the voters that have answered each replica from its own history. */
  readonly #witnesses = new WeakMap<Replica, Member[]>();
  /** The term of the leader for which each replica has asked the controller about a fence. */
  readonly #inquiries = new WeakMap<Replica, { readonly term: number; isAnswered: boolean }>();

  constructor(controller: Controller) {
    this.#controller = controller;
  }

  /** Notes what the message shows. @returns whether the replica may get it */
  admit(replica: Replica, message: Message): boolean {
    const fence = this.#controller.state.fences.epochOf(replica.log);
    if (fence > 0 && !passesFence(message, replica.log, fence)) return false;
    if (message.type === 'pre-vote-reply') return this.#admitPreVote(replica, message);
    const mayTruncate = message.type === 'append' || message.type === 'reset';
    return !mayTruncate || message.term === replica.log.lastEpoch || this.#admitLeader(replica, message.term);
  }

  /**
   * The voters that must answer before this replica may be elected. A node that has just started may have missed a fence. The controller
   * can rule that out, and so can all the voters together, unless an operator has given up every one of them.
   */
  awaitedBy(replica: Replica): Member[] {
    const controller = this.#controller;
    const { configuration } = replica.membership;
    if (controller.wasCurrent || replica === controller.replica || this.#cannotLearn) return [];
    if (!mayBeFenced(configuration, controller.replica.membership.configuration)) return [];
    const witnesses = this.#witnesses.get(replica) ?? [];
    return membersOf({ ...configuration, learners: [] }).filter(
      (voter) => !sameMember(voter, replica.host.self) && !includes(witnesses, voter),
    );
  }

  /** Whether the log is kept as it is, because it may have the last copy of records that a recovery gave up. */
  protects(replica: Replica): boolean {
    const fence = this.#controller.state.fences.of(replica.log);
    if (!holdsGivenUpRecords(replica, fence)) return false;
    // While an attempt is under way, this log can still take its place.
    return fence?.attempt !== undefined || !replica.recovery.mayDiscardRecords;
  }

  /** A node that cannot apply the controller's log would wait for ever. */
  get #cannotLearn(): boolean {
    return this.#controller.machine.ended !== undefined;
  }

  #admitPreVote(replica: Replica, { from, term }: Message): boolean {
    if (includes(this.awaitedBy(replica), from) && !isOfLaterHistory(term, replica.log))
      this.#witnesses.set(replica, [...(this.#witnesses.get(replica) ?? []), from]);
    return this.awaitedBy(replica).length === 0;
  }

  /** A leader from after a recovery may truncate the log only once this node knows what that recovery has kept. */
  #admitLeader(replica: Replica, term: number): boolean {
    const { log } = replica;
    const controller = this.#controller;
    if (this.protects(replica)) return false;
    if (log.end === log.start || isInternalTopic(log.topic) || this.#cannotLearn) return true;
    if (!this.#mayFollowUnknownFence(replica, term)) return true;
    const known = this.#inquiries.get(replica);
    if (known?.term === term) return known.isAnswered;
    const inquiry = { term, isAnswered: false };
    this.#inquiries.set(replica, inquiry);
    controller
      .query(() => {
        inquiry.isAnswered = true;
      })
      .catch((error: unknown) => {
        if (error instanceof VarveError) this.#inquiries.delete(replica);
        else replica.host.onFatal(error);
      });
    return false;
  }

  #mayFollowUnknownFence(replica: Replica, term: number): boolean {
    const { fences } = this.#controller.state;
    const { log, membership } = replica;
    const fence = fences.of(log);
    // Attempts follow each other closely, so any term after that of an unconfirmed one may belong to the next.
    const own = membership.configuration.isProvisional ? replica.recovery.provisionalEpoch : undefined;
    const begun = fence?.attempt?.epoch ?? own;
    if (begun !== undefined && begun > (fence?.epoch ?? 0)) return term > termOfAttempt(begun);
    return isOfLaterHistory(term, { lastEpoch: Math.max(log.lastEpoch, fences.epochOf(log)) });
  }
}

/** Whether a recovery lies between the log and this term. Elections alone do not raise a term so far. */
function isOfLaterHistory(term: number, { lastEpoch }: Pick<LogEnd, 'lastEpoch'>): boolean {
  return term > lastEpoch + EPOCH_GAP / 2;
}

/** If a majority of the controller's own voters was away, it has committed no fence, so a partition with the same voters has none. */
function mayBeFenced(own: Configuration, controller: Configuration): boolean {
  return isJoint(own) || isJoint(controller) || !sameMembers(own.voters, controller.voters);
}

/** Whether a message belongs to the history that began at `fence`. In elections the term says nothing, since any replica can raise it. */
function passesFence(message: Message, log: LogEnd, fence: number): boolean {
  switch (message.type) {
    case 'pre-vote':
    case 'vote':
      return message.lastEpoch >= fence;
    case 'pre-vote-reply':
    case 'vote-reply':
      return log.lastEpoch >= fence;
    default:
      return message.term >= fence;
  }
}
