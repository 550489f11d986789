/**
 * In which faults a topic loses records that were acknowledged under acks=all, and what removes each risk. Pure.
 *
 * Kafka acknowledges once the in-sync replicas have a record, and these may shrink to `min.insync.replicas`. Varve also needs a
 * majority, and never elects a replica that lacks committed records. `npm run measure -- risks` injects each fault into a real Kafka.
 */
import type { ClusterLayout, PartitionLayout, TopicLayout } from '../remote/cluster-layout.js';
import { type Change, commandFor, type Login } from './fix-commands.js';

const SINCE_THE_LAG = 'the records that the others lack, and on Kafka all records if the leader returns empty';

/** The gravest risk comes first. */
export const RISKS = {
  'one-replica': {
    cause: 'A partition has one replica.',
    fault: "that broker's disk is lost",
    loses: 'all records of the partition',
  },
  'one-in-sync': {
    cause: 'Only one replica is in sync now, and it acknowledges alone.',
    fault: "that broker's disk is lost",
    loses: SINCE_THE_LAG,
  },
  'one-rack': {
    cause: 'All replicas of a partition are in one rack.',
    fault: 'that rack is lost',
    loses: 'all records of the partition',
  },
  'one-rack-in-sync': {
    cause: 'Only the replicas of one rack are in sync now, and they acknowledge alone.',
    fault: 'that rack is lost',
    loses: SINCE_THE_LAG,
  },
  'unclean-election': {
    cause: 'A replica that is out of sync may become the leader.',
    fault: 'a replica lags, and those in sync go down, even with intact disks',
    loses: 'the records that the lagging replica lacks',
  },
  'min-insync': {
    cause: 'With min.insync.replicas=1, a leader may acknowledge alone.',
    fault: "the followers lag or are down, and the leader's disk is lost",
    loses: SINCE_THE_LAG,
  },
  'rack-quorum': {
    cause: 'One rack has enough replicas to acknowledge alone.',
    fault: 'the other replicas lag or are down, and that rack is lost',
    loses: SINCE_THE_LAG,
  },
  'no-fsync': {
    cause: 'Records are acknowledged before they are on disk.',
    fault: 'the replicas that have them lose power together',
    loses: 'the newest records, which are only in the page cache',
  },
} as const;

export type RiskKind = keyof typeof RISKS;
export const RISK_KINDS = Object.keys(RISKS) as RiskKind[];

export interface Risk {
  readonly kind: RiskKind;
  readonly fault: string;
  readonly loses: string;
  readonly partitions: readonly number[];
  /** What to do, and what that costs. */
  readonly fix: string;
  /** For a POSIX shell. Absent if the fix needs a broker to be started or added. */
  readonly command?: string;
}

export interface Durability {
  readonly risks: readonly Risk[];
  /** Why the topic may have further risks. */
  readonly unknown?: string;
}

type Cluster = Omit<ClusterLayout, 'topics'>;
type Remedy = readonly [fix: string, change?: Change];

const SAFE_REPLICAS = 3;
const KAFKA_CONFIGS = ['min.insync.replicas', 'unclean.leader.election.enable', 'flush.messages'] as const;
const COPIES = 'This copies the partitions at full speed, unless you add --throttle. Check again when it has finished.';

export function durabilityOf(topic: TopicLayout, cluster: Cluster, login: Login): Durability {
  const unknown = whyUnknown(topic, cluster);
  const { system } = cluster;
  if (system === 'unknown') return { risks: [], unknown: unknown! };
  const found = topic.partitions.map((partition) => risksOf(partition, topic, cluster));
  const risks = RISK_KINDS.flatMap((kind): Risk[] => {
    const partitions = found.flatMap((has, index) => (has[kind] ? index : []));
    if (partitions.length === 0) return [];
    const [fix, change] = remedyFor(kind, partitions, topic, cluster);
    const { fault, loses } = RISKS[kind];
    return [
      {
        kind,
        fault,
        loses,
        partitions,
        fix,
        ...(change && { command: commandFor(system, topic.name, change, login) }),
      },
    ];
  });
  return { risks, ...(unknown && { unknown }) };
}

function whyUnknown({ refusal, configs }: TopicLayout, { system }: Cluster): string | undefined {
  if (refusal === 'TOPIC_AUTHORIZATION_FAILED') return 'this user lacks DescribeConfigs on the topic';
  if (refusal !== undefined) return `the cluster does not describe the topic (${refusal})`;
  if (system === 'unknown')
    return 'the cluster is not recognized as Apache Kafka or a current Varve, and may replicate by other rules';
  const missing = KAFKA_CONFIGS.filter((name) => configs[name] === undefined);
  return system === 'kafka' && missing.length > 0 ? `the cluster does not report ${missing.join(', ')}` : undefined;
}

/** The fewest replicas that can acknowledge a record. NaN if that is unknown, so that no comparison holds. */
export function quorumOf(replicas: number, { configs }: TopicLayout, { system, hasUncappedMinimum }: Cluster): number {
  if (system === 'unknown') return Number.NaN;
  const minimum = Number(configs['min.insync.replicas']);
  const wanted = hasUncappedMinimum ? minimum : Math.min(replicas, minimum);
  return system === 'varve' ? Math.max(wanted, Math.floor(replicas / 2) + 1) : wanted;
}

/** The most of these brokers that are known to share a rack. */
function mostInOneRack(brokers: readonly number[], cluster: Cluster): number {
  return Math.max(1, ...brokers.map((id) => countInRackOf(id, brokers, cluster)));
}

function countInRackOf(id: number, brokers: readonly number[], { racks }: Cluster): number {
  return racks.get(id) ? brokers.filter((other) => racks.get(other) === racks.get(id)).length : 0;
}

