/** Preloaded into an emulated node: SIGUSR2 makes its disk a hundred times slower than that of `cloud`. */
import { ENVIRONMENTS, type Limits } from '../../harness/emulation/limits.js';
import { addon } from '../../src/disk/addon.js';

const FACTOR = 100;
const { fsyncMs, iops, diskMiBps } = ENVIRONMENTS.cloud as Required<Limits>;

process.on('SIGUSR2', () =>
  addon().emulateDisk(1000 * fsyncMs * FACTOR, iops / FACTOR, (diskMiBps * 2 ** 20) / FACTOR),
);
