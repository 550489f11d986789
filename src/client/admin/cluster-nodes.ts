/**
 * Adds and removes nodes while the cluster runs. A new node connects to all others, follows the controller's log and gets
 * replicas of new partitions; existing partitions must be moved to it. A leaving node's replicas go to the least loaded nodes
 * first.
 */
import { sleep } from '../../system/environment.js';
import { checkOwnCommand } from '../../cluster/control/controller-commands.js';
import { isInternalTopic } from '../../conventions/topic-name.js';
import { INTERNAL_LOGS } from '../../cluster/node-options.js';
import { isInternal } from '../../controller/internal-topics.js';
import { minimizesPartners } from '../../controller/balance/teams.js';
import { Partners } from '../../controller/partners.js';
import { PARTNER_ADVANTAGE } from '../../controller/placement.js';
import { Racks } from '../../controller/racks.js';
import { VarveError } from '../../errors/errors.js';
import { FrameType } from '../../rpc/protocol.js';
import type { ClusterClient } from '../cluster-client.js';
import { checkNewNode } from './node-check.js';
import { type Configuration, inAllPartitions, type ManyMovesOptions, type ReplacedPartition } from './replica-moves.js';
import type { BrokerAddress } from '../resolved-options.js';
import { describeCluster, listTopics, type NodeDescription } from './topics.js';

/** Options of `Admin.addNode`. */
export interface AddNodeOptions {
  /** Called if the node was added without being checked, usually because it has not started yet. */
  readonly onUnchecked?: (reason: VarveError) => void;
}

export async function addNode(
  cluster: ClusterClient,
  node: number,
  { host, port }: BrokerAddress,
  { onUnchecked }: AddNodeOptions,
): Promise<void> {
  const command = checkOwnCommand({ type: 'add-node', node, host, port });
  const unchecked = await checkNewNode(cluster, node, { host, port });
  await cluster.requestAny('the controller', FrameType.Command, [command]);
  if (unchecked !== undefined) onUnchecked?.(unchecked);
}

/**
 * Moves all replicas of a node, or of a list of nodes, to other nodes.
 * @param shrinkable topics that lose the replica if no other node can take it
 */
export async function drainNode(
  cluster: ClusterClient,
  node: number | readonly number[],
  options: ManyMovesOptions = {},
  shrinkable: ReadonlySet<string> = new Set(),
): Promise<ReplacedPartition[]> {
  const { nodes } = await describeCluster(cluster);
  const leaving = new Set([node].flat());
  // Self-healing must not give a node a share of the replicas while it is drained.
  for (const { id } of nodes) {
    if (leaving.has(id))
      await cluster.requestAny('the controller', FrameType.Command, [{ type: 'end-share', node: id }]);
  }
  const others = nodes.filter(({ id }) => !leaving.has(id));
  const racks = new Racks(nodes);
  const load = new Map<number, number>();
  const count = (id: number): unknown => load.set(id, (load.get(id) ?? 0) + 1);
  const partners = new Partners();
  for (const { name, partitions } of (await cluster.fetchMetadata()).topics) {
    for (const { replicas } of partitions) {
      replicas.forEach(count);
      if (!isInternalTopic(name)) partners.count(replicas);
    }
  }
  const costOf = (id: number, beside: readonly number[]): number => {
    const newPartners = minimizesPartners({ nodes }) ? beside.filter((other) => !partners.of(id).has(other)) : [];
    return (load.get(id) ?? 0) + PARTNER_ADVANTAGE * newPartners.length;
  };
  return inAllPartitions(cluster, options, async (topic, partition, { voters, learners }) => {
    // A learner belongs to an unfinished move, except in the internal logs, which every node follows.
    const isCopying = (id: number): boolean => !isInternalTopic(topic) && learners.some((learner) => learner.id === id);
    if (!voters.some(({ id }) => leaving.has(id)) && ![...leaving].some(isCopying)) return undefined;
    const successors = new Map<number, readonly NodeDescription[]>();
    const replaced = (members: Configuration['voters']): Configuration['voters'] =>
      members.flatMap((member): Configuration['voters'] => successors.get(member.id) ?? [member]);
    for (const from of leaving) {
      const planned = replaced(voters);
      const ids = planned.map(({ id }) => id);
      if (!ids.includes(from)) continue;
      if (others.length > 0 && others.every(({ id }) => ids.includes(id)) && shrinkable.has(topic)) {
        successors.set(from, []);
        continue;
      }
      const allowed = others.filter(
        ({ id }) => typeof node === 'number' || ids.includes(id) || !endangers(racks, ids, from, id),
      );
      const staying = ids.filter((id) => !leaving.has(id));
      const replacement = replacementOf(planned, allowed, (id) => costOf(id, staying), isCopying);
      if (replacement === undefined) {
        const advice =
          allowed.length < others.length
            ? 'one rack would get the majority of its replicas. Add a host first, or start the nodes that are down'
            : 'every other live node already has a replica. Add a node, or start one that is down';
        throw new VarveError('CHANGE_FAILED', `${topic}-${partition}: ${advice}`);
      }
      count(replacement.id);
      if (!isInternalTopic(topic)) partners.count([...staying, replacement.id]);
      successors.set(from, [replacement]);
    }
    return async (present) => replaced(present.voters);
  });
}

