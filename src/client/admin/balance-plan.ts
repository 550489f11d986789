/** Asks all nodes which partitions they lead, and plans the replica moves that balance the cluster. */
import { isInternalTopic } from '../../conventions/topic-name.js';
import type { PartitionStatus } from '../../cluster/status.js';
import { DEFAULT_REPLICAS } from '../../controller/records.js';
import { Racks } from '../../controller/racks.js';
import { sleep } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { inParallel } from '../../concurrency/in-parallel.js';
import { type DescribeReplicaReplyHeader, FrameType } from '../../rpc/protocol.js';
import type { ClusterClient } from '../cluster-client.js';
import { wholeStatus } from '../../cluster/whole-status.js';
import { requireRoom } from './disk-room.js';
import { measureTraffic } from './partition-traffic.js';
import { describeCluster, hasMember, type NodeDescription } from './topics.js';
import { Layout, type PlacedPartition, Tally } from '../../controller/balance/layout.js';
import { planCluster } from '../../controller/balance/cluster-plan.js';
import { invalid } from '../../errors/arguments.js';

/** A node's load, excluding the cluster's two internal logs. */
export interface NodeShare {
  readonly replicas: number;
  readonly leaders: number;
  /** The size of the node's replicas. */
  readonly bytes: number;
  /** Bytes a second that are written to the node's replicas, counted twice where it is the preferred leader. 0 in a nearly idle cluster. */
  readonly traffic?: number;
  /** How many other nodes it shares partitions with. */
  readonly partners?: number;
}

/** The planned change of one partition's replicas or leader. */
export interface BalanceMove {
  readonly topic: string;
  readonly partition: number;
  /** The partition's voters before the move, with the preferred leader first. */
  readonly from: readonly number[];
  /** The partition's voters after the move. The first one leads, and is the preferred leader. */
  readonly to: readonly number[];
  /** Bytes to copy to the new replicas. */
  readonly bytes: number;
}

/** What `Admin.balance` would do. */
export interface BalancePlan {
  /** The nodes that are not excluded, sorted by id. */
  readonly nodes: readonly {
    readonly id: number;
    readonly rack: string;
    readonly before: NodeShare;
    readonly after: NodeShare;
  }[];
  readonly moves: readonly BalanceMove[];
  /** How many partitions would go offline if one rack failed. */
  readonly atRisk: { readonly before: number; readonly after: number };
  /** Partitions that stay as they are, and why. */
  readonly skipped: readonly { readonly topic: string; readonly partition: number; readonly reason: string }[];
}

/** Options of `Admin.planBalance`. */
export interface BalancePlanOptions {
  /** Nodes that get no new replicas, such as drained or stopped ones. Partitions with a replica on such a node are left unchanged. */
  readonly exclude?: readonly number[];
}

export interface SurveyedPartition extends PlacedPartition {
  readonly leader: number;
}

/** The most attempts to list all leaders. Nodes answer at different times, so a partition may be missed if its leader changes. */
const SURVEYS = 5;
const SURVEY_PAUSE_MS = 500;
const PARALLEL_QUESTIONS = 32;

/** @returns the plan and its nodes @throws VarveError CHANGE_FAILED if a node is down or lacks room; INVALID_ARGUMENT, TIMEOUT, CLOSED */
export async function planBalance(
  cluster: ClusterClient,
  { exclude = [] }: BalancePlanOptions,
): Promise<{ readonly plan: BalancePlan; readonly nodes: readonly NodeDescription[] }> {
  if (!Array.isArray(exclude)) throw invalid('exclude', exclude, 'an array of node ids');
  const { nodes: all } = await describeCluster(cluster);
  const unknown = exclude.find((id) => all.every((node) => node.id !== id));
  if (unknown !== undefined) {
    const known = all.map(({ id }) => id).join(', ');
    throw new VarveError('INVALID_ARGUMENT', `node ${unknown} is not in the cluster; its nodes are ${known}`);
  }
  const nodes = all.filter(({ id }) => !exclude.includes(id));
  const down = nodes.filter(({ isUp }) => !isUp).map(({ id }) => id);
  if (down.length > 0) {
    const which = down.length === 1 ? `node ${down[0]} is` : `nodes ${down.join(', ')} are`;
    throw new VarveError('CHANGE_FAILED', `${which} down: balance when all are up, or with --exclude ${down.join()}`);
  }
  const skipped: BalancePlan['skipped'][number][] = [];
  const partitions: SurveyedPartition[] = [];
  const surveyed = await survey(cluster, all);
  const growing = await findGrowing(
    cluster,
    surveyed.flatMap(({ status }) => status ?? []),
  );
  const traffic = await measureTraffic(cluster.environment, () => askLeaders(cluster, all));
  for (const { topic, partition, status } of surveyed) {
    const reason = status === undefined ? 'it has no leader' : whyFixed(status, all, exclude, growing.has(status));
    if (reason !== '') skipped.push({ topic, partition, reason });
    if (status === undefined) continue;
    const { voters, learners } = status.membership.configuration;
    const isInternal = isInternalTopic(topic);
    partitions.push({
      ...{ topic, partition, leader: status.leader, bytes: status.sizeBytes ?? 0, isInternal, isFixed: reason !== '' },
      bytesPerSecond: traffic.get(`${status.topicId}-${partition}`) ?? 0,
      replicas: voters.map(({ id }) => id),
      // Learners of internal logs are ignored, since every node follows the controller's log.
      learners: isInternal ? [] : learners.filter((member) => hasMember(nodes, member)).map(({ id }) => id),
    });
  }
  const plan = { ...makePlan(nodes, partitions, new Racks(all)), skipped };
  const needed = new Map(plan.nodes.map(({ id, before, after }) => [id, after.bytes - before.bytes]));
  await requireRoom(cluster, needed, (id) => `balance with --exclude ${id}`);
  return { plan, nodes };
}

