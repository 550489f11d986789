/** Estimates of the memory that groups take, for ../../coordinator/capacity.ts. They are not stored, and no command depends on them. */
import { type Addition, idBytes } from '../../coordinator/capacity.js';
import {
  type ClassicProfile,
  type Commit,
  type ConsumerProfile,
  type Join,
  partitionKey,
  type ShareCreate,
  type ShareJoin,
  type ShareProfile,
  type Subscribe,
  type Sync,
} from './commands.js';
import type { Group, Membership } from './group-machine.js';
import { offsetBytes } from './group-offsets.js';
import type { Member } from './member-map.js';

const GROUP_BYTES = 2000;
/** The estimated memory of a member, including its session on the leader. */
const MEMBER_BYTES = 1000;
const PROTOCOL_BYTES = 200;
const TOPIC_NAME_BYTES = 40;
const PARTITION_BYTES = 200;

const profiles = new WeakMap<ClassicProfile | ConsumerProfile | ShareProfile, number>();

function profileBytes(profile: ClassicProfile | ConsumerProfile | ShareProfile): number {
  let bytes = profiles.get(profile);
  if (bytes !== undefined) return bytes;
  bytes = 2 * profile.clientId.length;
  if ('protocols' in profile) {
    for (const { name, metadata } of profile.protocols) {
      // Estimate the topic count from the subscription in the member's metadata.
      const topics = metadata.length < 6 ? 0 : Math.min(metadata.readUInt32BE(2), metadata.length >> 1);
      bytes += PROTOCOL_BYTES + 2 * name.length + metadata.length + topics * TOPIC_NAME_BYTES;
    }
  } else {
    const { regex, matched } = 'regex' in profile ? profile : { regex: '', matched: [] };
    bytes += 2 * (regex.length + (profile.rackId?.length ?? 0));
    for (const name of [...profile.topicNames, ...matched]) bytes += TOPIC_NAME_BYTES + idBytes(name);
  }
  profiles.set(profile, bytes);
  return bytes;
}

function memberBytes({
  memberId,
  instanceId,
  profile,
}: Pick<Join | Subscribe | ShareJoin, 'memberId' | 'instanceId' | 'profile'>): number {
  return MEMBER_BYTES + idBytes(memberId) + idBytes(instanceId ?? '') + profileBytes(profile);
}

export function storedMemberBytes(member: Member): number {
  if ('target' in member) return memberBytes(member) + member.target.length * PARTITION_BYTES;
  return memberBytes(member) + ('assignment' in member ? member.assignment.length : 0);
}

/** The estimated memory of a group without its offsets. */
export function membershipBytes(groupId: string, membership: Membership): number {
  const { protocolType, members } = membership;
  let bytes = GROUP_BYTES + idBytes(groupId) + 2 * protocolType.length;
  if (membership.type === 'share')
    for (const { partitions } of membership.topics) bytes += PARTITION_BYTES + 8 * partitions;
  // The group id counts once more for each member, since it is part of the key of the member's session timer.
  return bytes + members.bytes + members.size * idBytes(groupId);
}

export type Growth = Join | Subscribe | Sync | Commit | ShareJoin | ShareCreate;

/** Estimates how much a command would add to its group's memory. */
export function additionOf(command: Growth, group: Group | undefined): Addition {
  const id = command.group;
  const isNew = group === undefined;
  let bytes = isNew ? GROUP_BYTES + idBytes(id) : 0;
  if (command.type === 'sync') {
    for (const [, assignment] of command.assignments) bytes += assignment.length;
    return { id, isNew, bytes, members: group?.membership.members.size ?? 1 };
  }
  if (command.type === 'commit') {
    for (const { topicId, partitions } of command.topics) {
      for (const [partition, _offset, _leaderEpoch, metadata] of partitions) {
        const before = group?.offsets.committed.get(partitionKey(topicId, partition));
        bytes += offsetBytes(metadata) - (before === undefined ? 0 : offsetBytes(before.metadata));
      }
    }
  } else if (command.type !== 'share-create') {
    const before = group?.membership.members.get(command.memberId);
    bytes += memberBytes(command) + (before === undefined ? idBytes(id) : -memberBytes(before));
    if (command.type === 'join' && command.protocolType !== group?.membership.protocolType)
      bytes += 2 * command.protocolType.length;
  }
  return { id, isNew, bytes };
}
