/**
 * `npm run measure -- control`: can the comparison be trusted? This build is compared with itself, which must not be distinguishable, and with
 * a copy that is slowed down on purpose in the append path, which must be found.
 */
import { Cleanup } from '../../harness/cleanup.js';
import { BenchCluster } from '../cluster/cluster.js';
import { existingFolder, memoryFolder } from '../../harness/data-folder.js';
import { type MutantName, plantMutant } from '../../harness/mutant.js';
import { planFrom } from '../plan/options.js';
import { loadEvents, makeTemplates } from '../payload/record-source.js';
import { type CellSettings, cellsOf } from '../plan/plan.js';
import { ratio } from '../../harness/report/format.js';
import { integerArgument } from '../../src/input/argument.js';
import { script } from '../../harness/script.js';
import { measureSideBySide, warmCluster } from '../compare/side-by-side.js';

interface Flags {
  readonly same: number;
  readonly slowed: number;
  readonly rounds: string;
  readonly seconds: string;
  readonly dir: string;
}

/** What is slowed down is a computation. A disk, half as fast from one round to the next, would hide it. */
const ROOM_BYTES = 4 * 2 ** 30;

const { same, slowed, rounds, seconds, dir } = script(
  'measure control',
  'compare this build with itself, and with a slower one',
)
  .option('--same <n>', 'comparisons with itself', integerArgument(0, 1000), 20)
  .option('--slowed <n>', 'comparisons with the slower one', integerArgument(0, 1000), 10)
  .option('--rounds <n>', 'of each comparison', '15')
  .option('--seconds <s>', 'length of one measurement', '0.3')
  .option('--dir <folder>', 'where the nodes keep their data', memoryFolder(ROOM_BYTES))
  .addHelpText('after', '\nExit code: 0 the comparison can be trusted; 1 not; 2 invalid flag')
  .parse()
  .opts<Flags>();

const cleanup = new Cleanup();
try {
  const plan = planFrom({ preset: 'headline', size: '1k', warmup: '0.1', rounds, seconds });
  const cell = cellsOf(plan)[0] as CellSettings;
  const templates = makeTemplates(loadEvents(), cell.recordBytes);
  const start = async (program?: string) => {
    const folder = cleanup.folder(existingFolder(dir));
    const cluster = await BenchCluster.start({ folder, ...(program !== undefined && { program }) }, cleanup);
    await warmCluster(cluster, { plan, cell, templates });
    return cluster;
  };
  const base = await start();
  const told = async (name: string, other: BenchCluster, runs: number) => {
    let found = 0;
    for (let run = 0; run < runs; run += 1) {
      const seeded = { ...plan, seed: run + 1 };
      const result = await measureSideBySide({ clusters: [base, other], plan: seeded, cell, templates });
      if (result.verdict !== 'not distinguishable') found += 1;
      console.log(`${name} ${run + 1}/${runs}: ${ratio(result.ratio)} ×, p-value ${result.chance.toFixed(3)}`);
    }
    await other.stop();
    return found;
  };
  const falseAlarms = await told('the same', await start(), same);
  const caught = await told(
    'slowed',
    await start(plantMutant('slow-append' satisfies MutantName, `${cleanup.folder()}/slow`)),
    slowed,
  );
  await base.stop();
  console.log(
    `The same build: no significant difference in ${same - falseAlarms} of ${same}. A slower one: found in ${caught} of ${slowed}.`,
  );
  if (falseAlarms > same / 20 || caught < 0.9 * slowed) process.exitCode = 1;
} finally {
  await cleanup.finish();
}
