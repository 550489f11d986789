/** Counts the partitions of the whole cluster that are offline or would not survive the loss of a node, as this node knows them. */
import { Racks } from '../../controller/racks.js';
import { isMember } from '../../raft/membership.js';
import type { ControlPlane } from '../control/control-plane.js';
import { staticTopicId } from '../control/topic-id.js';
import { isInternalTopic } from '../../conventions/topic-name.js';
import { type Finding, found } from '../finding.js';
import { INTERNAL_LOGS } from '../node-options.js';
import type { Partitions } from '../replica/partitions.js';
import type { ReplicationStatus } from '../status.js';

export function replicationStatus(plane: ControlPlane, replicas: Partitions, clusterId: string): ReplicationStatus {
  const internal = INTERNAL_LOGS.map(({ name }) => ({ name, topicId: staticTopicId(clusterId, name), partitions: 1 }));
  const status = {
    offline: 0,
    singleReplica: 0,
    lackingReplicas: 0,
    atRisk: 0,
    internalLogs: [] as ReplicationStatus['internalLogs'][number][],
  };
  const racks = new Racks(plane.controller.state.nodes);
  const connected = plane.nodes.filter(({ id }) => plane.isUp(id)).length;
  for (const { name: topic, topicId, partitions } of [...internal, ...plane.topics.values()]) {
    for (let partition = 0; partition < partitions; partition++) {
      const state = plane.stateOf(topic, topicId, partition);
      const replica = replicas.find(topicId, partition);
      const own = replica?.membership.configuration;
      // Only a member can tell voters from learners. During a membership change the outgoing voters are still needed,
      // so count those.
      const isKnown = own !== undefined && isMember(own, replica!.host.self) && !plane.isElsewhere(replica!);
      const voters = isKnown
        ? (own.outgoing.length > 0 ? own.outgoing : own.voters).map(({ id }) => id)
        : state.replicas;
      const log = { topic, topicId, partition };
      if (state.leader === 0) status.offline++;
      // A recovery has findings of its own, and its provisional voter is not the partition's only replica.
      if (own?.isProvisional && isKnown && !isInternalTopic(topic)) continue;
      if (voters.length === 1) status.singleReplica++;
      if (voters.length > 0 && voters.length < plane.growth.expectationOf(log).replicas) status.lackingReplicas++;
      if (racks.critical(voters) !== '') status.atRisk++;
      if (!isInternalTopic(topic)) continue;
      const { replicas: possible, isAutomatic } = plane.growth.expectationOf(log, connected);
      status.internalLogs.push({
        topic,
        voters,
        isGrowing: isAutomatic && voters.length > 0 && voters.length < possible,
      });
    }
  }
  return status;
}

/** A cluster of one node has single replicas by design. @param recovering the number of survivors that are gaining replicas */
export function replicationFindings(status: ReplicationStatus, self: number, nodes: number, recovering = 0): Finding[] {
  const { offline, singleReplica, lackingReplicas, atRisk = 0, internalLogs } = status;
  const command = ['partition', 'list', '--unhealthy'];
  const alone = nodes > 1 ? internalLogs.filter(({ voters }) => voters.length === 1) : [];
  // An internal log that is gaining voters delays only the new nodes. Existing voters stay ready even if a new one cannot catch up.
  const growing = internalLogs.flatMap(({ topic, voters, isGrowing }) =>
    isGrowing && !voters.includes(self) ? topic : [],
  );
  return [
    ...found('gaining-voters', growing),
    ...found('partitions-offline', offline, { command }),
    ...alone.flatMap(({ topic, voters }) => found('single-voter', [topic], { detail: voters[0]!, command })),
    ...found('single-replica', nodes > 1 && Math.max(0, singleReplica - alone.length - recovering), {
      command: ['cluster', 'replicate'],
    }),
    ...found('lacking-replicas', lackingReplicas, { command }),
    ...found('one-rack', atRisk, { command: ['cluster', 'balance'] }),
  ];
}
