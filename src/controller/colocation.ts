/**
 * Which nodes share a host's memory, or a disk. Pure. From feature level 9 on, a node that has a rack registers its location with the
 * controller, so the shares follow the cluster's membership, and do not change while a node restarts.
 *
 * Nodes of different racks never count as colocated: the operator has declared them independent, and virtual machines that were cloned
 * while running have one boot id.
 */
import type { DiskLocation } from '../disk/disk-location.js';
import type { RackedNode } from './racks.js';

export interface LocatedNode extends RackedNode {
  readonly location?: DiskLocation | undefined;
}

/** The ids of the nodes on the machine of node `id`, including that one. */
export function nodesOnHost(nodes: readonly LocatedNode[], id: number): number[] {
  return sharing(nodes, id, ['machine']);
}

/** The ids of the nodes on the file system of node `id`, including that one. */
export function nodesOnDisk(nodes: readonly LocatedNode[], id: number): number[] {
  return sharing(nodes, id, ['machine', 'device']);
}

function sharing(nodes: readonly LocatedNode[], id: number, parts: readonly (keyof DiskLocation)[]): number[] {
  const { rack, location } = nodes.find((node) => node.id === id) ?? {};
  if (location === undefined) return [id];
  return nodes
    .filter((node) => node.rack === rack && parts.every((part) => node.location?.[part] === location[part]))
    .map((node) => node.id);
}
