/**
 * Continues a cluster from one stopped node, when a majority of its disks is gone for good. The node becomes the only voter of
 * every partition, with whatever its log holds; all other nodes are removed, and their data directories are refused from then on.
 * The cluster id stays, so that clients and certificates keep working.
 */

import { randomBytes } from 'node:crypto';
import { checkOptionNames } from '../errors/arguments.js';
import { CONTROLLER_LOG, INTERNAL_LOGS, POSITIONS_LOG } from '../cluster/node-options.js';
import { skipsLostOffsets } from '../cluster/offsets-after-loss.js';
import { configurationsOf } from '../cluster/replica/raft-options.js';
import { timestampBefore } from '../cluster/replica/unclean-recovery.js';
import { scanControls } from '../cluster/wire/control-batches.js';
import { ControllerState } from '../controller/controller-state.js';
import type { StoredMember, TopicSettings } from '../controller/records.js';
import { PositionState } from '../controller/position-state.js';
import { reduceToOneNode } from '../controller/single-node.js';
import { VarveError } from '../errors/errors.js';
import type { Log } from '../log/log.js';
import { includes, isMember, isSoleVoter, membersOf, NOBODY } from '../raft/membership.js';
import type { Configuration, Member } from '../raft/types.js';
import type { LogName, Store } from '../store/store.js';
import { OfflineNode, openOffline, replay } from './offline-node.js';

/** Options of `continueFromSurvivor`. */
export interface SurvivorOptions {
  /** The surviving node's directory. The node must be stopped. */
  readonly dataDirectory: string;
  /** Must be true to change the directory. Default false, which only reports what may be lost. */
  readonly acceptDataLoss?: boolean;
}

/** What the survivor has of one partition. */
export interface SurvivingPartition {
  readonly topic: string;
  readonly partition: number;
  /**
   * The state of the survivor's replica. 'complete': it was the only voter. 'replica': it may have lagged behind the leader. 'outdated':
   * the partition had been moved away from it. 'missing': it has no records, and the partition restarts empty.
   */
  readonly state: 'complete' | 'replica' | 'outdated' | 'missing';
  /** The log end offset. Unless the state is 'complete', any acknowledged records from this offset on are lost. */
  readonly endOffset: number;
  /** The timestamp of the partition's last batch; -1 if unknown. */
  readonly lastTimestamp: number;
  /** Part of the log is known to be corrupted, and can no longer be repaired. */
  readonly isCorrupted: boolean;
}

/** What continuing from a survivor keeps, and what it may lose. */
export interface SurvivorReport {
  readonly clusterId: string;
  readonly nodeId: number;
  /** Whether the data directory was changed; false after a dry run. */
  readonly isApplied: boolean;
  readonly removedNodes: readonly number[];
  /** The survivor's partitions, with the internal logs first. */
  readonly partitions: readonly SurvivingPartition[];
}

/**
 * Producer ids skip ahead by this much: the survivor may have missed allocations, and an id that is given out twice makes new records
 * look like duplicates.
 */
const PRODUCER_ID_GAP = 1_000_000_000;

/** Documented in backups.ts. */
export async function continueFromSurvivor(options: SurvivorOptions): Promise<SurvivorReport> {
  checkOptionNames(options, ['dataDirectory', 'acceptDataLoss']);
  const store = await openOffline(options.dataDirectory);
  try {
    return await continueFrom(store, options);
  } finally {
    await store.close();
  }
}

interface Partition extends LogName {
  readonly settings: TopicSettings;
  /** The replicas according to the controller; empty for an internal log. */
  readonly replicas: readonly StoredMember[];
}

