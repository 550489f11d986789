/** Captures the hardware and software of a run, without naming the machine or its user. */
import { readFileSync, realpathSync } from 'node:fs';
import { cpus, loadavg, release, totalmem } from 'node:os';
import { gitCommitOf, packageRoot } from '../../harness/package-root.js';
import { VERSION } from '../../src/cluster/version.js';
import { fileSystemOf } from './yardstick.js';

export interface Environment {
  readonly varve: string;
  readonly gitCommit?: string;
  readonly node: string;
  readonly platform: string;
  readonly kernel: string;
  readonly cpu: string;
  readonly cores: number;
  readonly memoryBytes: number;
  readonly fileSystem: string;
  readonly mount?: string;
  readonly disk?: string;
  readonly loadAverage: number;
}

export function captureEnvironment(folder: string): Environment {
  const mount = mountOf(folder);
  const gitCommit = gitCommitOf(packageRoot());
  const disk = mount === undefined ? undefined : diskOf(mount.device);
  return {
    varve: VERSION,
    ...(gitCommit !== undefined && { gitCommit }),
    node: process.version,
    platform: `${process.platform}-${process.arch}`,
    kernel: release(),
    cpu: cpus()[0]?.model.trim() ?? 'unknown',
    cores: cpus().length,
    memoryBytes: totalmem(),
    fileSystem: fileSystemOf(folder),
    ...(mount !== undefined && { mount: mount.options }),
    ...(disk !== undefined && { disk }),
    loadAverage: loadavg()[0] as number,
  };
}

interface Mount {
  readonly device: string;
  readonly options: string;
}

/** The mount that holds `folder`, from /proc/mounts. */
function mountOf(folder: string): Mount | undefined {
  const real = realpathSync(folder);
  let best: Mount | undefined;
  let longest = -1;
  for (const line of readLines('/proc/mounts')) {
    const [device = '', point = '', type = '', options = ''] = line.split(' ');
    const inside = point === '/' || real === point || real.startsWith(`${point}/`);
    if (!inside || point.length < longest) continue;
    longest = point.length;
    best = { device, options: `${type} (${options})` };
  }
  return best;
}

/** The kernel's description of a block device, such as `vda, 252 GiB, write back`. */
function diskOf(device: string): string | undefined {
  const name = device.replace('/dev/', '');
  const read = (file: string) => readLines(`/sys/class/block/${name}/${file}`)[0];
  const sectors = Number(read('size'));
  if (!Number.isFinite(sectors) || sectors === 0) return undefined;
  const model = read('device/model')?.trim();
  const cache = read('queue/write_cache');
  const size = `${Math.round((sectors * 512) / 2 ** 30)} GiB`;
  return [model ?? name, size, cache && `cache: ${cache}`].filter(Boolean).join(', ');
}

function readLines(file: string): string[] {
  try {
    return readFileSync(file, 'utf8').split('\n');
  } catch {
    return [];
  }
}
