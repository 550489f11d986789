/**
 * Plans replica moves. Pure. The goals, in order of priority:
 *
 *   1. each partition is spread over the racks as evenly as they allow
 *   2. the nodes' replica counts differ by one at most; a node first gives up replicas of the topics that it has most of
 *   3. each node's bytes are near the mean, as far as that gives no node too much traffic
 *
 * From six nodes on, the moves keep each node's partners few (teams.ts).
 *
 * Every step lowers a sum of squares, so planning terminates, and planning again for the result yields no moves.
 */
import { Racks } from '../racks.js';
import { cheapest, type Layout, type NodeLoad, type Slot, WEIGHTS } from './layout.js';
import { applySwap, effectOf, type Swap, swapsBetween } from './swap.js';
import { fillTeams, minimizesPartners, type Team, teamsOf } from './teams.js';
import { trafficCeiling } from './traffic-plan.js';

/** Sizes change all the time, so nodes within this share of the mean size, or this many bytes, are left alone. */
const TOLERANCE = { share: 0.1, bytes: 1024 * 1024 };
/** Swapping two replicas may copy this many bytes per byte of imbalance that it removes. */
const COPIED_PER_GAIN = 8;

interface Move {
  readonly slot: Slot;
  readonly from: NodeLoad;
  readonly to: NodeLoad;
}

export function planRacks(layout: Layout): void {
  new ReplicaPlan(layout).spreadOverRacks();
}

export function planCounts(layout: Layout): void {
  fillTeams(layout, teamsOf(layout));
  new ReplicaPlan(layout).evenCounts();
}

export function planBytes(layout: Layout): void {
  new ReplicaPlan(layout).evenBytes();
}

type MayMove = (slot: Slot, from: number, to: number) => boolean;

/** The next move towards equal replica counts that goes to one of `targets`. It is not applied to the layout. */
export function nextForCounts(
  layout: Layout,
  teams: readonly Team[],
  targets: ReadonlySet<number>,
  mayMove: MayMove,
): Move | undefined {
  const plan = new ReplicaPlan(layout);
  return plan.towardsTeam(teams, targets, mayMove) ?? plan.forCounts(targets, mayMove)?.[0];
}

class ReplicaPlan {
  readonly #layout: Layout;
  readonly #racks: Racks;

  constructor(layout: Layout) {
    this.#layout = layout;
    this.#racks = new Racks(layout.nodes);
  }

  spreadOverRacks(): void {
    for (const slot of this.#layout.slots) {
      if (slot.source.isFixed) continue;
      for (const learner of slot.source.learners) this.#repeat(() => this.#resume(slot, this.#layout.node(learner)));
      this.#repeat(() => this.#acrossRacks(slot));
    }
  }

  evenCounts(): void {
    this.#repeat(() => this.forCounts());
  }

