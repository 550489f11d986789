/**
 * Findings about a node's replicas, state machines and listeners. Only a fault of the whole node makes it unready: the fault of one
 * partition is the same on all its nodes, and would take them all out of a load balancer.
 */
import type { NamedPlace } from '../../controller/moves.js';
import { includes, isSoleVoter } from '../../raft/membership.js';
import { majority } from '../../raft/quorum.js';
import type { Member } from '../../raft/types.js';
import type { ControlPlane } from '../control/control-plane.js';
import { type Finding, found } from '../finding.js';
import type { ResolvedNodeOptions } from '../node-options.js';
import type { Cluster } from '../partition/cluster.js';
import type { Replica } from '../replica/replica.js';
import { ELECTION_GRACE, type Place, placesWith } from './catch-up.js';
import type { HealthMonitor } from './health-monitor.js';
import { keptFindings } from './kept-findings.js';
import { electionFindings, lostMajorityFindings, recoveryFindings } from './recovery-findings.js';

const UNHEALTHY = ['partition', 'list', '--unhealthy'];

export type Troubled = Readonly<Record<'offline' | 'abstaining' | 'damaged' | 'stopped', readonly Replica[]>>;

const namesOf = (replicas: readonly Replica[]): string[] => replicas.map(({ name }) => name);
const isAlone = ({ membership, host }: Replica): boolean => isSoleVoter(membership.configuration, host.self);

export function troubledOf(plane: ControlPlane, replicas: readonly Replica[]): Troubled {
  // Ignore partitions that were moved away. Check the leader's announcement too, since the local log may predate the move.
  const isPlaced = (replica: Replica): boolean => {
    const { voters, outgoing, learners } = replica.membership.configuration;
    return (
      [...voters, ...outgoing, ...learners].some(({ id }) => id === replica.host.self.id) && !plane.isElsewhere(replica)
    );
  };
  return {
    offline: replicas.filter((each) => each.leader === 0 && each.stopped === undefined && isPlaced(each)),
    abstaining: replicas.filter((each) => each.isAbstaining && isPlaced(each)),
    damaged: replicas.filter(({ log }) => log.health === 'damaged'),
    stopped: replicas.filter(({ stopped }) => stopped !== undefined),
  };
}

export function replicaFindings(
  plane: ControlPlane,
  replicas: readonly Replica[],
  health: HealthMonitor,
  electionMs: number,
): Finding[] {
  const { offline, abstaining, damaged, stopped } = troubledOf(plane, replicas);
  const controller = plane.controller.replica;
  const absentOf = ({ membership, host }: Replica): Member[] =>
    membership.configuration.voters.filter((voter) => voter.id !== host.self.id && !host.isConnected(voter));
  const leaderless = offline.filter((replica) => {
    const { length } = replica.membership.configuration.voters;
    const canElect = length - absentOf(replica).length >= majority(length);
    return !canElect || replica.host.now() - replica.leaderLostAt >= ELECTION_GRACE * electionMs;
  });
  const awaited = new Set(health.catchUp.awaited());
  const isAwaited = leaderless.filter(({ name }) => awaited.delete(name)).length > 0;
  const isCutOff =
    leaderless.includes(controller) && (!health.nodes.hasMajority || leaderless.length > replicas.length / 2);
  const nodes = [...new Set(leaderless.flatMap(absentOf).map(({ id }) => id))].filter((id) => !plane.isUp(id));
  return [
    ...found('replicas-stopped', namesOf(stopped), { severity: controller.stopped ? 'unready' : 'fault' }),
    ...found('no-leader', namesOf(leaderless), {
      severity: isAwaited || isCutOff ? 'unready' : 'fault',
      detail: replicas.length,
      ...(nodes.length > 0 ? { nodes } : { action: 'inspect', command: UNHEALTHY }),
    }),
    ...found('catching-up', [...awaited]),
    ...(health.catchUp.couldElect ? lostMajorityFindings(plane, replicas, leaderless, health.nodes) : []),
    ...electionFindings(plane, leaderless),
    ...recoveryFindings(plane, replicas),
    ...keptFindings(plane, replicas),
    // Without a leader, nothing catches up.
    ...found('replicas-abstaining', namesOf(abstaining.filter(({ leader }) => leader !== 0))),
    ...found('reset-delayed', namesOf(replicas.filter(({ isResetDelayed }) => isResetDelayed)), { command: UNHEALTHY }),
    ...found('replicas-corrupted', namesOf(damaged.filter((each) => !isAlone(each)))),
    ...found('only-copy-corrupted', namesOf(damaged.filter(isAlone)), { command: ['status', '--json'] }),
  ];
}

export function machineFindings(
  plane: ControlPlane,
  replicas: readonly Replica[],
  { machines }: ResolvedNodeOptions,
): Finding[] {
  const failed = replicas.filter((replica) => plane.machineFailures.has(replica) && replica.stopped === undefined);
  // An internal topic remains after its listener is disabled, and then has no machine factory.
  const isUnserved = ({ log }: Replica): boolean => {
    const kind = plane.topicOf(log.topicId)?.partitionSettings.machine;
    return kind !== undefined && plane.isInternal(log.topic) && !Object.hasOwn(machines, kind);
  };
  const stopped = failed.filter((replica) => !isUnserved(replica));
  const severity = stopped.includes(plane.controller.replica) ? 'unready' : 'fault';
  // Only leaders take snapshots.
  const refusalOf = (replica: Replica): string | undefined =>
    replica.isLeader ? plane.machines.get(replica)?.snapshotError?.message : undefined;
  const unsaved = replicas.filter((replica) => replica.isMachine && refusalOf(replica) !== undefined);
  return [
    ...found('snapshot-refused', namesOf(unsaved), { detail: unsaved[0] ? refusalOf(unsaved[0])! : '' }),
    ...found('machine-stopped', namesOf(stopped), { severity, detail: plane.machineFailures.get(stopped[0]!) ?? '' }),
    ...found('topic-unserved', [...new Set(failed.filter(isUnserved).map(({ log }) => log.topic))]),
  ];
}

