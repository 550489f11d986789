/**
 * Decides whether a node, or several at once, may be stopped, from the statuses of all nodes (docs/guides/operations.md, "Stopping a node").
 *
 * Only evidence counts for a yes: a replica remains if its node has answered and is ready, has the data directory that the partition's
 * configuration names, and has acknowledged all that its leader had when the check began. A leader that remains must have committed
 * that. Since an idle partition shows nothing, each node first tests its disk and connections (health/probe.ts). The verdict reserves nothing.
 */
import { type Environment, sleep } from '../system/environment.js';
import { invariant, VarveError } from '../errors/errors.js';
import { majority } from '../raft/quorum.js';
import type { Member } from '../raft/types.js';
import { listed as namesOf } from './finding.js';
import { findingsOf } from './reported-health.js';
import type { NodeStatus, PartitionStatus } from './status.js';

export interface StopVerdict {
  readonly node: number;
  /** All nodes that were asked about, if there are several. `node` is the first. */
  readonly nodes?: readonly number[];
  readonly canStop: boolean;
  /** Why the node must keep running. */
  readonly reasons: readonly string[];
  /** What the stop interrupts, although the caller has accepted it. */
  readonly warnings: readonly string[];
}

export interface StopSurvey {
  /** The statuses of the nodes that have answered. */
  readonly statuses: readonly NodeStatus[];
  /** The cluster's metadata, which also has the partitions whose nodes are all silent. */
  readonly topics: readonly {
    readonly name: string;
    readonly partitions: readonly { readonly replicas: readonly number[] }[];
  }[];
}

export interface StopOptions {
  /** Accepts the outage of partitions that have too few replicas to survive any stop. */
  readonly allowOffline?: boolean;
}

/** One partition's replicas on the nodes that have answered, by node id. */
type Replicas = Map<number, PartitionStatus>;

/** The time that followers get to reach the log ends that the first survey saw. */
const CATCH_UP_MS = 2000;
const TOO_FEW =
  'too few replicas to accept writes without this node: run "varve cluster replicate", lower minInSyncReplicas, or pass --allow-offline';

/** Surveys the nodes, and once more after a refusal: under load, a healthy follower is always a little behind. */
export async function decideStop(
  stopping: readonly number[],
  survey: () => Promise<StopSurvey>,
  environment: Environment,
  options: StopOptions = {},
): Promise<StopVerdict> {
  const first = await survey();
  const verdict = judgeStop(stopping, first, options);
  if (verdict.canStop) return verdict;
  await sleep(environment, CATCH_UP_MS);
  return judgeStop(stopping, await survey(), options, first);
}

/** @throws VarveError INVALID_ARGUMENT if the node is not among `nodes` */
export function requireNode(node: number, nodes: readonly { readonly id: number }[]): void {
  if (nodes.some(({ id }) => id === node)) return;
  const known = nodes.map(({ id }) => id).join(', ');
  throw new VarveError('INVALID_ARGUMENT', `node ${node} is not in the cluster; its nodes are ${known}`);
}

/** Pure. @param earlier the survey whose log ends the remaining replicas must have reached */
export function judgeStop(
  stopping: readonly number[],
  survey: StopSurvey,
  options: StopOptions = {},
  earlier = survey,
): StopVerdict {
  invariant(stopping.length > 0, 'a verdict is about at least one node');
  const nodes = new Map(survey.statuses.map((status) => [status.nodeId, status]));
  const [partitions, before] = [partitionsOf(survey), partitionsOf(earlier)];
  const listed = new Set(
    survey.topics.flatMap(({ name, partitions }) =>
      partitions.flatMap(({ replicas }, index) =>
        replicas.some((id) => stopping.includes(id)) ? `${name}-${index}` : [],
      ),
    ),
  );
  const byProblem = new Map<string, string[]>();
  for (const name of new Set([...partitions.keys(), ...listed])) {
    const replicas: Replicas = partitions.get(name) ?? new Map();
    const leader = leaderOf(replicas);
    const isInvolved = leader
      ? stopping.includes(leader.leader) || votes(stopping, leader)
      : listed.has(name) ||
        [...replicas.values()].some((replica) => votes(stopping, replica) || isUnconfigured(replica));
    if (!isInvolved) continue;
    const { logEnd = 0 } = leaderOf(before.get(name) ?? replicas) ?? leader ?? {};
    const problem = leader
      ? problemOf(stopping, { leader, replicas, nodes, end: Math.min(logEnd, leader.logEnd) })
      : 'no leader has answered, so it is unknown which replicas are in sync: see "varve partition list --unhealthy"';
    if (problem === undefined) continue;
    if (!byProblem.has(problem)) byProblem.set(problem, []);
    byProblem.get(problem)!.push(name);
  }
  const [reasons, warnings]: [string[], string[]] = [[], []];
  if (nodes.size === 0) reasons.push('no node has answered, so it is unknown which replicas would remain');
  for (const [problem, names] of byProblem) {
    const subject = namesOf(names);
    if (problem === TOO_FEW && options.allowOffline) warnings.push(`${subject}: no writes until the node is back`);
    else reasons.push(`${subject}: ${problem}`);
  }
  return {
    node: stopping[0]!,
    ...(stopping.length > 1 && { nodes: stopping }),
    canStop: reasons.length === 0,
    reasons,
    warnings,
  };
}

