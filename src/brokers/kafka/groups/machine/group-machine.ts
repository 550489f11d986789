/**
 * The replicated state of one partition of the group coordinator: members, rebalances with their timeouts, and offsets.
 * They share a log, so a commit is checked against the membership at its place in that log.
 *
 * Heartbeats are not replicated. The leader tracks sessions in memory (../group-leader.ts), and submits `leave` when
 * one expires.
 */
import { type Entry, invariant, type PartedStateMachine } from '../../../../main.js';
import { type Locate, laterSeal, type Residence, residenceOfMissing, type Seal } from '../../coordinator/homes.js';
import { idBytes } from '../../coordinator/capacity.js';
import { listedNames, shortName } from '../../coordinator/short-names.js';
import { Errors } from '../../protocol/errors.js';
import { ClassicGroup, type ClassicSnapshot } from './classic-group.js';
import {
  type CleanUp,
  type Commit,
  type DeleteOffsets,
  type EndTransaction,
  type GroupCommand,
  keysOf,
  type PartitionKey,
  type Protocol,
} from './commands.js';
import { ConsumerGroup, type ConsumerSnapshot } from './consumer-group.js';
import { type CommittedOffset, GroupOffsets, type OffsetsSnapshot } from './group-offsets.js';
import { ShareGroup, type ShareSnapshot } from './share-group.js';
import { membershipBytes } from './sizes.js';
import type { LogTime } from '../../../../conventions/log-time.js';

export type Membership = ClassicGroup | ConsumerGroup | ShareGroup;

export interface Group {
  /** The group's members. A group changes its protocol only while it is empty, and never to or from that of a share group. */
  membership: Membership;
  readonly offsets: GroupOffsets;
  /** When the group's last member left; 0 if it never had one. */
  emptiedAt: number;
}

export type OffsetRow = readonly [
  topic: string,
  topicId: string,
  partition: number,
  offset: number,
  metadata?: string,
  leaderEpoch?: number,
];

/** A query for a group's offsets, or else for the ids of all groups. Earlier releases know only the field `group`. */
export interface GroupQuestion extends Partial<Locate> {
  readonly group?: string;
  /** Lists very long group ids by their short names. */
  readonly isListing?: boolean;
  /** Lists share groups instead of consumer groups. */
  readonly isShare?: boolean;
  /** Restricts the answer to the group ids that have this short name. */
  readonly standsFor?: string;
}

/** The latest transaction marker of a producer. */
type Marker = readonly [producerId: number, coordinatorEpoch: number, time: number];

/** A part of a snapshot. Its format is stored on disk, like that of the commands. */
export type GroupsPart =
  | Seal
  | {
      readonly type: 'group';
      readonly id: string;
      readonly membership: ClassicSnapshot | ConsumerSnapshot | ShareSnapshot;
      readonly offsets: OffsetsSnapshot;
      readonly emptiedAt: number;
    }
  | { readonly type: 'markers'; readonly markers: readonly Marker[] };

/** An observer of the groups' changes, which is notified on the leader only. */
export interface GroupObserver {
  /** Called when a classic group changes state or, if `removed` is given, has only lost those members. */
  membershipChanged(groupId: string, removed?: readonly string[]): void;
  resigned(): void;
}

/** How long a producer's latest transaction marker is remembered: far longer than a request or a marker can be in flight. */
const MARKER_RETENTION_MS = 24 * 3600_000;
const MARKERS_PER_PART = 2000;
const MARKER_BYTES = 120;
/** The commands that can create a group. */
const CREATING: readonly GroupCommand['type'][] = ['commit', 'join', 'subscribe', 'share-join', 'share-create'];

export class GroupMachine implements PartedStateMachine<GroupCommand, number | number[], GroupsPart> {
  readonly groups = new Map<string, Group>();
  observer: GroupObserver | undefined;
  #bytes = 0;
  #seal: Seal | undefined;
  readonly #sizes = new WeakMap<Group, number>();
  readonly #markers = new Map<number, Marker>();
  /** The groups in which a producer may have pending offsets. */
  readonly #pendingIn = new Map<number, Set<string>>();
  readonly #deadlines = new Map<string, number>();
  /** The cached earliest deadline of all groups; null if it must be recomputed. */
  #wakeAt: number | undefined | null;

