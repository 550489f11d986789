/** Says when a new test cluster has finished forming. From then on it elects nobody, unless the test disturbs it. */
import { FEATURE_LEVEL } from '../../src/conventions/features.js';
import type { Node } from '../../src/main.js';

/** A longer election timeout means that the test wants no election from that node. */
const MAX_SKIPPED_ELECTION_MS = 10_000;

/** Whether each of these nodes has both connections to each of the others. */
function areConnected(nodes: readonly Node[]): boolean {
  const ids = nodes.map(({ options }) => options.nodeId);
  return nodes.every((node) =>
    node.status().peers.every(({ id, control, data }) => !ids.includes(id) || (control && data)),
  );
}

/**
 * @param featureLevel the highest that all nodes allow. An old one is not awaited, since it may begin only with its first use
 * @returns what the cluster of these nodes still lacks; undefined once it has formed
 */
export function unformed(nodes: readonly Node[], featureLevel: number): string | undefined {
  for (const { cluster, options, access } of nodes) {
    const { view } = cluster;
    const lacks = `node ${options.nodeId} lacks`;
    if (view.nodes.filter(({ isUp }) => isUp).length < nodes.length) return `${lacks} a registered peer`;
    if (featureLevel === FEATURE_LEVEL && view.featureLevel < featureLevel)
      return `${lacks} feature level ${featureLevel}`;
    if ((options.tls ?? options.accessFile ?? options.authorize) && !access.isCurrent) return `${lacks} the ACLs`;
  }
  const replicas = nodes.flatMap((node) => node.replicas);
  const leaders = new Map(replicas.filter(({ mayRead }) => mayRead).map((replica) => [replica.name, replica]));
  for (const { name, term, leader, membership, host } of replicas) {
    const votes = membership.configuration.voters.some(({ id }) => id === host.self.id);
    if (votes && (leader === 0 || term !== leaders.get(name)?.term))
      return `${name} has no leader on node ${host.self.id}`;
  }
  return areConnected(nodes) ? undefined : 'a connection is missing';
}

/**
 * The groups of a new cluster wait a whole election timeout for their first leader. This runs down the timer of one replica of each
 * group, taking the nodes with the shortest timeout in turn.
 * @returns false if the nodes have yet to meet
 */
export function electEarly(nodes: readonly Node[]): boolean {
  const isFounded = (node: Node) => node.replicas.every(({ membership }) => membership.configuration.voters.length > 0);
  if (!nodes.every(isFounded) || !areConnected(nodes)) return false;
  const shortestMs = Math.min(MAX_SKIPPED_ELECTION_MS, ...nodes.map(({ options }) => options.electionMs));
  const candidates = nodes.filter(({ options }) => options.electionMs === shortestMs);
  for (const [turn, node] of candidates.entries()) {
    for (const replica of node.replicas.filter((_, i) => i % candidates.length === turn)) {
      for (let i = 0; i < shortestMs && replica.term === 0 && replica.role === 'follower'; i++) replica.tick();
    }
  }
  return true;
}
