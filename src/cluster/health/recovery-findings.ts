/** Findings about partitions that no election can bring back, and about their recoveries. */
import { includes, isSoleVoter, isVoter, membersOf, sameMember } from '../../raft/membership.js';
import type { Member, NodeId } from '../../raft/types.js';
import type { ControlPlane } from '../control/control-plane.js';
import { membersOf as placedMembersOf } from '../control/left-replica.js';
import { type Finding, found, type Remedy } from '../finding.js';
import { describeObstacle, type Obstacle } from '../moves/obstacle.js';
import type { Replica } from '../replica/replica.js';
import { EPOCH_GAP, hasMajorityWithout, historyOf, holdsEverything } from '../replica/takeover.js';
import type { PeerReports } from './peer-reports.js';

const RECOVER = ['partition', 'recover', '--all', '--allow'];
const LAST_RESORT = {
  command: [...RECOVER, 'longest-log'],
  mayLose: 'acknowledged records that no running replica has',
};

/** @param offline the leaderless members that have had the time for an election */
export function lostMajorityFindings(
  plane: ControlPlane,
  replicas: readonly Replica[],
  offline: readonly Replica[],
  nodes: PeerReports,
): Finding[] {
  const { replica: controller, state } = plane.controller;
  const { self } = controller.host;
  const isReplaced = ({ id, directory }: Member): boolean =>
    (id === self.id ? self.directory : (nodes.directoryOf(id) ?? directory)) !== directory;
  const waited = new Set(offline);
  const provable: Replica[] = [];
  const unprovable: Replica[] = [];
  const doubting: Replica[] = [];
  const replaced = new Set<NodeId>();
  for (const replica of replicas) {
    const { log } = replica;
    if (replica.leader !== 0 || replica.stopped !== undefined || plane.recoverer.progressOf(replica)) continue;
    const fence = plane.recoverer.fenceOf(replica);
    const { configuration } = historyOf(replica, fence);
    const placed = placedVotersOf(plane, replica);
    const votes =
      waited.has(replica) && isVoter(configuration, self) && (placed === undefined || includes(placed, self));
    const own = membersOf({ ...configuration, learners: [] });
    const voters = votes || placed === undefined ? own : placed.filter((member) => !sameMember(member, self));
    // A node that is down may have the longest log, so the remedy is to start it.
    if (voters.length === 0 || !voters.every((voter) => plane.isUp(voter.id))) continue;
    // A learner or a former member speaks only if no voter is left to do so.
    const isMajorityLost = votes
      ? !hasMajorityWithout(configuration, isReplaced)
      : log.end > 0 && voters.every(isReplaced);
    const isBarred = votes && fence !== undefined && log.lastEpoch < state.fences.epochOf(log);
    if ((isMajorityLost || isBarred) && holdsEverything(replica, fence)) provable.push(replica);
    else if (isMajorityLost) {
      unprovable.push(replica);
      for (const { id } of voters.filter(isReplaced)) replaced.add(id);
    } else if (isBarred || (votes && (replica.isAbstaining || log.health === 'damaged'))) doubting.push(replica);
  }
  const whole = { command: ['cluster', 'recover', '--help'], mayLose: 'whatever one chosen node lacks' };
  return [
    ...found('partner-lost', namesOf(provable), { command: [...RECOVER, 'no-loss'] }),
    ...found('majority-lost', namesOf(unprovable), {
      nodes: [...replaced],
      detail: [...replaced].join(', '),
      ...(unprovable.includes(controller) ? whole : LAST_RESORT),
    }),
    ...found('majority-in-doubt', namesOf(doubting), LAST_RESORT),
  ];
}

/** The placed members, unless the replica knows better. After a direct takeover only the first votes, until the refill has ended. */
function placedVotersOf(
  { controller: { state } }: ControlPlane,
  { log, policy, membership }: Replica,
): Member[] | undefined {
  const placement = state.placementOf(log.topicId, log.partition);
  if (placement === undefined || (placement.term <= log.lastEpoch && placement.offset <= membership.offset))
    return undefined;
  const members = placedMembersOf(placement.replicas);
  return policy.owedReplicas() && placement.term >= state.fences.epochOf(log) ? members.slice(0, 1) : members;
}

