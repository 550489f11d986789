// Cuts the power under generated programs on real file systems, and fails if one leaves a state that the crash model excludes. Needs root.
//
//   node test/torture/kernel/run.mjs [ext4|xfs…] [--programs N] [--from SEED]
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Cleanup } from '../../../dist/harness/cleanup.js';
import { PoweredDisk } from '../../../dist/harness/power/powered-disk.js';
import { compare } from './comparison.mjs';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { programs: { type: 'string', default: '500' }, from: { type: 'string', default: '1' } },
});
const seeds = Array.from({ length: Number(values.programs) }, (_, i) => Number(values.from) + i);
if (!Number.isInteger(seeds[0])) throw new Error('--programs and --from need positive integers');

for (const fileSystem of positionals.length > 0 ? positionals : ['ext4', 'xfs']) {
  const cleanup = new Cleanup();
  const folder = cleanup.folder();
  cleanup.atEnd(() => PoweredDisk.unmountAt(join(folder, 'disk')));
  // A device without a cache keeps what was written back but never flushed, which makes for more kinds of state.
  const disk = await PoweredDisk.create(join(folder, 'disk'), undefined, fileSystem, false);
  const counts = { losses: 0, problems: 0 };
  for (const seed of seeds) {
    const { hasLost, problem } = await compare(disk, fileSystem, seed, folder);
    if (hasLost) counts.losses++;
    if (problem === undefined) continue;
    counts.problems++;
    console.log(`${fileSystem}, seed ${seed}: ${problem}`);
  }
  console.log(
    `${fileSystem}: ${seeds.length} programs, ${counts.losses} lost something, ${counts.problems} disagree with the model`,
  );
  if (counts.problems > 0 || counts.losses === 0) process.exitCode = 1;
  await cleanup.finish();
}
