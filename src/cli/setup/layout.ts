/** The cluster layout: each host's nodes, ports and directories. Adding hosts never changes existing nodes. */
import { posix } from 'node:path';
import { isLoopback } from '../../brokers/shared/options.js';
import { checkClusterId } from '../../cluster/node-options.js';
import { VarveError } from '../../errors.js';
import { quoted } from '../../input/terminal-text.js';
import { nodeName } from '../../rpc/peer-certificate.js';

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
  /** Additional host names to put in every node's certificate. */
  readonly names?: readonly string[];
  /**
   * Whether ACLs cover ActiveMQ's virtual topics. Missing in the folders of earlier releases, whose added hosts must behave like their
   * first ones.
   */
  readonly virtualTopicAcls?: boolean;
}

export interface PlannedNode {
  readonly id: number;
  readonly host: string;
  readonly data: string;
  readonly ports: Readonly<Record<string, number>>;
  /** The node is one of the cluster's initial nodes. */
  readonly isInitial: boolean;
}

const MAX_PORT = 65_535;

/** @throws VarveError INVALID_CONFIG */
export function planNodes({ clusterId, data, nodesPerHost, ports, hosts, names = [] }: Layout): PlannedNode[] {
  checkClusterId(clusterId);
  const local = hosts.flat().find(isLoopback);
  if (local !== undefined && !hosts.flat().every(isLoopback))
    throw invalid(`the other hosts cannot reach ${quoted(local)}: name it as they know it`);
  const identity = names.find(
    (name) => name === nodeName(Number(/^node-(\d+)\./.exec(name)?.[1]), clusterId).toLowerCase(),
  );
  if (identity !== undefined) throw invalid(`--names: ${quoted(identity)} would let every node pass for that node`);
  const slots = portsOfSlots(ports, nodesPerHost);
  const nodes: PlannedNode[] = [];
  for (const [step, added] of hosts.entries()) {
    // Consecutive ids are on different hosts.
    for (const [slot, own] of slots.entries()) {
      for (const host of added) {
        const id = nodes.length + 1;
        const directory = posix.join(data[slot % data.length]!, `node-${id}`);
        nodes.push({ id, host, data: directory, ports: own, isInitial: step === 0 });
      }
    }
  }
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
function portsOfSlots(first: Readonly<Record<string, number>>, count: number): Readonly<Record<string, number>>[] {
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
  return [first, ...Array.from({ length: count - 1 }, () => Object.fromEntries(Object.entries(first).map(next)))];
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_CONFIG', message);
}
