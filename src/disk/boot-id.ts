/**
 * Detects whether the page cache that an earlier process wrote to has survived. It is lost on a reboot, and also when
 * the data directory's file system is remounted, for example after the disk was detached or shut down.
 *
 * On ext4, a remount shows as a new id of the journal thread. Mount ids would not work, since every container start
 * gets new ones for the same file system. Without that thread id (other file systems, no journal, or a container, which
 * sees no kernel threads), only reboots are detected.
 */
import { readFileSync, readlinkSync, statSync } from 'node:fs';
import { basename } from 'node:path';
import { diskError } from './disk-errors.js';

export const BOOT_ID = '/proc/sys/kernel/random/boot_id';

/**
 * An id for the current boot and mount of the directory's file system. An unchanged id means that its page cache has survived.
 * @throws VarveError DISK_FAILED if the kernel's boot id cannot be read
 */
export function bootId(directory: string): string {
  let boot: string;
  try {
    boot = readFileSync(BOOT_ID, 'utf8').trim();
  } catch (error) {
    throw diskError(error, BOOT_ID);
  }
  const thread = journalThread(directory);
  return thread > 0 ? `${boot} ${thread}` : boot;
}

/** Process id of the thread that writes the journal of the directory's file system; 0: not known. */
function journalThread(directory: string): number {
  try {
    const { dev } = statSync(directory, { bigint: true });
    // Unpacks the device numbers as makedev(3) packs them.
    const major = ((dev >> 8n) & 0xfffn) | ((dev >> 32n) & ~0xfffn);
    const minor = (dev & 0xffn) | ((dev >> 12n) & ~0xffn & 0xffff_ffffn);
    const device = basename(readlinkSync(`/sys/dev/block/${major}:${minor}`));
    return Number.parseInt(readFileSync(`/sys/fs/ext4/${device}/journal_task`, 'latin1'), 10) || 0;
  } catch {
    return 0;
  }
}
