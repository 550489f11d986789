/** The slow volume of each of three nodes: emulated inside the node, or a real ext4 on a loop device that FUSE limits. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { basename, join } from 'node:path';
import { json } from 'node:stream/consumers';
import { pathToFileURL } from 'node:url';
import type { LaunchOptions } from '../../../harness/cluster/launcher.js';
import { emulatedMachine } from '../../../harness/emulation/limits.js';
import { compiled, packageRoot } from '../../../harness/package-root.js';
import type { Machine } from '../../../harness/server-process.js';
import { VarveError } from '../../../src/errors/errors.js';
import type { Workspace } from '../../machine/workspace.js';
import { syncFileSystem } from '../../machine/yardstick.js';

export const LIMITS = { fsyncMs: 1.5, iops: 3000, diskMiBps: 50 };
export const BYTES_PER_SECOND = LIMITS.diskMiBps * 2 ** 20;
const IMAGE_BYTES = 64 * 2 ** 30;
const SECTOR_BYTES = 512;
const NODES = [1, 2, 3];

/** What a volume has been asked to do so far. */
export interface Traffic {
  readonly operations: number;
  /** Read and written. */
  readonly bytes: number;
  readonly readBytes: number;
}

export interface BlockTraffic extends Traffic {
  /** The time in which at least one operation was in progress. */
  readonly busyMs: number;
}

/** What node-probe.ts answers. */
export interface NodeReading {
  /** The number of changed logs that checkpoints have captured, summed over all completed checkpoints. */
  readonly checkpointedLogs: number;
  readonly emulated: (Traffic & { readonly dirtyBytes: number }) | undefined;
}

export interface Volumes<T extends Traffic = Traffic> {
  /** The options that put a cluster's nodes on the volumes. */
  readonly launch: Pick<LaunchOptions, 'disks' | 'machines'>;
  /** The traffic of the first node's volume. Every node has a replica of each partition, so the others' is alike. */
  traffic(): Promise<T>;
  /** Has a real volume write its dirty pages. An emulated one only counts them. @returns the bytes that are still dirty */
  settle(): Promise<number>;
  /** @see NodeReading.checkpointedLogs */
  checkpointedLogs(): Promise<number>;
}

/** Returns a `Machine` that starts a node with node-probe.ts preloaded, and a function that queries that probe. */
function probeIn(folder: string, disk: 'emulated' | 'real'): { machine: Machine; read(): Promise<NodeReading> } {
  const path = join(folder, 'probe');
  const preload = `${pathToFileURL(compiled('bench/measure/volume/node-probe.js')).href}?${encodeURIComponent(path)}`;
  return {
    machine: { command: (program, args) => [program, ['--import', preload, ...args]] },
    read() {
      const socket = connect(path);
      socket.write(disk);
      return json(socket) as Promise<NodeReading>;
    },
  };
}

export function emulatedVolumes({ folder }: Workspace): Volumes {
  const emulated = emulatedMachine(LIMITS)!;
  const probe = probeIn(folder, 'emulated');
  const watched: Machine = { command: (program, args) => emulated.command(...probe.machine.command(program, args)) };
  return {
    launch: { machines: [[watched], [emulated], [emulated]] },
    traffic: async () => (await probe.read()).emulated!,
    settle: async () => (await probe.read()).emulated!.dirtyBytes,
    checkpointedLogs: async () => (await probe.read()).checkpointedLogs,
  };
}

/** Needs root, loop devices, a C compiler and libfuse 3. @throws VarveError INVALID_CONFIG */
export function realVolumes({ folder, cleanup }: Workspace): Volumes<BlockTraffic> {
  const program = join(folder, 'slow-file');
  const build = 'cc -O2 "$0" -o "$1" -lm $(pkg-config --cflags --libs fuse3)';
  if (
    process.getuid?.() !== 0 ||
    spawnSync('sh', ['-c', build, join(packageRoot(), 'bench/measure/volume/slow-file.c'), program]).status !== 0
  ) {
    throw new VarveError(
      'INVALID_CONFIG',
      'a real device needs root, cc, pkg-config and libfuse 3 (apt install libfuse3-dev)',
    );
  }
  const run = (command: string, ...args: string[]): string => execFileSync(command, args, { encoding: 'utf8' }).trim();
  const mounted = NODES.map((node) => {
    const [backing, slow, path] = ['backing', 'slow', 'volume'].map((name) => join(folder, `${name}-${node}`)) as [
      string,
      string,
      string,
    ];
    writeFileSync(backing, '');
    truncateSync(backing, IMAGE_BYTES);
    // The inode tables are written now, since ext4 would otherwise write them during the measurement.
    run('mkfs.ext4', '-q', '-N', '65536', '-E', 'lazy_itable_init=0,lazy_journal_init=0', backing);
    for (const each of [slow, path]) mkdirSync(each);
    cleanup.atEnd(() => {
      for (const each of [path, slow]) spawnSync('umount', ['--lazy', each]);
    });
    run(program, backing, slow, ...[LIMITS.fsyncMs, LIMITS.iops, BYTES_PER_SECOND].map(String));
    const device = run('losetup', '--find', '--show', '--direct-io=on', join(slow, 'image'));
    try {
      run('mount', device, path);
    } finally {
      // A loop device that is in use is detached when its file system is unmounted.
      run('losetup', '--detach', device);
    }
    return { device, path };
  });
  const probe = probeIn(folder, 'real');
  return {
    launch: {
      machines: [[probe.machine]],
      disks: mounted.map(({ path }) => ({ path, command: (command, args) => [command, [...args]] })),
    },
    checkpointedLogs: async () => (await probe.read()).checkpointedLogs,
    traffic: async () => blockTraffic(mounted[0]!.device),
    settle: async () => {
      await Promise.all(mounted.map(({ path }) => syncFileSystem(path)));
      return 0;
    },
  };
}

/** The fields are those of Linux's Documentation/block/stat.rst. */
function blockTraffic(device: string): BlockTraffic {
  const fields = readFileSync(`/sys/block/${basename(device)}/stat`, 'utf8')
    .trim()
    .split(/ +/)
    .map(Number);
  const [reads, , readSectors, , writes, , writtenSectors, , , busyMs] = fields;
  return {
    operations: reads! + writes!,
    bytes: SECTOR_BYTES * (readSectors! + writtenSectors!),
    readBytes: SECTOR_BYTES * readSectors!,
    busyMs: busyMs!,
  };
}
