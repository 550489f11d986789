/**
 * What the nodes of a cluster can lose together: a rack, a machine or a disk. Pure.
 *
 * Nodes of different racks share nothing, since the operator has declared them independent. Otherwise, nodes share a machine if they have
 * the same address or the same boot id. The address still holds after a reboot, when only some of them have registered the new boot id.
 * Nodes of a machine share a disk unless they have registered different file systems.
 *
 * colocation.ts answers the opposite question, which nodes are *known* to share memory or space.
 */
import type { LocatedNode } from './colocation.js';
import { isLess } from './costs.js';
import { rackOf } from './racks.js';

export const DOMAIN_KINDS = ['rack', 'machine', 'disk'] as const;
export type DomainKind = (typeof DOMAIN_KINDS)[number];

export interface SitedNode extends LocatedNode {
  readonly host?: string | undefined;
}

/** The names of a node's domains, which mean nothing outside one `FailureDomains`. */
export type Site = Readonly<Record<DomainKind, string>>;

export interface Improvement {
  readonly from: number;
  readonly to: number;
  /** @see FailureDomains.crowding */
  readonly crowding: readonly number[];
}

export class FailureDomains {
  readonly #sites = new Map<number, Site>();

  constructor(nodes: readonly SitedNode[]) {
    for (const together of groupByMachine(nodes)) {
      const machine = `${together[0]!.id}`;
      const someDevice = together.find(({ location }) => location !== undefined)?.location?.device;
      for (const node of together) {
        const disk = `${machine} ${node.location?.device ?? someDevice}`;
        this.#sites.set(node.id, { rack: rackOf(node), machine, disk });
      }
    }
  }

  /** A node that is not registered is taken to be on its own. */
  siteOf(id: number): Site {
    return this.#sites.get(id) ?? { rack: rackOf({ id, rack: '' }), machine: `${id}`, disk: `${id}` };
  }

  /** These nodes by their domain, the largest group first. */
  groups(kind: DomainKind, ids: readonly number[]): number[][] {
    const groups = new Map<string, number[]>();
    for (const id of ids) {
      const domain = this.siteOf(id)[kind];
      groups.set(domain, [...(groups.get(domain) ?? []), id]);
    }
    return [...groups.values()].sort((a, b) => b.length - a.length);
  }

  /** The number of pairs among these nodes that share a rack, a machine and a disk. Lower is better spread, compared in that order. */
  crowding(ids: readonly number[]): number[] {
    return DOMAIN_KINDS.map((kind) => pairsIn(this.groups(kind, ids)));
  }

  /** Every replacement of one of these nodes by another of the cluster that spreads them better. */
  improvements(ids: readonly number[]): Improvement[] {
    const present = this.crowding(ids);
    if (present.every((pairs) => pairs === 0)) return [];
    const others = [...this.#sites.keys()].filter((id) => !ids.includes(id));
    return ids
      .flatMap((from) => others.map((to) => ({ from, to, crowding: this.crowding(replaced(ids, from, to)) })))
      .filter(({ crowding }) => isLess(crowding, present));
  }
}

export function replaced(ids: readonly number[], from: number, to: number): number[] {
  return ids.map((id) => (id === from ? to : id));
}

export function pairsIn(groups: readonly (readonly number[])[]): number {
  return groups.reduce((sum, { length }) => sum + (length * (length - 1)) / 2, 0);
}

function groupByMachine(nodes: readonly SitedNode[]): SitedNode[][] {
  let machines: SitedNode[][] = [];
  for (const node of nodes) {
    const joined = machines.filter((together) => together.some((other) => shareMachine(node, other)));
    machines = [...machines.filter((together) => !joined.includes(together)), [...joined.flat(), node]];
  }
  return machines;
}

function shareMachine(a: SitedNode, b: SitedNode): boolean {
  if (a.rack !== b.rack) return false;
  if (a.host !== undefined && a.host === b.host) return true;
  return a.location !== undefined && a.location.machine === b.location?.machine;
}