/** Reports the replicas that could be elected, if this node could rule out a fence (control/history-guard.ts). */
export function electionFindings(plane: ControlPlane, offline: readonly Replica[]): Finding[] {
  if (plane.controller.wasCurrent) return [];
  const waiting = offline.filter((replica) => {
    const { host, log } = replica;
    const { configuration } = replica.membership;
    if (isSoleVoter(configuration, host.self)) return log.lastEpoch >= EPOCH_GAP && !plane.isUnfenced(log);
    const isAbsent = (member: Member): boolean => !sameMember(member, host.self) && !host.isConnected(member);
    return hasMajorityWithout(configuration, isAbsent) && plane.history.awaitedBy(replica).length > 0;
  });
  const awaited = waiting.flatMap((replica) => plane.history.awaitedBy(replica));
  const nodes = downOf(plane, [...awaited, ...plane.controller.replica.membership.configuration.voters]);
  const cause = `it needs the controller${awaited.length > 0 ? ', or an answer from every replica' : ''}`;
  return found(
    'election-waiting',
    namesOf(waiting),
    nodes.length > 0
      ? { nodes, detail: `${cause}. Start node ${nodes.join(', ')}` }
      : { action: 'inspect', detail: cause },
  );
}

/** Reports the recoveries in which this node has the next step, with one finding for each kind of obstacle. */
export function recoveryFindings(plane: ControlPlane, replicas: readonly Replica[]): Finding[] {
  const active = plane.recoverer.unfinished.filter(({ isActive }) => isActive);
  const copying = active.filter(({ obstacle }) => obstacle === undefined).map(({ replica }) => replica);
  const refilling = replicas.filter((replica) => replica.mayRead && replica.recovery.awaitsCopies);
  const kinds = new Set(active.flatMap(({ obstacle }) => obstacle?.kind ?? []));
  const waiting = [...kinds].flatMap((kind) => {
    const blocked = active.filter(({ obstacle }) => obstacle?.kind === kind);
    const { replica, obstacle } = blocked[0]!;
    const { advice, ...remedy } = remedyOf(plane, replica, obstacle!);
    const names = blocked.map((each) => each.replica.name);
    return found('recovery-waiting', names, { ...remedy, detail: `${describeObstacle(obstacle!)}. ${advice}` });
  });
  return [...found('recovery-copying', namesOf([...copying, ...refilling])), ...waiting];
}

function remedyOf(
  plane: ControlPlane,
  { log, name }: Replica,
  obstacle: Obstacle,
): Remedy & { readonly advice: string } {
  const { attempt } = plane.controller.state.fences.of(log) ?? {};
  const holders = attempt === undefined ? [] : [attempt.survivor, ...attempt.former];
  const oneCopy = {
    command: ['partition', 'recover', name, '--allow', 'one-copy'],
    mayLose: 'every record, if this disk fails before there is a second copy',
  };
  const startOrRun = (nodes: readonly NodeId[], last: typeof oneCopy): ReturnType<typeof remedyOf> => {
    const run = `"varve ${last.command.join(' ')}" goes on, and may lose ${last.mayLose}`;
    if (nodes.length === 0) return { action: 'run', ...last, advice: run };
    return { action: 'start', nodes, advice: `Start node ${nodes.join(', ')}. Otherwise ${run}` };
  };
  switch (obstacle.kind) {
    case 'absent':
    case 'too-few-nodes':
      return startOrRun(downOf(plane, plane.nodes), oneCopy);
    case 'unsafe': {
      const remedy = startOrRun(downOf(plane, plane.nodes), oneCopy);
      return { ...remedy, advice: `A new node elsewhere would do. ${remedy.advice}` };
    }
    case 'corrupted':
      return startOrRun(downOf(plane, holders), oneCopy);
    case 'no-source':
      return startOrRun(downOf(plane, holders), LAST_RESORT);
    case 'no-room':
      return { action: 'free-space', nodes: [obstacle.node], advice: 'Another node with room would also do' };
    case 'stalled':
      return { action: 'inspect', nodes: [obstacle.node], advice: 'Check its findings, or add a node' };
    case 'no-controller':
    case 'step-failed':
      return { action: 'inspect', command: ['doctor'], advice: 'The step is retried every second' };
  }
}

function downOf(plane: ControlPlane, members: readonly { readonly id: NodeId }[]): NodeId[] {
  return [...new Set(members.map(({ id }) => id))].filter((id) => !plane.isUp(id));
}

function namesOf(replicas: readonly Replica[]): string[] {
  return replicas.map(({ name }) => name);
}
