/** The two ways to cut the power of nodes: on loop devices as root, simulated from the store's recorded writes otherwise. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { VarveError } from '../../src/errors/errors.js';
import type { Cleanup } from '../cleanup.js';
import type { Disk } from '../cluster/launcher.js';
import { compiled } from '../package-root.js';
import type { Machine, ServerProcess } from '../server-process.js';
import { cutPower, PoweredDisk, whyNoPowerCut } from './powered-disk.js';

/** The size of each disk's file system; its image is sparse. */
const DISK_BYTES = 4 * 1024 ** 3;

const SIMULATED_CUT_MS = 60_000;

export interface PowerSupply {
  readonly isSimulated: boolean;
  readonly name: string;
  /** Makes the disks for one cluster. */
  prepare(folder: string, nodes: number, cleanup: Cleanup): Promise<PoweredDisks>;
}

export interface PoweredDisks<D extends Disk = Disk> {
  readonly disks: readonly D[];
  /**
   * Cuts the power of some servers at the same moment, and restores it; the caller must restart the servers.
   * @param struck the servers, keyed by the index of their disk
   * @param onCut awaited right before the cut
   */
  cut(struck: ReadonlyMap<number, ServerProcess>, onCut: () => Promise<void>): Promise<void>;
}

/** Creates disks on loop devices. The cleanup unmounts them. */
export async function loopDevices(
  folder: string,
  nodes: number,
  cleanup: Cleanup,
  create = (path: string): Promise<PoweredDisk> => PoweredDisk.create(path, DISK_BYTES),
): Promise<PoweredDisks<PoweredDisk>> {
  const disks: PoweredDisk[] = [];
  for (let i = 1; i <= nodes; i += 1) {
    const place = join(folder, `machine-${i}`);
    cleanup.atEnd(() => PoweredDisk.unmountAt(place));
    disks.push(await cleanup.uninterrupted(create(place)));
  }
  return {
    disks,
    cut: (struck, onCut) =>
      cleanup.uninterrupted(
        cutPower(
          Array.from(struck, ([i, machine]) => ({ disk: disks[i]!, machine })),
          onCut,
        ),
      ),
  };
}

/** Tries a power cut in `folder`. @returns what is missing on this machine, if anything */
export function whyNoLoopDevices(folder: string, cleanup: Cleanup): Promise<string | undefined> {
  return cleanup.uninterrupted(whyNoPowerCut('ext4', folder, (undo) => cleanup.atEnd(undo)));
}

/** Disks whose power cuts are simulated in the node's process (simulated-machine.ts). */
async function simulation(path: string, nodes: number): Promise<PoweredDisks> {
  const preload = pathToFileURL(compiled('harness/power/simulated-machine.js')).href;
  const command: Machine['command'] = (program, args) => [program, ['--import', preload, ...args]];
  const cutOne = async (node: ServerProcess): Promise<void> => {
    const ended = node.endsWithin(SIMULATED_CUT_MS);
    if (node.isRunning) process.kill(node.pid as number, 'SIGUSR2');
    if (!(await ended)) throw new VarveError('TIMEOUT', `${node.name} did not react to the simulated power cut`);
  };
  return {
    disks: Array.from({ length: nodes }, () => ({ path, command })),
    async cut(struck, onCut) {
      await onCut();
      await Promise.all(Array.from(struck.values(), cutOne));
    },
  };
}

/** Loop devices where they work, unless the simulation is requested. */
export async function findPowerSupply(simulate: boolean, folder: string, cleanup: Cleanup): Promise<PowerSupply> {
  const reason = simulate ? 'as the preset or a flag asks' : await whyNoLoopDevices(folder, cleanup);
  return reason === undefined
    ? { isSimulated: false, name: 'ext4 on loop devices, shut down by ioctl', prepare: loopDevices }
    : { isSimulated: true, name: `simulated from the store's recorded writes (${reason})`, prepare: simulation };
}
