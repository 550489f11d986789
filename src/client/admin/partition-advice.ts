/** Diagnoses a partition and advises the operator. Pure. */
import { CONTROLLER_LOG } from '../../cluster/node-options.js';
import { describeLoss } from '../../cluster/replica/unclean-recovery.js';
import type { PartitionDescription, ReplicaDescription } from './partition-description.js';

/** Returns one sentence per problem. */
export function adviceFor(partition: Omit<PartitionDescription, 'advice'>): string[] {
  const { replicas, leader } = partition;
  if (partition.recovering !== undefined) return [recoveryAdvice(partition, partition.recovering)];
  const advice = leader === 0 ? [whyOffline(partition)] : [];
  const isLost = whyLost(partition) !== undefined;
  for (const { node, state, role, problem } of replicas) {
    if (state === 'unreachable' && leader !== 0) advice.push(`node ${node} is unreachable (${problem}): start it`);
    if (state === 'unconfigured') {
      advice.push(
        `node ${node} does not know this partition yet (${problem}): if this persists, see "varve partition describe ${CONTROLLER_LOG.name}-0"`,
      );
    }
    if ((state === 'leading' || state === 'following') && problem !== '') {
      advice.push(`node ${node} refuses writes: ${problem}. It resumes by itself once the shortage ends`);
    }
    if (state === 'stopped') advice.push(`the replica on node ${node} is stopped: ${problem}`);
    if (state === 'replaced' && !isLost) {
      advice.push(
        `node ${node} restarted with a different data directory, which is not a member: run "varve node replace ${node}" to add it, unless self-healing is on`,
      );
    }
    if (state === 'damaged') advice.push(`node ${node} has a corrupted log and is repairing it from other replicas`);
    // A learner of the controller's log is normal, since every node follows that log.
    const isFollower = role === 'learner' && partition.topic === CONTROLLER_LOG.name;
    if (role !== 'voter' && state !== 'replaced' && !isFollower) {
      advice.push(
        `a reassignment is in progress (node ${node} is ${role}): if its command was interrupted, run it again`,
      );
    }
  }
  const modes = new Set(replicas.flatMap(({ flush }) => flush ?? []));
  if (modes.size > 1) {
    const who = [...modes].map((mode) => `${mode} on ${nodes(replicas.filter(({ flush }) => flush === mode))}`);
    advice.push(
      `the nodes have different flush modes (${who.join(', ')}), so durability depends on which one leads: restart them with the same mode`,
    );
  }
  return advice;
}

function recoveryAdvice(
  { leader }: Pick<PartitionDescription, 'leader'>,
  { survivor, obstacle }: NonNullable<PartitionDescription['recovering']>,
): string {
  const effect = leader === 0 ? 'OFFLINE' : 'writes under acks=all wait';
  if (obstacle !== '')
    return `${effect}: the recovery from node ${survivor} waits, because ${obstacle}. See "varve doctor"`;
  return `${effect}: a recovery is copying the log of node ${survivor}, and ends by itself once enough nodes have it`;
}

/** @param expected the replica count that the leader expects: see Expectation in cluster/control/replica-growth.ts */
export function growthAdvice(
  { topic, replicas }: Pick<PartitionDescription, 'topic' | 'replicas'>,
  [wanted, isAutomatic]: readonly [replicas: number, isAutomatic: boolean] = [0, false],
): string[] {
  const voters = replicas.filter(({ role }) => role === 'voter');
  if (voters.length >= wanted) return [];
  const has = `only ${nodes(voters)} ${voters.length === 1 ? 'has' : 'have'} a voting replica`;
  if (isAutomatic)
    return [
      `${has}: the cluster grows it to ${wanted} by itself once ${wanted} nodes are connected and have room for it`,
    ];
  return [
    `${has}, because the cluster had one node when it was created: run "varve topic alter ${topic}:targetReplicas=3", or set 1 to keep it so`,
  ];
}

export function rackRisk(rack: string): string {
  return `at risk, with a majority in rack "${rack}"`;
}

