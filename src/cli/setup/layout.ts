/** The cluster layout: each host's nodes, ports and directories. Later changes never give a node another id, port or directory. */
import { isLoopback } from '../../access/open-port.js';
import { posix } from 'node:path';
import { checkClusterId } from '../../cluster/node-options.js';
import { VarveError } from '../../errors/errors.js';
import { quoted } from '../../input/terminal-text.js';
import { nodeName } from '../../rpc/peer-certificate.js';
import { SETTINGS } from '../settings.js';

/** The settings that all hosts share. */
export interface ClusterSettings {
  readonly clusterId: string;
  /** The folders that hold the data directories, typically one for each disk. */
  readonly data: readonly string[];
  readonly nodesPerHost: number;
  /** The ports of a host's first node: `varve`, `metrics`, and one for each listener. */
  readonly ports: Readonly<Record<string, number>>;
}

export interface Layout extends ClusterSettings {
  /** The hosts in groups: first the initial hosts, then one group for each later addition. */
  readonly hosts: readonly (readonly string[])[];
  /** Missing while every host has had `nodesPerHost` nodes from the start, each with its own ports. */
  readonly roster?: Roster;
  /** Additional host names to put in every node's certificate. */
  readonly names?: readonly string[];
  /**
   * Missing in the folders of some earlier releases. An added host gets the same setting as the first ones, since `varve doctor` compares
   * them.
   */
  readonly virtualTopicAcls?: boolean;
  /** The id of the cluster whose backup this one starts from. Its first node then founds it alone, and the others are added. */
  readonly restoredFrom?: string;
  /** The values of `--set` by key, as YAML, for the nodes that are added later. */
  readonly settings?: Readonly<Record<string, string>>;
}

/** Every node that was ever planned. A host's nodes beyond `nodesPerHost` are retired, and return if that is raised again. */
export interface Roster {
  /** The host of each node, in the order of their ids. */
  readonly hosts: readonly string[];
  readonly initialNodes: number;
  /** This many nodes of a host have ports of their own. The others use the first node's, for the listeners that can share a port. */
  readonly nodesWithOwnPorts: number;
}

export interface PlannedNode {
  readonly id: number;
  readonly host: string;
  readonly data: string;
  readonly ports: Readonly<Record<string, number>>;
  /** The node is one of the cluster's initial nodes. */
  readonly isInitial: boolean;
  /** Set if the node's host should no longer run it. */
  readonly isRetired?: true;
}

const MAX_PORT = 65_535;

/** The layout's roster, extended by the nodes that its hosts lack. Consecutive ids are on different hosts. */
export function rosterOf({ hosts: groups, nodesPerHost, roster }: Layout): Roster {
  const hosts = [...(roster?.hosts ?? [])];
  for (const group of groups) {
    for (let slot = 0; slot < nodesPerHost; slot++)
      hosts.push(...group.filter((host) => countOf(host, hosts) === slot));
  }
  return { initialNodes: groups[0]!.length * nodesPerHost, nodesWithOwnPorts: nodesPerHost, ...roster, hosts };
}

function countOf(host: string, hosts: readonly string[]): number {
  return hosts.filter((each) => each === host).length;
}

export function canSharePort(listener: string): boolean {
  return SETTINGS.some(({ key }) => key === `${listener}.sharePort`);
}

/** @throws VarveError INVALID_CONFIG */
export function planNodes(layout: Layout): PlannedNode[] {
  const { clusterId, data, nodesPerHost, ports, hosts, names = [] } = layout;
  checkClusterId(clusterId);
  const local = hosts.flat().find(isLoopback);
  if (local !== undefined && !hosts.flat().every(isLoopback))
    throw invalid(`the other hosts cannot reach ${quoted(local)}: name it as they know it`);
  const identity = names.find(
    (name) => name === nodeName(Number(/^node-(\d+)\./.exec(name)?.[1]), clusterId).toLowerCase(),
  );
  if (identity !== undefined) throw invalid(`--names: ${quoted(identity)} would let every node pass for that node`);
  const roster = rosterOf(layout);
  const slots = roster.hosts.map((host, i) => countOf(host, roster.hosts.slice(0, i)));
  const portsBySlot = portsOfSlots(ports, Math.max(...slots) + 1, roster.nodesWithOwnPorts);
  const nodes = slots.map(
    (slot, i): PlannedNode => ({
      id: i + 1,
      host: roster.hosts[i]!,
      data: posix.join(data[slot % data.length]!, `node-${i + 1}`),
      ports: portsBySlot[slot]!,
      isInitial: i < roster.initialNodes,
      ...(slot >= nodesPerHost && { isRetired: true }),
    }),
  );
  for (const { id, host } of nodes) {
    const [, named] = /^node-(\d+)\./.exec(host) ?? [];
    if (Number(named) === id || host !== nodeName(Number(named), clusterId)) continue;
    throw invalid(
      `the host name ${quoted(host)} would let node ${id} pass for node ${named}: choose another --cluster-id`,
    );
  }
  return nodes;
}

/** The name of a host's folder. It has no colons, since scp would take those of an IPv6 address for the end of a host name. */
export function hostFolder(host: string): string {
  return `hosts/${host.replaceAll(':', '_')}`;
}

/** Assigns ports to each node of a host. Nodes after the first get the next ports that no listener uses. */
function portsOfSlots(
  first: Readonly<Record<string, number>>,
  count: number,
  nodesWithOwnPorts: number,
): Readonly<Record<string, number>>[] {
  const taken = new Map<number, string>();
  for (const [name, port] of Object.entries(first)) {
    if (taken.has(port)) throw invalid(`${taken.get(port)} and ${name} have the same port, ${port}: choose another`);
    taken.set(port, name);
  }
  const next = ([name, from]: [string, number]): [string, number] => {
    let port = from;
    while (taken.has(port)) port++;
    if (port > MAX_PORT)
      throw invalid(`the ports of ${name} for ${count} nodes exceed ${MAX_PORT}: choose a lower one`);
    taken.set(port, name);
    return [name, port];
  };
  return Array.from({ length: count }, (_, slot) => {
    const own = Object.entries(first).filter(([name]) => slot > 0 && (slot < nodesWithOwnPorts || !canSharePort(name)));
    return { ...first, ...Object.fromEntries(own.map(next)) };
  });
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_CONFIG', message);
}
