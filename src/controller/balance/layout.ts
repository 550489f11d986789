/** The working model of the balance planner: each partition's replicas, and each node's load totals. Pure. */
import { Partners } from '../partners.js';
import { isLess } from '../costs.js';
import type { RackedNode } from '../racks.js';

/** A leader also serves the clients and sends to the followers, so it bears a partition's traffic this many times. */
const LEADER_WEIGHT = 2;

export interface PlacedPartition {
  readonly topic: string;
  readonly partition: number;
  /** Size of one replica. */
  readonly bytes: number;
  /** The measured rate of writes. Missing or 0 for a partition that is idle, or nearly so. */
  readonly bytesPerSecond?: number;
  /** The voters, with the preferred leader first. */
  readonly replicas: readonly number[];
  /** Nodes that have begun a copy for a move that was interrupted. */
  readonly learners: readonly number[];
  /** The partition counts towards the load, but cannot move. */
  readonly isFixed: boolean;
  /** An internal log: it does not count towards the load, and moves only to change racks. */
  readonly isInternal: boolean;
}

export interface Slot {
  readonly source: PlacedPartition;
  replicas: readonly number[];
}

/** What a partition costs the node at this position among its replicas. */
export type Weight = (partition: PlacedPartition, position: number) => number;

export const WEIGHTS: Readonly<Record<'bytes' | 'traffic', Weight>> = {
  bytes: ({ bytes }) => bytes,
  traffic: ({ bytesPerSecond = 0 }, position) => (position === 0 ? LEADER_WEIGHT : 1) * bytesPerSecond,
};

export class Tally<Key> {
  readonly #counts = new Map<Key, number>();

  of(key: Key): number {
    return this.#counts.get(key) ?? 0;
  }

  add(key: Key, amount: number): void {
    this.#counts.set(key, this.of(key) + amount);
  }
}

export class NodeLoad implements RackedNode {
  readonly id: number;
  readonly rack: string;
  readonly movable = new Set<Slot>();
  readonly topics = new Tally<string>();
  replicas = 0;
  bytes = 0;
  traffic = 0;

  constructor({ id, rack }: RackedNode) {
    this.id = id;
    this.rack = rack;
  }

  count(slot: Slot, sign: 1 | -1): void {
    const { topic, bytes, isFixed, isInternal } = slot.source;
    if (isInternal) return;
    this.replicas += sign;
    this.bytes += sign * bytes;
    this.traffic += sign * WEIGHTS.traffic(slot.source, slot.replicas.indexOf(this.id));
    this.topics.add(topic, sign);
    if (sign < 0) this.movable.delete(slot);
    else if (!isFixed) this.movable.add(slot);
  }
}

export class Layout {
  readonly nodes: readonly NodeLoad[];
  readonly slots: readonly Slot[];
  /** Leaves out the internal logs. */
  readonly partners = new Partners();
  readonly #byId: ReadonlyMap<number, NodeLoad>;

  /** @param partitions only those with `isFixed` may have replicas outside `nodes` */
  constructor(nodes: readonly RackedNode[], partitions: readonly PlacedPartition[]) {
    this.nodes = nodes.map((node) => new NodeLoad(node));
    this.#byId = new Map(this.nodes.map((node) => [node.id, node]));
    this.slots = partitions.map((source) => ({ source, replicas: source.replicas }));
    for (const slot of this.slots) this.#count(slot, 1);
  }

  node(id: number): NodeLoad {
    return this.#byId.get(id)!;
  }

  /** The new replica takes the place of the old one, also as the preferred leader. */
  move(slot: Slot, from: NodeLoad, to: NodeLoad): void {
    this.place(
      slot,
      slot.replicas.map((id) => (id === from.id ? to.id : id)),
    );
  }

  place(slot: Slot, replicas: readonly number[]): void {
    this.#count(slot, -1);
    slot.replicas = replicas;
    this.#count(slot, 1);
  }

  /** @param earlier the replicas that each slot had */
  restore(earlier: readonly (readonly number[])[]): void {
    for (const [i, slot] of this.slots.entries()) if (slot.replicas !== earlier[i]) this.place(slot, earlier[i]!);
  }

  mean(measure: keyof typeof WEIGHTS): number {
    return this.nodes.reduce((sum, node) => sum + node[measure], 0) / this.nodes.length;
  }

  /** Each pair of a more loaded and a less loaded node, starting with the extremes. */
  *pairs(measure: 'replicas' | keyof typeof WEIGHTS): Iterable<readonly [more: NodeLoad, less: NodeLoad]> {
    const sorted = this.nodes.toSorted((a, b) => b[measure] - a[measure]);
    for (const [i, more] of sorted.entries()) for (const less of sorted.slice(i + 1).reverse()) yield [more, less];
  }

  #count(slot: Slot, sign: 1 | -1): void {
    for (const id of slot.replicas) this.#byId.get(id)?.count(slot, sign);
    if (!slot.source.isInternal) this.partners.count(slot.replicas, sign);
  }
}

/** The first item with the lowest cost; costs are compared element by element. */
export function cheapest<T>(items: Iterable<T>, costOf: (item: T) => readonly number[]): T | undefined {
  let best: { readonly item: T; readonly cost: readonly number[] } | undefined;
  for (const item of items) {
    const cost = costOf(item);
    if (best === undefined || isLess(cost, best.cost)) best = { item, cost };
  }
  return best?.item;
}
