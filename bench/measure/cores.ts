/** `npm run measure -- cores`: what a node for each core costs, and what it gains. Exits with 1 if a target is missed. */
import { Argument } from 'commander';
import { MAX_NODES_PER_HOST } from '../../harness/cluster/hosts.js';
import { plainTable } from '../../harness/report/table.js';
import { script } from '../../harness/script.js';
import { argument, integerArgument } from '../../src/input/argument.js';
import { parseList } from '../../src/input/values.js';
import { measureIdle } from './cores/idle.js';
import { measureLoad } from './cores/load.js';
import { measureReplay } from './cores/replay.js';
import { type CoresOptions, isMet, type Scenario, targetLine } from './cores/scenario.js';

const SCENARIOS: Readonly<Record<string, Scenario>> = { idle: measureIdle, load: measureLoad, replay: measureReplay };

async function measure(names: readonly string[], options: CoresOptions): Promise<void> {
  for (const name of names.length > 0 ? names : Object.keys(SCENARIOS)) {
    const { cells, targets } = await SCENARIOS[name]!(options);
    console.log(`\n${name}: median (range) of ${options.rounds} rounds of ${options.seconds} s`);
    console.log([plainTable(cells, 0), ...targets.map(targetLine)].join('\n'));
    if (!targets.every(isMet)) process.exitCode = 1;
  }
}

await script('measure cores', 'measure several nodes on each host against one')
  .addArgument(new Argument('[scenarios...]', 'default: all').choices(Object.keys(SCENARIOS)))
  .option(
    '--nodes-per-host <list>',
    'the sizes to compare (default: 1,4,8 for idle; 1,4 for load; 1,2 for replay)',
    argument((text) => parseList(text).map((item) => integerArgument(1, MAX_NODES_PER_HOST)(item))),
  )
  .option('--partitions <n>', 'partitions of the topic in idle and load', integerArgument(1, 10_000), 48)
  .option('--rounds <n>', 'measurements of each size', integerArgument(1, 100), 3)
  .option('--seconds <n>', 'length of one measurement; also scales the warm-up', integerArgument(1, 600), 8)
  .option('--dir <folder>', 'data folder (default: the temporary folder)')
  .option('--keep', 'keep the data and logs of the nodes')
  .addHelpText(
    'after',
    `
  idle     three hosts with TLS and one topic: write calls, CPU and elections
  load     the same under 10,000 records a second from Kafka's Java client: all CPU, and the busiest event loop
  replay   one host, one replica, each node bound to a core: small batches a second`,
  )
  .action(measure)
  .parseAsync();
