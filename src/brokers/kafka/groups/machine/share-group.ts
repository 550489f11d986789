/**
 * The membership of a share group (KIP-932). Members own nothing, so there is nothing to revoke or reconcile: the assignment follows
 * from the members and the topics, and a member gets it whenever its epoch is not the group's. The group's progress is in src/share.
 */
import { Errors } from '../../protocol/errors.js';
import type { MemberRef, PartitionList, ShareJoin, ShareProfile, SubscribedTopic } from './commands.js';

export interface ShareMember extends MemberRef {
  readonly profile: ShareProfile;
  /** It was never given an earlier epoch. */
  readonly joinEpoch: number;
}

export interface ShareSnapshot {
  readonly type: 'share';
  readonly epoch: number;
  readonly topics: readonly SubscribedTopic[];
  readonly members: readonly ShareMember[];
}

export class ShareGroup {
  readonly type = 'share';
  readonly protocolType = 'share';
  readonly deadline = null;
  /** Rises when the members, their subscriptions or those topics change. Never 0, which in a heartbeat means "join". */
  epoch = 1;
  topics: readonly SubscribedTopic[] = [];
  /** In the order in which they joined. */
  readonly members = new Map<string, ShareMember>();
  #assigned: { readonly epoch: number; readonly byMember: Map<string, PartitionList> } | undefined;

  static restore({ epoch, topics, members }: ShareSnapshot): ShareGroup {
    const group = Object.assign(new ShareGroup(), { epoch, topics });
    for (const member of members) group.members.set(member.memberId, member);
    return group;
  }

  snapshot(): ShareSnapshot {
    return { type: this.type, epoch: this.epoch, topics: this.topics, members: [...this.members.values()] };
  }

  get state(): 'Empty' | 'Stable' {
    return this.members.size === 0 ? 'Empty' : 'Stable';
  }

  join({ memberId, profile }: ShareJoin): void {
    this.epoch++;
    const joinEpoch = this.members.get(memberId)?.joinEpoch ?? this.epoch;
    this.members.set(memberId, { memberId, instanceId: null, profile, joinEpoch });
  }

  setTopics(topics: readonly SubscribedTopic[]): void {
    this.topics = topics;
    this.epoch++;
  }

  leave(members: readonly MemberRef[]): number[] {
    return members.map(({ memberId }) => {
      if (!this.members.delete(memberId)) return Errors.UNKNOWN_MEMBER_ID;
      this.epoch++;
      return Errors.NONE;
    });
  }

  subscribedTopics(isWanted: (topic: string) => boolean): ReadonlySet<string> {
    return new Set([...this.members.values()].flatMap(({ profile }) => profile.topicNames.filter(isWanted)));
  }

  /** Every partition has a member, and every member a partition of each of its topics. Not stored, so it may change between releases. */
  assignmentOf(memberId: string): PartitionList {
    if (this.#assigned?.epoch !== this.epoch) this.#assigned = { epoch: this.epoch, byMember: this.#assign() };
    return this.#assigned.byMember.get(memberId) ?? [];
  }

  #assign(): Map<string, PartitionList> {
    const subscribers = new Map(this.topics.map(({ name }) => [name, [] as [string, number[]][][]]));
    const byMember = new Map<string, PartitionList>();
    for (const { memberId, profile } of this.members.values()) {
      const assignment: [string, number[]][] = [];
      byMember.set(memberId, assignment);
      for (const name of profile.topicNames) subscribers.get(name)?.push(assignment);
    }
    // Each topic goes on where the one before has stopped, so that the remainders are spread.
    let dealt = 0;
    for (const { name, topicId, partitions } of this.topics) {
      const members = subscribers.get(name)!;
      if (members.length === 0) continue;
      for (const assignment of members) assignment.push([topicId, []]);
      for (let i = 0; i < Math.max(partitions, members.length); i++)
        members[dealt++ % members.length]!.at(-1)![1].push(i % partitions);
    }
    return byMember;
  }
}
