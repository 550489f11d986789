/**
 * JoinGroup, SyncGroup, Heartbeat and LeaveGroup.
 *
 * JoinGroup 1 adds the rebalance timeout, 4 MEMBER_ID_REQUIRED (KIP-394), 5 static members (KIP-345), and 9 lets a static leader
 * that has restarted skip the assignment (KIP-814). From LeaveGroup 3 a request has many members.
 */
import { MAX_REQUEST_BYTES } from '../../../listener/request-budget.js';
import type { Heartbeat, JoinGroup, LeaveGroup, SyncGroup } from '../protocol/apis/groups.js';
import { Errors, errorCodeOf, KafkaError } from '../protocol/errors.js';
import type { RequestOf, ResponseOf } from '../protocol/schema.js';
import type { Handler, RequestContext } from '../server/contract.js';
import { check, clientHostOf, leaderForNamed, randomId, store } from './group-coordinator.js';
import type { ClassicGroup } from './machine/classic-group.js';
import type { Claim, Join, MemberRef } from './machine/commands.js';

type Joined = ResponseOf<typeof JoinGroup>;

/** The length limit of the client id prefix in a member id, which must still fit a Kafka string. */
const ID_PREFIX_MAX = 255;
/** The limit on a member's protocols. Real clients offer only a few. */
const PROTOCOLS_MAX = 100;

export const joinGroup: Handler<typeof JoinGroup> = async (request, context) => {
  try {
    return await join(request, context);
  } catch (error) {
    return refusedJoin(errorCodeOf(error), request.memberId, context.version);
  }
};

async function join(request: RequestOf<typeof JoinGroup>, context: RequestContext): Promise<Joined> {
  const { groupId, groupInstanceId: instanceId, sessionTimeoutMs, protocolType, protocols } = request;
  const { version, clientId, broker } = context;
  const leader = await leaderForNamed(context, 'read', groupId);
  const { groupMinSessionTimeoutMs, groupMaxSessionTimeoutMs, groupInitialRebalanceDelayMs } = broker.options;
  if (sessionTimeoutMs < groupMinSessionTimeoutMs || sessionTimeoutMs > groupMaxSessionTimeoutMs) {
    throw new KafkaError('INVALID_SESSION_TIMEOUT');
  }
  if (protocols.length > PROTOCOLS_MAX) throw new KafkaError('INVALID_REQUEST');
  const hasId = request.memberId !== '';
  const memberId = hasId ? request.memberId : newMemberId(instanceId ?? clientId, context);
  if (!hasId && instanceId === null && version >= 4) {
    check(leader.machine.checkProtocols(groupId, protocolType, protocols));
    leader.issue(groupId, memberId, sessionTimeoutMs);
    return refusedJoin(Errors.MEMBER_ID_REQUIRED, memberId, version);
  }
  const rebalanceTimeoutMs = version === 0 ? sessionTimeoutMs : request.rebalanceTimeoutMs;
  const command: Join = {
    type: 'join',
    group: groupId,
    memberId,
    instanceId,
    isNew: !hasId || leader.redeem(groupId, memberId),
    protocolType,
    profile: { clientId, clientHost: clientHostOf(context), sessionTimeoutMs, rebalanceTimeoutMs, protocols },
    initialDelayMs: groupInitialRebalanceDelayMs,
  };
  const formerLeader = leader.machine.classic(groupId)?.leader ?? '';
  leader.touch(groupId, memberId);
  for (let next = command; ; next = { ...command, isNew: false }) {
    check(await store(context, leader, next));
    // The member's metadata now counts as part of the coordinator's state, so the request releases its memory.
    context.budget.release(MAX_REQUEST_BYTES);
    const response = await leader.waitFor(groupId, memberId, context.connection.closed, () =>
      joinResponse(leader.machine.classic(groupId), command, version),
    );
    if (response === 'overtaken') continue;
    if (response.skipAssignment !== true || version >= 9) return response;
    // Before version 9, a client skips the assignment only if it believes that another member is the leader.
    return { ...response, leader: formerLeader === memberId ? '' : formerLeader, members: [] };
  }
}

/**
 * The JoinGroup response, or undefined if it is not ready yet. 'overtaken' means that the next rebalance has already begun, so the member
 * has to join that one.
 */
