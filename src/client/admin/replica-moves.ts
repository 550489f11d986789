/**
 * Changes of who holds a partition. The leader takes one step at a time and remembers nothing (cluster/replica/replica-assignment.ts):
 * these functions ask until it is done, whoever leads by then. Whoever stops asking has stopped the change at the step
 * that is under way; asking again goes on from there.
 */
import { sleep } from '../../environment.js';
import type { PartitionStatus } from '../../cluster/status.js';
import { CONTROLLER_LOG } from '../../cluster/node-options.js';
import { VarveError } from '../../errors.js';
import { type AssignReplicasHeader, type AssignReplicasReplyHeader, FrameType } from '../../rpc/protocol.js';
import type { ClusterClient } from '../cluster-client.js';
import { whyLost } from './partition-advice.js';
import { askReplica, describePartition } from './partition-description.js';
import { describeCluster } from './topics.js';

/** How far the copy to new replicas has come. */
export interface MoveProgress {
  readonly topic: string;
  readonly partition: number;
  /** Of the leader. */
  readonly logEnd: number;
  /** Replicas that have to catch up before they count: node id and records still to come. */
  readonly learners: readonly { readonly node: number; readonly behind: number }[];
}

/** How a move of replicas is watched and given up. */
export interface MoveOptions {
  /** Told a few times a second while learners catch up. */
  readonly onProgress?: (progress: MoveProgress) => void;
  /**
   * What the leaders of the partitions that move send their new replicas at most, in bytes per second, all together. At least 1 MiB
   * for one partition, 4 MiB for many. More than producers write, or the copy never ends. Default: no bound.
   */
  readonly throttle?: number;
  /** Stops waiting. What has been asked for may still happen. */
  readonly signal?: AbortSignal;
}

/** A message may be as large as this; with less a second a new replica would seem to stand still. */
export const THROTTLE_MIN = 1024 * 1024;

/** The steps of an empty partition take milliseconds, those of a large one minutes. */
const PAUSE_MIN_MS = 10;
const PAUSE_MAX_MS = 250;
/** A node that was just started is not connected to everybody yet; one that was not added never will be. */
const OBSTACLE_MAX_MS = 10_000;

export type Configuration = PartitionStatus['membership']['configuration'];
/** A node and the data directory that it has. */
type Member = Configuration['voters'][number];

export function moveReplicas(
  cluster: ClusterClient,
  topic: string,
  partition: number,
  nodes: readonly number[],
  options: MoveOptions = {},
): Promise<void> {
  checkThrottle(options.throttle, 1);
  const wanted = ({ voters, learners }: Configuration): Promise<Member[]> =>
    Promise.all(
      nodes.map(async (node) => {
        const present = await presentMember(cluster, node);
        // Who is down stays who it was.
        const member = present ?? [...voters, ...learners].find(({ id }) => id === node);
        return member ?? awaitMember(cluster, node, `${topic}-${partition}`);
      }),
    );
  return assign(cluster, topic, partition, wanted, options);
}

export function checkThrottle(throttle: number | undefined, partitions: number): void {
  const least = partitions * THROTTLE_MIN;
  if (throttle === undefined || (Number.isSafeInteger(throttle) && throttle >= least)) return;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `invalid throttle ${throttle}: expected an integer of at least ${least} bytes per second`,
  );
}

const START_IT = 'Start it, or add it with "varve node add"';

/** Asks until these are the voters; who they are is decided anew each time, since others may change them, too. */
export async function assign(
  cluster: ClusterClient,
  topic: string,
  partition: number,
  wanted: (present: Configuration) => Promise<readonly Member[]>,
  { onProgress, signal, throttle }: MoveOptions,
): Promise<void> {
  let freeMs = cluster.environment.monotonic();
  for (let pauseMs = PAUSE_MIN_MS; ; pauseMs = Math.min(PAUSE_MAX_MS, 2 * pauseMs)) {
    signal?.throwIfAborted();
    const status = await leaderStatus(cluster, topic, partition);
    const members = await wanted(status.membership.configuration);
    const packed = members.map(({ id, directory }): [number, string] => [id, directory]);
    const request: AssignReplicasHeader =
      throttle === undefined ? [topic, partition, packed] : [topic, partition, packed, throttle];
    const { header } = await cluster.requestLeader(topic, partition, FrameType.AssignReplicas, request);
    const [done, obstacle] = header as AssignReplicasReplyHeader;
    if (done) return;
    if (status.membership.configuration.learners.length > 0) onProgress?.(progressOf(status));
    if (obstacle === '') freeMs = cluster.environment.monotonic();
    else if (cluster.environment.monotonic() - freeMs > OBSTACLE_MAX_MS) {
      throw new VarveError('CHANGE_FAILED', `${topic}-${partition}: ${obstacle}. ${START_IT}`);
    }
    await sleep(cluster.environment, pauseMs);
  }
}

/** With the data directory that the node has now. The one log that it has in any case is the controller's. */
async function presentMember(cluster: ClusterClient, id: number): Promise<Member | undefined> {
  const answer = await askReplica(cluster, id, CONTROLLER_LOG.name, 0);
  return answer instanceof VarveError ? undefined : { id, directory: answer.directory };
}

