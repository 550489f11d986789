/** Checks this machine's disks, limits, shared memory and clock. All test files are removed afterwards. */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import {
  closeSync,
  existsSync,
  fdatasyncSync,
  openSync,
  readFileSync,
  statfsSync,
  unlinkSync,
  writeSync,
} from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import type { MemoryLimits } from '../../system/control-groups.js';
import { chooseBackend } from '../../disk/disk-backend.js';
import { type Mount, mountOf } from '../../disk/disk-location.js';
import { type Finding, failure, judgeFsync, ok, orOk, SET_CLOCK, warning } from './findings.js';

const MIB = 2 ** 20;
const GIB = 2 ** 30;
const FSYNCS = 50;
const FSYNC_BUDGET_MS = 2000;
const DEFAULT_MAP_COUNT = 65_530;

/** File system types, from linux/magic.h. */
const IN_MEMORY = new Map([
  [0x0102_1994, 'tmpfs'],
  [0x8584_58f6, 'ramfs'],
]);
const UNSUITED = new Map([
  [0x6969, 'NFS'],
  [0xff53_4d42, 'SMB'],
  [0xfe53_4d42, 'SMB'],
  [0x6573_5546, 'FUSE'],
  [0x794c_7630, "a container's overlay file system"],
]);
const COPY_ON_WRITE = new Map([
  [0x9123_683e, 'btrfs'],
  [0x2fc1_2fc1, 'ZFS'],
]);

/** @param directory the data directory, which need not exist yet */
export function checkDisk(directory: string): Finding[] {
  let existing = resolve(directory);
  while (!existsSync(existing)) existing = dirname(existing);
  try {
    return [
      describeMount(directory, mountOf(existing)),
      ...judgeFileSystem(directory, statfsSync(existing)),
      judgeFsync(directory, medianFsyncMs(existing)),
    ];
  } catch (error) {
    const advice =
      'It must be a writable directory with free space. Run this check as root or as the user of the node.';
    return [failure('disk', `cannot write to ${existing} (${(error as NodeJS.ErrnoException).code})`, advice)];
  }
}

/** Says what the node takes for its disk, since nodes divide a disk's room, and copies on one disk count once. */
export function describeMount(directory: string, mount: Mount | undefined): Finding {
  if (mount === undefined) return ok('host', `${directory} is on an unknown file system`);
  const { type, source, point } = mount;
  const isOnDevice = source.startsWith('/dev/') || type === 'zfs';
  return ok('host', `${directory} is on ${type} at ${point}, on ${isOnDevice ? source : 'an unknown disk'}`);
}

/** Says what a node's default memory limit is derived from. @param limits undefined if they are unknown */
export function judgeMemory(whose: string, machineBytes: number, limits: MemoryLimits | undefined): Finding {
  const size = (bytes: number): string => `${Math.round(bytes / MIB)} MiB`;
  const machine = `the machine has ${size(machineBytes)} of memory`;
  if (limits === undefined) {
    const advice = 'If its container or slice has a limit, set memoryLimitBytes to a quarter of it.';
    return warning('host', `${machine}, and the limit of ${whose} is unknown`, advice);
  }
  const { ownBytes, sharedBytes } = limits;
  if (Math.min(ownBytes, sharedBytes) >= machineBytes) return ok('host', `${machine}, and ${whose} has no lower limit`);
  const limit = ownBytes <= sharedBytes ? size(ownBytes) : `${size(sharedBytes)}, by a cgroup that it may share`;
  return ok('host', `${machine}, and ${whose} is limited to ${limit}`);
}

export function judgeFileSystem(
  directory: string,
  { type, bavail, blocks, bsize }: Record<'type' | 'bavail' | 'blocks' | 'bsize', number>,
): readonly Finding[] {
  const findings: Finding[] = [];
  const local = 'Put the data directory on a local disk or volume with ext4 or XFS.';
  if (IN_MEMORY.has(type))
    findings.push(failure('disk', `${directory} is on ${IN_MEMORY.get(type)}, which a reboot empties`, local));
  if (UNSUITED.has(type)) findings.push(warning('disk', `${directory} is on ${UNSUITED.get(type)}`, local));
  if (COPY_ON_WRITE.has(type)) {
    const message = `${directory} is on ${COPY_ON_WRITE.get(type)}, where a node cannot reserve space for a full disk`;
    findings.push(warning('disk', message, 'Alert on free space early, or use ext4 or XFS.'));
  }
  const freeBytes = bavail * bsize;
  const space = `${directory}: ${(freeBytes / GIB).toFixed(1)} of ${((blocks * bsize) / GIB).toFixed(1)} GiB free`;
  if (freeBytes < 2 * GIB || bavail < blocks / 10) {
    const judge = freeBytes < 256 * MIB ? failure : warning;
    findings.push(judge('disk', space, 'Free space, lower the retention of topics, or enlarge the disk.'));
  }
  return orOk('disk', space, findings);
}

/** Measures writes like the journal's: small blocks into a preallocated file. */
function medianFsyncMs(directory: string): number {
  const block = randomBytes(4096);
  return withTemporaryFile(directory, (file) => {
    writeSync(file, Buffer.alloc(FSYNCS * block.length));
    fdatasyncSync(file);
    const times: number[] = [];
    for (let totalMs = 0; times.length < FSYNCS && totalMs < FSYNC_BUDGET_MS; totalMs += times.at(-1)!) {
      const start = performance.now();
      writeSync(file, block, 0, block.length, times.length * block.length);
      fdatasyncSync(file);
      times.push(performance.now() - start);
    }
    return times.sort((a, b) => a - b)[times.length >> 1]!;
  });
}

