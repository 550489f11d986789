/**
 * Shows a command a copy in place of the user's folder. Each start gets a mount namespace of its own, which needs no root. The tool stays
 * outside, and only ever writes to the copy, so however it ends, the folder is unchanged.
 */
import { spawnSync } from 'node:child_process';
import { unshareCommand } from '../trace/reboot.js';

/** The working directory is entered anew, since the inherited one would still be in the user's folder. */
const MOUNT = 'mount --bind "$0" "$1" && cd "$2" && shift 2 && exec "$@"';

/** The words that precede the command line. All three paths are real ones. */
export function mountCommand(copy: string, folder: string, cwd: string): string[] {
  return [...unshareCommand(), 'sh', '-c', MOUNT, copy, folder, cwd];
}

/** Why this machine cannot mount the copy; undefined if it can. */
export function whyNoMount(copy: string, folder: string): string | undefined {
  const [program, ...args] = mountCommand(copy, folder, '/');
  const { status, stderr, error } = spawnSync(program!, [...args, 'true'], { encoding: 'utf8' });
  return status === 0 ? undefined : (error?.message ?? stderr.trim());
}
