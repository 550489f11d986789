/** Identifies the machine and the file system of a directory, in a way that all processes and containers of that machine agree on. */
import { readFileSync, statSync } from 'node:fs';
import { BOOT_ID } from './boot-id.js';

export interface DiskLocation {
  /** The kernel's boot id. Unlike /etc/machine-id, it is not copied with a disk image. */
  readonly machine: string;
  /** The file system's device number, which holds until the machine restarts. */
  readonly device: string;
}

/** Undefined if the system does not tell. */
export function locate(directory: string): DiskLocation | undefined {
  try {
    return { machine: readFileSync(BOOT_ID, 'utf8').trim(), device: `${statSync(directory, { bigint: true }).dev}` };
  } catch {
    return undefined;
  }
}
