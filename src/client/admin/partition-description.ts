/**
 * Describes a partition by asking every node about its replica and matching the answers against the latest configuration. Works
 * without a leader, which is when it is needed most.
 */
import type { PartitionStatus, UncleanRecovery } from '../../cluster/status.js';
import type { FlushMode } from '../../disk/disk.js';
import { VarveError } from '../../errors/errors.js';
import { type DescribeReplicaReplyHeader, FrameType } from '../../rpc/protocol.js';
import type { ClusterClient } from '../cluster-client.js';
import { adviceFor, growthAdvice, rackRisk } from './partition-advice.js';

export type NodesOfCluster = Pick<
  ClusterClient,
  'changeOnce' | 'environment' | 'nodes' | 'refresh' | 'requirePartition' | 'lookFor' | 'link'
>;

/**
 * The state of a replica, besides 'leading' and 'following':
 * - 'damaged': its log is corrupted, and it does not lead until repaired.
 * - 'forgetful': it may have lost unflushed data, and abstains until it has caught up with a leader.
 * - 'stopped': it has left replication; see `problem`.
 * - 'replaced': the node has a new data directory, so the replica is gone.
 * - 'unconfigured': the node does not know the partition yet.
 * - 'unreachable': the node does not answer; see `problem`.
 */
export type ReplicaState =
  | 'leading'
  | 'following'
  | 'damaged'
  | 'forgetful'
  | 'stopped'
  | 'replaced'
  | 'unconfigured'
  | 'unreachable';

/** One replica of a partition, and its state. */
export interface ReplicaDescription {
  readonly node: number;
  /** The data directory's id, in hex. With `node`, it identifies the replica. */
  readonly directory: string;
  /** A learner replicates but does not vote. 'leaving': a voter until the change in progress is committed. */
  readonly role: 'voter' | 'learner' | 'leaving';
  /** Set for a voter that the change in progress adds. */
  readonly isJoining?: true;
  readonly state: ReplicaState;
  /** The topic's flush mode on this node, if known. It should be the same everywhere. */
  readonly flush: FlushMode | undefined;
  /** The offset after the replica's last record; −1 if unknown. */
  readonly logEnd: number;
  /** The first offset that a recovery from this replica would lose, as clients count; absent if that is `logEnd`. @internal */
  readonly lostFrom?: number;
  /** The leader epoch of the replica's last record; −1 if unknown, or there is none. */
  readonly lastEpoch: number;
  /** How many records this replica is behind the leader; −1 if unknown. */
  readonly behind: number;
  /** Why the replica is stopped or unreachable, or what its node lacks, such as disk space. Empty if there is no problem. */
  readonly problem: string;
  /** Set if the log is from before a recovery from a survivor, so that no ordinary election can choose it. */
  readonly isSuperseded?: true;
}

/** A partition's state, combined from the answers of all nodes. */
export interface PartitionDescription {
  readonly topic: string;
  readonly partition: number;
  /** The leader's node id; 0 if there is no leader at present. */
  readonly leader: number;
  /** Leader epoch, 0 without a leader. */
  readonly epoch: number;
  readonly logStart: number;
  /** The highest high watermark that any node reported. */
  readonly highWatermark: number;
  /** The leader's log end; −1 without a leader. */
  readonly logEnd: number;
  /** The partition's replicas, sorted by node id. */
  readonly replicas: readonly ReplicaDescription[];
  /** Without a leader: the other nodes that still have records of the partition, which a recovery can use. Their role is 'learner'. */
  readonly otherCopies?: readonly ReplicaDescription[];
  /** Set while the partition is being recovered from one replica. */
  readonly recovering?: NonNullable<PartitionStatus['recovering']>;
  /** The unclean recovery that elected the current leader; null if there was none. */
  readonly uncleanRecovery: UncleanRecovery | null;
  /** The rack that holds a majority of the voters, if any. Also reported in `advice` if there are enough racks. */
  readonly criticalRack?: string;
  /** One sentence per problem, with what to do. Empty if the partition is healthy. */
  readonly advice: readonly string[];
}

const ANSWER_TIMEOUT_MS = 2000;

