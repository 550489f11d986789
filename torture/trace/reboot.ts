/**
 * Gives a program a new boot id, as it has after a power cut. With the old one, it may rightly trust whatever it left in the page
 * cache, which a crash state lacks. A user namespace makes this possible without root.
 */
import { spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

export const BOOT_ID = '/proc/sys/kernel/random/boot_id';

/** Runs a command in a mount namespace of its own, in which it may mount. */
export function unshareCommand(): string[] {
  const asUser = process.getuid!() === 0 ? [] : ['--map-current-user', '--keep-caps'];
  return ['unshare', ...asUser, '--mount'];
}

/** The words that precede the program's command line. */
export function rebootCommand(folder: string): string[] {
  const file = join(folder, 'boot-id');
  writeFileSync(file, `${randomUUID()}\n`);
  return [...unshareCommand(), 'sh', '-c', `mount --bind "$0" ${BOOT_ID} && exec "$@"`, file];
}

export function whyNoReboot(folder: string): string | undefined {
  const [program, ...args] = rebootCommand(folder);
  const { status, stderr, error } = spawnSync(program!, [...args, 'true'], { encoding: 'utf8' });
  if (status === 0) return undefined;
  return `it reads the boot id, and a new one needs user namespaces or root (${error?.message ?? stderr.trim()})`;
}