async function continueFrom(store: Store, { dataDirectory, acceptDataLoss }: SurvivorOptions): Promise<SurvivorReport> {
  const node = new OfflineNode(store, dataDirectory);
  const stored = new Set(store.listLogs().map(({ topicId, partition }) => `${topicId}-${partition}`));
  const isStored = ({ topicId, partition }: LogName): boolean => stored.has(`${topicId}-${partition}`);
  const controllerLog = node.nameOf(CONTROLLER_LOG);
  const state = new ControllerState();
  if (isStored(controllerLog)) await node.withLog(controllerLog, {}, (log) => replay(log, state));
  if (state.nodes.length === 0 && state.topics.size === 0) {
    throw new VarveError('CHANGE_FAILED', `${dataDirectory} has no cluster metadata: choose another survivor`);
  }
  // A trial replay, so that a log which cannot be rewritten fails before anything is changed.
  await node.withLog(node.nameOf(POSITIONS_LOG), {}, (log) => replay(log, new PositionState()));

  const partitions = partitionsOf(node, state);
  const members: Member[] = [...state.nodes];
  const reports: SurvivingPartition[] = [];
  for (const partition of partitions) {
    for (const [id, directory] of partition.replicas) members.push({ id, directory });
    const describe = async (log: Log): Promise<SurvivingPartition> => {
      const { configuration } = configurationsOf(log, NOBODY, log.topic).at(-1)!;
      members.push(...membersOf(configuration));
      return describeLog(log, configuration, partition, node.self);
    };
    reports.push(
      isStored(partition) ? await node.withLog(partition, partition.settings, describe) : missing(partition),
    );
  }
  const added = [...state.members].flatMap(([id, address]) => (address === null ? [] : [id]));
  const removedNodes = [...new Set([...members.map(({ id }) => id), ...added])].filter((id) => id !== node.self.id);
  removedNodes.sort((a, b) => a - b);
  const { clusterId, nodeId } = store;
  const report = { clusterId, nodeId, isApplied: acceptDataLoss === true, removedNodes, partitions: reports };
  if (!report.isApplied) return report;

  await node.begin();
  for (const [i, partition] of partitions.entries()) {
    const isAfterLoss = reports[i]!.state !== 'complete' && skipsLostOffsets(state, partition.topicId);
    await node.withLog(partition, partition.settings, async (log) => {
      await adoptRemote(log);
      await node.claim(log, partition.settings, isAfterLoss);
    });
  }
  await node.rewrite(CONTROLLER_LOG, new ControllerState(), (current) => {
    const snapshot = reduceToOneNode(current.snapshot(), node.self, randomBytes(16).toString('hex'));
    const retired = new Set([...snapshot.retiredDirectories, ...members.map(({ directory }) => directory)]);
    retired.delete(node.self.directory);
    current.restore({
      ...snapshot,
      nextProducerId: snapshot.nextProducerId + PRODUCER_ID_GAP,
      members: [...snapshot.members, ...removedNodes.map((id) => [id, null] as const)].filter(
        ([id, address]) => id !== nodeId || address !== null,
      ),
      retiredDirectories: [...retired],
    });
  });
  await node.finish();
  return report;
}

/**
 * Saves the latest list of uploaded segments (the remote log) found in a tiered log's uncommitted tail. Making this node the only voter
 * commits that tail, so new replicas will apply the same list.
 */
async function adoptRemote(log: Log): Promise<void> {
  try {
    const remote = scanControls(log, Math.max(log.highWatermark, log.start), log.end).at(-1)?.remote;
    if (remote !== undefined) await log.saveRemote(remote);
  } catch (error) {
    // If the uncommitted tail is corrupted, keep the committed list of uploaded segments.
    if (!(error instanceof VarveError && error.code === 'CORRUPT_LOG')) throw error;
  }
}

function partitionsOf(node: OfflineNode, state: ControllerState): Partition[] {
  const internal = INTERNAL_LOGS.map((log) => ({ ...node.nameOf(log), settings: log.log, replicas: [] }));
  const topics = [...state.topics.values()].flatMap(({ name: topic, topicId, settings, partitions }) =>
    partitions.map((initialVoters, partition) => {
      const replicas = state.placementOf(topicId, partition)?.replicas ?? initialVoters;
      return { topic, topicId, partition, settings, replicas };
    }),
  );
  return [...internal, ...topics];
}

function describeLog(log: Log, configuration: Configuration, place: Partition, self: Member): SurvivingPartition {
  if (log.end === 0) return missing(place);
  const { topic, partition, replicas } = place;
  // Check the controller's placement too, since a replica that was moved away may never have received its own removal.
  const isPlaced = replicas.length === 0 || replicas.some(([, directory]) => directory === self.directory);
  // A node that has left the log of committed offsets was last listed in it as a learner, or as an outgoing voter.
  const isListed = topic === POSITIONS_LOG.name ? includes(configuration.voters, self) : isMember(configuration, self);
  const isCurrent = isPlaced && isListed;
  return {
    topic,
    partition,
    state: isSoleVoter(configuration, self) && isCurrent ? 'complete' : isCurrent ? 'replica' : 'outdated',
    endOffset: log.hidden.toDense(log.end),
    lastTimestamp: timestampBefore(log, log.end),
    isCorrupted: log.health !== 'sound',
  };
}

function missing({ topic, partition }: LogName): SurvivingPartition {
  return { topic, partition, state: 'missing', endOffset: 0, lastTimestamp: -1, isCorrupted: false };
}