/** The voters whose logs are at hand. */
export function survivorsOf(replicas: readonly ReplicaDescription[]): ReplicaDescription[] {
  return replicas.filter((replica) => replica.role !== 'learner' && isAtHand(replica));
}

function isAtHand({ state }: ReplicaDescription): boolean {
  return state === 'following' || state === 'forgetful' || state === 'damaged';
}

type Copies = Pick<PartitionDescription, 'replicas' | 'otherCopies' | 'recovering'>;

/**
 * The log that a recovery continues from: one that provably has every committed record, or else the longest at hand. That may be a
 * learner's, or that of a node that has left. The survivor checks the proof again: see cluster/replica/takeover.ts.
 */
export function sourceOf({
  replicas,
  otherCopies = [],
  recovering,
}: Copies): { readonly replica: ReplicaDescription; readonly isLossless: boolean } | undefined {
  const learners = [...replicas, ...otherCopies].filter(({ role, logEnd }) => role === 'learner' && logEnd > 0);
  const isRecovering = ({ node }: ReplicaDescription): number => Number(node === recovering?.survivor);
  const logs = [...survivorsOf(replicas), ...learners.filter(isAtHand)].sort(
    (a, b) => isRecovering(b) - isRecovering(a),
  );
  const complete = recovering?.mayLose ? undefined : logs.find((log) => holdsEverything(log, replicas));
  const replica = complete ?? logs.find((log) => !logs.some((other) => isLonger(other, log)));
  return replica && { replica, isLossless: complete !== undefined };
}

/** The voters that have lost their data directories, or are down and given up by the operator. */
export function lostOf(replicas: readonly ReplicaDescription[], without: readonly number[]): ReplicaDescription[] {
  return replicas.filter(
    ({ role, state, node }) =>
      role !== 'learner' && (state === 'replaced' || (state === 'unreachable' && without.includes(node))),
  );
}

/** Whether no election can succeed any more, so that the partition must continue from a survivor. */
export function needsTakeover(replicas: readonly ReplicaDescription[], without: readonly number[] = []): boolean {
  const [lost, survivors] = [lostOf(replicas, without), survivorsOf(replicas)];
  if (survivors.length > 0 && survivors.every(({ isSuperseded }) => isSuperseded)) return true;
  return votingSetsOf(replicas).some(
    (voters) => voters.length > 0 && voters.filter((voter) => !lost.includes(voter)).length < majorityOf(voters),
  );
}

function holdsEverything(survivor: ReplicaDescription, replicas: readonly ReplicaDescription[]): boolean {
  if (survivor.state !== 'following' || survivor.lastEpoch < 0 || survivor.isSuperseded) return false;
  return votingSetsOf(replicas).every((voters) => voters.length <= 2 && voters.includes(survivor));
}

/** The voters, and during a change of membership the former voters too. */
function votingSetsOf(replicas: readonly ReplicaDescription[]): ReplicaDescription[][] {
  const former = replicas.filter(({ role, isJoining }) => role !== 'learner' && !isJoining);
  return [replicas.filter(({ role }) => role === 'voter'), former];
}

/** Explains why no election can succeed, and what to do; otherwise undefined. */
export function whyLost(
  description: Pick<PartitionDescription, 'topic' | 'partition' | 'leader'> & Copies,
): string | undefined {
  const { topic, partition, leader, replicas } = description;
  if (leader === 0 && description.recovering) return recoveryAdvice(description, description.recovering);
  if (leader !== 0 || !needsTakeover(replicas)) return undefined;
  const lost = lostOf(replicas, []);
  const cause = `${nodes(lost)} restarted with a different data directory, and the other replicas are not a majority`;
  const restore = `${cause}: only the old directories can restore all of the partition. Stop the nodes and put them back`;
  const source = sourceOf(description);
  if (source === undefined) return `${restore}, or start its other nodes`;
  const { node, logEnd, isSuperseded } = source.replica;
  const recover = (allow: string): string =>
    `"varve partition recover ${topic}-${partition} --allow ${allow}" continues with the log of node ${node}`;
  if (source.isLossless)
    return `${cause}. ${recover('no-loss')}, which has every committed record. Self-healing does that by itself`;
  if (topic === CONTROLLER_LOG.name) return `${restore}; if they are gone, see "varve cluster recover --help"`;
  const lastResort = `${recover('longest-log')}: ${describeLoss({ lostFrom: source.replica.lostFrom ?? logEnd })}`;
  if (!isSuperseded) return `${restore}; if they are gone, ${lastResort}`;
  return `the running replicas are from before a recovery: start the other nodes. If that recovery was interrupted, ${lastResort}`;
}

