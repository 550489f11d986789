/**
 * Runs the part of a run that mounts disks in a process with a mount namespace of its own (mounts-host.ts). A namespace that another
 * program creates gets a copy of every mount that it can see. That copy would keep a disk busy, and the next power cut could not remount it.
 */
import { once } from 'node:events';
import { Cleanup } from '../../harness/cleanup.js';
import { compiled } from '../../harness/package-root.js';
import { inOwnMounts } from '../../harness/power/powered-disk.js';
import { VarveError } from '../../src/errors/errors.js';
import type { MountingCalls, MountingMessage } from './mounts-host.js';

/** @throws what the call throws, as a VarveError if it was one */
export async function withOwnMounts<Name extends keyof MountingCalls>(
  name: Name,
  args: Parameters<MountingCalls[Name]>,
  onProgress: (text: string) => void = () => {},
): Promise<Awaited<ReturnType<MountingCalls[Name]>>> {
  const cleanup = new Cleanup();
  try {
    const child = cleanup.spawn(...inOwnMounts(process.execPath, [compiled('torture/target/mounts-host.js')]), {
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
      serialization: 'advanced',
    });
    const ended = once(child, 'close');
    let isInterrupted = false;
    // The process has nodes and a network to remove, for which SIGKILL would leave it no time.
    cleanup.onInterrupt = async () => {
      isInterrupted = true;
      child.kill('SIGTERM');
      await ended.catch(() => {});
    };
    let output = '';
    let outcome: MountingMessage | undefined;
    child.stderr!.on('data', (bytes) => {
      output += bytes;
    });
    child.on('message', (message: MountingMessage) => {
      if ('progress' in message) onProgress(message.progress);
      else outcome = message;
    });
    child.send({ name, args }, () => {});
    const [code, signal] = await ended;
    // The signal's handler ends this process.
    if (isInterrupted) await new Promise(() => {});
    if (outcome && 'result' in outcome) return outcome.result as Awaited<ReturnType<MountingCalls[Name]>>;
    if (outcome && 'error' in outcome)
      throw outcome.code ? new VarveError(outcome.code, outcome.error.message) : outcome.error;
    throw new Error(`the process that mounts the disks ended (${signal ?? `code ${code}`}): ${output.trim()}`);
  } finally {
    await cleanup.finish();
  }
}