function risksOf(
  { replicas, inSync }: PartitionLayout,
  topic: TopicLayout,
  cluster: Cluster,
): Record<RiskKind, boolean> {
  const { configs } = topic;
  const isKafka = cluster.system === 'kafka';
  const isReplicated = replicas.length > 1;
  const quorum = quorumOf(replicas.length, topic, cluster);
  const isOneRack = (ids: readonly number[]): boolean => ids.length > 1 && mostInOneRack(ids, cluster) === ids.length;
  return {
    'one-replica': replicas.length === 1,
    'one-in-sync': isReplicated && inSync.length === 1 && quorum === 1,
    'one-rack': isOneRack(replicas),
    'one-rack-in-sync': !isOneRack(replicas) && isOneRack(inSync) && inSync.length >= quorum,
    'unclean-election': isKafka && isReplicated && configs['unclean.leader.election.enable'] === 'true',
    'min-insync': isReplicated && quorum === 1,
    'rack-quorum': !isOneRack(replicas) && quorum > 1 && mostInOneRack(replicas, cluster) >= quorum,
    // Kafka applies flush.ms in the background, so not even 0 delays an acknowledgement.
    'no-fsync': isKafka ? Number(configs['flush.messages']) > 1 : (configs['varve.flush'] ?? 'sync') !== 'sync',
  };
}

function remedyFor(kind: RiskKind, indexes: readonly number[], topic: TopicLayout, cluster: Cluster): Remedy {
  if (kind === 'no-fsync')
    return [
      'Fsync before each acknowledgement. This costs throughput and latency, so measure it first.',
      { fsync: true },
    ];
  if (kind === 'unclean-election')
    return ['Turn it off. A partition then stays offline until an in-sync replica returns.', { cleanElection: true }];

  // A higher minimum would stop writes now, and a new assignment would replace one that is in progress.
  const behind = topic.partitions.flatMap(({ replicas, inSync }) =>
    replicas.filter((id) => !inSync.includes(id) || !cluster.racks.has(id)),
  );
  if (behind.length > 0) {
    const ids = [...new Set(behind)].sort((a, b) => a - b);
    return [`Bring ${ids.length > 1 ? 'brokers' : 'broker'} ${ids.join(', ')} back in sync, and check again.`];
  }

  const moves = new Map(indexes.map((index) => [index, spread(topic, index, cluster)]));
  if (kind === 'min-insync') {
    const grown = [...moves].filter(([index, to]) => to.length > topic.partitions[index]!.replicas.length);
    if (grown.length === 0 || fewestReplicas(topic) === 1) return higherMinimum(2, topic);
    return [`Add a third replica, and require two. ${COPIES}`, { moves: new Map(grown), minInSync: 2 }];
  }
  const remains = (replicas: number[]): boolean =>
    risksOf({ leader: replicas[0], replicas, inSync: replicas }, topic, cluster)[kind];
  if (![...moves.values()].some(remains)) {
    // Kafka caps the minimum at the number of replicas, and counts those that are still being copied.
    const mayBlock = cluster.system === 'kafka' && Number(topic.configs['min.insync.replicas']) > fewestReplicas(topic);
    const warning = mayBlock ? ' Until then, its min.insync.replicas may refuse writes.' : '';
    return [
      `${kind === 'one-replica' ? 'Add replicas' : 'Spread the replicas over the racks'}. ${COPIES}${warning}`,
      { moves },
    ];
  }
  if (kind === 'one-replica') return ['Add brokers, and check again.'];
  // Varve's internal topics are state machines, which ignore the minimum.
  if (kind === 'one-rack' || (cluster.system === 'varve' && topic.isInternal))
    return ['Add a broker in another rack, and check again.'];
  const most = topic.partitions.reduce((max, { replicas }) => Math.max(max, mostInOneRack(replicas, cluster)), 0);
  return higherMinimum(most + 1, topic);
}

function fewestReplicas({ partitions }: TopicLayout): number {
  return partitions.reduce((min, { replicas }) => Math.min(min, replicas.length), Number.POSITIVE_INFINITY);
}

function higherMinimum(minInSync: number, topic: TopicLayout): Remedy {
  const spare = fewestReplicas(topic) - minInSync;
  if (spare < 0) return ["Give all of the topic's partitions as many replicas and racks, and check again."];
  const cost =
    spare === 0
      ? 'Writes then stop whenever one replica is down, even for a restart. A further broker in a rack of its own avoids that.'
      : `Writes then stop while ${spare + 1} replicas are down.`;
  return [`Require ${minInSync} replicas in sync. ${cost}`, { minInSync }];
}

/** At least three replicas in as many racks as possible. It keeps the preferred leader, and as many other replicas as it can. */
function spread({ name, partitions }: TopicLayout, index: number, cluster: Cluster): number[] {
  const { replicas } = partitions[index]!;
  const others = [...cluster.racks.keys()].filter((id) => !replicas.includes(id)).sort((a, b) => a - b);
  // Each partition starts at another broker, so that new replicas do not pile up on the first.
  const first = Buffer.from(name).reduce((sum, byte) => sum + byte, index) % (others.length || 1);
  const candidates = [...replicas, ...others.slice(first), ...others.slice(0, first)];
  const chosen: number[] = [];
  while (candidates.length > 0 && chosen.length < Math.max(SAFE_REPLICAS, replicas.length)) {
    const crowding = candidates.map((id) => countInRackOf(id, chosen, cluster));
    chosen.push(...candidates.splice(crowding.indexOf(Math.min(...crowding)), 1));
  }
  return chosen;
}