  /** An estimate of the memory that the groups take. */
  get bytes(): number {
    return this.#bytes;
  }

  memoryBytes(): number {
    return this.#bytes + this.#markers.size * MARKER_BYTES;
  }

  bytesOf(groupId: string): number {
    const group = this.groups.get(groupId);
    return group === undefined ? idBytes(groupId) : this.#sizes.get(group)!;
  }

  classic(groupId: string): ClassicGroup | undefined {
    const membership = this.groups.get(groupId)?.membership;
    return membership?.type === 'classic' ? membership : undefined;
  }

  consumer(groupId: string): ConsumerGroup | undefined {
    const membership = this.groups.get(groupId)?.membership;
    return membership?.type === 'consumer' ? membership : undefined;
  }

  share(groupId: string): ShareGroup | undefined {
    const membership = this.groups.get(groupId)?.membership;
    return membership?.type === 'share' ? membership : undefined;
  }

  /** Checks whether a classic member with these protocols could join, and returns the error code. */
  checkProtocols(groupId: string, protocolType: string, protocols: readonly Protocol[]): number {
    if (this.consumer(groupId)?.members.size || this.share(groupId)) return Errors.INCONSISTENT_GROUP_PROTOCOL;
    return (this.classic(groupId) ?? new ClassicGroup()).checkProtocols(protocolType, protocols);
  }

