/** Kills a process (kill -9) as it enters its nth system call of a kind, a moment that random timing rarely hits. */
import type { ServerProcess } from '../../../harness/server-process.js';
import { SYNCS, trace } from './tracer.js';

/** System calls that change files. strace counts per thread, so rare calls are only hit on their first occurrence. */
export const MOMENTS = [
  { what: 'a sync', calls: SYNCS, most: 40 },
  { what: 'a write to the journal', calls: ['pwritev', 'pwritev2', 'pwrite64'], most: 60 },
  { what: 'a new file', calls: ['openat'], most: 6 },
  { what: 'a rename', calls: ['?rename', '?renameat', 'renameat2'], most: 1 },
  { what: 'a deletion', calls: ['?unlink', 'unlinkat'], most: 1 },
  { what: 'an allocation or a truncation', calls: ['fallocate', 'ftruncate'], most: 1 },
] as const;

/** Returns whether the node reached the call within `ms`. It is killed either way. */
export async function killAtCall(
  node: ServerProcess,
  calls: readonly string[],
  nth: number,
  ms: number,
): Promise<boolean> {
  const tracer = trace(node.pid as number, calls, `signal=SIGKILL:when=${nth}`);
  // Ignore a failure to start strace: the wait below then times out.
  tracer.on('error', () => {});
  const isMet = await node.endsWithin(ms);
  tracer.kill('SIGKILL');
  if (!isMet) await node.kill();
  return isMet;
}
