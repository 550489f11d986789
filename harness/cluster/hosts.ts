/**
 * A cluster of three hosts with several nodes each, laid out as by `varve cluster init --nodes-per-host`: consecutive ids are on
 * different hosts, and each host is a rack. Hosts and nodes are numbered from 1.
 */
import { Option } from 'commander';
import type { Admin } from '../../src/client/admin/admin.js';
import { integerArgument } from '../../src/input/argument.js';

export const HOSTS = 3;
export const MAX_NODES_PER_HOST = 64;

export function nodesPerHostOption(description: string, max: number = MAX_NODES_PER_HOST): Option {
  return new Option('--nodes-per-host <n>', description).argParser(integerArgument(1, max));
}

export function hostOf(node: number): number {
  return 1 + ((node - 1) % HOSTS);
}

export function rackOf(node: number): string {
  return `host-${hostOf(node)}`;
}

/** The nodes that share a host with `node`, itself included. Without `nodesPerHost`, every node has a host of its own. */
export function nodesBeside(node: number, nodesPerHost: number | undefined): number[] {
  if (nodesPerHost === undefined) return [node];
  return Array.from({ length: nodesPerHost }, (_, slot) => hostOf(node) + slot * HOSTS);
}

/** Whether all nodes have joined and named their racks. A topic that is created earlier is placed on only some of them. */
export async function haveJoined(admin: Admin, nodes: number): Promise<boolean> {
  const described = await admin.describeCluster();
  return described.nodes.filter(({ isUp, rack }) => isUp && rack !== '').length === nodes;
}
