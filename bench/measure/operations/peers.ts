/** The systems that Varve's small operations are compared with, and what each needs on this machine. */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { findProgram } from '../../../harness/programs.js';
import { etcd } from '../../peers/etcd.js';
import { installedFolder, type Package, runTool } from '../../peers/install.js';
import { rabbitmq } from '../../peers/rabbitmq.js';
import { redis } from '../../peers/redis.js';
import { BULLMQ_VERSION } from '../jobs/systems.js';

export interface Peer {
  readonly title: string;
  /** What `--install` installs. */
  readonly packages: readonly Package[];
  /** A program that must be on the PATH. Debian's package of it has the same name. */
  readonly program?: string;
}

function npmPackage(name: string, version: string, ...others: string[]): Package {
  return {
    folder: `${name}-${version}`,
    toolchain: { programs: ['npm'], install: 'install npm' },
    build: (folder) => runTool('npm', ['install', '--prefix', '.', `${name}@${version}`, ...others], folder),
  };
}

const LIBRARIES = {
  'better-sqlite3': npmPackage('better-sqlite3', '12.11.1'),
  bullmq: npmPackage('bullmq', BULLMQ_VERSION, 'ioredis@6.2.0'),
  etcd3: npmPackage('etcd3', '1.1.2'),
};

export const PEERS = {
  sqlite: { title: 'SQLite', packages: [LIBRARIES['better-sqlite3']] },
  redis: { title: 'Redis', packages: [redis.server!] },
  bullmq: { title: 'BullMQ', packages: [redis.server!, LIBRARIES.bullmq] },
  etcd: { title: 'etcd', packages: [etcd.server!, LIBRARIES.etcd3] },
  rabbitmq: { title: 'RabbitMQ', packages: [rabbitmq.server!] },
  mosquitto: { title: 'Mosquitto', packages: [], program: 'mosquitto' },
  node: { title: 'Bare Node.js', packages: [] },
  kcat: { title: 'kcat', packages: [], program: 'kcat' },
  sqliteShell: { title: 'sqlite3', packages: [], program: 'sqlite3' },
} satisfies Record<string, Peer>;

export const PEER_PACKAGES: readonly Package[] = [
  ...new Set(Object.values<Peer>(PEERS).flatMap(({ packages }) => packages)),
];

/** @returns what the peer lacks, and how to get it; undefined if it can run */
export function whyMissing({ packages, program }: Peer): string | undefined {
  const missing = packages.find((item) => installedFolder(item) === undefined);
  if (missing !== undefined) return `${missing.folder} is not installed; add --install`;
  if (program === undefined || findProgram(program) !== undefined) return undefined;
  return `${program} is not on the PATH (Debian: apt-get install ${program})`;
}

/** Loads an installed library, which Varve does not depend on and has no types for. */
// biome-ignore lint/suspicious/noExplicitAny: see above
export function library(name: keyof typeof LIBRARIES): any {
  return createRequire(join(installedFolder(LIBRARIES[name])!, 'package.json'))(name);
}
