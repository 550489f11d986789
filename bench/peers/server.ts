/** Starts another system's server, with support for fault injection. */
import { mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import type { Cleanup } from '../../harness/cleanup.js';
import type { Disk } from '../../harness/cluster/launcher.js';
import { type ServerOptions, ServerProcess } from '../../harness/server-process.js';

/** Makes the server's data directory, `home`/data, a symlink to `disk`, if given. Logs and settings stay in `home`. */
export function placeData(home: string, disk: Disk | undefined): Disk[] {
  if (disk === undefined) return [];
  mkdirSync(join(disk.path, 'data'));
  symlinkSync(join(disk.path, 'data'), join(home, 'data'));
  return [disk];
}

/** Starts a server in its folder as a process group, so that its children are stopped with it. */
export function startServer(options: ServerOptions, cleanup: Cleanup): ServerProcess {
  return new ServerProcess({ ...options, isGroup: true }, cleanup).start();
}