  evenBytes(): void {
    this.#repeat(() => this.#forBytes());
    if (!minimizesPartners(this.#layout)) return;
    for (let swap = this.#swapForBytes(); swap !== undefined; swap = this.#swapForBytes())
      applySwap(this.#layout, swap);
  }

  #repeat(next: () => readonly Move[] | undefined): void {
    for (let moves = next(); moves !== undefined; moves = next()) {
      for (const { slot, from, to } of moves) this.#layout.move(slot, from, to);
    }
  }

  #rackGain({ slot, from, to }: Move): number {
    return this.#racks.gain(slot.replicas, from.id, to.id);
  }

  /** Returns a function that counts the partners which a move to this node would add to its own. */
  #newPartnersOf(to: NodeLoad): (move: Move) => number {
    if (!minimizesPartners(this.#layout)) return () => 0;
    const partners = this.#layout.partners.of(to.id);
    return ({ slot, from }) => slot.replicas.filter((id) => id !== from.id && !partners.has(id)).length;
  }

  /** Resumes an interrupted move, to reuse the data already copied. */
  #resume(slot: Slot, to: NodeLoad): Move[] | undefined {
    const moves = slot.replicas.map((id) => ({ slot, from: this.#layout.node(id), to }));
    const allowed = moves.filter((move) => slot.source.replicas.includes(move.from.id) && this.#rackGain(move) >= 0);
    const best = cheapest(allowed, (move) => [-this.#rackGain(move), -move.from.replicas]);
    return best && [best];
  }

  #acrossRacks(slot: Slot): Move[] | undefined {
    const crowded = slot.replicas.filter((id) => this.#racks.countIn(id, slot.replicas) > 1);
    const moves = crowded.flatMap((id) => this.#layout.nodes.map((to) => ({ slot, from: this.#layout.node(id), to })));
    const best = cheapest(
      moves.filter((move) => this.#rackGain(move) > 0),
      (move) => [-this.#rackGain(move), move.to.replicas - move.from.replicas, this.#newPartnersOf(move.to)(move)],
    );
    return best && [best];
  }

  /** The next step for a partition that a team has in part. Self-healing needs this, since it replaces one voter at a time. */
  towardsTeam(teams: readonly Team[], targets: ReadonlySet<number>, mayMove: MayMove): Move | undefined {
    for (const team of teams) {
      const receivers = team.filter(({ id }) => targets.has(id));
      for (const slot of new Set(receivers.flatMap(({ movable }) => [...movable]))) {
        const outsiders = slot.replicas
          .flatMap((id) => this.#layout.node(id) ?? [])
          .filter((node) => !team.includes(node));
        const move = outsiders
          .flatMap((from) => receivers.map((to) => ({ slot, from, to })))
          .find(
            (each) =>
              each.from.replicas - each.to.replicas >= 2 &&
              this.#rackGain(each) >= 0 &&
              mayMove(slot, each.from.id, each.to.id),
          );
        if (move !== undefined) return move;
      }
    }
    return undefined;
  }

  forCounts(targets?: ReadonlySet<number>, mayMove: MayMove = () => true): Move[] | undefined {
    for (const [from, to] of this.#layout.pairs('replicas')) {
      const surplus = from.replicas - to.replicas;
      if (surplus < 2 || targets?.has(to.id) === false) continue;
      const fittingBytes = (from.bytes - to.bytes) / surplus;
      const allowed = this.#allowed(from, to).filter(({ slot }) => mayMove(slot, from.id, to.id));
      const newPartners = this.#newPartnersOf(to);
      const best = cheapest(allowed, ({ slot, slot: { source } }) => [
        newPartners({ slot, from, to }),
        // Prefer a replica that this plan has already moved: redirecting it costs no extra copy.
        Number(source.replicas.includes(from.id) && !source.replicas.includes(to.id)),
        to.topics.of(source.topic) - from.topics.of(source.topic),
        Math.abs(source.bytes - fittingBytes),
      ]);
      if (best !== undefined) return [best];
    }
    return undefined;
  }

  /**
   * Plans moves that even out bytes: a large replica goes to a lighter node, and a small one comes back unless the replica counts allow
   * for the difference.
   */
  #forBytes(): Move[] | undefined {
    const fitsTraffic = this.#trafficTest();
    for (const [from, to] of this.#unevenInBytes()) {
      const gap = from.bytes - to.bytes;
      const back = cheapest(this.#amongPartners(to, from), (move) => [bytesOf(move)]);
      const exchanges = this.#amongPartners(from, to).flatMap((move) => [
        ...(from.replicas > to.replicas ? [[move]] : []),
        ...(back === undefined ? [] : [[move, back]]),
      ]);
      const gainOf = ([move, other]: Move[]): number => {
        const shifted = bytesOf(move) - bytesOf(other);
        return Math.min(shifted, gap - shifted);
      };
      const worthwhile = exchanges.filter(
        (moves) => gainOf(moves) * COPIED_PER_GAIN > bytesOf(moves[0]) + bytesOf(moves[1]),
      );
      const harmless = worthwhile.filter(([move, other]) => {
        const shifted = trafficOf(move) - trafficOf(other);
        return fitsTraffic(to, shifted) && fitsTraffic(from, -shifted);
      });
      const best = cheapest(harmless, (moves) => [-gainOf(moves)]);
      if (best !== undefined) return best;
    }
    return undefined;
  }

  /** Like `#forBytes`, with whole partitions, for nodes that are not partners. */
  #swapForBytes(): Swap | undefined {
    const fitsTraffic = this.#trafficTest();
    for (const [from, to] of this.#unevenInBytes()) {
      const useful = swapsBetween(from, to, 'bytes').flatMap((swap) => {
        const { heavy, light } = swap;
        if (heavy.replicas.includes(to.id) || light.replicas.includes(from.id)) return [];
        const { gain, gapPerShift } = effectOf(this.#layout, swap, 'bytes');
        const evened = (heavy.source.bytes - light.source.bytes) * Math.min(1, gapPerShift - 1);
        if (evened * COPIED_PER_GAIN <= heavy.source.bytes + light.source.bytes) return [];
        const { changes } = effectOf(this.#layout, swap, 'traffic');
        return [...changes].every(([node, change]) => fitsTraffic(node, change)) ? [{ ...swap, gain }] : [];
      });
      if (useful.length > 0) return cheapest(useful, ({ gain }) => [-gain]);
    }
    return undefined;
  }

  *#unevenInBytes(): Iterable<readonly [more: NodeLoad, less: NodeLoad]> {
    const mean = this.#layout.mean('bytes');
    const tolerance = Math.max(TOLERANCE.share * mean, TOLERANCE.bytes);
    for (const [from, to] of this.#layout.pairs('bytes')) {
      const isOutside = Math.max(from.bytes - mean, mean - to.bytes) > tolerance;
      if (isOutside && from.bytes - to.bytes > tolerance) yield [from, to];
    }
  }

  #trafficTest(): (node: NodeLoad, change: number) => boolean {
    const ceiling = trafficCeiling(this.#layout);
    return (node, change) => change <= 0 || node.traffic + change <= ceiling;
  }

  #amongPartners(from: NodeLoad, to: NodeLoad): Move[] {
    const newPartners = this.#newPartnersOf(to);
    return this.#allowed(from, to).filter((move) => newPartners(move) === 0);
  }

  #allowed(from: NodeLoad, to: NodeLoad): Move[] {
    return Array.from(from.movable, (slot) => ({ slot, from, to })).filter((move) => this.#rackGain(move) >= 0);
  }
}

function bytesOf(move: Move | undefined): number {
  return move?.slot.source.bytes ?? 0;
}

function trafficOf(move: Move | undefined): number {
  return move === undefined ? 0 : WEIGHTS.traffic(move.slot.source, move.slot.replicas.indexOf(move.from.id));
}