function partitionsOf({ statuses }: StopSurvey): Map<string, Replicas> {
  const all = new Map<string, Replicas>();
  for (const { nodeId, controller, positions, partitions } of statuses) {
    for (const replica of [controller, positions, ...partitions]) {
      const name = `${replica.topic}-${replica.partition}`;
      all.set(name, (all.get(name) ?? new Map()).set(nodeId, replica));
    }
  }
  return all;
}

/** The leader of the latest term that any replica knows. One of an earlier term may have been deposed. */
function leaderOf(replicas: Replicas): PartitionStatus | undefined {
  const all = [...replicas.values()];
  const latest = Math.max(...all.map(({ term }) => term));
  return all.find(({ role, term }) => role === 'leader' && term === latest);
}

function votes(stopping: readonly number[], { membership: { configuration } }: PartitionStatus): boolean {
  return [...configuration.voters, ...configuration.outgoing].some(({ id }) => stopping.includes(id));
}

/** A replica that does not know its voters yet cannot rule out any node. */
function isUnconfigured({ membership }: PartitionStatus): boolean {
  return membership.configuration.voters.length === 0;
}

interface Group {
  readonly leader: PartitionStatus;
  readonly replicas: Replicas;
  readonly nodes: ReadonlyMap<number, NodeStatus>;
  /** The offset that a replica must have reached to count. */
  readonly end: number;
}

function problemOf(stopping: readonly number[], group: Group): string | undefined {
  const { membership, minInSyncReplicas = 1 } = group.leader;
  const { voters, outgoing } = membership.configuration;
  let isTooFew = false;
  // During a membership change, commits need a majority of both sets.
  for (const members of outgoing.length > 0 ? [voters, outgoing] : [voters]) {
    const others = members.filter(({ id }) => !stopping.includes(id));
    const wanted = Math.max(majority(members.length), Math.min(minInSyncReplicas, members.length));
    // This partition could survive the stop if it were placed otherwise, so `allowOffline` does not cover it.
    if (others.length < wanted && wanted < members.length)
      return `${members.length - others.length} of ${members.length} replicas are on these nodes: run "varve cluster balance", or stop one node at a time`;
    isTooFew ||= others.length < wanted;
    // Even where an outage is accepted, the other replicas must be sound.
    const needed = Math.min(wanted, others.length);
    const flaws = others.map((member) => flawOf(member, group));
    const remaining = others.filter((_, i) => flaws[i] === undefined).map(({ id }) => id);
    if (remaining.length < needed) {
      const why = flaws.filter((flaw) => flaw !== undefined).join('; ');
      return `${remaining.length} of ${members.length} replicas would remain, and ${wanted} are needed (${why})`;
    }
    const reaches = (from: number, to: number): boolean =>
      from === to || group.nodes.get(from)!.peers.some(({ nodeId, control, data }) => nodeId === to && control && data);
    if (needed > 0 && !remaining.some((from) => remaining.filter((to) => reaches(from, to)).length >= needed))
      return `nodes ${remaining.join(', ')} would remain, but are not connected to each other, or records do not pass between them: run "varve doctor"`;
  }
  if (isTooFew) return TOO_FEW;
  const { leader, highWatermark } = group.leader;
  if (!stopping.includes(leader) && highWatermark < group.end)
    return `the leader, node ${leader}, has not committed its records`;
  return undefined;
}

/** Why a voter does not count; undefined if it does. */
function flawOf({ id, directory }: Member, { leader, replicas, nodes, end }: Group): string | undefined {
  const [status, replica] = [nodes.get(id), replicas.get(id)];
  if (status === undefined) return `node ${id} does not answer, so its state is unknown`;
  if (status.directoryId !== directory)
    return `node ${id} has a new disk, which is not refilled yet: see "varve doctor"`;
  const findings = findingsOf(status);
  const reason = findings.find(({ severity }) => severity === 'unready');
  if (reason !== undefined) return `node ${id} is not ready: ${reason.message}`;
  // A replica's status shows neither its state machine nor the broker on top of it.
  const fault = findings.find(
    ({ severity, code }) => severity === 'fault' && ['machine-stopped', 'other'].includes(code),
  );
  if (fault !== undefined) return `node ${id} could not take over: ${fault.message}`;
  if (replica?.topicId !== leader.topicId) return `node ${id} has not opened its replica`;
  if (replica.stopped !== '' || replica.forgetful || replica.health === 'damaged')
    return `the replica on node ${id} is stopped, corrupted or may have lost data`;
  const progress =
    replica === leader ? leader : leader.followers.find((it) => it.id === id && it.directory === directory);
  const reached = progress?.[leader.flush === 'sync' ? 'durable' : 'written'] ?? -1;
  return reached >= end && replica.leader === leader.leader ? undefined : `node ${id} has not caught up`;
}
