/**
 * The membership of a group under KIP-848, in which the coordinator computes a target assignment and each member
 * converges on its share, heartbeat by heartbeat:
 *
 *   1. it gives up the partitions that are not in its target, and reports that;
 *   2. it moves to the epoch of the assignment;
 *   3. it gets each partition of its target once the previous owner has given that up.
 *
 * Invariant: a partition is in `assigned` or `revoking` of at most one member. Methods return Kafka's error codes.
 */
import { isDeepStrictEqual } from 'node:util';
import { invariant } from '../../../../main.js';
import { Errors } from '../../protocol/errors.js';
import { isAnonymous } from './classic-group.js';
import {
  type Assign,
  type Claim,
  type Commit,
  type ConsumerClaim,
  type ConsumerProfile,
  keysOf,
  type MemberRef,
  type PartitionKey,
  type PartitionList,
  partitionKey,
  type Subscribe,
  type SubscribedTopic,
} from './commands.js';
import { MemberMap } from './member-map.js';

export const JOIN_EPOCH = 0;
/** The member epoch with which a static member leaves, while its partitions wait for its next instance. */
export const STATIC_LEAVE_EPOCH = -2;

export interface ConsumerMember extends MemberRef {
  profile: ConsumerProfile;
  epoch: number;
  /** The member's previous epoch is still accepted, in case the response that raised the epoch was lost. */
  previousEpoch: number;
  /** Maps each partition to the member epoch in which it was assigned. */
  assigned: Record<PartitionKey, number>;
  revoking: Record<PartitionKey, number>;
  /** When the member is removed unless it has given up its `revoking` partitions; null if there are none. */
  deadline: number | null;
  target: readonly PartitionKey[];
}

export interface ConsumerSnapshot {
  readonly type: 'consumer';
  readonly epoch: number;
  readonly assignmentEpoch: number;
  readonly topics: readonly SubscribedTopic[];
  readonly members: readonly ConsumerMember[];
}

export class ConsumerGroup {
  readonly type = 'consumer';
  readonly protocolType = 'consumer';
  /**
   * The group epoch rises when the members, their subscriptions or the subscribed topics change. It is never 0, which in a heartbeat
   * means "join".
   */
  epoch = 1;
  /** The group epoch that the targets were computed for. */
  assignmentEpoch = 1;
  /** The topics that the targets were computed from. */
  topics: readonly SubscribedTopic[] = [];
  readonly members = new MemberMap<ConsumerMember>();
  readonly #instances = new Map<string, ConsumerMember>();
  readonly #owned = new Set<PartitionKey>();
  /** The members that have a deadline for revoking partitions. */
  readonly #revoking = new Set<ConsumerMember>();

  static restore({ type, members, ...fields }: ConsumerSnapshot): ConsumerGroup {
    const group = Object.assign(new ConsumerGroup(), fields);
    for (const member of members) group.#add(member);
    return group;
  }

  snapshot(): ConsumerSnapshot {
    const { type, epoch, assignmentEpoch, topics } = this;
    return { type, epoch, assignmentEpoch, topics, members: [...this.members.values()] };
  }

  get state(): 'Empty' | 'Assigning' | 'Reconciling' | 'Stable' {
    if (this.members.size === 0) return 'Empty';
    if (this.epoch > this.assignmentEpoch) return 'Assigning';
    const isDone = ({ epoch, assigned, target }: ConsumerMember): boolean =>
      epoch === this.assignmentEpoch && target.every((key) => key in assigned);
    return [...this.members.values()].every(isDone) ? 'Stable' : 'Reconciling';
  }

