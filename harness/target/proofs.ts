/** Evidence that a fault reaches a target: its records are on the disk that is struck, and its server is among the processes killed. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readlinkSync, statSync } from 'node:fs';
import { connect } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import type { TargetCluster } from './target-cluster.js';
import type { TargetNode } from './target.js';

const SEARCH_MS = 10_000;
/** The kernel may close a dead process's sockets late, as it does with io_uring. */
const CLOSE_MS = 1000;
/** A port is open after this many connections, and closed after a refusal or this many timeouts in a row. */
const PROBES = { accepted: 10, timeouts: 3 };

export interface Storage {
  /** A file on the node's disk contains one of the records. */
  readonly hasRecords: boolean;
  /** A file on the node's disk was modified under load. */
  readonly hasChanged: boolean;
  /** A file on another disk that the node has open and that contains one of the records. */
  readonly elsewhere: string | undefined;
}

/**
 * Looks for records in the files of a running node.
 * @param loadedAt when the load was running, in milliseconds since 1970
 */
export async function storageOf(
  cluster: TargetCluster,
  id: number,
  identities: readonly string[],
  loadedAt: number,
): Promise<Storage> {
  const { path } = cluster.disk(id);
  const { dev } = statSync(path);
  const { pids, logFile } = cluster.node(id);
  const others = [...new Set(pids.flatMap((pid) => openFilesOf(pid, dev, loadedAt)))].filter(
    (file) => file !== logFile,
  );
  const grep = grepFor(identities);
  const [inside, changed, elsewhere] = await Promise.all([
    firstLine('grep', [...grep, path]),
    firstLine('find', [path, '-type', 'f', '-newermt', `@${loadedAt / 1000}`, '-print', '-quit']),
    others.length === 0 ? undefined : firstLine('grep', [...grep, ...others]),
  ]);
  return { hasRecords: inside !== undefined, hasChanged: changed !== undefined, elsewhere };
}

const grepFor = (identities: readonly string[]): string[] => [
  '-rlzF',
  '--devices=skip',
  ...identities.flatMap((identity) => ['-e', `${identity} `]),
  '--',
];

export async function hasAnyRecord(directory: string, identities: readonly string[]): Promise<boolean> {
  return identities.length > 0 && (await firstLine('grep', [...grepFor(identities), directory])) !== undefined;
}

/** The open files of a process that were modified since a time, except those on one device. */
function openFilesOf(pid: number, exceptDevice: number, since: number): string[] {
  return unlessGone(() => readdirSync(`/proc/${pid}/fd`)).flatMap((fd) =>
    unlessGone(() => {
      const link = `/proc/${pid}/fd/${fd}`;
      const stat = statSync(link);
      return stat.isFile() && stat.size > 0 && stat.dev !== exceptDevice && stat.mtimeMs >= since
        ? [readlinkSync(link)]
        : [];
    }),
  );
}

function unlessGone(list: () => string[]): string[] {
  try {
    return list();
  } catch {
    return [];
  }
}

/** Ignores the program's exit code, since a running server deletes files during the search. */
function firstLine(program: string, args: readonly string[]): Promise<string | undefined> {
  const options = { timeout: SEARCH_MS, env: { ...process.env, LC_ALL: 'C' } };
  return new Promise((resolve) =>
    execFile(program, args, options, (_, text) => resolve(text.split('\n')[0] || undefined)),
  );
}

export async function isListening({ host, port }: TargetNode): Promise<boolean> {
  const socket = connect(port, host);
  return once(socket, 'connect', { signal: AbortSignal.timeout(CLOSE_MS) })
    .then(
      () => true,
      () => false,
    )
    .finally(() => socket.destroy());
}

/**
 * Whether the port of a node that was killed keeps accepting connections. It counts attempts, not time, and one timeout proves
 * nothing, since this process may have been the one that paused.
 */
export async function stillListens({ host, port }: TargetNode): Promise<boolean> {
  for (let accepted = 0, timeouts = 0; accepted < PROBES.accepted; await delay(CLOSE_MS / PROBES.accepted)) {
    const socket = connect(port, host);
    try {
      await once(socket, 'connect', { signal: AbortSignal.timeout(CLOSE_MS) });
      [accepted, timeouts] = [accepted + 1, 0];
    } catch (error) {
      if ((error as Error).name !== 'AbortError' || ++timeouts === PROBES.timeouts) return false;
    } finally {
      socket.destroy();
    }
  }
  return true;
}
