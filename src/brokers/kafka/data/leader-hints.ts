/** Leader hints (KIP-951): an error that redirects the client names the leader, which saves a metadata request. */
import type { Partition } from '../../../main.js';
import { Errors } from '../protocol/errors.js';
import type { RequestContext } from '../server/contract.js';
import { endpointOf } from './metadata.js';

type Endpoint = ReturnType<typeof endpointOf>;

/** Collects the hints of one response. */
export class LeaderHints {
  readonly #context: RequestContext;
  /** Endpoints by node id; undefined for a node that clients cannot reach. */
  #endpoints: Map<number, Endpoint | undefined> | undefined;

  constructor(context: RequestContext) {
    this.#context = context;
  }

  /** The `currentLeader` for a partition's error. */
  leaderOf(partition: Partition | undefined, errorCode: number): { leaderId: number; leaderEpoch: number } | undefined {
    const hasMoved = errorCode === Errors.NOT_LEADER_OR_FOLLOWER || errorCode === Errors.FENCED_LEADER_EPOCH;
    if (partition === undefined || !hasMoved) return undefined;
    const { leader, epoch } = partition;
    this.#endpoints ??= new Map();
    if (!this.#endpoints.has(leader)) {
      const node = this.#context.node.cluster.view.nodes.find(({ id, isUp }) => id === leader && isUp);
      const { listener } = this.#context;
      this.#endpoints.set(leader, node?.advertised[listener] && endpointOf(node, listener));
    }
    return this.#endpoints.get(leader) && { leaderId: leader, leaderEpoch: epoch };
  }

  /** The response's `nodeEndpoints`. */
  get endpoints(): Endpoint[] | undefined {
    return this.#endpoints && [...this.#endpoints.values()].filter((endpoint) => endpoint !== undefined);
  }
}
