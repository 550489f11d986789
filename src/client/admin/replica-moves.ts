/**
 * Asks partitions' leaders for replica moves (cluster/moves/mover.ts), and polls until they are done. The cluster stores a move,
 * and finishes it without this client.
 */
import { backoffMs, CALL_BACKOFF } from '../../concurrency/backoff.js';
import { sleep } from '../../system/environment.js';
import type { PartitionStatus } from '../../cluster/status.js';
import { CONTROLLER_LOG } from '../../cluster/node-options.js';
import { PARALLEL_COPIES, THROTTLE_MIN } from '../../controller/balance/throttle.js';
import { VarveError } from '../../errors/errors.js';
import { inParallel } from '../../concurrency/in-parallel.js';
import { type AssignReplicasHeader, type AssignReplicasReplyHeader, FrameType } from '../../rpc/protocol.js';
import type { ClusterClient } from '../cluster-client.js';
import { whyLost } from './partition-advice.js';
import { askReplica, describePartition } from './partition-description.js';
import { describeCluster } from './topics.js';

/** How far the copy to new replicas has come. */
export interface MoveProgress {
  readonly topic: string;
  readonly partition: number;
  /** The leader's log end. */
  readonly logEnd: number;
  /** The replicas that are catching up, with their lag in records. */
  readonly learners: readonly { readonly node: number; readonly behind: number }[];
}

/** Options for watching, throttling and aborting a replica move. */
export interface MoveOptions {
  /** Called a few times a second while learners catch up. */
  readonly onProgress?: (progress: MoveProgress) => void;
  /**
   * Limit on the total copy rate to new replicas, in bytes per second: at least 1 MiB for one partition, 4 MiB for many. It must
   * exceed the producers' rate, or the copy never ends. Default: none.
   */
  readonly throttle?: number;
  /** Stops waiting. The moves that the cluster has accepted go on. */
  readonly signal?: AbortSignal;
}

/** Polling backs off, since moving an empty partition takes milliseconds and a large one minutes. */
/** How long a move waits for a node to connect. A node that has just started needs less; a missing one fails the move. */
const OBSTACLE_MAX_MS = 10_000;

export type Configuration = PartitionStatus['membership']['configuration'];
/** A replica's identity: its node id and data directory id. */
type Member = Configuration['voters'][number];
/** The voters to ask for. It is evaluated at each poll, because others may change the membership too. */
type Wanted = (present: Configuration) => Promise<readonly Member[]>;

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
        // If the node is down, use the data directory id from the current configuration.
        const member = present ?? [...voters, ...learners].find(({ id }) => id === node);
        return member ?? awaitMember(cluster, node, `${topic}-${partition}`);
      }),
    );
  return assign(cluster, topic, partition, wanted, options).then(() => {});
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
const STILL_WANTED = 'The move goes on when it can. To cancel it, move the partition to its present nodes';

/**
 * Polls until the voters match `wanted`.
 * @param part 'state' returns as soon as the move is stored; 'wait' continues from there
 * @returns whether the move is done
 */
export async function assign(
  cluster: ClusterClient,
  topic: string,
  partition: number,
  wanted: Wanted,
  { onProgress, signal, throttle = 0 }: MoveOptions,
  part?: 'state' | 'wait',
): Promise<boolean> {
  let isWaiting = part === 'wait';
  let freeMs = cluster.environment.monotonic();
  for (let polls = 1; ; polls++) {
    signal?.throwIfAborted();
    const status = await leaderStatus(cluster, topic, partition);
    const members = await wanted(status.membership.configuration);
    const { learners } = status.membership.configuration;
    const packed = members.map(({ id, directory }): [number, string] => [id, directory]);
    const request: AssignReplicasHeader = [topic, partition, packed, throttle, isWaiting];
    const { header } = await cluster.requestLeader(topic, partition, FrameType.AssignReplicas, request);
    const [done, obstacle, isStored = false] = header as AssignReplicasReplyHeader;
    if (done || (isStored && part === 'state')) return done;
    isWaiting = isStored;
    if (learners.length > 0) onProgress?.(progressOf(status));
    if (obstacle === '') freeMs = cluster.environment.monotonic();
    else if (cluster.environment.monotonic() - freeMs > OBSTACLE_MAX_MS) {
      throw new VarveError(
        'CHANGE_FAILED',
        `${topic}-${partition}: ${obstacle}. ${isStored ? STILL_WANTED : START_IT}`,
      );
    }
    await sleep(cluster.environment, backoffMs(CALL_BACKOFF, polls));
  }
}

/** Finds the node's current data directory by asking about the controller's log, which every node has. */
async function presentMember(cluster: ClusterClient, id: number): Promise<Member | undefined> {
  const answer = await askReplica(cluster, id, CONTROLLER_LOG.name, 0);
  return answer instanceof VarveError ? undefined : { id, directory: answer.directory };
}