/** A node's status of its replica, or why it did not answer. Null if the node has no replica. */
type Answer =
  | {
      readonly directory: string;
      readonly status: PartitionStatus | null;
      readonly expected?: DescribeReplicaReplyHeader[2];
      readonly shortage?: string | undefined;
      readonly risk?: DescribeReplicaReplyHeader[4];
    }
  | VarveError;

/** @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION, CONNECTION_LOST when no node answers */
export async function describePartition(
  cluster: NodesOfCluster,
  topic: string,
  partition: number,
): Promise<PartitionDescription> {
  // The refresh only discovers the nodes. Every node is then asked, since some may not know the partition yet.
  await cluster.refresh(topic);
  const ask = async (node: number): Promise<[number, Answer]> => [
    node,
    await askReplica(cluster, node, topic, partition),
  ];
  const answers = new Map(await Promise.all(Array.from(cluster.nodes.keys(), ask)));
  return combine(topic, partition, answers);
}

/** Asks one node about its replica, without retrying. */
export async function askReplica(
  cluster: NodesOfCluster,
  node: number,
  topic: string,
  partition: number,
): Promise<Answer> {
  try {
    await cluster.lookFor(node);
    const link = cluster.link(node);
    const { header } = await link.request(FrameType.DescribeReplica, [topic, partition], ANSWER_TIMEOUT_MS);
    const [directory, status, expected, shortage, risk] = header as DescribeReplicaReplyHeader;
    return { directory, status: status as PartitionStatus | null, expected, shortage, risk };
  } catch (error) {
    if (error instanceof VarveError) return error;
    throw error;
  }
}

function combine(topic: string, partition: number, answers: ReadonlyMap<number, Answer>): PartitionDescription {
  const statuses = [...answers.values()].flatMap((answer) =>
    answer instanceof VarveError ? [] : (answer.status ?? []),
  );
  if (statuses.length === 0) throw whyUnknown(topic, partition, answers);
  const leader = latest(
    statuses.filter(({ role }) => role === 'leader'),
    ({ term }) => term,
  );
  const { configuration } = (leader ?? latest(statuses, knownSince)!).membership;
  const roles = [
    ...configuration.voters.map((member) => ({ ...member, role: 'voter' as const })),
    ...configuration.learners.map((member) => ({ ...member, role: 'learner' as const })),
    ...configuration.outgoing
      .filter(({ id, directory }) => !configuration.voters.some((it) => it.id === id && it.directory === directory))
      .map((member) => ({ ...member, role: 'leaving' as const })),
  ];
  const replicas = roles
    .sort((a, b) => a.id - b.id)
    .map(({ id, directory, role }): ReplicaDescription => {
      const { outgoing } = configuration;
      const isJoining =
        role === 'voter' &&
        outgoing.length > 0 &&
        !outgoing.some((old) => old.id === id && old.directory === directory);
      return {
        node: id,
        directory,
        role,
        ...(isJoining && { isJoining }),
        ...stateOf(directory, answers.get(id), leader),
      };
    });
  const otherCopies = leader === undefined ? otherCopiesOf(answers, replicas) : [];
  const recovering = leader === undefined ? recoveringOf(answers) : leader.recovering;
  const description = {
    topic,
    partition,
    leader: leader?.leader ?? 0,
    epoch: leader?.term ?? 0,
    logStart: Math.max(...statuses.map(({ remoteStart, logStart }) => remoteStart ?? logStart)),
    highWatermark: Math.max(...statuses.map(({ highWatermark }) => highWatermark)),
    logEnd: leader?.logEnd ?? -1,
    replicas,
    ...(otherCopies.length > 0 && { otherCopies }),
    ...(recovering && { recovering }),
    uncleanRecovery: leader?.uncleanRecovery?.epoch === leader?.term ? (leader?.uncleanRecovery ?? null) : null,
  };
  const ofLeader = answers.get(description.leader);
  const { expected, risk: [criticalRack, isAvoidable] = ['', false] } =
    ofLeader instanceof VarveError ? {} : (ofLeader ?? {});
  const advice = [...growthAdvice(description, expected), ...adviceFor(description)];
  if (criticalRack === '') return { ...description, advice };
  if (isAvoidable) advice.push(`${rackRisk(criticalRack)}: run "varve cluster balance"`);
  return { ...description, criticalRack, advice };
}

