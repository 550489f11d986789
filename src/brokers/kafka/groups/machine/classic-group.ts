/**
 * The membership of a group under the classic protocol, in which one member computes the assignment.
 *
 *   Empty ──join──▶ PreparingRebalance ──all joined, or timeout──▶ CompletingRebalance ──leader's sync──▶ Stable
 *                     ▲      └─▶ Empty, if nobody is left                 │                                 │
 *                     └──────────── a member joins, leaves or changes ────┴─────────────────────────────────┘
 *
 * A group that does not exist is Dead. A rebalance in progress is replicated too, so a new coordinator continues it.
 * Eager and cooperative rebalancing differ only in the clients. Methods return Kafka's error codes.
 */
import { invariant } from '../../../../main.js';
import { Errors } from '../../protocol/errors.js';
import type { Claim, ClassicProfile, Commit, Join, MemberRef, Protocol, Sync } from './commands.js';
import { MemberMap } from './member-map.js';

export type ClassicState = 'Empty' | 'PreparingRebalance' | 'CompletingRebalance' | 'Stable';

export interface ClassicMember extends MemberRef {
  profile: ClassicProfile;
  assignment: Buffer;
  /** Whether the member has joined the rebalance that is being prepared. */
  hasJoined: boolean;
  /** Whether the member has sent SyncGroup in this generation. */
  hasSynced: boolean;
}

export interface ClassicSnapshot {
  readonly type: 'classic';
  readonly state: ClassicState;
  readonly generation: number;
  readonly protocolType: string;
  readonly protocolName: string | null;
  readonly leader: string;
  readonly deadline: number | null;
  readonly initialDelayLimit: number | null;
  readonly members: readonly ClassicMember[];
}

const NO_BYTES: Buffer = Buffer.alloc(0);

export class ClassicGroup {
  readonly type = 'classic';
  state: ClassicState = 'Empty';
  generation = 0;
  /** The group's protocol type; empty for a group that only stores offsets. */
  protocolType = '';
  protocolName: string | null = null;
  leader = '';
  /** The time at which members that have not yet joined or synced are removed. */
  deadline: number | null = null;
  readonly members = new MemberMap<ClassicMember>();
  readonly #instances = new Map<string, ClassicMember>();
  /** How many members have `hasJoined`, and how many `hasSynced`. */
  #joined = 0;
  #synced = 0;
  /** The ids of removed members, until the group state machine collects them. */
  readonly removed: string[] = [];
  /** During the initial rebalance delay, the latest time to which joining members can extend `deadline`. */
  #initialDelayLimit: number | null = null;

  static restore(snapshot: ClassicSnapshot): ClassicGroup {
    const { type, members, initialDelayLimit, ...fields } = snapshot;
    const group = Object.assign(new ClassicGroup(), fields);
    group.#initialDelayLimit = initialDelayLimit;
    for (const member of members) group.#add(member);
    return group;
  }