/** Whether a move concentrates the voters in a rack whose failure would then take their partition offline. */
function endangers(racks: Racks, voters: readonly number[], from: number, to: number): boolean {
  const after = voters.map((id) => (id === from ? to : id));
  return racks.gain(voters, from, to) < 0 && racks.critical(after) !== '';
}

/** Drains the nodes, and removes them if every move succeeded. */
export async function removeNode(
  cluster: ClusterClient,
  node: number | readonly number[],
  options: ManyMovesOptions = {},
): Promise<ReplacedPartition[]> {
  const leaving = [node].flat();
  const all: ReplacedPartition[] = [];
  for (
    let deadlineMs = cluster.environment.monotonic() + REFUSED_MAX_MS;
    ;
    await sleep(cluster.environment, REFUSED_PAUSE_MS)
  ) {
    const moved = await drainNode(cluster, node, options, await shrinkableTopics(cluster, leaving));
    all.push(...moved);
    if (moved.some(({ error }) => error !== undefined)) return all;
    if (moved.length > 0) deadlineMs = cluster.environment.monotonic() + REFUSED_MAX_MS;
    try {
      for (const id of leaving)
        await cluster.requestAny('the controller', FrameType.Command, [{ type: 'remove-node', node: id }]);
      return all;
    } catch (error) {
      // A partition was created on the node meanwhile, or the controller has not yet seen the last move.
      const mayPass = error instanceof VarveError && error.code === 'CHANGE_FAILED';
      if (!mayPass || cluster.environment.monotonic() > deadlineMs) throw error;
    }
  }
}

/**
 * The topics that may lose a replica when a node is removed: internal topics, which grow and shrink with the cluster.
 * Empty if an ordinary topic has more replicas than nodes remain, since the removal then fails anyway.
 */
async function shrinkableTopics(cluster: ClusterClient, leaving: readonly number[]): Promise<Set<string>> {
  const growing = (await listTopics(cluster)).filter(
    // Third-party brokers opt in with a "__" prefix and `targetReplicas`: docs/reference/broker-api.md.
    ({ name, settings }) => isInternal(name, settings.machine) || (name.startsWith('__') && settings.targetReplicas),
  );
  const names = new Set([...INTERNAL_LOGS, ...growing].map(({ name }) => name));
  const { nodes, topics } = await cluster.fetchMetadata();
  const remaining = nodes.filter(({ id }) => !leaving.includes(id)).length;
  const isStuck = topics.some(({ name, partitions }) => {
    return (
      !names.has(name) &&
      partitions.some(({ replicas }) => replicas.some((id) => leaving.includes(id)) && replicas.length > remaining)
    );
  });
  return isStuck ? new Set() : names;
}

const REFUSED_MAX_MS = 10_000;
const REFUSED_PAUSE_MS = 100;

/**
 * Picks a live node for a drained replica: in a rack without a replica if possible, then one with a partial copy, then the
 * least loaded, with a preference for partners. A voter that is down still occupies its rack.
 */
function replacementOf(
  voters: Configuration['voters'],
  nodes: readonly NodeDescription[],
  costOf: (node: number) => number,
  isCopying: (node: number) => boolean,
): NodeDescription | undefined {
  const racks = new Set(nodes.filter(({ id }) => voters.some((voter) => voter.id === id)).map(({ rack }) => rack));
  const candidates = nodes.filter(({ id, isUp }) => isUp && voters.every((voter) => voter.id !== id));
  const isShared = ({ rack }: NodeDescription): number => (rack !== '' && racks.has(rack) ? 1 : 0);
  const [best] = candidates.sort(
    (a, b) =>
      isShared(a) - isShared(b) || +isCopying(b.id) - +isCopying(a.id) || costOf(a.id) - costOf(b.id) || a.id - b.id,
  );
  return best;
}
