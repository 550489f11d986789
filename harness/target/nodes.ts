/** Gives the nodes of any broker their ports and directories, and starts them. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Cleanup } from '../cleanup.js';
import type { NodePlace } from '../cluster/cluster-network.js';
import type { Disk } from '../cluster/launcher.js';
import { freePorts } from '../free-ports.js';
import { ServerProcess } from '../server-process.js';
import type { Target, TargetNode } from './target.js';

const PORTS_PER_NODE = 4;

export interface NodesPlace {
  readonly folder: string;
  readonly cleanup: Cleanup;
  /** The prefix of each node's name. Default: the name of the setting. */
  readonly name?: string;
  readonly cwd?: string;
  readonly disks?: readonly Disk[] | undefined;
  /** The nodes' network addresses. Default: the loopback interface. */
  readonly places?: readonly NodePlace[] | undefined;
}

export interface StartedNodes {
  readonly nodes: readonly TargetNode[];
  readonly servers: readonly ServerProcess[];
  /** `host:port,…` for clients. */
  readonly address: string;
}

/** Starts the broker's nodes. They may not be ready yet when the promise resolves. */
export async function startNodes(
  target: Pick<Target, 'nodes' | 'command'>,
  setting: string,
  { folder, cleanup, name = setting, cwd = folder, disks = [], places = [] }: NodesPlace,
): Promise<StartedNodes> {
  const nodes: TargetNode[] = [];
  for (let i = 0; i < target.nodes; i++) {
    const [port, peerPort, ...sparePorts] = (await freePorts(PORTS_PER_NODE)) as [number, number, ...number[]];
    const home = join(folder, `${name}-${i + 1}`);
    const data = join(disks[i]?.path ?? home, 'data');
    for (const path of [home, data]) mkdirSync(path, { recursive: true });
    nodes.push({ id: i + 1, host: places[i]?.host ?? '127.0.0.1', port, peerPort, sparePorts, data, folder: home });
  }
  const lines = await Promise.all(nodes.map((node) => target.command({ node, nodes, setting })));
  const servers = lines.map((line, i) => {
    const [command, ...args] = line.map(String) as [string, ...string[]];
    const inNetwork = places[i]?.command;
    const machines = [disks[i], inNetwork && { command: inNetwork }];
    const options = { name: `${name} ${i + 1}`, command, args, folder, cwd, machines, isGroup: true };
    return new ServerProcess(options, cleanup).start();
  });
  return { nodes, servers, address: nodes.map(({ host, port }) => `${host}:${port}`).join() };
}