function withTemporaryFile<T>(directory: string, use: (file: number) => T): T {
  const path = join(directory, `.varve-doctor-${randomBytes(6).toString('hex')}`);
  const file = openSync(path, 'wx', 0o600);
  try {
    unlinkSync(path);
    return use(file);
  } finally {
    closeSync(file);
  }
}

/** @param limits the text of /proc/<pid>/limits */
export function judgeLimits(whose: string, limits: string, neededFiles: number): readonly Finding[] {
  const softLimit = (name: string): number =>
    Number(new RegExp(`^Max ${name} +(\\d+)`, 'm').exec(limits)?.[1] ?? Number.POSITIVE_INFINITY);
  const files = `${whose} may open ${softLimit('open files')} files`;
  const findings: Finding[] = [];
  if (softLimit('open files') < neededFiles) {
    const advice = `Raise it to at least ${neededFiles}: LimitNOFILE in a systemd unit, or "ulimit -n".`;
    findings.push(warning('limits', files, advice));
  }
  if (Number.isFinite(softLimit('address space'))) {
    const advice = 'Segments are memory-mapped. Remove the limit: LimitAS in a systemd unit, or "ulimit -v".';
    findings.push(warning('limits', `${whose} has a limit on its address space`, advice));
  }
  return orOk('limits', files, findings);
}

/** @param range the text of ip_local_port_range @param reserved the text of ip_local_reserved_ports */
export function judgePorts(ports: readonly number[], range: string, reserved: string): Finding[] {
  const within = (port: number, text: string): boolean => {
    const [low, high = low] = text
      .trim()
      .split(/[\s-]+/)
      .map(Number);
    return port > 0 && port >= low! && port <= high!;
  };
  const exposed = ports.filter(
    (port) => within(port, range) && !reserved.split(',').some((each) => within(port, each)),
  );
  if (exposed.length === 0) return [];
  const message = `an outgoing connection may take port ${exposed.join(', ')} while its node restarts`;
  return [warning('ports', message, 'Choose another port, or add it to the sysctl net.ipv4.ip_local_reserved_ports.')];
}

/** Reads a file of /proc; empty if it cannot be read. */
export function readProc(name: string): string {
  try {
    return readFileSync(`/proc/${name}`, 'utf8');
  } catch {
    return '';
  }
}

/** Runs the checks of this machine that need no running node. @param ports the ports that nodes listen on */
export async function checkMachine(ports: readonly number[]): Promise<Finding[]> {
  if (process.platform !== 'linux')
    return [warning('platform', `${process.platform} is for development only`, 'Run production nodes on Linux.')];
  const mapCount = Number(readProc('sys/vm/max_map_count') || DEFAULT_MAP_COUNT);
  return [
    checkAddon(),
    checkSharedMemory(),
    ...(mapCount < DEFAULT_MAP_COUNT
      ? [warning('limits', `vm.max_map_count is ${mapCount}`, `Set this sysctl to at least ${DEFAULT_MAP_COUNT}.`)]
      : []),
    ...judgePorts(
      ports,
      readProc('sys/net/ipv4/ip_local_port_range'),
      readProc('sys/net/ipv4/ip_local_reserved_ports'),
    ),
    ...(await checkTimeService()),
  ];
}

function checkAddon(): Finding {
  try {
    if (chooseBackend({}) === 'native') return ok('platform', 'the native addon loads');
    return warning('platform', 'the portable store is in use, which is for development', 'Unset VARVE_DISK.');
  } catch (error) {
    return failure('platform', (error as Error).message, 'A node does not start until this is fixed.');
  }
}

function checkSharedMemory(): Finding {
  const risk = 'under flush=async or none, a killed node counts as having lost power';
  const mount = readProc('self/mounts')
    .split('\n')
    .findLast((line) => line.includes(' /dev/shm '));
  try {
    withTemporaryFile('/dev/shm', (file) => writeSync(file, Buffer.alloc(MIB)));
  } catch (error) {
    const message = `cannot write to /dev/shm (${(error as NodeJS.ErrnoException).code}): ${risk}`;
    return warning('shm', message, 'Mount a tmpfs with a few MiB of free space there.');
  }
  if (!IN_MEMORY.has(statfsSync('/dev/shm').type))
    return warning('shm', '/dev/shm is not in memory', 'Mount a tmpfs there.');
  // Container engines name their mount "shm". In Kubernetes, a pod's shared memory outlives its containers.
  if (mount?.startsWith('shm ') && process.env['KUBERNETES_SERVICE_HOST'] === undefined)
    return warning('shm', `/dev/shm ends with this container: ${risk}`, 'Run the container with --ipc=host.');
  return ok('shm', '/dev/shm is writable');
}

/** Checks that the clock is synchronized. There is no finding if systemd cannot be asked. */
async function checkTimeService(): Promise<Finding[]> {
  const query = promisify(execFile)('timedatectl', ['show', '--value', '--property=NTPSynchronized'], {
    timeout: 5000,
  });
  const answer = (await query.catch(() => undefined))?.stdout.trim();
  if (answer === 'no') return [warning('clocks', "this machine's clock is not synchronized", SET_CLOCK)];
  return answer === 'yes' ? [ok('clocks', "this machine's clock is synchronized")] : [];
}