  residenceOf(groupId: string): Residence {
    return this.groups.has(groupId) ? 'here' : residenceOfMissing(groupId, this.#seal);
  }

  apply(command: GroupCommand, entry: Entry): number | number[] {
    if ('group' in command && CREATING.includes(command.type) && this.residenceOf(command.group) === 'elsewhere')
      return Errors.NOT_COORDINATOR;
    switch (command.type) {
      case 'seal':
        this.#seal = laterSeal(this.#seal, command);
        return Errors.NONE;
      case 'commit':
        return this.#commit(command, entry);
      case 'end-transaction':
        return this.#endTransaction(command, entry.time);
      case 'delete-group':
        return this.#deleteGroup(command.group);
      case 'delete-offsets':
        return this.#deleteOffsets(command);
      case 'clean-up':
        return this.#cleanUp(command, entry.time);
      case 'replace-topic-ids': {
        const ids = new Map(command.ids);
        for (const [id, group] of this.groups) {
          group.offsets.replaceTopicIds(ids);
          this.#weigh(id, group);
        }
        return Errors.NONE;
      }
      default:
        return this.#changeMembership(command.group, entry, () => this.#applyToMembership(command, entry.time));
    }
  }

  answer({ group, isListing, isShare = false, standsFor, locate }: GroupQuestion): OffsetRow[] | string[] | Residence {
    if (locate !== undefined) return this.residenceOf(locate);
    if (group !== undefined) return this.offsetRows(group);
    const ids = [...this.groups.keys()].filter((id) => (this.share(id) !== undefined) === isShare);
    if (standsFor !== undefined)
      return ids.filter((id) => id.startsWith(standsFor.slice(0, 100)) && shortName(id) === standsFor);
    return isListing ? ids.map(listedNames()) : ids;
  }

  offsetRows(groupId: string): OffsetRow[] {
    const offsets = this.groups.get(groupId)?.offsets.committed.values() ?? [];
    return Array.from(offsets, ({ topic, topicId, partition, offset, metadata, leaderEpoch }) => [
      topic,
      topicId,
      partition,
      offset,
      metadata,
      leaderEpoch,
    ]);
  }

  /** For each producer with pending offsets, the coordinator epoch of its last marker. */
  openTransactions(): Map<number, number> {
    return new Map(Array.from(this.#pendingIn.keys(), (id) => [id, this.#markers.get(id)?.[1] ?? -1]));
  }

  wakeAt(): number | undefined {
    if (this.#wakeAt !== null) return this.#wakeAt;
    let first: number | undefined;
    for (const deadline of this.#deadlines.values()) first = Math.min(deadline, first ?? deadline);
    this.#wakeAt = first;
    return first;
  }

  wake(entry: Entry): void {
    for (const [id, deadline] of [...this.#deadlines]) {
      if (deadline > entry.time) continue;
      this.#changeMembership(id, entry, () => (this.classic(id) ?? this.consumer(id))!.wake(entry.time));
    }
  }

  follow(): void {
    this.observer?.resigned();
  }

  /** Whether a `clean-up` without deleted topics would remove anything of the group. */
  hasExpired(groupId: string, retentionMs: number, time: LogTime): boolean {
    const group = this.groups.get(groupId);
    if (group === undefined) return false;
    const isExpired = expiryTest(group, retentionMs, time);
    for (const [key, offset] of group.offsets.committed) if (isExpired(offset, key)) return true;
    return isUnused(group);
  }

  hasExpiredMarkers(time: LogTime): boolean {
    for (const [_producerId, _epoch, at] of this.#markers.values()) if (at + MARKER_RETENTION_MS <= time) return true;
    return false;
  }

  *snapshotParts(): Iterable<GroupsPart> {
    if (this.#seal !== undefined) yield this.#seal;
    for (const [id, { membership, offsets, emptiedAt }] of this.groups) {
      yield { type: 'group', id, membership: membership.snapshot(), offsets: offsets.snapshot(), emptiedAt };
    }
    const markers = [...this.#markers.values()];
    while (markers.length > 0) yield { type: 'markers', markers: markers.splice(0, MARKERS_PER_PART) };
  }

  async restoreParts(parts: AsyncIterable<GroupsPart>): Promise<void> {
    for (const map of [this.groups, this.#markers, this.#pendingIn, this.#deadlines]) map.clear();
    this.#bytes = 0;
    this.#seal = undefined;
    this.#wakeAt = null;
    for await (const part of parts) this.#restorePart(part);
  }

  #restorePart(part: GroupsPart): void {
    if (part.type === 'seal') {
      this.#seal = part;
      return;
    }
    if (part.type === 'markers') {
      for (const marker of part.markers) this.#markers.set(marker[0], marker);
      return;
    }
    const { id, membership: stored, emptiedAt } = part;
    const membership = restoreMembership(stored);
    const group = { membership, offsets: new GroupOffsets(part.offsets), emptiedAt };
    this.groups.set(id, group);
    this.#weigh(id, group);
    for (const [producerId] of part.offsets.pending) this.#notePending(producerId, id);
    this.#setDeadline(id, membership.deadline);
  }

  #applyToMembership(
    command: Extract<
      GroupCommand,
      { type: 'join' | 'sync' | 'leave' | 'subscribe' | 'assign' | 'reconcile' | `share-${string}` }
    >,
    time: number,
  ): number | number[] {
    const id = command.group;
    switch (command.type) {
      case 'join': {
        if (this.consumer(id)?.members.size || this.share(id)) return Errors.INCONSISTENT_GROUP_PROTOCOL;
        const group = this.classic(id) ?? new ClassicGroup();
        return group.join(command, time) || this.#adopt(id, group);
      }
      case 'subscribe': {
        if (this.classic(id)?.members.size || this.share(id)) return Errors.GROUP_ID_NOT_FOUND;
        const group = this.consumer(id) ?? new ConsumerGroup();
        return group.subscribe(command) || this.#adopt(id, group);
      }
      case 'sync':
        return this.classic(id)?.sync(command) ?? Errors.UNKNOWN_MEMBER_ID;
      case 'leave':
        return (this.groups.get(id)?.membership ?? new ClassicGroup()).leave(command.members, time);
      case 'assign':
        return this.consumer(id)?.assign(command) ?? Errors.GROUP_ID_NOT_FOUND;
      case 'reconcile':
        return this.consumer(id)?.reconcile(command, time) ?? Errors.GROUP_ID_NOT_FOUND;
      case 'share-join':
      case 'share-create': {
        const group = this.groups.has(id) ? this.share(id) : new ShareGroup();
        if (group === undefined) return Errors.GROUP_ID_NOT_FOUND;
        if (command.type === 'share-join') group.join(command);
        else if (group.members.size > 0) return Errors.NON_EMPTY_GROUP;
        group.idleSince = undefined;
        return this.#adopt(id, group);
      }
      case 'share-topics':
        this.share(id)?.setTopics(command.topics);
        return Errors.NONE;
      default:
        throw new Error(`unknown command "${(command as GroupCommand).type}": upgrade this node`);
    }
  }

  #adopt(id: string, membership: Membership): number {
    invariant(this.residenceOf(id) !== 'elsewhere', 'a sealed partition creates no group that has a later home');
    const group = this.groups.get(id);
    if (group === undefined) this.groups.set(id, { membership, offsets: new GroupOffsets(), emptiedAt: 0 });
    else group.membership = membership;
    return Errors.NONE;
  }

  #changeMembership<T>(id: string, entry: Entry, change: () => T): T {
    const hadMembers = (this.groups.get(id)?.membership.members.size ?? 0) > 0;
    const { state, generation } = this.classic(id) ?? {};
    const result = change();
    const group = this.groups.get(id);
    if (group === undefined) return result;
    if (group.membership.type !== 'share') group.membership.checkInvariants();
    if (hadMembers && group.membership.members.size === 0) group.emptiedAt = entry.time;
    this.#setDeadline(id, group.membership.deadline);
    this.#weigh(id, group);
    if (group.membership.type !== 'classic') return result;
    const removed = group.membership.removed.splice(0);
    const isSamePhase = group.membership.state === state && group.membership.generation === generation;
    if (!isSamePhase || removed.length > 0)
      entry.effect(() => this.observer?.membershipChanged(id, isSamePhase ? removed : undefined));
    return result;
  }

  #weigh(id: string, group: Group): void {
    const bytes = membershipBytes(id, group.membership) + group.offsets.bytes;
    this.#bytes += bytes - (this.#sizes.get(group) ?? 0);
    this.#sizes.set(group, bytes);
  }

  #remove(id: string, group: Group): void {
    invariant(group.membership.members.size === 0 && !this.#deadlines.has(id), 'a group in use is removed');
    this.#bytes -= this.#sizes.get(group) ?? 0;
    this.groups.delete(id);
  }

  #setDeadline(id: string, deadline: number | null): void {
    const before = this.#deadlines.get(id) ?? null;
    if (deadline === before) return;
    if (deadline === null) this.#deadlines.delete(id);
    else this.#deadlines.set(id, deadline);
    if (this.#wakeAt === null || this.#wakeAt === before) this.#wakeAt = null;
    else if (deadline !== null) this.#wakeAt = Math.min(deadline, this.#wakeAt ?? deadline);
  }

  #commit(commit: Commit, entry: Entry): number {
    const { group: id, transaction } = commit;
    if (transaction !== undefined) {
      // Refuse the offsets if the transaction has ended since it was verified: no marker would follow (KIP-890).
      const [, ended = -1] = this.#markers.get(transaction.producerId) ?? [];
      if (ended > transaction.coordinatorEpoch) return Errors.INVALID_TXN_STATE;
    }
    if (!this.groups.has(id)) {
      if (commit.epoch >= 0) return Errors.GROUP_ID_NOT_FOUND;
      this.#adopt(id, new ClassicGroup());
    }
    const group = this.groups.get(id)!;
    const error = group.membership.type === 'share' ? Errors.GROUP_ID_NOT_FOUND : group.membership.checkCommit(commit);
    if (error !== Errors.NONE) return error;
    group.offsets.commit(commit, entry.time, entry.offset);
    this.#weigh(id, group);
    if (transaction !== undefined) this.#notePending(transaction.producerId, id);
    return Errors.NONE;
  }

  #notePending(producerId: number, groupId: string): void {
    this.#pendingIn.set(producerId, (this.#pendingIn.get(producerId) ?? new Set<string>()).add(groupId));
  }

  #endTransaction({ producerId, coordinatorEpoch, result }: EndTransaction, time: number): number {
    const [, latest = -1] = this.#markers.get(producerId) ?? [];
    // Ignore a delayed duplicate marker, which must not end the producer's next transaction.
    if (coordinatorEpoch <= latest) return Errors.NONE;
    this.#markers.set(producerId, [producerId, coordinatorEpoch, time]);
    for (const id of this.#pendingIn.get(producerId) ?? []) {
      const group = this.groups.get(id);
      if (group === undefined) continue;
      group.offsets.endTransaction(producerId, result === 'commit');
      this.#weigh(id, group);
    }
    this.#pendingIn.delete(producerId);
    return Errors.NONE;
  }

  #deleteGroup(id: string): number {
    const group = this.groups.get(id);
    if (group === undefined) return Errors.GROUP_ID_NOT_FOUND;
    if (group.membership.members.size > 0) return Errors.NON_EMPTY_GROUP;
    this.#remove(id, group);
    return Errors.NONE;
  }

  #deleteOffsets({ group: id, partitions }: DeleteOffsets): number {
    const group = this.groups.get(id);
    if (group === undefined || group.membership.type === 'share') return Errors.GROUP_ID_NOT_FOUND;
    const subscribed = subscribedWithOffsets(group);
    if (subscribed === undefined) return Errors.NON_EMPTY_GROUP;
    const keys = new Set(keysOf(partitions));
    group.offsets.deleteIf(({ topic }, key) => keys.has(key) && !subscribed.has(topic));
    this.#weigh(id, group);
    return Errors.NONE;
  }

  #cleanUp({ retentionMs, deletedTopicIds, groups }: CleanUp, time: number): number {
    const deleted = new Set(deletedTopicIds);
    for (const id of groups ?? this.groups.keys()) {
      const group = this.groups.get(id);
      if (group === undefined) continue;
      if (groups !== undefined && this.share(id)?.isNewlyIdle) this.share(id)!.idleSince = time;
      const isExpired = expiryTest(group, retentionMs, time);
      group.offsets.deleteIf((offset, key) => deleted.has(offset.topicId) || isExpired(offset, key));
      if (isUnused(group)) this.#remove(id, group);
      else this.#weigh(id, group);
    }
    for (const [producerId, _epoch, at] of this.#markers.values()) {
      if (at + MARKER_RETENTION_MS <= time) this.#markers.delete(producerId);
    }
    return Errors.NONE;
  }
}

