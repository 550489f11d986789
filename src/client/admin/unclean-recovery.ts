/**
 * Unclean recovery, the last resort when a majority of a partition's replicas may have lost acknowledged records. Every voter is
 * told that the longest log may lead; the new leader then reports what was lost. If no majority of the voters is left at all, the
 * longest log takes over instead (cluster/moves/survivor-recovery.ts).
 */
import { sleep } from '../../system/environment.js';
import type { UncleanRecovery } from '../../cluster/status.js';
import { VarveError } from '../../errors/errors.js';
import { type AllowUncleanRecoveryHeader, FrameType } from '../../rpc/protocol.js';
import type { TopicPartition } from '../options.js';
import { longestLog, lostOf, majorityOf, needsTakeover, nodes, sourceOf, whyLost } from './partition-advice.js';
import { askRemedy } from './remedies.js';
import { CONTROLLER_TOPIC } from '../../conventions/topic-name.js';
import {
  describePartition,
  type NodesOfCluster,
  type PartitionDescription,
  type ReplicaDescription,
  type ReplicaState,
} from './partition-description.js';

const PAUSE_MS = 200;
const ANSWER_MS = 1000;
/** The time that nodes get to follow a recovered controller, and to open its partitions. Slower ones need a second run. */
const OPENING_MS = 2000;
/** Many partitions are recovered at once, since each recovery waits for an election. */
const PARALLEL_RECOVERIES = 256;

/** What unclean recovery did, or would do, with one offline partition. */
export type RecoveryResult = TopicPartition &
  (
    | {
        /** What happened to the partition. 'planned' is the result of a dry run, which changes nothing. */
        readonly outcome: 'recovered' | 'planned';
        readonly leader: number;
        /** Acknowledged records from this offset on are lost, if there were any. */
        readonly lostFrom: number;
        /** Set if the new leader provably has every committed record. */
        readonly isLossless?: true;
        /** Set if the partition serves only once its new replicas have finished copying. */
        readonly isCopying?: true;
      }
    | { readonly outcome: 'failed'; readonly reason: string }
  );

/** What an operator accepts. */
interface Consent {
  readonly allow: 'longest-log' | 'no-loss' | 'one-copy';
  /** Nodes not to wait for; records that only they have are lost. */
  readonly without: readonly number[];
  readonly timeoutMs: number;
}

type Topics = readonly { readonly name: string; readonly partitions: readonly unknown[] }[];

/** Recovers the controller first: without it, nodes may not know all topics, and restarted replicas may not vote. */
export async function recoverCluster(
  cluster: NodesOfCluster,
  listTopics: () => Promise<Topics>,
  consent: Consent & { readonly dryRun: boolean },
): Promise<RecoveryResult[]> {
  const isController = ({ name }: Topics[number]): boolean => name === CONTROLLER_TOPIC;
  const first = await recoverPartitions(cluster, (await listTopics()).filter(isController), consent);
  if (first[0]?.outcome === 'recovered') await sleep(cluster.environment, OPENING_MS);
  const others = (await listTopics()).filter((topic) => !isController(topic));
  return [...first, ...(await recoverPartitions(cluster, others, consent))];
}

/**
 * Recovers those of the topics' partitions that are offline. A failure of one does not stop the others.
 * @returns one result for each offline partition, in the order given
 */
export async function recoverPartitions(
  cluster: NodesOfCluster,
  topics: Topics,
  { dryRun, ...consent }: Consent & { readonly dryRun: boolean },
): Promise<RecoveryResult[]> {
  const partitions = topics.flatMap(({ name, partitions: all }) =>
    all.map((_, partition) => ({ topic: name, partition })),
  );
  const recover = async ({ topic, partition }: TopicPartition): Promise<RecoveryResult | undefined> => {
    const description = await describePartition(cluster, topic, partition);
    const isTakeover = isFromSurvivor(description, consent.without);
    const isOffline = description.leader === 0 && (isTakeover || !canElect(description));
    if (!isOffline && !(consent.allow === 'one-copy' && description.recovering)) return undefined;
    const reason = whyNot(description, consent);
    if (reason !== undefined) return { topic, partition, outcome: 'failed', reason };
    if (dryRun) {
      const source = isTakeover ? sourceOf(description) : undefined;
      const { node, logEnd, lostFrom = logEnd } = source?.replica ?? longestLog(description.replicas);
      return {
        topic,
        partition,
        outcome: 'planned',
        leader: node,
        lostFrom,
        ...(source?.isLossless && { isLossless: true }),
      };
    }
    const { leader, lostFrom, isLossless, isCopying } = await recoverUnclean(cluster, topic, partition, consent);
    return {
      topic,
      partition,
      outcome: 'recovered',
      leader,
      lostFrom,
      ...(isLossless && { isLossless }),
      ...(isCopying && { isCopying }),
    };
  };
  const orFailure = (each: TopicPartition): Promise<RecoveryResult | undefined> =>
    recover(each).catch((error: unknown) => {
      if (!(error instanceof VarveError)) throw error;
      return { ...each, outcome: 'failed', reason: error.message };
    });
  const results: (RecoveryResult | undefined)[] = [];
  for (let from = 0; from < partitions.length; from += PARALLEL_RECOVERIES) {
    results.push(...(await Promise.all(partitions.slice(from, from + PARALLEL_RECOVERIES).map(orFailure))));
  }
  return results.filter((result) => result !== undefined);
}