  snapshot(): ClassicSnapshot {
    const { type, state, generation, protocolType, protocolName, leader, deadline } = this;
    const rest = { initialDelayLimit: this.#initialDelayLimit, members: [...this.members.values()] };
    return { type, state, generation, protocolType, protocolName, leader, deadline, ...rest };
  }

  checkInvariants(): void {
    const { state, members, deadline } = this;
    invariant((state === 'Empty') === (members.size === 0), () => `a group of ${members.size} members is ${state}`);
    invariant(Math.max(this.#joined, this.#synced) <= members.size, 'more members have answered than the group has');
    if (state === 'PreparingRebalance') invariant(deadline !== null, 'a rebalance has no deadline');
    else if (state !== 'Empty') invariant(members.has(this.leader), 'the leader of a group is not a member');
  }

  checkMember({ memberId, instanceId }: MemberRef): number {
    const member = instanceId === null ? this.members.get(memberId) : this.#instances.get(instanceId);
    if (member === undefined) return Errors.UNKNOWN_MEMBER_ID;
    return member.memberId === memberId ? Errors.NONE : Errors.FENCED_INSTANCE_ID;
  }

  checkClaim(claim: Claim): number {
    return this.checkMember(claim) || (claim.epoch === this.generation ? Errors.NONE : Errors.ILLEGAL_GENERATION);
  }

  /** Checks that a member is current. The resulting error code also answers a heartbeat. */
  checkCurrent(claim: Claim): number {
    return this.checkClaim(claim) || (this.state === 'PreparingRebalance' ? Errors.REBALANCE_IN_PROGRESS : Errors.NONE);
  }

  checkCommit(commit: Commit): number {
    if (commit.epoch < 0 && this.state === 'Empty') return Errors.NONE;
    if (commit.transaction !== undefined) return isAnonymous(commit) ? Errors.NONE : this.checkClaim(commit);
    const isWaiting = this.state === 'CompletingRebalance';
    return this.checkClaim(commit) || (isWaiting ? Errors.REBALANCE_IN_PROGRESS : Errors.NONE);
  }

  /** Checks a joining member's protocols. Invariant: at least one protocol is supported by every member. */
  checkProtocols(protocolType: string, protocols: readonly Protocol[]): number {
    const fits =
      this.state === 'Empty'
        ? protocolType !== '' && protocols.length > 0
        : protocolType === this.protocolType && this.#commonProtocols(protocols).size > 0;
    return fits ? Errors.NONE : Errors.INCONSISTENT_GROUP_PROTOCOL;
  }

  /** The member's metadata for the protocol of this generation. */
  metadataOf(member: ClassicMember): Buffer {
    return member.profile.protocols.find(({ name }) => name === this.protocolName)?.metadata ?? NO_BYTES;
  }

  /** The subscribed topics that pass `isWanted`; undefined if unknown, which callers treat as all topics. */
  subscribedTopics(isWanted: (topic: string) => boolean): ReadonlySet<string> | undefined {
    const topics = new Set<string>();
    if (this.state !== 'Empty' && this.protocolType !== 'consumer') return undefined;
    for (const { profile } of this.members.values()) {
      if (!profile.protocols.every(({ metadata }) => addSubscription(topics, metadata, isWanted))) return undefined;
    }
    return topics;
  }

  /**
   * Applies a JoinGroup. Afterwards the member waits for the next generation if `hasJoined` is set, and otherwise belongs to the current
   * one.
   */
  join(join: Join, time: number): number {
    const { memberId, instanceId, protocolType, profile } = join;
    const isNew = join.isNew && !this.members.has(memberId);
    const error = this.checkProtocols(protocolType, profile.protocols) || (isNew ? 0 : this.checkMember(join));
    if (error !== Errors.NONE) return error;

    let member = this.members.get(memberId);
    const replaced = isNew && instanceId !== null ? this.#instances.get(instanceId) : undefined;
    let needsRebalance = true;
    if (member !== undefined) {
      // The leader of a stable group rejoins to trigger a new assignment. Any other member has only missed a response.
      const isLeaderOfStable = this.state === 'Stable' && memberId === this.leader;
      needsRebalance = isLeaderOfStable || !sameProtocols(member.profile.protocols, profile.protocols);
      member.profile = profile;
      this.members.set(memberId, member);
    } else if (replaced !== undefined) {
      this.#delete(replaced);
      member = this.#add({ ...replaced, memberId, profile });
      if (this.leader === replaced.memberId) this.leader = memberId;
      // While the rebalance is completing, the group leader may be assigning partitions to the old member id.
      needsRebalance = this.state !== 'Stable' || this.#vote() !== this.protocolName;
    } else {
      member = this.#add({ memberId, instanceId, profile, assignment: NO_BYTES, hasJoined: false, hasSynced: false });
      this.protocolType = protocolType;
    }
    if (!needsRebalance && this.state !== 'PreparingRebalance') return Errors.NONE;

    if (this.state === 'Empty' && join.initialDelayMs > 0) {
      this.#initialDelayLimit = time + Math.max(join.initialDelayMs, profile.rebalanceTimeoutMs);
    }
    if (!member.hasJoined) this.#joined++;
    member.hasJoined = true;
    this.#rebalance(time);
    if (isNew && this.#initialDelayLimit !== null) {
      this.deadline = Math.min(time + join.initialDelayMs, this.#initialDelayLimit);
    }
    return Errors.NONE;
  }

  /** Applies a SyncGroup. Afterwards the member waits until the group is stable. */
  sync(sync: Sync): number {
    const error = this.checkClaim(sync);
    if (error !== Errors.NONE) return error;
    const { protocolType, protocolName } = this;
    if ((sync.protocolType ?? protocolType) !== protocolType || (sync.protocolName ?? protocolName) !== protocolName) {
      return Errors.INCONSISTENT_GROUP_PROTOCOL;
    }
    if (this.state === 'PreparingRebalance') return Errors.REBALANCE_IN_PROGRESS;
    const syncing = this.members.get(sync.memberId)!;
    if (!syncing.hasSynced) this.#synced++;
    syncing.hasSynced = true;
    if (this.state === 'CompletingRebalance' && sync.memberId === this.leader) {
      const assignments = new Map(sync.assignments);
      for (const member of this.members.values()) this.#assign(member, assignments.get(member.memberId) ?? NO_BYTES);
      this.state = 'Stable';
    }
    if (this.#synced === this.members.size) this.deadline = null;
    return Errors.NONE;
  }

  leave(leaving: readonly MemberRef[], time: number): number[] {
    const errors = leaving.map(({ memberId, instanceId }) => {
      const id = memberId === '' && instanceId !== null ? this.#instances.get(instanceId)?.memberId : memberId;
      const error = this.checkMember({ memberId: id ?? '', instanceId });
      if (error === Errors.NONE) this.#delete(this.members.get(id!)!);
      return error;
    });
    if (errors.includes(Errors.NONE)) this.#rebalance(time);
    return errors;
  }

  /** Called when `deadline` is reached. */
  wake(time: number): void {
    const isJoinPhase = this.state === 'PreparingRebalance';
    for (const member of this.members.values()) {
      // A static member that misses the join phase keeps its place until its session expires.
      const isLate = isJoinPhase ? !member.hasJoined && member.instanceId === null : !member.hasSynced;
      if (isLate) this.#delete(member);
    }
    if (isJoinPhase) this.#completeJoin(time);
    else this.#rebalance(time);
  }

  #rebalance(time: number): void {
    if (this.state !== 'PreparingRebalance') {
      this.state = 'PreparingRebalance';
      this.#setDeadline(time);
    }
    const isDelayed = this.#initialDelayLimit !== null && this.members.size > 0;
    if (!isDelayed && this.#joined === this.members.size) this.#completeJoin(time);
  }

  #completeJoin(time: number): void {
    this.#initialDelayLimit = null;
    const members = [...this.members.values()];
    if (members.length === 0) {
      this.generation++;
      this.state = 'Empty';
      this.protocolName = null;
      this.leader = '';
      this.deadline = null;
      return;
    }
    this.#setDeadline(time);
    const leader = [this.members.get(this.leader), ...members].find((member) => member?.hasJoined);
    // Only absent static members are left: wait for one of them, or for their sessions to expire.
    if (leader === undefined) return;
    this.generation++;
    this.state = 'CompletingRebalance';
    this.protocolName = this.#vote();
    this.leader = leader.memberId;
    for (const member of members) this.#assign(Object.assign(member, { hasJoined: false, hasSynced: false }), NO_BYTES);
    this.#joined = 0;
    this.#synced = 0;
  }

  #setDeadline(time: number): void {
    let timeoutMs = 1;
    for (const { profile } of this.members.values()) timeoutMs = Math.max(timeoutMs, profile.rebalanceTimeoutMs);
    this.deadline = time + timeoutMs;
  }

  /** Selects the group's protocol: each member votes for the first of its protocols that all members support. */
  #vote(): string {
    const members = [...this.members.values()];
    const common = this.#commonProtocols(members[0]!.profile.protocols);
    invariant(common.size > 0, 'the members of a group have no protocol in common');
    const votes = new Map<string, number>();
    for (const { profile } of members) {
      const { name } = profile.protocols.find((protocol) => common.has(protocol.name))!;
      votes.set(name, (votes.get(name) ?? 0) + 1);
    }
    return [...votes].reduce((best, each) => (each[1] > best[1] ? each : best))[0];
  }

  #commonProtocols(protocols: readonly Protocol[]): Set<string> {
    const { names, size } = this.members;
    return new Set(protocols.map(({ name }) => name).filter((name) => names.get(name) === size));
  }

  #assign(member: ClassicMember, assignment: Buffer): void {
    member.assignment = assignment;
    this.members.set(member.memberId, member);
  }