export function idsOf(machine: GroupMachine): Iterable<string> {
  return machine.groups.keys();
}

function restoreMembership(stored: ClassicSnapshot | ConsumerSnapshot | ShareSnapshot): Membership {
  if (stored.type === 'share') return ShareGroup.restore(stored);
  return stored.type === 'classic' ? ClassicGroup.restore(stored) : ConsumerGroup.restore(stored);
}

/** Whether a group has no members or offsets. False for a share group: its progress is stored elsewhere, and is kept until it is deleted. */
function isUnused({ membership, offsets }: Group): boolean {
  return membership.type !== 'share' && membership.members.size === 0 && offsets.isEmpty;
}

function subscribedWithOffsets({ membership, offsets }: Group): ReadonlySet<string> | undefined {
  const topics = new Set<string>();
  if (membership.members.size > 0) for (const { topic } of offsets.all()) topics.add(topic);
  return membership.subscribedTopics((topic) => topics.has(topic));
}

/** KIP-211: an offset is kept while the group subscribes to its topic, and for the retention after the group has become empty. */
function expiryTest(
  group: Group,
  retentionMs: number,
  time: number,
): (offset: CommittedOffset, key: PartitionKey) => boolean {
  const { offsets, emptiedAt } = group;
  const subscribed = offsets.isEmpty ? undefined : subscribedWithOffsets(group);
  return (offset, key) => {
    if (subscribed === undefined || subscribed.has(offset.topic) || offsets.isPending(key)) return false;
    if (offset.retentionMs !== null) return offset.time + offset.retentionMs <= time;
    return Math.max(offset.time, emptiedAt) + retentionMs <= time;
  };
}
