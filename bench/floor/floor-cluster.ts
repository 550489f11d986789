/** Starts the baseline's servers (server.ts). Their files are in the given folder, which the caller removes. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Cleanup } from '../../harness/cleanup.js';
import { freePorts } from '../../harness/free-ports.js';
import { compiled } from '../../harness/package-root.js';
import { ServerProcess } from '../../harness/server-process.js';
import type { FloorServerOptions } from './server.js';

export type FloorStorage = 'disk' | 'memory';

export interface FloorCluster {
  /** Where clients connect: the leader, on the loopback interface. */
  readonly port: number;
  /** The baseline's servers; the leader is the last. */
  readonly servers: readonly ServerProcess[];
}

/** Starts the baseline's leader, either with two followers or alone. */
export async function startFloor(
  storage: FloorStorage,
  folder: string,
  cleanup: Cleanup,
  followers: 0 | 2 = 2,
): Promise<FloorCluster> {
  mkdirSync(folder, { recursive: true });
  const launch = async (name: string, options: FloorServerOptions): Promise<ServerProcess> => {
    const file = storage === 'disk' ? join(folder, `${name}.ring`) : undefined;
    const args = [compiled('bench/floor/server.js'), JSON.stringify({ ...options, file })];
    const server = new ServerProcess({ name, command: process.execPath, args, folder }, cleanup).start();
    await server.logged('ready');
    return server;
  };
  const [port, ...ports] = (await freePorts(1 + followers)) as [number, ...number[]];
  const others = await Promise.all(ports.map((port, i) => launch(`follower-${i + 1}`, { port })));
  return { port, servers: [...others, await launch('leader', { port, followers: ports })] };
}
