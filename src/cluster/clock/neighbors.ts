/**
 * Says which peers a node depends on, and so must watch (docs/internals/raft.md, "Who watches whom"). Their number follows from where
 * the node's partitions are placed, and not from the size of the cluster.
 */
import { DEFAULT_REPLICAS, MAX_INTERNAL_VOTERS } from '../../controller/records.js';
import type { NodeId } from '../../raft/types.js';
import { CONTROLLER_TOPIC } from '../../conventions/topic-name.js';
import type { Partitions } from '../replica/partitions.js';
import type { Replica } from '../replica/replica.js';
import type { PeerLink } from '../wire/peer-link.js';

/**
 * - `close`: the two share a partition, and an election must follow soon after either fails.
 * - `loose`: one leads the controller's log, and the other only learns it.
 * - `distant`: neither needs the other, except for a request.
 */
export type Closeness = 'close' | 'loose' | 'distant';

interface Survey {
  readonly replicaCount: number;
  readonly close: ReadonlySet<NodeId>;
  /** The nodes that watch all others: the controller's leader, or its voters while it has none. */
  readonly hubs: readonly NodeId[];
}

export class Neighbors {
  readonly #self: NodeId;
  readonly #partitions: Pick<Partitions, 'replicas'>;
  readonly #links: ReadonlyMap<NodeId, PeerLink>;
  #survey: Survey | undefined;

  constructor(self: NodeId, links: ReadonlyMap<NodeId, PeerLink>, partitions: Pick<Partitions, 'replicas'>) {
    this.#self = self;
    this.#links = links;
    this.#partitions = partitions;
  }

  /** Called when a replica's leader or membership has changed. */
  changed(): void {
    this.#survey = undefined;
  }

  of({ id }: PeerLink): Closeness {
    // In a small cluster, there is little to save.
    if (this.#links.size < MAX_INTERNAL_VOTERS) return 'close';
    if (this.#survey?.replicaCount !== this.#partitions.replicas.length) this.#survey = this.#takeSurvey();
    const { close, hubs } = this.#survey;
    if (close.has(id)) return 'close';
    return hubs.includes(id) || hubs.includes(this.#self) ? 'loose' : 'distant';
  }

  #takeSurvey(): Survey {
    const { replicas } = this.#partitions;
    const close = new Set<NodeId>();
    let hubs: NodeId[] = [];
    for (const replica of replicas) {
      for (const id of this.#closeIn(replica)) close.add(id);
      if (replica.log.topic !== CONTROLLER_TOPIC) continue;
      const voters = replica.membership.configuration.voters.map(({ id }) => id);
      hubs = replica.leader === 0 ? voters.slice(0, MAX_INTERNAL_VOTERS) : [replica.leader];
    }
    return { replicaCount: replicas.length, close, hubs };
  }

  #closeIn({ log, membership, isLeader, leader }: Replica): NodeId[] {
    const { voters, outgoing, learners } = membership.configuration;
    const members = [...voters, ...outgoing, ...(log.topic === CONTROLLER_TOPIC ? [] : learners)];
    const ids = [...new Set(members.map(({ id }) => id))];
    if (isLeader) return ids;
    if (!ids.includes(this.#self)) return [];
    // The pairs of a larger group are many, and its followers need each other only in an election.
    return ids.length <= DEFAULT_REPLICAS ? ids : [leader];
  }
}
