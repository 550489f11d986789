/**
 * Draws the conditions of a cluster from a seed: its hosts, their nodes and disks, when each host comes, the room on each disk, and the
 * links that are missing. Then draws the faults, which strike one host at a time. All times are fixed, so that two runs get the same.
 */
import { Prng } from '../../../harness/prng.js';

export const HEAL_AFTER_MS = 6000;

export interface LayoutNode {
  readonly id: number;
  readonly host: string;
  readonly rack: string;
  readonly disk: string;
  /** A founder is in the first nodes' configuration. Any other node is added by an operator. */
  readonly isFounder: boolean;
  readonly startsAt: number;
}

/** 'scarce' has room for repairs alone. 'tight' is filling, and has room for small partitions alone. */
export type Room = 'ample' | 'scarce' | 'tight';

/** 'silent' drops the packets of both directions, and 'one-way' those of one. 'refused' rejects new connections. */
export interface MissingLink {
  readonly from: number;
  readonly to: number;
  readonly how: 'silent' | 'one-way' | 'refused';
}

export type Fault =
  | { readonly kind: 'host-down'; readonly at: number; readonly forMs: number; readonly host: string }
  | { readonly kind: 'disk-lost'; readonly at: number; readonly forMs: number; readonly disk: string };

export interface LayoutTopic {
  readonly name: string;
  readonly at: number;
  readonly options: { readonly partitions: number; readonly replicas?: number; readonly targetReplicas?: number };
  /** The size of each partition's first record. */
  readonly bytes: number;
}

export interface Layout {
  readonly nodes: readonly LayoutNode[];
  readonly rooms: ReadonlyMap<string, Room>;
  /** When the disks that are not ample fill up. */
  readonly fillsAt: number;
  readonly missingLinks: readonly MissingLink[];
  readonly topics: readonly LayoutTopic[];
  readonly hasQueues: boolean;
  readonly faults: readonly Fault[];
  /** When the links come back, the disks have room again, and all hosts run. */
  readonly endsAt: number;
}

export function drawLayout(seed: number): Layout {
  const random = new Prng(seed);
  const nodes = drawNodes(random);
  const disks = [...new Set(nodes.map(({ disk }) => disk))];
  const hosts = [...new Set(nodes.map(({ host }) => host))];
  const completeAt = Math.max(...nodes.map(({ startsAt }) => startsAt)) + 4000;
  const faults: Fault[] = [];
  let at = completeAt + random.pick([3000, 15_000]);
  // No replication factor outlasts any number of lost disks, so at most one is lost.
  for (const kind of random.pick([['down'], ['down', 'lost'], ['down', 'lost'], ['down', 'down'], ['lost', 'down']])) {
    const forMs = kind === 'down' ? random.pick([3000, 4 * HEAL_AFTER_MS, 4 * HEAL_AFTER_MS]) : 2000;
    if (kind === 'down') faults.push({ kind: 'host-down', at, forMs, host: random.pick(hosts) });
    else faults.push({ kind: 'disk-lost', at, forMs, disk: random.pick(disks) });
    at += forMs + 15_000;
  }
  const founders = nodes.filter(({ isFounder, startsAt }) => isFounder && startsAt === 0).length;
  const topics: LayoutTopic[] = [
    // A restore leaves its topics like this: on the nodes that there are, with a target.
    { name: 'early', at: 0, options: { partitions: 3, targetReplicas: 3 }, bytes: 100 },
    { name: 'pair', at: founders > 1 ? 0 : completeAt, options: { partitions: 2, replicas: 2 }, bytes: 200_000 },
    { name: 'late', at: completeAt, options: { partitions: 3, replicas: 3 }, bytes: random.pick([100, 200_000]) },
  ];
  return {
    nodes,
    rooms: new Map(disks.map((disk) => [disk, random.pick<Room>(['ample', 'ample', 'ample', 'scarce', 'tight'])])),
    fillsAt: random.pick([0, faults[0].at - 500]),
    missingLinks: drawMissingLinks(random, nodes),
    topics,
    hasQueues: random.below(4) === 0,
    faults,
    endsAt: at,
  };
}

function drawNodes(random: Prng): LayoutNode[] {
  const hostCount = random.pick([3, 3, 3, 4]);
  const history = random.pick(['founded', 'late host', 'restored', 'grown']);
  const racks = random.pick(['hosts', 'hosts', 'one zone']);
  const most = history === 'grown' ? 2 : random.pick([2, 2, 3]);
  const places = Array.from({ length: hostCount }, (_, h) => {
    const count = history === 'grown' || random.below(3) > 0 ? most : 1 + random.below(most);
    const hasTwoDisks = random.below(5) === 0;
    return Array.from({ length: count }, (_, slot) => ({ h, slot, disk: `h${h}-${hasTwoDisks ? slot % 2 : 0}` }));
  }).flat();
  // A founding needs a majority, so the late host is one that has less than half of the nodes.
  const late = places.findLast(({ h }) => 2 * places.filter((other) => other.h === h).length < places.length).h;
  const apartMs = random.pick([1000, 5000, 14_000]);
  const arrivalOf = ({ h, slot }) => {
    if (history === 'late host') return { isFounder: true, startsAt: h === late ? 12_000 : 0 };
    if (history === 'restored') return { isFounder: h + slot === 0, startsAt: h + slot === 0 ? 0 : 4000 + h * apartMs };
    if (history === 'grown') return { isFounder: slot === 0 && h < 3, startsAt: slot === 0 && h < 3 ? 0 : 8000 };
    return { isFounder: true, startsAt: 0 };
  };
  return places
    .map((place) => ({ ...place, ...arrivalOf(place) }))
    .sort((a, b) => b.isFounder - a.isFounder || (a.isFounder ? 0 : a.startsAt - b.startsAt) || a.slot - b.slot)
    .map(({ h, disk, isFounder, startsAt }, i) => {
      return { id: i + 1, host: `h${h}`, rack: racks === 'hosts' ? `h${h}` : 'zone', disk, isFounder, startsAt };
    });
}

function drawMissingLinks(random: Prng, nodes: readonly LayoutNode[]): MissingLink[] {
  const pairs = nodes.flatMap((a) => nodes.filter((b) => a.id < b.id && a.host !== b.host).map((b) => [a, b]));
  const amongAdded = pairs.filter(([a, b]) => !a.isFounder && !b.isFounder);
  const chosen = random.pick([
    () => [],
    () => amongAdded,
    () => amongAdded.filter(() => random.below(2) === 0),
    () => [random.pick(pairs)],
    () => [random.pick(pairs), random.pick(pairs)],
  ])();
  return chosen.map((pair) => {
    const how = random.pick<MissingLink['how']>(['silent', 'one-way', 'refused']);
    const [from, to] = how === 'one-way' && random.below(2) === 0 ? pair : pair.toReversed();
    return { from: from.id, to: to.id, how };
  });
}
