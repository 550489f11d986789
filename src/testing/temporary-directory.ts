/**
 * The temporary directory of a test broker, deleted by `remove` or at process exit. A process killed by a signal cannot
 * clean up, so the name contains the owner's pid, and the next broker removes directories whose owner is gone.
 */
import { createHash } from 'node:crypto';
import { mkdtempSync, readlinkSync, rmSync } from 'node:fs';
import { readdir, rm } from 'node:fs/promises';
import { hostname, tmpdir } from 'node:os';
import { join } from 'node:path';
import { runInThisContext } from 'node:vm';

export interface TemporaryDirectory {
  readonly path: string;
  remove(): Promise<void>;
}

/** Retry the removal: at exit the nodes are still running, and may create a file in a just-emptied directory. */
const REMOVAL = { recursive: true, force: true, maxRetries: 3, retryDelay: 10 };
/** Jest's `process` is a copy that never emits 'exit'. */
const realProcess = runInThisContext('process') as NodeJS.Process;
const paths = new Set<string>();
let hasSwept = false;

export function makeTemporaryDirectory(): TemporaryDirectory {
  const prefix = `varve-broker-${pidNamespace()}-`;
  if (!hasSwept) removeAbandoned(prefix).catch(() => {});
  hasSwept = true;
  const path = mkdtempSync(join(tmpdir(), `${prefix}${realProcess.pid}-`));
  if (paths.size === 0) realProcess.on('exit', removeAll);
  paths.add(path);
  return {
    path,
    async remove() {
      await rm(path, REMOVAL);
      paths.delete(path);
      if (paths.size === 0) realProcess.off('exit', removeAll);
    },
  };
}

function removeAll(): void {
  for (const path of paths) {
    try {
      rmSync(path, REMOVAL);
    } catch {
      // Windows may refuse the removal while files are open. The next process removes the directory.
    }
  }
}

async function removeAbandoned(prefix: string): Promise<void> {
  const parent = tmpdir();
  for (const name of await readdir(parent)) {
    const pid = name.startsWith(prefix) ? /^(\d+)-\w{6}$/.exec(name.slice(prefix.length))?.[1] : undefined;
    if (pid !== undefined && isGone(Number(pid))) await rm(join(parent, name), REMOVAL).catch(() => {});
  }
}

function isGone(pid: number): boolean {
  try {
    return !realProcess.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ESRCH';
  }
}

/** Containers may share a temporary directory without seeing each other's processes. */
function pidNamespace(): string {
  const hash = createHash('sha256').update(hostname());
  try {
    hash.update(readlinkSync('/proc/self/ns/pid'));
  } catch {
    // Only Linux has PID namespaces.
  }
  return hash.digest('hex').slice(0, 8);
}