/** Polls for a node's data directory id, since the node may be busy or just started. @throws VarveError CHANGE_FAILED */
async function awaitMember(cluster: ClusterClient, id: number, name: string): Promise<Member> {
  const isKnown = cluster.nodes.has(id) || (await describeCluster(cluster)).nodes.some((node) => node.id === id);
  const deadlineMs = cluster.environment.monotonic() + (isKnown ? OBSTACLE_MAX_MS : 0);
  for (;;) {
    const member = await presentMember(cluster, id);
    if (member !== undefined) return member;
    if (cluster.environment.monotonic() > deadlineMs) {
      throw new VarveError('CHANGE_FAILED', `${name}: node ${id} is unreachable. ${START_IT}`);
    }
    await sleep(cluster.environment, CALL_BACKOFF.maxMs);
  }
}

/** The outcome for one partition of a bulk replica change. */
export interface ReplacedPartition {
  readonly topic: string;
  readonly partition: number;
  /** Why the replacement failed; undefined on success. */
  readonly error?: VarveError;
}

/** Options for moving the replicas of many partitions. */
export interface ManyMovesOptions extends MoveOptions {
  /** Called when each partition has finished or failed. */
  readonly onDone?: (partition: ReplacedPartition) => void;
}

/** Replaces `node` with node `by`, in its current data directory, in every partition that has a replica on `node`. */
export function replaceNode(
  cluster: ClusterClient,
  node: number,
  by: number,
  options: ManyMovesOptions = {},
): Promise<ReplacedPartition[]> {
  return inAllPartitions(cluster, options, async (topic, partition, { voters, learners }) => {
    const isIn = (members: readonly Member[], id: number): boolean => members.some((member) => member.id === id);
    // Learners count too, since one may be left over from an interrupted attempt.
    if (!isIn(voters, node) && !isIn(learners, node)) return undefined;
    const name = `${topic}-${partition}`;
    if (by !== node && isIn(voters, by) && isIn(voters, node)) {
      throw new VarveError('CHANGE_FAILED', `${name}: node ${by} already has a replica: choose another node`);
    }
    return replacing(node, [await awaitMember(cluster, by, name)]);
  });
}

/** Asks for the present voters, with `by` in the place of `node`. */
export function replacing(node: number, by: readonly Member[]): Wanted {
  return async ({ voters }) => voters.flatMap((voter) => (voter.id === node ? by : voter));
}

/**
 * States the moves of all partitions, and then waits for them. One failure does not block the rest.
 * @param plan returns undefined to skip the partition
 */
export async function inAllPartitions(
  cluster: ClusterClient,
  { onDone, throttle, ...others }: ManyMovesOptions,
  plan: (topic: string, partition: number, present: Configuration) => Promise<Wanted | undefined>,
): Promise<ReplacedPartition[]> {
  checkThrottle(throttle, PARALLEL_COPIES);
  const each: MoveOptions = { ...others, throttle: Math.floor((throttle ?? 0) / PARALLEL_COPIES) };
  const { topics } = await cluster.fetchMetadata();
  const all = topics.flatMap(({ name, partitions }) => partitions.map((_, partition) => ({ topic: name, partition })));
  const changed: ReplacedPartition[] = [];
  const stored: (() => Promise<void>)[] = [];
  const report = async (place: ReplacedPartition, isDone: Promise<boolean>): Promise<void> => {
    try {
      if (!(await isDone)) return;
      changed.push(place);
    } catch (error) {
      if (!(error instanceof VarveError) || error.code === 'CLOSED') throw error;
      changed.push({ ...place, error });
    }
    onDone?.(changed.at(-1)!);
  };
  const state = async ({ topic, partition }: ReplacedPartition): Promise<boolean> => {
    each.signal?.throwIfAborted();
    // Fail now rather than wait for a leader that cannot be elected.
    const lost = whyLost(await describePartition(cluster, topic, partition));
    if (lost !== undefined) throw new VarveError('CHANGE_FAILED', `${topic}-${partition}: ${lost}`);
    const { membership } = await leaderStatus(cluster, topic, partition);
    const wanted = await plan(topic, partition, membership.configuration);
    if (wanted === undefined) return false;
    if (await assign(cluster, topic, partition, wanted, each, 'state')) return true;
    stored.push(() => report({ topic, partition }, assign(cluster, topic, partition, wanted, each, 'wait')));
    return false;
  };
  await inParallel(all, PARALLEL_COPIES, (place) => report(place, state(place)));
  await inParallel(stored, PARALLEL_COPIES, (wait) => wait());
  return changed;
}

/** The most attempts to get the leader's status. Each takes up to 250 ms. */
const LEADER_ATTEMPTS = 100;

/** Any replica answers DescribeReplica, so retry until the answer is the leader's. */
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
