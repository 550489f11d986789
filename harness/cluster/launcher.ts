/** Starts a cluster of `varve node` processes on this machine, for the benchmark and for fault injection. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Cleanup } from '../cleanup.js';
import { freePorts } from '../free-ports.js';
import type { ClusterNetwork, NodePlace } from './cluster-network.js';
import { HOSTS, hostOf, rackOf } from './hosts.js';
import { compiled } from '../package-root.js';
import { type Machine, ServerProcess } from '../server-process.js';

const HOST = '127.0.0.1';

export interface Disk extends Machine {
  /** The mount point. */
  readonly path: string;
}

export interface LaunchOptions {
  /** The folder for logs, and for the data of nodes without a disk (`node-1`, …). Created if missing; existing data is opened. */
  readonly folder: string;
  readonly cleanup: Cleanup;
  /** The number of nodes. Default: 3. */
  readonly nodes?: number;
  /** In place of `nodes`: three hosts with this many nodes each, configured as by `varve cluster init` (hosts.ts). */
  readonly nodesPerHost?: number | undefined;
  /** The cluster id. Default: `varve-bench`. */
  readonly clusterId?: string;
  /** The path of the `varve` program. Default: this package's. */
  readonly program?: string | undefined;
  /** Further flags of every node. */
  readonly flags?: readonly string[] | undefined;
  /** Further flags of single nodes, indexed like `machines`. */
  readonly ownFlags?: readonly (readonly string[])[];
  /** A protocol listener to start on every node, named as in the node's flags. */
  readonly listener?: string | undefined;
  /** One disk per node, indexed like `machines`; with `nodesPerHost`, one per host. */
  readonly disks?: readonly Disk[] | undefined;
  /** Each node's command wrappers, innermost first: a preloaded module comes before a faked clock. */
  readonly machines?: readonly (readonly (Machine | undefined)[])[];
  /** Opens a network in front of the nodes and their listeners. Default: direct connections. */
  readonly network?: ((ports: number[], listenerPorts: number[]) => Promise<ClusterNetwork>) | undefined;
  /** @see ServerOptions.isGroup */
  readonly isGroup?: boolean;
}

export interface LaunchedCluster {
  /** The node processes, in the order of node ids from 1, like the other lists. */
  readonly nodes: readonly ServerProcess[];
  readonly brokers: readonly string[];
  /** The address of each node's protocol listener. */
  readonly listeners: readonly string[];
  readonly dataFolders: readonly string[];
  /** The cluster's network. The cleanup closes it if the caller has not. */
  readonly network: ClusterNetwork | undefined;
}

/** Starts the nodes of a cluster. They may not be ready yet when the promise resolves. */
export async function launchCluster(options: LaunchOptions): Promise<LaunchedCluster> {
  const { folder, cleanup, nodesPerHost, clusterId = 'varve-bench', listener, isGroup } = options;
  const count = nodesPerHost === undefined ? (options.nodes ?? 3) : HOSTS * nodesPerHost;
  const disks = Array.from({ length: count }, (_, i) => options.disks?.[nodesPerHost ? hostOf(i + 1) - 1 : i]);
  mkdirSync(folder, { recursive: true });
  const ports = await freePorts(listener === undefined ? count : 2 * count);
  const listenerPorts = ports.splice(count);
  const network = await options.network?.(ports, listenerPorts);
  cleanup.atEnd(() => network?.close());
  const places = network?.places ?? ports.map((port): NodePlace => ({ host: HOST, port, broker: `${HOST}:${port}` }));
  const brokers = places.map(({ broker }) => broker);
  const listeners = listenerPorts.map((port, i) => brokers[i]!.replace(/\d+$/, `${port}`));
  const dataFolders = places.map((_, i) => join(disks[i]?.path ?? folder, `node-${i + 1}`));
  const nodes = places.map(({ host, port, command }, i) => {
    const args = [
      ...[options.program ?? compiled('src/cli/main.js'), 'node', '--format-if-missing', '--data', dataFolders[i]!],
      ...['--id', `${i + 1}`, '--cluster-id', clusterId, '--listen', `${host}:${port}`],
      ...['--peers', brokers.map((broker, j) => `${j + 1}@${broker}`).join()],
      ...(listener ? [`--${listener}-listen`, `${host}:${listenerPorts[i]}`] : []),
      ...(listener && network ? ['--advertise', `${listener}=${listeners[i]}`] : []),
      ...(nodesPerHost ? ['--rack', rackOf(i + 1), '--heal-after-ms', '15m'] : []),
      ...(options.flags ?? []),
      ...(options.ownFlags?.[i] ?? []),
    ];
    const machines = [...(options.machines?.[i] ?? []), disks[i], command && { command }];
    const name = `node ${i + 1}`;
    return new ServerProcess({ name, command: process.execPath, args, folder, machines, isGroup }, cleanup).start();
  });
  return { nodes, brokers, listeners, dataFolders, network };
}
