/** Identifies the machine and the file system of a directory, in a way that all processes and containers of that machine agree on. */
import { readFileSync, realpathSync, statSync } from 'node:fs';
import { BOOT_ID } from './boot-id.js';

export interface DiskLocation {
  /** The kernel's boot id. Unlike /etc/machine-id, it is not copied with a disk image. */
  readonly machine: string;
  /** The file system's device number, which holds until the machine restarts; for ZFS, the pool. */
  readonly device: string;
}

/** A line of /proc/self/mountinfo: proc_pid_mountinfo(5). */
export interface Mount {
  readonly point: string;
  /** The device of the whole file system, as `major:minor`. */
  readonly device: string;
  readonly type: string;
  readonly source: string;
}

/** Undefined if the system does not tell. */
export function locate(directory: string): DiskLocation | undefined {
  try {
    const device = deviceOf(mountOf(directory), statSync(directory, { bigint: true }).dev);
    return { machine: readFileSync(BOOT_ID, 'utf8').trim(), device };
  } catch {
    return undefined;
  }
}

/** The mount that holds an existing directory; undefined if the system does not tell. */
export function mountOf(directory: string): Mount | undefined {
  try {
    return findMount(readFileSync('/proc/self/mountinfo', 'utf8'), realpathSync(directory));
  } catch {
    return undefined;
  }
}

/** @param path an absolute path without symbolic links */
export function findMount(mountinfo: string, path: string): Mount | undefined {
  const unescaped = (text: string): string =>
    text.replaceAll(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));
  let deepest: Mount | undefined;
  for (const [, device, escaped, type, source] of mountinfo.matchAll(/^\d+ \d+ (\S+) \S+ (\S+) .*? - (\S+) (\S*)/gm)) {
    const point = unescaped(escaped!);
    const holds = point === '/' || `${path}/`.startsWith(`${point}/`);
    // A later mount hides an earlier one at the same point.
    if (holds && point.length >= (deepest?.point.length ?? 0))
      deepest = { point, device: device!, type: type!, source: unescaped(source!) };
  }
  return deepest;
}

/**
 * Names what a directory shares its space and its failures with. Each btrfs subvolume and each ZFS dataset has a device number of its own.
 * @param fileDevice the `st_dev` of the directory
 */
export function deviceOf(mount: Mount | undefined, fileDevice: bigint): string {
  if (mount?.type === 'btrfs') return `btrfs ${mount.device}`;
  if (mount?.type === 'zfs') return `zfs ${mount.source.split('/')[0]}`;
  return `${fileDevice}`;
}