/** Whether a majority of voters has lost no data and includes one that can lead, so an ordinary election will succeed. */
function canElect({ replicas }: PartitionDescription): boolean {
  const voters = replicas.filter(({ role }) => role === 'voter');
  const voting = voters.filter(({ state }) => state === 'following' || state === 'damaged');
  return voting.length >= majorityOf(voters) && voting.some(({ state }) => state === 'following');
}

/** @throws VarveError CHANGE_FAILED if recovery is not needed, or not possible yet; TIMEOUT */
export async function recoverUnclean(
  cluster: NodesOfCluster,
  topic: string,
  partition: number,
  consent: Consent,
): Promise<UncleanRecovery & { readonly leader: number }> {
  const { without, timeoutMs } = consent;
  const deadline = cluster.environment.monotonic() + timeoutMs;
  let description = await describePartition(cluster, topic, partition);
  const refusal = whyNot(description, consent);
  if (refusal !== undefined) throw new VarveError('CHANGE_FAILED', `${topic}-${partition}: ${refusal}`);
  const takeover = isFromSurvivor(description, without) && (await takeOver(cluster, description, consent));
  while (description.leader === 0) {
    if (cluster.environment.monotonic() > deadline) {
      const { recovering } = description;
      if (takeover && recovering?.obstacle === '') return { ...takeover, leader: recovering.survivor, isCopying: true };
      throw new VarveError(
        'TIMEOUT',
        `${topic}-${partition}: no leader within ${timeoutMs} ms: ${description.advice.join('; ')}`,
      );
    }
    // Resend the permission to recover, since a restarted node forgets it. Not while a voter is down: its log may be
    // the longest.
    if (!takeover && awayOf(description, without).length === 0) {
      const { lastEpoch, logEnd } = longestLog(description.replicas);
      const word: AllowUncleanRecoveryHeader = [topic, partition, lastEpoch, logEnd];
      await Promise.all(description.replicas.map(({ node }) => allow(cluster, node, word)));
    }
    await sleep(cluster.environment, PAUSE_MS);
    description = await describePartition(cluster, topic, partition);
  }
  const { uncleanRecovery, leader } = description;
  if (takeover) return { ...takeover, leader };
  if (uncleanRecovery !== null) return { ...uncleanRecovery, leader };
  throw new VarveError(
    'CHANGE_FAILED',
    `${topic}-${partition}: node ${leader} was elected without unclean recovery; nothing was lost`,
  );
}

/** Whether the partition continues from one replica, because no election can succeed. */
function isFromSurvivor({ replicas, recovering }: PartitionDescription, without: readonly number[]): boolean {
  return recovering !== undefined || needsTakeover(replicas, without);
}

async function takeOver(
  cluster: NodesOfCluster,
  description: PartitionDescription,
  { allow, without }: Consent,
): Promise<UncleanRecovery> {
  const { topic, partition, replicas, recovering } = description;
  if (allow === 'one-copy')
    return (await askRemedy(cluster, recovering!.survivor, ['one-copy', topic, partition])) as UncleanRecovery;
  const { replica, isLossless } = sourceOf(description)!;
  const lost = [...new Set([...lostOf(replicas, without).map(({ node }) => node), ...without])];
  return (await askRemedy(cluster, replica.node, [
    'take-over',
    topic,
    partition,
    lost,
    !isLossless,
  ])) as UncleanRecovery;
}

function whyNot(description: PartitionDescription, { allow, without }: Consent): string | undefined {
  const { leader, replicas, recovering } = description;
  if (allow === 'one-copy')
    return recovering ? undefined : 'no recovery waits for a copy: begin one with --allow no-loss or longest-log';
  if (leader !== 0) return `node ${leader} is the leader: there is nothing to recover`;
  const isTakeover = isFromSurvivor(description, without);
  const source = sourceOf(description);
  if (isTakeover && source?.isLossless) return undefined;
  if (isTakeover && (source === undefined || description.topic === CONTROLLER_TOPIC))
    return whyLost(description) ?? 'too few replicas are left: start the others, or see "varve cluster recover --help"';
  const voters = votersOf(replicas);
  const away = awayOf({ replicas }, without);
  if (away.length > 0) {
    const ids = away.map(({ node }) => node).join(',');
    if (source?.isLossless)
      return `start ${nodes(away)}. If it is stopped for good, "--without ${ids} --allow no-loss" continues with every committed record`;
    return `${nodes(away)} may have records that the other replicas lost: start ${nodes(away)}, or accept losing them (--without ${ids})`;
  }
  if (!isTakeover && !voters.some(({ state }) => state === 'forgetful' || state === 'damaged')) {
    return 'no replica has lost data: the partition needs a majority of its replicas, not unclean recovery';
  }
  return allow === 'no-loss' ? 'no replica provably has every committed record: see the dry run' : undefined;
}

function votersOf(replicas: readonly ReplicaDescription[]): ReplicaDescription[] {
  return replicas.filter(({ role }) => role !== 'learner');
}

const AWAY: ReadonlySet<ReplicaState> = new Set(['unreachable', 'unconfigured', 'stopped']);

/** The unavailable voters that recovery must wait for: those that are not in `without`. */
function awayOf(
  { replicas }: Pick<PartitionDescription, 'replicas'>,
  without: readonly number[],
): ReplicaDescription[] {
  return votersOf(replicas).filter(({ state, node }) => AWAY.has(state) && !without.includes(node));
}

async function allow(cluster: NodesOfCluster, node: number, word: AllowUncleanRecoveryHeader): Promise<void> {
  try {
    await cluster.changeOnce(cluster.link(node), FrameType.AllowUncleanRecovery, word, ANSWER_MS);
  } catch (error) {
    // The node is down or restarting, and will be asked again.
    if (!(error instanceof VarveError)) throw error;
  }
}
