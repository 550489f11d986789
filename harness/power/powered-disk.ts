/**
 * A disk that can lose power: a file system of its own for the data directory of one node, in a file on another one, an ext4, which
 * stands for the device and its cache. When the power goes, that one is shut down as it is (EXT4_IOC_SHUTDOWN, journal not flushed),
 * and what was not flushed to it is gone: what lay in the page cache, and what was written past it. kill -9 alone proves nothing
 * about that: the page cache survives it.
 *
 *   const disk = await PoweredDisk.create(folder);
 *   const node = spawn(...disk.command(program, args));      the node keeps its data under disk.path
 *   await cutPower([{ disk, machine: node }]);               several at once: the machines of one rack
 *   start the node again
 *
 * Recovery tells a power cut from a kill by the machine's boot id, which a simulated one does not change. So each disk stands for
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

/** What a `PoweredDisk` can be formatted with; each needs its mkfs. */
export const FILE_SYSTEMS = ['ext4', 'xfs', 'btrfs'] as const;
/** One of `FILE_SYSTEMS`. */
export type FileSystem = (typeof FILE_SYSTEMS)[number];

interface Traits {
  readonly mkfs: readonly string[];
  /** They sync by themselves every few seconds, which on a busy machine is soon. Nobody may rely on it. */
  readonly mount: string;
  readonly leastBytes: number;
}

const MIB = 1024 * 1024;
const TRAITS: Readonly<Record<FileSystem, Traits>> = {
  ext4: { mkfs: ['mkfs.ext4', '-q', '-F', '-m', '0'], mount: 'loop,commit=3600', leastBytes: 0 },
  xfs: { mkfs: ['mkfs.xfs', '-q', '-f'], mount: 'loop', leastBytes: 304 * MIB },
  btrfs: { mkfs: ['mkfs.btrfs', '-q', '-f'], mount: 'loop,commit=300', leastBytes: 512 * MIB },
};
/** What the ext4 below needs besides the image. */
const DEVICE_SHARE = 1.2;

const DEFAULT_BYTES = 512 * MIB;
const LET_GO_MS = 60_000;
const POLL_MS = 10;
const MOUNT_POINT = 'powered-disk';
const BOOT_ID = '/proc/sys/kernel/random/boot_id';
/**
 * Binds the boot id, lets go of the disks of other machines (a file system that anybody still holds is not gone when its power is, and
 * would come back as the ruin it was), then becomes the program. $1 is where the machine's own disk is mounted.
 */
const RUN_ON_MACHINE = `
mount --bind "$0" ${BOOT_ID} || exit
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
/** linux/fs/ext4/ext4.h: _IOR('X', 125, __u32), EXT4_GOING_FLAGS_NOLOGFLUSH. */
const SHUT_DOWN = `
import errno, fcntl, os, struct, sys
disks = []
for path in sys.argv[1:]:
  try: disks.append(os.open(path, os.O_RDONLY))
  except OSError as error:
    # It was shut down before.
    if error.errno != errno.EIO: raise
