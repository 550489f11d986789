/** The two ways to cut the power of nodes: on loop devices as root, simulated from the store's recorded writes otherwise. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { compiled } from '../../harness/package-root.js';
import { VarveError } from '../../src/errors.js';
import { cutPower, PoweredDisk, whyNoPowerCut } from '../../harness/power/powered-disk.js';
import type { Cleanup } from '../../harness/cleanup.js';
import type { NodeProcess } from '../../harness/node-process.js';
import type { Machine } from '../cluster/cluster.js';

/** Of the file system; the image takes only what is used. */
const DISK_BYTES = 4 * 1024 ** 3;

const SIMULATED_CUT_MS = 60_000;

export interface PowerSupply {
  readonly isSimulated: boolean;
  /** For the report. */
  readonly name: string;
  /** Makes the machines for one cluster. */
  prepare(folder: string, nodes: number, cleanup: Cleanup): Promise<PoweredMachines>;
}

export interface PoweredMachines {
  readonly machines: readonly Machine[];
  /**
   * Cuts the power of these nodes at one moment, and lets it come back: they have to be started again.
   * @param onCut awaited right before that moment
   */
  cut(nodes: readonly NodeProcess[], onCut: () => Promise<void>): Promise<void>;
}

async function loopDevices(folder: string, nodes: number, cleanup: Cleanup): Promise<PoweredMachines> {
  const disks: PoweredDisk[] = [];
  for (let i = 1; i <= nodes; i += 1) {
    const place = join(folder, `machine-${i}`);
    cleanup.atEnd(() => PoweredDisk.unmountAt(place));
    disks.push(await PoweredDisk.create(place, DISK_BYTES));
  }
  const powered = (machine: NodeProcess) => ({ disk: disks[machine.id - 1] as PoweredDisk, machine });
  return { machines: disks, cut: (struck, onCut) => cutPower(struck.map(powered), onCut) };
}

/** See harness/power/simulated-machine.ts. */
async function simulation(path: string, nodes: number): Promise<PoweredMachines> {
  const preload = pathToFileURL(compiled('harness/power/simulated-machine.js')).href;
  const command: Machine['command'] = (program, args) => [program, ['--import', preload, ...args]];
  const cutOne = async (node: NodeProcess): Promise<void> => {
    const ended = node.endsWithin(SIMULATED_CUT_MS);
    if (node.isRunning) process.kill(node.pid as number, 'SIGUSR2');
    if (!(await ended)) throw new VarveError('TIMEOUT', `node ${node.id} did not react to the simulated power cut`);
  };
  return {
    machines: Array.from({ length: nodes }, () => ({ path, command })),
    async cut(struck, onCut) {
      await onCut();
      await Promise.all(struck.map(cutOne));
    },
  };
}

/** Loop devices where they work, unless the simulation is requested. */
export async function findPowerSupply(simulate: boolean, folder: string, cleanup: Cleanup): Promise<PowerSupply> {
  const reason = simulate ? 'as requested' : await whyNoPowerCut('ext4', folder, (undo) => cleanup.atEnd(undo));
  return reason === undefined
    ? { isSimulated: false, name: 'ext4 on loop devices, shut down by ioctl', prepare: loopDevices }
    : { isSimulated: true, name: `simulated from the store's recorded writes (${reason})`, prepare: simulation };
}
