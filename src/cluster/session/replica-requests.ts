/**
 * Handlers for an operator's requests about replicas: status, reassignment, leadership transfer and unclean recovery. A thrown
 * error becomes the reply.
 */
import { type Origin, requireAwaited } from '../../concurrency/change-origin.js';
import { Racks } from '../../controller/racks.js';
import { VarveError } from '../../errors/errors.js';
import type { Member, NodeId } from '../../raft/types.js';
import {
  type AllowUncleanRecoveryReplyHeader,
  type AssignReplicasReplyHeader,
  type DescribeReplicaReplyHeader,
  FrameType,
  type TransferLeadershipReplyHeader,
} from '../../rpc/protocol.js';
import type { Environment } from '../../system/environment.js';
import type { ObjectCache } from '../../tier/object-cache.js';
import type { Controller } from '../control/controller.js';
import { type Mover, replyOf } from '../moves/mover.js';
import type { Recoverer } from '../moves/recoverer.js';
import { statusInRecovery } from '../moves/recovery-status.js';
import type { ReplicaGrowth } from '../moves/replica-growth.js';
import type { Replica } from '../replica/replica.js';
import type { PartitionStatus } from '../status.js';
import { unpackMembers } from '../wire/founding.js';
import {
  allowUncleanRecoveryHeader,
  assignReplicasHeader,
  describeReplicaHeader,
  transferLeadershipHeader,
} from '../wire/request-headers.js';

export interface ReplicaRequestHost {
  readonly environment: Environment;
  readonly objectCache: ObjectCache;
  readonly self: Member;
  /** @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION */
  replica(topic: string, partition: number): Replica;
  /** Like `replica`, for a request that changes nothing. */
  shownReplica(topic: string, partition: number): Replica;
  /** The data directory of a node that this one is connected to. */
  directoryOf(node: NodeId): string | undefined;
  readonly controller: Controller;
  readonly growth: ReplicaGrowth;
  readonly mover: Mover;
  readonly recoverer: Recoverer;
  /** Why the store refuses appends; empty if it does not. */
  shortage(): string;
}

function describeReplica(host: ReplicaRequestHost, header: Buffer): DescribeReplicaReplyHeader {
  const [topic, partition] = describeReplicaHeader(header);
  const status = statusOf(host, topic, partition);
  if (status === null) return [host.self.directory, null];
  const { replicas, isAutomatic } = host.growth.expectationOf(status);
  const racks = new Racks(host.controller.state.nodes);
  const voters = status.membership.configuration.voters.map(({ id }) => id);
  const risk: [string, boolean] = [racks.critical(voters), racks.canSpread(voters.length)];
  return [host.self.directory, status, [replicas, isAutomatic], host.shortage(), risk];
}

/** The status of this node's replica; null if it has none. */
function statusOf(host: ReplicaRequestHost, topic: string, partition: number): PartitionStatus | null {
  try {
    return statusInRecovery(host.recoverer, host.shownReplica(topic, partition));
  } catch (error) {
    if (error instanceof VarveError && error.code === 'NOT_LEADER') return null;
    throw error;
  }
}

function assignReplicas(
  host: ReplicaRequestHost,
  header: Buffer,
  _body: Buffer,
  origin: Origin,
): Promise<AssignReplicasReplyHeader> {
  const [topic, partition, packed, bytesPerSecond = 0, isWaiting] = assignReplicasHeader(header);
  return host.mover
    .request(host.replica(topic, partition), unpackMembers(packed), bytesPerSecond, isWaiting === true, origin)
    .then(replyOf);
}

async function transferLeadership(
  host: ReplicaRequestHost,
  header: Buffer,
  _body: Buffer,
  origin: Origin,
): Promise<TransferLeadershipReplyHeader> {
  const [topic, partition, node] = transferLeadershipHeader(header);
  const replica = host.replica(topic, partition);
  await requireAwaited(host.environment, origin);
  // A retry after a lost reply finds the target already leading.
  if (node !== host.self.id || !replica.isLeader) await replica.transferLeadership(node);
  return [];
}

async function allowUncleanRecovery(
  host: ReplicaRequestHost,
  header: Buffer,
  _body: Buffer,
  origin: Origin,
): Promise<AllowUncleanRecoveryReplyHeader> {
  const [topic, partition, lastEpoch, end] = allowUncleanRecoveryHeader(header);
  await requireAwaited(host.environment, origin);
  host.replica(topic, partition).recovery.allowUnclean({ lastEpoch, end });
  return [];
}

type OperatorReply = readonly unknown[] | { readonly header: readonly unknown[]; readonly body: readonly Buffer[] };

export interface OperatorRequest<Host> {
  readonly replyType: FrameType;
  /** @param origin the client if the request is one of `CHANGES`, and otherwise `NO_CLIENT` */
  readonly serve: (host: Host, header: Buffer, body: Buffer, origin: Origin) => OperatorReply | Promise<OperatorReply>;
}

export const REPLICA_REQUESTS: ReadonlyMap<number, OperatorRequest<ReplicaRequestHost>> = new Map([
  [FrameType.DescribeReplica, { replyType: FrameType.DescribeReplicaReply, serve: describeReplica }],
  [FrameType.AssignReplicas, { replyType: FrameType.AssignReplicasReply, serve: assignReplicas }],
  [FrameType.TransferLeadership, { replyType: FrameType.TransferLeadershipReply, serve: transferLeadership }],
  [FrameType.AllowUncleanRecovery, { replyType: FrameType.AllowUncleanRecoveryReply, serve: allowUncleanRecovery }],
]);
