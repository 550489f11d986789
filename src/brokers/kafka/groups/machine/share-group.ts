/**
 * The membership of a share group (KIP-932). Members own nothing, so there is nothing to revoke or reconcile: the
 * assignment follows from the members and the topics, and is sent to a member whenever its epoch differs from the
 * group's. The group's progress is in src/share.
 */
import { Errors } from '../../protocol/errors.js';
import type { MemberRef, PartitionList, ShareJoin, ShareProfile, SubscribedTopic } from './commands.js';
import { MemberMap } from './member-map.js';

export interface ShareMember extends MemberRef {
  readonly profile: ShareProfile;
  /** The lowest epoch that the member was ever given. */
  readonly joinEpoch: number;
}

export interface ShareSnapshot {
  readonly type: 'share';
  readonly epoch: number;
  readonly topics: readonly SubscribedTopic[];
  readonly members: readonly ShareMember[];
  readonly idleSince?: number | undefined;
}

export class ShareGroup {
  readonly type = 'share';
  readonly protocolType = 'share';
  readonly deadline = null;
  /**
   * The group epoch rises when the members, their subscriptions or the subscribed topics change. It is never 0, which in a heartbeat
   * means "join".
   */
  epoch = 1;
  topics: readonly SubscribedTopic[] = [];
  /** The members, in the order in which they joined. */
  readonly members = new MemberMap<ShareMember>();
  /** When a clean-up first found the group without members. Only release 0.5.0 acts on it, and its replicas must agree. */
  idleSince: number | undefined;
  /** A cache of each member's rank among the subscribers of each topic. */
  #ranks: Map<string, Map<string, number>> | undefined;

  static restore({ epoch, topics, members, idleSince }: ShareSnapshot): ShareGroup {
    const group = Object.assign(new ShareGroup(), { epoch, topics, idleSince });
    for (const member of members) group.members.set(member.memberId, member);
    return group;
  }

  snapshot(): ShareSnapshot {
    const { type, epoch, topics, idleSince } = this;
    return { type, epoch, topics, members: [...this.members.values()], ...(idleSince !== undefined && { idleSince }) };
  }

  get isNewlyIdle(): boolean {
    return this.members.size === 0 && this.idleSince === undefined;
  }

  get state(): 'Empty' | 'Stable' {
    return this.members.size === 0 ? 'Empty' : 'Stable';
  }

  join({ memberId, profile }: ShareJoin): void {
    this.epoch++;
    if (this.members.has(memberId)) this.#ranks = undefined;
    else this.#rank(memberId, profile);
    const joinEpoch = this.members.get(memberId)?.joinEpoch ?? this.epoch;
    this.members.set(memberId, { memberId, instanceId: null, profile, joinEpoch });
  }

  setTopics(topics: readonly SubscribedTopic[]): void {
    this.topics = topics;
    this.#ranks = undefined;
    this.epoch++;
  }

  leave(members: readonly MemberRef[]): number[] {
    return members.map(({ memberId }) => {
      if (!this.members.delete(memberId)) return Errors.UNKNOWN_MEMBER_ID;
      this.#ranks = undefined;
      this.epoch++;
      return Errors.NONE;
    });
  }

  subscribedTopics(isWanted: (topic: string) => boolean): ReadonlySet<string> {
    return new Set([...this.members.names.keys()].filter(isWanted));
  }

  /**
   * Computes a member's assignment: every partition has a member, and every member a partition of each of its topics. The result is not
   * stored, so the algorithm may change between releases.
   */
  assignmentOf(memberId: string): PartitionList {
    if (this.#ranks === undefined) {
      this.#ranks = new Map(this.topics.map(({ name }) => [name, new Map()]));
      for (const [id, { profile }] of this.members) this.#rank(id, profile);
    }
    const assignment: [string, number[]][] = [];
    // Partitions are assigned round-robin. Each topic continues where the previous one stopped, so that the remainders are spread.
    let dealt = 0;
    for (const { name, topicId, partitions } of this.topics) {
      const ranks = this.#ranks.get(name)!;
      const [rank, { size }] = [ranks.get(memberId), ranks];
      const count = size === 0 ? 0 : Math.max(partitions, size);
      if (rank !== undefined) {
        const own: number[] = [];
        for (let i = (rank + size - (dealt % size)) % size; i < count; i += size) own.push(i % partitions);
        assignment.push([topicId, own]);
      }
      dealt += count;
    }
    return assignment;
  }

  #rank(memberId: string, { topicNames }: ShareProfile): void {
    for (const name of topicNames) {
      const ranks = this.#ranks?.get(name);
      ranks?.set(memberId, ranks.size);
    }
  }
}