/** The partitions that went on without an earlier data directory of this node, and have yet to refill the present one. */
function unfinishedRefills(plane: ControlPlane, isLost: (members: readonly Member[]) => boolean): NamedPlace[] {
  const { replica: controller, state } = plane.controller;
  const { self } = controller.host;
  return state.moves.all.flatMap(({ reason, topicId, partition, receivers }) => {
    const topic = plane.topicOf(topicId);
    if (reason !== 'recovery' || topic === undefined || !receivers.includes(self.id)) return [];
    const former = state.fences.of({ topicId, partition })?.confirmed?.former ?? topic.initialVoters[partition] ?? [];
    const isRefilled = plane.stateOf(topic.name, topicId, partition).inSyncReplicas.includes(self.id);
    return isLost(former) && !isRefilled ? { topic: topic.name, topicId, partition } : [];
  });
}

/**
 * Reports replicas that are assigned to an earlier data directory of this node. The node is unready even if they have no leader, since
 * a platform would otherwise go on to empty the node with the last copy.
 */
export function lostReplicas(plane: ControlPlane, isHealing: boolean): Finding[] {
  const { replica: controller, state } = plane.controller;
  const [{ self }, { nodes }] = [controller.host, state];
  const isLost = (members: readonly Member[]): boolean =>
    members.some(({ id, directory }) => id === self.id && directory !== self.directory);
  const hasSurvivor = ({ members }: Place): boolean =>
    members.some((member) => includes(member.id === self.id ? [self] : nodes, member));
  const internal = [controller, plane.positionsReplica].filter(
    ({
      membership: {
        configuration: { voters },
      },
    }) => voters.length > 1 && isLost(voters),
  );
  const places = placesWith(plane, isLost);
  const lost = [
    ...internal.filter((each) => !plane.isElsewhere(each)).map(({ log }) => log),
    ...places.filter(hasSurvivor),
    ...unfinishedRefills(plane, isLost),
  ];
  const led = lost.filter(({ topic, topicId, partition }) => plane.stateOf(topic, topicId, partition).leader !== 0);
  const isRecovering = (place: NamedPlace): boolean =>
    state.fences.of(place)?.attempt !== undefined || state.moves.recoveringReplicasOf(place) > 0;
  const recovery = { action: 'wait', detail: 'a recovery replaces them, see', command: UNHEALTHY } as const;
  const refill = isHealing
    ? ({ action: 'wait', detail: 'self-healing replaces them, see', command: ['cluster', 'healing'] } as const)
    : { detail: 'run', command: ['node', 'replace', `${self.id}`] };
  const offline = {
    action: 'inspect',
    detail: 'they have no leader, see',
    command: UNHEALTHY,
  } as const;
  const nameOf = ({ topic, partition }: Omit<Place, 'members'>): string => `${topic}-${partition}`;
  return [
    ...found(
      'replicas-lost',
      [...new Set(lost.map(nameOf))],
      led.length === 0 ? offline : led.every(isRecovering) ? recovery : refill,
    ),
    ...found('partitions-lost', places.filter((place) => !hasSurvivor(place)).map(nameOf)),
  ];
}

/** Whether this node should have a replica of the partition with this name, and has none. */
export function isUnopened({ view }: Cluster, replicas: readonly Replica[], name: string): boolean {
  const [, topic, index] = /^(.*)-(\d+)$/s.exec(name) ?? [];
  const isPlaced = view.topic(topic ?? '')?.partitions[Number(index)]?.replicas.includes(view.nodeId) === true;
  return isPlaced && !replicas.some((replica) => replica.name === name);
}

/** The remedy is that of the most urgent move. */
export function waitingMoves(plane: ControlPlane): Finding[] {
  const waiting = plane.mover.moves.filter(({ obstacle }) => obstacle);
  const absent = waiting[0]?.receivers.filter((id) => !plane.isUp(id)) ?? [];
  const names = waiting.map(({ topicId, partition }) => `${plane.mover.nameOf(topicId)}-${partition}`);
  return found('move-waiting', names, {
    detail: waiting[0]?.obstacle ?? '',
    command: ['cluster', 'healing'],
    ...(absent.length > 0 && { action: 'start', nodes: absent }),
  });
}

/** Listeners that only some of the connected nodes have. Only a minority is unready for that, or one node could unready all others. */
export function missingListeners({ view }: Cluster): Finding[] {
  const up = view.nodes.filter(({ isUp }) => isUp);
  return [...new Set(up.flatMap(({ advertised }) => Object.keys(advertised)))].flatMap((name) => {
    const lacking = up.filter(({ advertised }) => !Object.hasOwn(advertised, name)).map(({ id }) => id);
    const isOutlier = lacking.includes(view.nodeId) && lacking.length < up.length / 2;
    // A missing extra listener (`kafka.external`) is only a warning: the rolling restart that adds it needs the other nodes ready.
    const severity = isOutlier && !name.includes('.') ? 'unready' : 'warning';
    return found('listener-missing', lacking, { severity, detail: name });
  });
}