/** Collects the status of every partition from its leader. */
async function survey(
  cluster: ClusterClient,
  nodes: readonly NodeDescription[],
): Promise<{ readonly topic: string; readonly partition: number; readonly status: PartitionStatus | undefined }[]> {
  const led = new Map<string, PartitionStatus>();
  for (let attempt = 1; ; attempt++) {
    const { topics } = await cluster.fetchMetadata();
    await askLeaders(cluster, nodes, led);
    const found = topics
      .toSorted((a, b) => (a.name < b.name ? -1 : 1))
      .flatMap(({ name: topic, topicId, partitions }) =>
        partitions.map((_, partition) => ({ topic, partition, status: led.get(`${topicId}-${partition}`) })),
      );
    const isSettled = found.every(
      ({ status }) => status !== undefined && status.membership.configuration.outgoing.length === 0,
    );
    if (isSettled || attempt === SURVEYS) return found;
    await sleep(cluster.environment, SURVEY_PAUSE_MS);
  }
}

/** Adds the status of each partition that one of the nodes leads to `led`, by topic id and index. */
async function askLeaders(
  cluster: ClusterClient,
  nodes: readonly NodeDescription[],
  led = new Map<string, PartitionStatus>(),
): Promise<Map<string, PartitionStatus>> {
  const ask = async ({ id }: NodeDescription): Promise<void> => {
    const { partitions, controller, positions } = await wholeStatus((header) =>
      cluster.requestNode(id, FrameType.Status, header),
    );
    for (const status of [...partitions, controller, positions]) {
      const key = `${status.topicId}-${status.partition}`;
      if (status.role === 'leader' && status.term >= (led.get(key)?.term ?? 0)) led.set(key, status);
    }
  };
  await Promise.all(nodes.filter(({ isUp }) => isUp).map(ask));
  return led;
}

/** Finds the partitions that are gaining voters automatically. Moving one would suspend that and discard the partial copies. */
async function findGrowing(cluster: ClusterClient, led: readonly PartitionStatus[]): Promise<Set<PartitionStatus>> {
  const growing = new Set<PartitionStatus>();
  await inParallel(led, PARALLEL_QUESTIONS, async (status) => {
    const { topic, partition, leader, membership } = status;
    const { voters, learners } = membership.configuration;
    if (voters.length >= DEFAULT_REPLICAS && learners.length === 0) return;
    const { header } = await cluster.requestNode(leader, FrameType.DescribeReplica, [topic, partition]);
    const [_directoryId, _status, [expected, isAutomatic] = [0, false]] = header as DescribeReplicaReplyHeader;
    if (isAutomatic && voters.length < expected) growing.add(status);
  });
  return growing;
}

/** Why a partition cannot be moved; '' if it can. */
function whyFixed(
  { membership }: PartitionStatus,
  nodes: readonly NodeDescription[],
  exclude: readonly number[],
  isGrowing: boolean,
): string {
  const { voters, outgoing } = membership.configuration;
  if (outgoing.length > 0) return 'its replicas are being changed';
  const excluded = voters.find(({ id }) => exclude.includes(id));
  if (excluded !== undefined) return `it has a replica on node ${excluded.id}, which is excluded`;
  const lost = voters.find((voter) => !hasMember(nodes, voter));
  if (lost !== undefined) return `node ${lost.id} has lost its replica: run "varve node replace ${lost.id}"`;
  return isGrowing ? 'it is still gaining replicas: balance again when it has them' : '';
}

/** Computes a balance plan without side effects. @param racks the rack of each node, including the excluded ones */
export function makePlan(
  nodes: readonly Pick<NodeDescription, 'id' | 'rack'>[],
  partitions: readonly SurveyedPartition[],
  racks = new Racks(nodes),
): Omit<BalancePlan, 'skipped'> {
  const before = sharesOf(new Layout(nodes, partitions), partitions);
  const layout = planCluster(nodes, partitions);
  const planned = partitions.map((present, i): SurveyedPartition => {
    const { replicas } = layout.slots[i]!;
    return present.isFixed ? present : { ...present, replicas, leader: replicas[0]! };
  });
  const moves = partitions.flatMap(({ replicas: from, leader, learners, isFixed, isInternal, ...present }, i) => {
    const { topic, partition, replicas: to } = planned[i]!;
    const isLedWell = isInternal || leader === to[0];
    if (isFixed || (from.join() === to.join() && isLedWell && learners.length === 0)) return [];
    return [{ topic, partition, from, to, bytes: present.bytes * to.filter((id) => !from.includes(id)).length }];
  });
  const after = sharesOf(layout, planned);
  const atRisk = (all: readonly PlacedPartition[]): number =>
    all.filter(({ replicas }) => racks.critical(replicas) !== '').length;
  return {
    nodes: nodes.map(({ id, rack }, i) => ({ id, rack, before: before[i]!, after: after[i]! })),
    moves,
    atRisk: { before: atRisk(partitions), after: atRisk(planned) },
  };
}

function sharesOf(layout: Layout, partitions: readonly SurveyedPartition[]): NodeShare[] {
  const leaders = new Tally<number>();
  for (const { leader, isInternal } of partitions) if (!isInternal) leaders.add(leader, 1);
  return layout.nodes.map(({ id, replicas, bytes, traffic }) => ({
    replicas,
    leaders: leaders.of(id),
    bytes,
    traffic,
    partners: layout.partners.of(id).size,
  }));
}
