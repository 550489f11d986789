/**
 * A disk that can lose power: one node's file system, in an image on an outer ext4 that stands for the device and its cache. A
 * power cut shuts the outer one down without a flush (EXT4_IOC_SHUTDOWN), which loses all unsynced buffered and direct writes.
 * kill -9 alone proves nothing about that: the page cache survives it.
 *
 *   const disk = await PoweredDisk.create(folder);
 *   const node = spawn(...disk.command(program, args));      the node keeps its data under disk.path
 *   await cutPower([{ disk, machine: node }]);               several at once: the machines of one rack
 *   start the node again
 *
 * Recovery tells a power cut from a kill by the machine's boot id, which a simulated cut does not change. So each disk stands for
 * a machine with a boot id of its own: processes run in a mount namespace where /proc shows that one.
 *
 * Needs root, loop devices, mkfs of the file system, unshare and python3 (for the ioctl): `whyNoPowerCut` says what is missing.
 */
import { execFile, spawn, spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdir, mkdtemp, rm, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { THIN_MKFS, ThinDevice } from './thin-device.js';

const run = promisify(execFile);

/** The file systems that a `PoweredDisk` can be formatted with; each needs its mkfs program. */
export const FILE_SYSTEMS = ['ext4', 'xfs', 'btrfs'] as const;
/** A file system that a `PoweredDisk` can be formatted with: one of `FILE_SYSTEMS`. */
export type FileSystem = (typeof FILE_SYSTEMS)[number];

interface Traits {
  readonly mkfs: readonly string[];
  /** Mount options that postpone the file system's periodic commits, which nothing may rely on. */
  readonly mount: string;
  readonly leastBytes: number;
}

const MIB = 1024 * 1024;
const TRAITS: Readonly<Record<FileSystem, Traits>> = {
  ext4: { mkfs: ['mkfs.ext4', '-q', '-F', '-m', '0'], mount: 'loop,commit=3600', leastBytes: 0 },
  xfs: { mkfs: ['mkfs.xfs', '-q', '-f'], mount: 'loop', leastBytes: 304 * MIB },
  btrfs: { mkfs: ['mkfs.btrfs', '-q', '-f'], mount: 'loop,commit=300', leastBytes: 512 * MIB },
};
/** The size of the outer ext4 file system, relative to the disk image that it holds. */
const DEVICE_SHARE = 1.2;

const DEFAULT_BYTES = 512 * MIB;
const LET_GO_MS = 60_000;
const POLL_MS = 10;
const MOUNT_POINT = 'powered-disk';
const BOOT_ID = '/proc/sys/kernel/random/boot_id';
/**
 * Unmounts the disks of other machines in a new mount namespace, and execs the program. A disk that is still held elsewhere would be
 * remounted in its shut-down state. $1 is the mount point that stays.
 */
const RELEASE_OTHERS = `
own=$1
shift
mounts=$(cat /proc/mounts)
while read -r device path rest; do
  case "$path" in "$own") ;; */${MOUNT_POINT}) umount --lazy "$path" ;; esac
done << END
$mounts
END
exec "$@"
`;
/** Bind-mounts the boot id first. */
const RUN_ON_MACHINE = `mount --bind "$0" ${BOOT_ID} || exit${RELEASE_OTHERS}`;
/**
 * Reads a line of process ids, kills them, and shuts the file systems down within microseconds, so that an fsync in flight does not
 * complete. After SIGKILL no thread returns from the kernel, so none can see its disk fail and still acknowledge. SIGSTOP alone would
 * leave the other threads running while the one that is to take the signal waits for the disk.
 *
 * A line "stall" before that freezes the file systems, so that the disks whose images they hold complete no more writes.
 *
 * The ioctls are EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH (linux/ext4.h), and FIFREEZE and FITHAW (linux/fs.h).
 */
const SHUT_DOWN = `
import contextlib, errno, fcntl, os, signal, struct, sys
disks = []
for path in sys.argv[1:]:
  try: disks.append(os.open(path, os.O_RDONLY))
  except OSError as error:
    # It was shut down before.
    if error.errno != errno.EIO: raise
  else:
    if os.fstat(disks[-1]).st_dev == os.stat(os.path.dirname(path)).st_dev: sys.exit(path + " is not mounted")
with contextlib.suppress(OSError): os.nice(-20)
with contextlib.suppress(OSError): os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
os.write(1, b"ready")
with contextlib.ExitStack() as at_end:
  line = sys.stdin.readline()
  if line.strip() == "stall":
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
    for disk in disks:
      fcntl.ioctl(disk, 0xc0045877)
      at_end.callback(fcntl.ioctl, disk, 0xc0045878)
    os.write(1, b"stalled")
    line = sys.stdin.readline()
  if line == "": sys.exit(1)
  for number in signal.SIGSTOP, signal.SIGKILL:
    for pid in line.split():
      with contextlib.suppress(ProcessLookupError): os.kill(int(pid), number)
  for disk in disks: fcntl.ioctl(disk, 0x8004587d, struct.pack("I", 2))
`;

/** Wraps a command to run in a mount namespace of its own, whose disks no other program sees. The process id is the program's own. */
export function inOwnMounts(program: string, args: readonly string[]): [program: string, args: string[]] {
  return ['unshare', ['--mount', 'sh', '-c', RELEASE_OTHERS, 'sh', '', program, ...args]];
}

/** A process, or several, that lose power together with their disk. */
export interface PoweredMachine {
  /** The ids of its processes. If given, they are killed in the instant of the cut, and `pause` is not called. */
  readonly pids?: readonly number[];
  /** Stops the process with SIGSTOP, so that it cannot notice or report the disk's failure. */
  pause(): void;
  /** Kills the process with SIGKILL, and resolves when it has exited. */
  kill(): Promise<void>;
}

/**
 * A real file system on a loop device, which loses its unsynced data on `cutPower`. Start programs on it with
 * `command`, and call `remove` when done. Needs root on Linux: `whyNoPowerCut` reports what is missing.
 */
export class PoweredDisk {
  /** The mount point. */
  readonly path: string;
  readonly #folder: string;
  readonly #fileSystem: FileSystem;
  /** The device under the image, if any: a thin device, or an outer disk that is shut down in place of this file system. */
  readonly #device: PoweredDisk | ThinDevice | undefined;

  private constructor(folder: string, fileSystem: FileSystem, device: PoweredDisk | ThinDevice | undefined) {
    this.#folder = folder;
    this.#fileSystem = fileSystem;
    this.#device = device;
    this.path = join(folder, MOUNT_POINT);
  }

  /**
   * Formats and mounts a disk.
   * @param folder created to hold the image
   * @param bytes the minimum size, allocated on use. Default 512 MiB
   * @param hasCache a power cut also loses unflushed direct writes, such as the journal's
   */
  static async create(
    folder: string,
    bytes = DEFAULT_BYTES,
    fileSystem: FileSystem = 'ext4',
    hasCache = true,
  ): Promise<PoweredDisk> {
    const { mkfs, leastBytes } = TRAITS[fileSystem];
    const size = Math.max(bytes, leastBytes);
    const device = hasCache
      ? await PoweredDisk.create(join(folder, 'device'), Math.ceil(size * DEVICE_SHARE), 'ext4', false)
      : undefined;
    const disk = new PoweredDisk(folder, fileSystem, device);
    return disk.#made(async () => {
      await disk.#format(size, mkfs);
      await device?.sync();
    });
  }

  /** Unmounts whatever `create` has mounted in this folder. For a process that is about to exit. */
  static unmountAt(folder: string): void {
    const device = join(folder, 'device');
    for (const path of [join(folder, MOUNT_POINT), join(device, MOUNT_POINT), device]) {
      spawnSync('umount', ['--lazy', path], { stdio: 'ignore' });
    }
  }

  /** Creates an in-memory ext4 disk whose underlying device can run out of space (thin-device.ts). */
  static async createThin(folder: string, bytes: number): Promise<PoweredDisk> {
    const device = await ThinDevice.create(join(folder, 'device'), Math.ceil(bytes * DEVICE_SHARE));
    const disk = new PoweredDisk(folder, 'ext4', device);
    return disk.#made(async () => {
      await disk.#format(bytes, THIN_MKFS);
      await device.prepare(disk.#image);
    });
  }

  /** The underlying device, for making syncs fail. @throws Error where the disk was not made by createThin */
  get device(): ThinDevice {
    if (this.#device instanceof ThinDevice) return this.#device;
    throw new Error(`${this.path} is not on a thin-provisioned device`);
  }

  /** Wraps a command to run with this disk and its boot id. The process id is the program's own. */
  command(program: string, args: readonly string[]): [program: string, args: string[]] {
    return ['unshare', ['--mount', 'sh', '-c', RUN_ON_MACHINE, this.#bootId, this.path, program, ...args]];
  }

  /** Remounts the disk as after a reboot. Call after a power cut, once its processes have exited. */
  async restart(): Promise<void> {
    await run('umount', [this.path]);
    await this.#letGo();
    await this.#device?.restart();
    await this.#powerOn();
  }

  /** Fails every write and sync from now on, while processes keep running. `cutPower` restores the disk. */
  async fail(): Promise<void> {
    await shutDown([this.shutDownPath], async (strike) => strike([]));
  }

  /** The file system to shut down in order to cut this disk's power. */
  get shutDownPath(): string {
    return this.#device instanceof PoweredDisk ? this.#device.path : this.path;
  }

  /** Makes everything written so far survive a power cut. */
  async sync(): Promise<void> {
    await run('sync', ['--file-system', this.path]);
  }

  /** Unmounts synchronously, if mounted. For a process that is about to exit. */
  unmount(): void {
    spawnSync('umount', ['--lazy', this.path], { stdio: 'ignore' });
    this.#device?.unmount();
  }

  /** Unmounts the disk, if mounted, and deletes its folder. */
  async remove(): Promise<void> {
    this.unmount();
    await rm(this.#folder, { recursive: true });
  }

  /**
   * Waits until no process holds the file system. Every new mount namespace gets a copy of each mount, and a starting node
   * releases its copies only once it is scheduled.
   */
  async #letGo(): Promise<void> {
    const deadline = performance.now() + LET_GO_MS;
    while ((await run('losetup', ['--associated', this.#image])).stdout !== '') {
      if (performance.now() > deadline) {
        throw new Error(`${this.path} is still mounted in another mount namespace: end the processes that run there`);
      }
      await delay(POLL_MS);
    }
  }

  /** Formats and mounts the disk, and unmounts everything if that fails. */
  async #made(format: () => Promise<void>): Promise<PoweredDisk> {
    try {
      await format();
      await this.#powerOn();
      return this;
    } catch (error) {
      this.unmount();
      throw error;
    }
  }

  async #format(bytes: number, mkfs: readonly string[]): Promise<void> {
    await mkdir(this.path, { recursive: true });
    await writeFile(this.#image, '');
    await truncate(this.#image, bytes);
    const [program, ...args] = mkfs as [string, ...string[]];
    await run(program, [...args, this.#image]);
  }

  async #powerOn(): Promise<void> {
    await writeFile(this.#bootId, `${randomUUID()}\n`);
    await run('mount', ['-o', TRAITS[this.#fileSystem].mount, this.#image, this.path]);
  }

  get #image(): string {
    return join(this.#device?.path ?? this.#folder, 'image');
  }

  get #bootId(): string {
    return join(this.#folder, 'boot-id');
  }
}

/**
 * Cuts the power of all machines at once and remounts their disks: the processes have to be started again.
 * @param onCut called when everything is prepared; the cut follows as soon as it, or a promise that it returns, has finished
 */
export function cutPower(
  machines: readonly { readonly disk: PoweredDisk; readonly machine: PoweredMachine }[],
  onCut: () => void = () => {},
): Promise<void> {
  return stallAndCutPower(machines, () => onCut());
}

/** Like `cutPower`. `onCut` may call `stall` once: the disks then write out their caches, and complete no write or fsync until the cut. */
export async function stallAndCutPower(
  machines: readonly { readonly disk: PoweredDisk; readonly machine: PoweredMachine }[],
  onCut: (stall: () => Promise<void>) => void,
): Promise<void> {
  const disks = [...new Set(machines.map(({ disk }) => disk))];
  const paths = disks.map((disk) => disk.shutDownPath);
  await shutDown(paths, async (strike, stall) => {
    // Searching for the processes takes milliseconds, which must not pass between `onCut` and the cut.
    const pids = machines.map(({ machine }) => machine.pids);
    await onCut(stall);
    for (const [i, { machine }] of machines.entries()) if (pids[i] === undefined) machine.pause();
    const struck = strike(pids.flatMap((some) => some ?? []));
    await Promise.all(machines.map(({ machine }, i) => (pids[i] ? machine.kill() : struck.then(() => machine.kill()))));
  });
  for (const disk of disks) await disk.restart();
}

/** @param onReady calls `strike` to kill some processes and shut the file systems down */
async function shutDown(
  paths: readonly string[],
  onReady: (strike: (pids: readonly number[]) => Promise<unknown>, stall: () => Promise<void>) => Promise<unknown>,
): Promise<void> {
  // Start the program in advance: during any delay after `onReady`, the kernel could write back data that should be lost.
  // It has its own process group, so that it lives to thaw the disks if this group is killed.
  const program = spawn('python3', ['-c', SHUT_DOWN, ...paths], { detached: true, stdio: ['pipe', 'pipe', 'inherit'] });
  // Write errors are ignored, since the program's exit code reports failures.
  program.stdin.on('error', () => {});
  const ended = once(program, 'exit');
  await Promise.race([once(program.stdout, 'data'), ended]);
  const strike = (pids: readonly number[]): Promise<unknown> => {
    program.stdin.write(`${pids.join(' ')}\n`);
    return ended;
  };
  const stall = async (): Promise<void> => {
    program.stdin.write('stall\n');
    await Promise.race([once(program.stdout, 'data'), ended]);
  };
  await onReady(strike, stall).finally(() => program.stdin.end());
  const [code] = (await ended) as [number | null];
  if (code !== 0) throw new Error(`the disks could not be shut down: python3 ended with ${code}`);
}

/**
 * Tries a power cut in a new folder under `parent`. @returns why it fails on this machine, or undefined
 * @param atEnd receives cleanup actions, in case the process exits meanwhile
 */
export async function whyNoPowerCut(
  fileSystem: FileSystem = 'ext4',
  parent = tmpdir(),
  atEnd: (undo: () => void) => void = () => {},
): Promise<string | undefined> {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'only root on Linux can mount a file system';
  const folder = await mkdtemp(join(parent, 'varve-power-'));
  atEnd(() => PoweredDisk.unmountAt(join(folder, 'disk')));
  let disk: PoweredDisk | undefined;
  try {
    disk = await PoweredDisk.create(join(folder, 'disk'), 16 * MIB, fileSystem);
    await run(...disk.command('true', []));
    await cutPower([{ disk, machine: { pause: () => {}, kill: async () => {} } }]);
    return undefined;
  } catch (error) {
    return `loop devices, mkfs.${fileSystem}, unshare or python3 do not work here: ${(error as Error).message.trim()}`;
  } finally {
    await disk?.remove().catch(() => {});
    await rm(folder, { recursive: true, force: true });
  }
}