print("ready", flush=True)
sys.stdin.readline()
for disk in disks: fcntl.ioctl(disk, 0x8004587d, struct.pack("I", 2))
`;

/** A process, or several, that lose power together with their disk. */
export interface PoweredMachine {
  /** SIGSTOP: nobody must learn of the failure, or tell others of it. */
  pause(): void;
  /** SIGKILL; resolves when it has ended. */
  kill(): Promise<void>;
}

/**
 * A real file system on a loop device, which loses what was not synced when `cutPower` strikes it. Start programs on it by `command`,
 * and `remove` it in the end. Needs root on Linux: `whyNoPowerCut` says what is missing.
 */
export class PoweredDisk {
  /** Where it is mounted. */
  readonly path: string;
  readonly #folder: string;
  readonly #fileSystem: FileSystem;
  /** What the image lies on, where that matters: a disk whose end is the device's, of a file system that cannot be shut down by itself. */
  readonly #device: PoweredDisk | ThinDevice | undefined;

  private constructor(folder: string, fileSystem: FileSystem, device: PoweredDisk | ThinDevice | undefined) {
    this.#folder = folder;
    this.#fileSystem = fileSystem;
    this.#device = device;
    this.path = join(folder, MOUNT_POINT);
  }

  /**
   * Formats and mounts one.
   * @param folder is made, and holds the image
   * @param bytes of the file system at least, taken as they are used. Default 512 MiB
   * @param hasCache what was written past the page cache, and not flushed, is gone with the power, too: as a journal is written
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

  /** Whatever `create` has mounted for this folder so far; for a process that is about to end. */
  static unmountAt(folder: string): void {
    const device = join(folder, 'device');
    for (const path of [join(folder, MOUNT_POINT), join(device, MOUNT_POINT), device]) {
      spawnSync('umount', ['--lazy', path], { stdio: 'ignore' });
    }
  }

  /** An ext4 whose device can run out of room (thin-device.ts). In memory. */
  static async createThin(folder: string, bytes: number): Promise<PoweredDisk> {
    const device = await ThinDevice.create(join(folder, 'device'), Math.ceil(bytes * DEVICE_SHARE));
    const disk = new PoweredDisk(folder, 'ext4', device);
    return disk.#made(async () => {
      await disk.#format(bytes, THIN_MKFS);
      await device.prepare(disk.#image);
    });
  }

  /** What it lies on, to make syncs fail. @throws Error where the disk was not made by createThin */
  get device(): ThinDevice {
    if (this.#device instanceof ThinDevice) return this.#device;
    throw new Error(`${this.path} is not on a thin-provisioned device`);
  }

  /** How a program is started on this machine. Its process id is the program's own. */
  command(program: string, args: readonly string[]): [program: string, args: string[]] {
    return ['unshare', ['--mount', 'sh', '-c', RUN_ON_MACHINE, this.#bootId, this.path, program, ...args]];
  }

  /** After the power went, and the processes: the disk as the next start of the machine finds it. */
  async restart(): Promise<void> {
    await run('umount', [this.path]);
    await this.#letGo();
    await this.#device?.restart();
    await this.#powerOn();
  }

  /** As by a power cut, and the processes go on: every write and sync fails from now on. Then it needs `cutPower`. */
  async fail(): Promise<void> {
    await shutDown([this.shutDownPath], () => {});
  }

  /** The file system whose end is that of this one. */
  get shutDownPath(): string {
    return this.#device instanceof PoweredDisk ? this.#device.path : this.path;
  }

  /** Everything that was written so far survives a power cut. */
  async sync(): Promise<void> {
    await run('sync', ['--file-system', this.path]);
  }

  /** For a process that is about to end: at once, and whether it is mounted or not. */
  unmount(): void {
    spawnSync('umount', ['--lazy', this.path], { stdio: 'ignore' });
    this.#device?.unmount();
  }

  /** Unmounts it, unless something has failed while it was not mounted, and removes it. */
  async remove(): Promise<void> {
    this.unmount();
    await rm(this.#folder, { recursive: true });
  }

  /**
   * Resolves when nobody holds the file system any more. A process that anybody on this machine starts in a mount namespace of its own
   * gets a copy of each mount; a machine gives it back at once, but not before it has been given processor time.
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

  /** Leaves nothing mounted when it cannot be. */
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
 * Cuts the power of all of them at one moment, and lets it come back: the processes have to be started again.
 * @param onCut called when everything is prepared; the cut follows as soon as it, or a promise that it returns, has finished
 */
export async function cutPower(
  machines: readonly { readonly disk: PoweredDisk; readonly machine: PoweredMachine }[],
  onCut: () => void = () => {},
): Promise<void> {
  const paths = machines.map(({ disk }) => disk.shutDownPath);
  await shutDown(paths, async () => {
    await onCut();
    for (const { machine } of machines) machine.pause();
  });
  await Promise.all(machines.map(({ machine }) => machine.kill()));
  for (const { disk } of machines) await disk.restart();
}

/** @param onReady called right before it happens */
async function shutDown(paths: readonly string[], onReady: () => unknown): Promise<void> {
  // Started before: whatever lies between the two moments, the kernel may use it to write what must be lost.
  const program = spawn('python3', ['-c', SHUT_DOWN, ...paths], { stdio: ['pipe', 'pipe', 'inherit'] });
  // It says by its exit code that it could not.
  program.stdin.on('error', () => {});
  const ended = once(program, 'exit');
  await Promise.race([once(program.stdout, 'data'), ended]);
  await onReady();
  program.stdin.end('now\n');
  const [code] = (await ended) as [number | null];
  if (code !== 0) throw new Error(`the disks could not be shut down: python3 ended with ${code}`);
}

/**
 * Tries all of it once, in a folder of its own under `parent`. @returns what is missing here, a sentence; undefined: nothing
 * @param atEnd is given what has to be done if the process ends meanwhile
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