export function majorityOf(voters: readonly unknown[]): number {
  return Math.floor(voters.length / 2) + 1;
}

function whyOffline(description: Omit<PartitionDescription, 'advice'>): string {
  const { topic, partition, replicas } = description;
  const voters = replicas.filter(({ role }) => role === 'voter');
  if (voters.length === 0) return 'OFFLINE: all nodes must be up for the first start of a cluster';
  const lost = whyLost(description);
  if (lost !== undefined) return `OFFLINE: ${lost}`;
  const needed = majorityOf(voters);
  const up = voters.filter(({ state }) => ['leading', 'following', 'damaged', 'forgetful'].includes(state));
  // Do not advise starting a node with a new data directory: it is already running, and has lost its replica.
  const away = voters.filter((voter) => !up.includes(voter) && voter.state !== 'replaced');
  if (up.length < needed) {
    return `OFFLINE: ${needed} of ${voters.length} replicas must be up, and ${up.length} are: start ${nodes(away)}`;
  }
  const forgetful = up.filter(({ state }) => state === 'forgetful');
  const recover = `"varve partition recover ${topic}-${partition} --allow longest-log"`;
  if (up.length - forgetful.length >= needed) {
    if (up.some(({ state }) => state === 'following')) {
      const unseen = away
        .filter(({ state }) => state === 'unreachable')
        .map(
          ({ node, problem }) =>
            `. If this persists, node ${node} may be leading out of this client's reach (${problem})`,
        );
      return `no leader yet: an election takes one to two election timeouts${unseen.join('')}`;
    }
    return `OFFLINE: the log is corrupted on ${nodes(up)}, and no replica has an intact copy. ${recover} elects a leader anyway; reads of the corrupted range will fail`;
  }
  const best = longestLog(replicas);
  const others = away.length === 0 ? '' : ` If ${nodes(away)} can be started, do that first.`;
  const learners = replicas.filter((replica) => replica.role === 'learner' && isLonger(replica, best));
  const more = learners.map(
    ({ node, logEnd }) => `; node ${node} has a longer log, up to offset ${logEnd}, but a learner cannot lead`,
  );
  return `OFFLINE: ${nodes(forgetful)} may have lost unflushed data in a crash (flush=async or none), or more with an older copy of the disk, and the other replicas are not a majority.${others} ${recover} continues with the log of node ${best.node}: ${describeLoss({ lostFrom: best.lostFrom ?? best.logEnd })}${more.join('')}`;
}

function isLonger(log: ReplicaDescription, other: ReplicaDescription): boolean {
  return log.lastEpoch > other.lastEpoch || (log.lastEpoch === other.lastEpoch && log.logEnd > other.logEnd);
}

/** The replica with the longest log, among the voters that answered. */
export function longestLog(replicas: readonly ReplicaDescription[]): ReplicaDescription {
  return replicas
    .filter(({ role, state }) => role !== 'learner' && state !== 'stopped')
    .reduce((best, next) => (isLonger(next, best) ? next : best));
}

export function nodes(replicas: readonly Pick<ReplicaDescription, 'node'>[]): string {
  const ids = replicas.map(({ node }) => node);
  return ids.length === 1 ? `node ${ids[0]}` : `nodes ${ids.slice(0, -1).join(', ')} and ${ids.at(-1)}`;
}