function otherCopiesOf(
  answers: ReadonlyMap<number, Answer>,
  replicas: readonly ReplicaDescription[],
): ReplicaDescription[] {
  return [...answers].flatMap(([node, answer]) => {
    if (answer instanceof VarveError || !answer.status?.logEnd) return [];
    const { directory } = answer;
    if (replicas.some((replica) => replica.directory === directory)) return [];
    return { node, directory, role: 'learner' as const, ...stateOf(directory, answer, undefined) };
  });
}

/** The survivor's own account of its recovery, or else another node's. */
function recoveringOf(answers: ReadonlyMap<number, Answer>): PartitionStatus['recovering'] {
  const accounts = [...answers].flatMap(([node, answer]) => {
    const recovering = answer instanceof VarveError ? undefined : answer.status?.recovering;
    return recovering === undefined ? [] : { recovering, isOwn: recovering.survivor === node };
  });
  return (accounts.find(({ isOwn }) => isOwn) ?? accounts[0])?.recovering;
}

function whyUnknown(topic: string, partition: number, answers: ReadonlyMap<number, Answer>): VarveError {
  const errors = [...answers.values()].filter((answer) => answer instanceof VarveError);
  const why = errors.find(isUnconfigured) ?? errors[0];
  if (why !== undefined) return why;
  const message = `${topic}-${partition}: no reachable node has a replica: the partition was just created, or its nodes are down`;
  return new VarveError('NOT_LEADER', message);
}

/** An empty configuration and the initial voters both have offset −1, so rank the empty one lower. A superseded log's offsets do not compare. */
function knownSince({ membership: { configuration, offset }, isSuperseded }: PartitionStatus): number {
  if (isSuperseded) return Number.MIN_SAFE_INTEGER + offset;
  return configuration.voters.length === 0 ? Number.NEGATIVE_INFINITY : offset;
}

type StateFields = Omit<ReplicaDescription, 'node' | 'directory' | 'role'>;

function stateOf(directory: string, answer: Answer | undefined, leader: PartitionStatus | undefined): StateFields {
  const unknown = { flush: undefined, logEnd: -1, lastEpoch: -1, behind: -1 };
  if (answer === undefined) return { ...unknown, state: 'unreachable', problem: 'no node lists it as a peer' };
  if (answer instanceof VarveError) {
    return { ...unknown, state: isUnconfigured(answer) ? 'unconfigured' : 'unreachable', problem: answer.message };
  }
  if (answer.directory !== directory) {
    return { ...unknown, state: 'replaced', problem: `the node now has data directory ${answer.directory}` };
  }
  if (answer.status === null) return { ...unknown, state: 'unconfigured', problem: 'the replica is not open' };
  const { flush, logEnd, lastEpoch, stopped, keptEnd, hiddenBatches = 0 } = answer.status;
  const lostFrom = keptEnd ?? logEnd - hiddenBatches;
  return {
    flush,
    logEnd,
    ...(leader === undefined && lostFrom !== logEnd && { lostFrom }),
    lastEpoch,
    behind: leader === undefined ? -1 : Math.max(0, leader.logEnd - logEnd),
    state: stateIn(answer.status, leader),
    problem: stopped || (answer.shortage ?? ''),
    ...(answer.status.isSuperseded && { isSuperseded: true }),
  };
}

function isUnconfigured({ code }: VarveError): boolean {
  return code === 'UNKNOWN_TOPIC' || code === 'UNKNOWN_PARTITION';
}

function stateIn(status: PartitionStatus, leader: PartitionStatus | undefined): ReplicaState {
  if (status.stopped !== '') return 'stopped';
  if (status.forgetful) return 'forgetful';
  if (status.health === 'damaged') return 'damaged';
  return status === leader ? 'leading' : 'following';
}

function latest<T>(values: readonly T[], by: (value: T) => number): T | undefined {
  return values.reduce<T | undefined>((best, value) => {
    return best === undefined || by(value) > by(best) ? value : best;
  }, undefined);
}