/** A node that is busy, or was just started or added, answers a moment later. @throws VarveError CHANGE_FAILED */
async function awaitMember(cluster: ClusterClient, id: number, name: string): Promise<Member> {
  const isKnown = cluster.nodes.has(id) || (await describeCluster(cluster)).nodes.some((node) => node.id === id);
  const deadlineMs = cluster.environment.monotonic() + (isKnown ? OBSTACLE_MAX_MS : 0);
  for (;;) {
    const member = await presentMember(cluster, id);
    if (member !== undefined) return member;
    if (cluster.environment.monotonic() > deadlineMs) {
      throw new VarveError('CHANGE_FAILED', `${name}: node ${id} is unreachable. ${START_IT}`);
    }
    await sleep(cluster.environment, PAUSE_MAX_MS);
  }
}

/** What became of one partition when replicas of many were changed. */
export interface ReplacedPartition {
  readonly topic: string;
  readonly partition: number;
  /** Undefined: done. */
  readonly error?: VarveError;
}

/** How a change of many partitions is watched and given up. */
export interface ManyMovesOptions extends MoveOptions {
  /** Told of each partition when it is done, or has failed. */
  readonly onDone?: (partition: ReplacedPartition) => void;
}

/** Partitions that catch up at the same time: more would only share the same disk. */
export const PARALLEL_MOVES = 4;

/** Puts node `by` (its present data directory) in the place of `node` in every partition that has it as a replica. */
export function replaceNode(
  cluster: ClusterClient,
  node: number,
  by: number,
  options: ManyMovesOptions = {},
): Promise<ReplacedPartition[]> {
  return inAllPartitions(cluster, options, async (topic, partition, { voters, learners }, each) => {
    const isIn = (members: readonly Member[], id: number): boolean => members.some((member) => member.id === id);
    // A learner of the same node is what an earlier attempt has left.
    if (!isIn(voters, node) && !isIn(learners, node)) return false;
    const name = `${topic}-${partition}`;
    if (by !== node && isIn(voters, by) && isIn(voters, node)) {
      throw new VarveError('CHANGE_FAILED', `${name}: node ${by} already has a replica: choose another node`);
    }
    const newcomer = await awaitMember(cluster, by, name);
    const wanted = async (present: Configuration): Promise<Member[]> =>
      present.voters.map((voter) => (voter.id === node ? newcomer : voter));
    await assign(cluster, topic, partition, wanted, each);
    return true;
  });
}

/**
 * Changes the replicas of all partitions, some at a time; the others need not wait for one that fails.
 * @param change is given what of the options is for one partition; returns false for a partition that is none of its concern
 */
export async function inAllPartitions(
  cluster: ClusterClient,
  { signal, onDone, throttle, ...others }: ManyMovesOptions,
  change: (topic: string, partition: number, present: Configuration, each: MoveOptions) => Promise<boolean>,
): Promise<ReplacedPartition[]> {
  checkThrottle(throttle, PARALLEL_MOVES);
  const each: MoveOptions = {
    ...others,
    ...(signal && { signal }),
    ...(throttle !== undefined && { throttle: Math.floor(throttle / PARALLEL_MOVES) }),
  };
  const { topics } = await cluster.fetchMetadata();
  const all = topics.flatMap(({ name, partitions }) => partitions.map((_, partition) => ({ topic: name, partition })));
  const changed: ReplacedPartition[] = [];
  const changeOne = async ({ topic, partition }: ReplacedPartition): Promise<ReplacedPartition | undefined> => {
    try {
      // Else it would wait for a leader that can't come.
      const lost = whyLost(await describePartition(cluster, topic, partition));
      if (lost !== undefined) throw new VarveError('CHANGE_FAILED', `${topic}-${partition}: ${lost}`);
      const { membership } = await leaderStatus(cluster, topic, partition);
      return (await change(topic, partition, membership.configuration, each)) ? { topic, partition } : undefined;
    } catch (error) {
      if (error instanceof VarveError && error.code !== 'CLOSED') return { topic, partition, error };
      throw error;
    }
  };
  const changeNext = async (): Promise<void> => {
    for (let next = all.shift(); next !== undefined; next = all.shift()) {
      signal?.throwIfAborted();
      const result = await changeOne(next);
      if (result === undefined) continue;
      changed.push(result);
      onDone?.(result);
    }
  };
  await Promise.all(Array.from({ length: PARALLEL_MOVES }, changeNext));
  return changed;
}

/** Each takes up to 250 ms. */
const LEADER_ATTEMPTS = 100;

/** Any node answers for its own replica: this is the one that leads. */
async function leaderStatus(cluster: ClusterClient, topic: string, partition: number): Promise<PartitionStatus> {
  for (let attempt = 0; attempt < LEADER_ATTEMPTS; attempt++) {
    const { header } = await cluster.requestLeader(topic, partition, FrameType.DescribeReplica, [topic, partition]);
    const status = header[1] as PartitionStatus | null;
    if (status?.role === 'leader') return status;
    await cluster.recover(topic, partition, attempt);
  }
  throw new VarveError(
    'NOT_LEADER',
    `${topic}-${partition}: the leader keeps changing; retry when the cluster is stable`,
  );
}

function progressOf({ topic, partition, logEnd, membership, followers }: PartitionStatus): MoveProgress {
  const learners = membership.configuration.learners.map(({ id, directory }) => {
    const known = followers.find((follower) => follower.id === id && follower.directory === directory);
    return { node: id, behind: Math.max(0, logEnd - (known?.written ?? 0)) };
  });
  return { topic, partition, logEnd, learners };
}