  #add(member: ClassicMember): ClassicMember {
    invariant(!this.members.has(member.memberId), 'two members have one id');
    this.members.set(member.memberId, member);
    if (member.instanceId !== null) this.#instances.set(member.instanceId, member);
    this.#joined += Number(member.hasJoined);
    this.#synced += Number(member.hasSynced);
    return member;
  }

  #delete({ memberId, instanceId, hasJoined, hasSynced }: ClassicMember): void {
    this.#joined -= Number(hasJoined);
    this.#synced -= Number(hasSynced);
    this.removed.push(memberId);
    this.members.delete(memberId);
    if (instanceId !== null) this.#instances.delete(instanceId);
  }
}

/** Whether a commit names no member, as with a producer that predates KIP-447. */
export function isAnonymous({ memberId, instanceId, epoch }: Claim): boolean {
  return epoch < 0 && memberId === '' && instanceId === null;
}

function sameProtocols(a: readonly Protocol[], b: readonly Protocol[]): boolean {
  return (
    a.length === b.length && a.every(({ name, metadata }, i) => name === b[i]!.name && metadata.equals(b[i]!.metadata))
  );
}

/** Adds a subscription's topics, and returns false if it is malformed. Every version starts with an int16 version and an array of topics. */
function addSubscription(topics: Set<string>, metadata: Buffer, isWanted: (topic: string) => boolean): boolean {
  if (metadata.length < 6) return false;
  for (let left = metadata.readInt32BE(2), at = 6; left > 0; left--) {
    const start = at + 2;
    if (start > metadata.length) return false;
    at = start + metadata.readUInt16BE(at);
    if (at > metadata.length) return false;
    const topic = metadata.toString('utf8', start, at);
    if (isWanted(topic)) topics.add(topic);
  }
  return true;
}