function joinResponse(
  group: ClassicGroup | undefined,
  ref: MemberRef,
  version: number,
): Joined | 'overtaken' | undefined {
  const { memberId } = ref;
  const error = group?.checkMember(ref) ?? Errors.UNKNOWN_MEMBER_ID;
  if (group === undefined || error !== Errors.NONE) return refusedJoin(error, memberId, version);
  if (group.state === 'PreparingRebalance') return group.members.get(memberId)!.hasJoined ? undefined : 'overtaken';
  const isLeader = group.leader === memberId;
  return {
    generationId: group.generation,
    protocolType: group.protocolType,
    protocolName: group.protocolName,
    leader: group.leader,
    skipAssignment: isLeader && group.state === 'Stable',
    memberId,
    members: Array.from(isLeader ? group.members.values() : [], (member) => ({
      memberId: member.memberId,
      groupInstanceId: member.instanceId,
      metadata: group.metadataOf(member),
    })),
  };
}

function refusedJoin(errorCode: number, memberId: string, version: number): Joined {
  return { errorCode, memberId, protocolName: version >= 7 ? null : '' };
}

function newMemberId(prefix: string, context: RequestContext): string {
  return `${Array.from(prefix.slice(0, 2 * ID_PREFIX_MAX))
    .slice(0, ID_PREFIX_MAX)
    .join('')}-${randomId(context)}`;
}

export const syncGroup: Handler<typeof SyncGroup> = async (request, context) => {
  const { groupId, protocolType, protocolName } = request;
  if (context.version >= 5 && (protocolType === null || protocolName === null)) {
    throw new KafkaError('INCONSISTENT_GROUP_PROTOCOL');
  }
  const leader = await leaderForNamed(context, 'read', groupId);
  const claim = claimOf(request);
  const assignments = request.assignments.splice(0).map(({ memberId, assignment }) => [memberId, assignment] as const);
  leader.touch(groupId, claim.memberId);
  check(
    await store(context, leader, { type: 'sync', group: groupId, ...claim, protocolType, protocolName, assignments }),
  );
  // Free the request's memory before the wait, which may be long.
  assignments.length = 0;
  context.budget.release(MAX_REQUEST_BYTES);
  return leader.waitFor<ResponseOf<typeof SyncGroup>>(groupId, claim.memberId, context.connection.closed, () => {
    const group = leader.machine.classic(groupId);
    if (group === undefined) return { errorCode: Errors.UNKNOWN_MEMBER_ID };
    const errorCode = group.checkMember(claim) || (group.checkCurrent(claim) && Errors.REBALANCE_IN_PROGRESS);
    if (errorCode !== Errors.NONE) return { errorCode };
    if (group.state !== 'Stable') return undefined;
    const { assignment } = group.members.get(claim.memberId)!;
    return { protocolType: group.protocolType, protocolName: group.protocolName, assignment };
  });
};

export const heartbeat: Handler<typeof Heartbeat> = async (request, context) => {
  const { groupId, memberId } = request;
  const leader = await leaderForNamed(context, 'read', groupId);
  const answer = (): number =>
    leader.machine.classic(groupId)?.checkCurrent(claimOf(request)) ?? Errors.UNKNOWN_MEMBER_ID;
  // Confirm leadership before sending an error, since any error makes the member give up its partitions.
  if (answer() !== Errors.NONE) await leader.confirm();
  const errorCode = answer();
  if (errorCode === Errors.NONE || errorCode === Errors.REBALANCE_IN_PROGRESS) leader.touch(groupId, memberId);
  return { errorCode };
};

export const leaveGroup: Handler<typeof LeaveGroup> = async (request, context) => {
  const { groupId } = request;
  const leader = await leaderForNamed(context, 'read', groupId);
  const leaving = context.version >= 3 ? request.members : [{ memberId: request.memberId, groupInstanceId: null }];
  const refs = leaving.map(({ memberId, groupInstanceId }) => ({ memberId, instanceId: groupInstanceId }));
  const errors = await leader.submit({ type: 'leave', group: groupId, members: refs });
  const members = leaving.map(({ memberId, groupInstanceId }, i) => {
    return { memberId, groupInstanceId, errorCode: leader.redeem(groupId, memberId) ? Errors.NONE : errors[i]! };
  });
  return context.version >= 3 ? { members } : { errorCode: members[0]!.errorCode };
};

function claimOf({ memberId, groupInstanceId, generationId }: RequestOf<typeof Heartbeat>): Claim {
  return { memberId, instanceId: groupInstanceId, epoch: generationId };
}
