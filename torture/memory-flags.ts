/** Flags of Node.js for a process that plays one short case after the other, beside others that do. */
import { spawnSync } from 'node:child_process';

/**
 * Most of what a case makes is gone an event later: with room for it, little is ever copied. The rest goes with its
 * case: with room for several of them, the heap is seldom marked. Other threads would only take time from other processes.
 */
const ALWAYS = ['--max-semi-space-size=32', '--initial-old-space-size=256', '--single-threaded-gc'];
/** Else buffers have a limit of their own, 64 MiB, and the heap is marked however much room it has. Not every V8 knows it. */
const BUFFERS_SHARE_THE_ROOM = '--external-memory-accounted-in-global-limit';

let flags: readonly string[] | undefined;

export function memoryFlags(): readonly string[] {
  flags ??= [...ALWAYS, ...(isKnown(BUFFERS_SHARE_THE_ROOM) ? [BUFFERS_SHARE_THE_ROOM] : [])];
  return flags;
}

function isKnown(flag: string): boolean {
  return spawnSync(process.execPath, [flag, '--version'], { stdio: 'ignore' }).status === 0;
}