  get deadline(): number | null {
    let first: number | null = null;
    for (const { deadline } of this.#revoking) first = Math.min(deadline!, first ?? deadline!);
    return first;
  }

  /** @param isWanted keeps the result small: members may subscribe to any number of names that no topic has */
  subscribedTopics(isWanted: (topic: string) => boolean): ReadonlySet<string> {
    return new Set([...this.members.names.keys()].filter(isWanted));
  }

  checkInvariants(): void {
    invariant(this.assignmentEpoch <= this.epoch, 'an assignment is ahead of its group');
    invariant(this.members.size > 0 || this.#owned.size === 0, 'an empty group owns partitions');
  }

  checkHeartbeat({ memberId, instanceId, epoch, owned }: ConsumerClaim): number {
    const member = instanceId === null ? this.members.get(memberId) : this.#instances.get(instanceId);
    if (epoch === JOIN_EPOCH) {
      const isTaken = member !== undefined && member.memberId !== memberId && member.epoch !== STATIC_LEAVE_EPOCH;
      return isTaken ? Errors.UNRELEASED_INSTANCE_ID : Errors.NONE;
    }
    if (member === undefined) return Errors.UNKNOWN_MEMBER_ID;
    if (member.memberId !== memberId) return Errors.FENCED_INSTANCE_ID;
    if (epoch < 0 || epoch === member.epoch) return Errors.NONE;
    const hasMissedResponse =
      epoch === member.previousEpoch && owned !== null && keysOf(owned).every((key) => key in member.assigned);
    return hasMissedResponse ? Errors.NONE : Errors.FENCED_MEMBER_EPOCH;
  }

  checkFetch({ memberId, epoch }: Claim): number {
    const member = this.members.get(memberId);
    if (member === undefined) return Errors.UNKNOWN_MEMBER_ID;
    return epoch === member.epoch ? Errors.NONE : Errors.STALE_MEMBER_EPOCH;
  }

  /** A commit with an earlier member epoch is valid for the partitions that the member has owned ever since (KIP-1251). */
  checkCommit(commit: Commit): number {
    if (commit.epoch < 0 && this.members.size === 0) return Errors.NONE;
    if (commit.transaction !== undefined && isAnonymous(commit)) return Errors.NONE;
    const error = this.checkFetch(commit);
    if (error !== Errors.STALE_MEMBER_EPOCH) return error;
    const { epoch, assigned, revoking } = this.members.get(commit.memberId)!;
    const isOwned = (key: PartitionKey): boolean => (assigned[key] ?? revoking[key] ?? Infinity) <= commit.epoch;
    const ownsAll = commit.topics.every(({ topicId, partitions }) =>
      partitions.every(([partition]) => isOwned(partitionKey(topicId, partition))),
    );
    return commit.epoch < epoch && ownsAll ? Errors.NONE : error;
  }

  /** Whether `reconcile` would change the member. If not, its heartbeat needs no command. */
  canAdvance(member: ConsumerMember, owned: PartitionList | null): boolean {
    if (member.deadline !== null) return !mayOwnAny(owned, member.revoking);
    return member.epoch !== this.assignmentEpoch || member.target.some((key) => !this.#owned.has(key));
  }

  subscribe(subscribe: Subscribe): number {
    const error = this.checkHeartbeat(subscribe);
    if (error !== Errors.NONE) return error;
    const { memberId, instanceId, profile } = subscribe;
    const known = this.members.get(memberId);
    if (known !== undefined && instanceId !== null && known.instanceId !== instanceId) return Errors.FENCED_INSTANCE_ID;
    const before = known ?? (instanceId === null ? undefined : this.#instances.get(instanceId));
    if (before === undefined || !isDeepStrictEqual(assignorInput(before.profile), assignorInput(profile))) this.epoch++;
    if (known !== undefined && known.epoch !== STATIC_LEAVE_EPOCH) {
      known.profile = profile;
      this.members.set(memberId, known);
      return Errors.NONE;
    }
    if (before !== undefined) this.#delete(before);
    const { assigned = {}, target = [] } = before ?? {};
    const fresh = { epoch: JOIN_EPOCH, previousEpoch: JOIN_EPOCH, revoking: {}, deadline: null };
    this.#add({ memberId, instanceId, profile, assigned, target, ...fresh });
    return Errors.NONE;
  }

  assign({ epoch, topics, targets }: Assign): number {
    if (epoch !== this.epoch || !targets.every(([id]) => this.members.has(id))) return Errors.REBALANCE_IN_PROGRESS;
    // An assignment at an unchanged group epoch means that the topics have changed, so bump the epoch.
    if (this.assignmentEpoch === epoch) this.epoch++;
    this.assignmentEpoch = this.epoch;
    this.topics = topics;
    for (const [id, partitions] of targets)
      this.members.set(id, Object.assign(this.members.get(id)!, { target: keysOf(partitions) }));
    return Errors.NONE;
  }

  reconcile(claim: ConsumerClaim, time: number): number {
    const error = this.checkHeartbeat(claim);
    const member = this.members.get(claim.memberId);
    if (error !== Errors.NONE || member === undefined) return error || Errors.UNKNOWN_MEMBER_ID;
    if (claim.epoch === STATIC_LEAVE_EPOCH && member.instanceId !== null) {
      this.#release(member);
      member.epoch = STATIC_LEAVE_EPOCH;
      member.previousEpoch = STATIC_LEAVE_EPOCH;
    } else if (claim.epoch < 0) {
      this.#remove(member);
    } else if (this.canAdvance(member, claim.owned)) {
      this.#advance(member, claim, time);
    }
    return Errors.NONE;
  }

  leave(leaving: readonly MemberRef[]): number[] {
    return leaving.map(({ memberId, instanceId }) => {
      const member = instanceId === null ? this.members.get(memberId) : this.#instances.get(instanceId);
      if (member === undefined) return Errors.UNKNOWN_MEMBER_ID;
      if (memberId !== '' && memberId !== member.memberId) return Errors.FENCED_INSTANCE_ID;
      this.#remove(member);
      return Errors.NONE;
    });
  }

  /** Called when `deadline` is reached. */
  wake(time: number): void {
    for (const member of this.members.values()) {
      if (member.deadline !== null && member.deadline <= time) this.#remove(member);
    }
  }

  #advance(member: ConsumerMember, { epoch, owned }: ConsumerClaim, time: number): void {
    this.#release(member);
    const target = new Set(member.target);
    const kept: Record<PartitionKey, number> = {};
    for (const key of partitionsOf(member.assigned))
      (target.has(key) ? kept : member.revoking)[key] = member.assigned[key]!;
    member.assigned = kept;
    if (mayOwnAny(owned, member.revoking)) {
      member.deadline = time + Math.max(1, member.profile.rebalanceTimeoutMs);
      this.#revoking.add(member);
      return;
    }
    this.#release(member);
    invariant(member.epoch <= this.assignmentEpoch, 'a member epoch would fall');
    member.previousEpoch = epoch;
    member.epoch = this.assignmentEpoch;
    for (const key of target) {
      if (this.#owned.has(key)) continue;
      this.#owned.add(key);
      kept[key] = member.epoch;
    }
  }

  #release(member: ConsumerMember): void {
    for (const key of partitionsOf(member.revoking))
      invariant(this.#owned.delete(key), 'a revoked partition has no owner');
    member.revoking = {};
    member.deadline = null;
    this.#revoking.delete(member);
  }

  #remove(member: ConsumerMember): void {
    this.#delete(member);
    this.epoch++;
    if (this.members.size > 0) return;
    this.assignmentEpoch = this.epoch;
    this.topics = [];
  }

  #add(member: ConsumerMember): void {
    this.members.set(member.memberId, member);
    if (member.deadline !== null) this.#revoking.add(member);
    if (member.instanceId !== null) this.#instances.set(member.instanceId, member);
    for (const key of partitionsOf({ ...member.assigned, ...member.revoking })) {
      invariant(!this.#owned.has(key), 'a partition has two owners');
      this.#owned.add(key);
    }
  }

  #delete(member: ConsumerMember): void {
    this.members.delete(member.memberId);
    this.#revoking.delete(member);
    if (member.instanceId !== null) this.#instances.delete(member.instanceId);
    for (const key of partitionsOf({ ...member.assigned, ...member.revoking })) this.#owned.delete(key);
  }
}

export function partitionsOf(partitions: Record<PartitionKey, number>): PartitionKey[] {
  return Object.keys(partitions) as PartitionKey[];
}

/** The topics that a member subscribes to, by name or by pattern. A topic may occur twice. */
export function subscriptionOf({ topicNames, matched }: ConsumerProfile): string[] {
  return [...topicNames, ...matched];
}

function assignorInput({ topicNames, regex, matched, assignor }: ConsumerProfile): unknown {
  return [topicNames, regex, matched, assignor];
}

function mayOwnAny(owned: PartitionList | null, partitions: Record<PartitionKey, number>): boolean {
  return owned === null ? partitionsOf(partitions).length > 0 : keysOf(owned).some((key) => key in partitions);
}
