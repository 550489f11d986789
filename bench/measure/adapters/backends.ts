/** The servers and packages that the adapters are compared with, by the benchmark and by the generated programs. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Cleanup } from '../../../harness/cleanup.js';
import { freePorts } from '../../../harness/free-ports.js';
import { compiled } from '../../../harness/package-root.js';
import { startServer } from '../../peers/server.js';

const REDIS_PACKAGES: readonly string[] = [
  '@socket.io/redis-adapter@8.3.0',
  '@socket.io/redis-streams-adapter@0.3.1',
  'aedes-persistence-redis@12.0.0',
  'mqemitter-redis@7.2.1',
  'redis@5.8.2',
];

/** Installs packages that Varve does not depend on. @returns the path from which they resolve */
export function install(packages: readonly string[], folder: string): string {
  execFileSync('npm', ['install', '--prefix', folder, '--no-audit', '--no-fund', '--loglevel=error', ...packages]);
  return join(folder, 'package.json');
}

/** Installs packages into `out/`, once. @returns the path from which they resolve */
export function installOnce(name: string, packages: readonly string[]): string {
  const folder = resolve('out', `${name}-${createHash('sha1').update(`${packages}`).digest('hex').slice(0, 8)}`);
  return existsSync(join(folder, 'package-lock.json')) ? join(folder, 'package.json') : install(packages, folder);
}

/** Installs the Redis adapters that Varve's adapters are compared with. @returns the path from which they resolve */
export function redisPackages(): string {
  return installOnce('redis-adapters', REDIS_PACKAGES);
}

export async function startNode(
  cleanup: Cleanup,
  moreFlags: readonly string[] = [],
): Promise<{ brokers: string[]; pid: number }> {
  const address = `127.0.0.1:${(await freePorts(1))[0]}`;
  const flags = `node --id 1 --cluster-id adapters --data data --format-if-missing --listen ${address}`;
  const args = [compiled('src/cli/main.js'), ...flags.split(' '), ...moreFlags];
  const node = startServer({ name: 'varve', command: process.execPath, args, folder: cleanup.folder() }, cleanup);
  await node.logged('"ready"');
  return { brokers: [address], pid: node.pid! };
}

/** Starts a Redis that, like Varve, answers a write once it is on disk. @returns its port */
export async function startRedis(cleanup: Cleanup, command = 'redis-server'): Promise<number> {
  const [port] = await freePorts(1);
  const args = [...`--bind 127.0.0.1 --port ${port} --appendonly yes --appendfsync always --save`.split(' '), ''];
  await startServer({ name: 'redis', command, args, folder: cleanup.folder() }, cleanup).logged('Ready to accept');
  return port!;
}
