/**
 * Chooses the voters that an internal log keeps. All founding nodes begin as its voters, so in a large cluster each commit would be
 * stored on every node. Pure.
 */
import { type ControllerState, MAX_INTERNAL_VOTERS } from '../../controller/controller-state.js';
import { addReplicas, type Candidate } from '../../controller/placement.js';
import { supports } from '../../features.js';
import { includes } from '../../raft/membership.js';
import { majority } from '../../raft/quorum.js';
import type { Member } from '../../raft/types.js';
import { isInternalTopic } from '../../topic-name.js';
import type { Replica } from '../replica/replica.js';

/** Whether this is an internal log with more voters than it needs, which no operator has asked for. */
export function hasSpareVoters(state: ControllerState, { log, membership }: Replica): boolean {
  if (
    !isInternalTopic(log.topic) ||
    !supports(state.begunLevel, 'few-internal-voters') ||
    state.isGrowthSuspended(log.topicId)
  )
    return false;
  return membership.configuration.voters.length > MAX_INTERNAL_VOTERS;
}

/** Names what a node shares with others, and can lose together with them. */
type FailureDomain = (node: ControllerState['nodes'][number]) => string;

/** A rack may be a zone of several hosts, and containers with their own addresses may share a machine. */
const FAILURE_DOMAINS: readonly FailureDomain[] = [
  ({ rack, host }) => rack || host,
  ({ host }) => host,
  ({ location, host }) => location?.machine ?? host,
];

/**
 * Five voters, which outlast any two nodes, and every rack, host and machine that all the voters outlast.
 * @param areMachinesKnown whether this system identifies its machines. Nodes with a rack then register theirs, once level 9 has begun
 * @returns undefined until every voter has registered, or if spreading five over the racks, hosts or machines does not achieve that
 */
export function votersToKeep(
  state: ControllerState,
  voters: readonly Member[],
  areMachinesKnown: boolean,
): Member[] | undefined {
  const all = state.nodes.filter((node) => includes(voters, node));
  if (all.length < voters.length) return undefined;
  const expectsMachines = areMachinesKnown || all.some(({ location }) => location !== undefined);
  if (expectsMachines && all.some(({ rack, location }) => rack !== '' && location === undefined)) return undefined;
  const spreadOver = (domainOf: FailureDomain): typeof all => {
    // Without loads, the choice begins with the nodes of a new cluster's first partition, which are partners anyway.
    const candidates = all.map(
      (node): Candidate => ({
        id: node.id,
        rack: domainOf(node),
        load: 0,
        isUp: true,
        partners: state.partnersOf(node.id),
      }),
    );
    return addReplicas([], candidates, MAX_INTERNAL_VOTERS, 0).map(({ id }) => all.find((node) => node.id === id)!);
  };
  const kept = FAILURE_DOMAINS.map(spreadOver).find((five) =>
    FAILURE_DOMAINS.every((domainOf) => isAsSafe(five.map(domainOf), all.map(domainOf))),
  );
  return kept?.map(({ id }) => voters.find((voter) => voter.id === id)!);
}

/** Both lists hold one failure domain for each voter. */
function isAsSafe(kept: readonly string[], all: readonly string[]): boolean {
  const outlast = (voters: readonly string[], lost: string): boolean =>
    voters.filter((domain) => domain !== lost).length >= majority(voters.length);
  return all.every((lost) => outlast(kept, lost) || !outlast(all, lost));
}
