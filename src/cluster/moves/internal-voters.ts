/**
 * Chooses five voters for an internal log. Pure. All founding nodes begin as its voters, so in a large cluster each commit would be stored
 * on every node, and in one that has grown from three nodes, two lost disks would take the metadata of all.
 */
import type { ControllerState } from '../../controller/controller-state.js';
import { MAX_INTERNAL_VOTERS } from '../../controller/records.js';
import { addReplicas } from '../../controller/placement.js';
import { checkReplicaSet, type Links } from '../../controller/replica-set.js';
import { includes } from '../../raft/membership.js';
import type { Member } from '../../raft/types.js';
import { isInternalTopic } from '../../conventions/topic-name.js';
import type { Replica } from '../replica/replica.js';
import { candidatesOf, countMissingLinks } from './candidates.js';
import type { MoveParts } from './parts.js';

/** Whether this is an internal log with more voters than it needs, which no operator has asked for. */
export function hasSpareVoters({ state, hasBegun }: MoveParts['controller'], { log, membership }: Replica): boolean {
  if (!hasBegun || !isInternalTopic(log.topic) || state.isGrowthSuspended(log.topicId)) return false;
  return membership.configuration.voters.length > MAX_INTERNAL_VOTERS;
}

/**
 * Whether an internal log should grow: it has fewer than five voters, the cluster has at least five nodes, and no operator has chosen its
 * voters.
 */
export function lacksVoters({ state, hasBegun }: MoveParts['controller'], { log, membership }: Replica): boolean {
  const voters = membership.configuration.voters.map(({ id }) => id);
  if (!hasBegun || !isInternalTopic(log.topic)) return false;
  if (state.isGrowthSuspended(log.topicId) || state.moves.isChosen(log, voters)) return false;
  return voters.length < MAX_INTERNAL_VOTERS && state.nodes.length >= MAX_INTERNAL_VOTERS;
}

/**
 * Chooses the five voters that an internal log with more than five keeps.
 * @param areMachinesKnown whether nodes can identify their machine on this system. If so, the choice waits until each voter that has a rack
 * has also registered its machine
 * @returns undefined until every voter has registered, or if the best five fail `checkReplicaSet`
 */
export function votersToKeep(
  state: ControllerState,
  voters: readonly Member[],
  links: Links,
  areMachinesKnown: boolean,
): Member[] | undefined {
  const all = state.nodes.filter((node) => includes(voters, node));
  if (all.length < voters.length) return undefined;
  const expectsMachines = areMachinesKnown || all.some(({ location }) => location !== undefined);
  if (expectsMachines && all.some(({ rack, location }) => rack !== '' && location === undefined)) return undefined;
  return chooseFive(state, links, { voters, staying: [], spare: all });
}

/**
 * Chooses the five voters to which an internal log grows: its present ones, and further nodes. A drained node is not added. Nor is one
 * that cannot reach every other node, since those would lose the controller whenever it leads.
 * @param able the nodes that could take a replica now
 * @returns undefined if there are too few nodes, or the best five fail `checkReplicaSet`
 */
export function votersToGrowTo(
  state: ControllerState,
  voters: readonly Member[],
  links: Links,
  able: readonly Member[],
): Member[] | undefined {
  const counts = state.replicaCounts();
  const missingLinks = countMissingLinks(state, links);
  const spare = able.filter(({ id }) => {
    const isInUse = counts.has(id) || !state.staysEmpty(id);
    return isInUse && missingLinks.get(id) === 0;
  });
  if (voters.length + spare.length < MAX_INTERNAL_VOTERS) return undefined;
  return chooseFive(state, links, { voters, staying: voters, spare });
}

function chooseFive(
  state: ControllerState,
  links: Links,
  { voters, staying, spare }: Record<'voters' | 'staying' | 'spare', readonly Member[]>,
): Member[] | undefined {
  // The nodes' loads are ignored. Among equally good nodes, the choice then falls on those that hold a new cluster's first partition, which
  // already replicate to each other.
  const candidateOf = candidatesOf(state, links, new Map(), countMissingLinks(state, links));
  const describe = (members: readonly Member[]) => members.map(({ id }) => candidateOf(id));
  const five = addReplicas(describe(staying), describe(spare), MAX_INTERNAL_VOTERS, 0).map(({ id }) => id);
  const before = voters.map(({ id }) => id);
  if (checkReplicaSet(before, five, { domains: state.domains, links }) !== undefined) return undefined;
  return five.map((id) => ({ id, directory: [...staying, ...spare].find((member) => member.id === id)!.directory }));
}
