/**
 * What the nodes have reported in one round of self-healing, and what follows from it for sets of replicas. Pure. Thousands of partitions
 * have the same few sets, so each answer is computed once.
 */
import { FailureDomains, type Improvement, replaced, type SitedNode } from '../failure-domains.js';
import { checkReplicaSet, type Links, type Objection } from '../replica-set.js';
import type { DiskSpace } from './room.js';

export interface NodeFacts extends SitedNode {
  readonly directory: string;
  /**
   * A node that answers is 'up' if it may receive replicas, and otherwise 'alive'. One that does not answer is 'absent' at first, and
   * 'gone' once self-healing has waited for it long enough.
   */
  readonly state: 'up' | 'alive' | 'absent' | 'gone';
  /** The space on the node's disk; null if the node has not reported it. */
  readonly disk: DiskSpace | null;
  /** The peers that this node can send records to. */
  readonly reaches: readonly number[];
  readonly isNewcomer: boolean;
  /** @see ControllerState.staysEmpty */
  readonly staysEmpty: boolean;
  /** On a filling disk: the bytes that the removal of each replica would free, by `partitionKey`. */
  readonly releasable: ReadonlyMap<string, number>;
}

export function isPresent({ state }: NodeFacts): boolean {
  return state === 'up' || state === 'alive';
}

export class SurveyedNodes {
  readonly domains: FailureDomains;
  readonly #nodes: ReadonlyMap<number, NodeFacts>;
  readonly #cutOff = new Map<number, number[]>();
  readonly #objections = new Map<string, Objection | undefined>();
  readonly #improvements = new Map<string, Improvement[]>();

  constructor(nodes: readonly NodeFacts[]) {
    this.domains = new FailureDomains(nodes);
    this.#nodes = new Map(nodes.map((node) => [node.id, node]));
  }

  readonly areLinked: Links = (a, b) => {
    const first = this.#nodes.get(a);
    const second = this.#nodes.get(b);
    if (first === undefined || second === undefined || !isPresent(first) || !isPresent(second)) return undefined;
    return first.reaches.includes(b) && second.reaches.includes(a);
  };

  /** The nodes that are up, but that the node `id` has no working link to. */
  cutOffFrom(id: number): number[] {
    return remembered(this.#cutOff, id, () => {
      const others = [...this.#nodes.values()].filter((other) => other.id !== id && other.state === 'up');
      return others.map((other) => other.id).filter((other) => this.areLinked(id, other) === false);
    });
  }

  /** Why node `to` may not replace node `from` among these voters; undefined if it may. */
  objectionTo(voters: readonly number[], from: number, to: number): Objection | undefined {
    return remembered(this.#objections, `${voters} ${from} ${to}`, () =>
      checkReplicaSet(voters, replaced(voters, from, to), { domains: this.domains, links: this.areLinked }),
    );
  }

  /** @see FailureDomains.improvements */
  improvements(voters: readonly number[]): Improvement[] {
    return remembered(this.#improvements, `${voters}`, () =>
      this.domains.improvements(voters).filter(({ from }) => this.#nodes.has(from)),
    );
  }
}

function remembered<Key, Value>(cache: Map<Key, Value>, key: Key, compute: () => Value): Value {
  if (!cache.has(key)) cache.set(key, compute());
  return cache.get(key) as Value;
}
