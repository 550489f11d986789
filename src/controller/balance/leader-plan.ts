/**
 * Chooses each partition's preferred leader. Pure. Leaders are balanced per topic, and then over the whole cluster,
 * which takes precedence. If an overloaded node shares no partition with an underloaded one, leaderships shift along a
 * chain of nodes found by breadth-first search, so the totals end as even as the replicas allow.
 *
 * A partition with traffic changes its leader only for the totals, and last, since traffic-plan.ts may have chosen that leader.
 */
import { isLess } from '../costs.js';
import { type Layout, type Slot, Tally } from './layout.js';

type Hop = readonly [slot: Slot, to: number];

export function planLeaders(layout: Layout): void {
  const slots = layout.slots.filter(({ source }) => !source.isInternal);
  const topics = new Map<string, Slot[]>();
  for (const slot of slots) {
    if (!topics.has(slot.source.topic)) topics.set(slot.source.topic, []);
    topics.get(slot.source.topic)!.push(slot);
  }
  const cost = (): number[] => [squares(slots), [...topics.values()].reduce((sum, each) => sum + squares(each), 0)];
  const leads = (slot: Slot, id: number): number =>
    topics.get(slot.source.topic)!.reduce((count, { replicas }) => count + Number(replicas[0] === id), 0);

  // Per-topic and cluster-wide balance may conflict. Undo a round that brings no net gain, so that replanning changes
  // nothing.
  for (;;) {
    const [before, costBefore] = [layout.slots.map(({ replicas }) => replicas), cost()];
    for (const ofTopic of topics.values()) even(layout, ofTopic, isIdle);
    even(layout, slots, (slot, to) => isIdle(slot) && leads(slot, slot.replicas[0]!) > leads(slot, to));
    even(layout, slots, isIdle);
    even(layout, slots);
    if (isLess(cost(), costBefore)) continue;
    layout.restore(before);
    return;
  }
}

function isIdle({ source }: Slot): boolean {
  return !source.bytesPerSecond;
}

function leadersOf(slots: readonly Slot[]): Tally<number> {
  const leaders = new Tally<number>();
  for (const { replicas } of slots) leaders.add(replicas[0]!, 1);
  return leaders;
}

function squares(slots: readonly Slot[]): number {
  const leaders = leadersOf(slots);
  return slots.reduce((sum, { replicas }) => sum + leaders.of(replicas[0]!), 0);
}

/** Moves leaderships along chains of nodes, as long as a chain ends at a node that leads at least two fewer partitions. */
function even(layout: Layout, slots: readonly Slot[], mayPass = (_slot: Slot, _to: number) => true): void {
  const ids = layout.nodes.map(({ id }) => id);
  const leaders = leadersOf(slots);
  const led = new Map(ids.map((id) => [id, new Set<Slot>()]));
  for (const slot of slots) if (!slot.source.isFixed) led.get(slot.replicas[0]!)!.add(slot);

  const chainFrom = (start: number): Hop[] | undefined => {
    const fewest = Math.min(...ids.map((id) => leaders.of(id)));
    if (leaders.of(start) - fewest < 2) return undefined;
    const chains = new Map<number, Hop[]>([[start, []]]);
    let best = start;
    for (const [from, chain] of chains) {
      for (const slot of led.get(from)!) {
        for (const to of slot.replicas) {
          if (chains.has(to) || !mayPass(slot, to)) continue;
          chains.set(to, [...chain, [slot, to]]);
          if (leaders.of(to) < leaders.of(best)) best = to;
        }
        if (leaders.of(best) === fewest) return chains.get(best);
      }
    }
    return leaders.of(start) - leaders.of(best) < 2 ? undefined : chains.get(best);
  };
  const nextChain = (): Hop[] | undefined => {
    for (const id of ids.toSorted((a, b) => leaders.of(b) - leaders.of(a))) {
      const chain = chainFrom(id);
      if (chain !== undefined) return chain;
    }
    return undefined;
  };

  for (let chain = nextChain(); chain !== undefined; chain = nextChain()) {
    for (const [slot, to] of chain) {
      const from = slot.replicas[0]!;
      leaders.add(from, -1);
      leaders.add(to, 1);
      led.get(from)!.delete(slot);
      led.get(to)!.add(slot);
      layout.place(slot, [to, ...slot.replicas.filter((id) => id !== to)]);
    }
  }
}
