/**
 * `npm run measure -- streams`: what many small streams cost in a table, in NATS JetStream and in Redis Streams. It needs Linux, and
 * `nats-server` and `redis-server` on the path.
 */
import { Argument } from 'commander';
import { Cleanup } from '../../harness/cleanup.js';
import { script } from '../../harness/script.js';
import { integerArgument } from '../../src/input/argument.js';
import { type Figures, measure, RECORDS_PER_STREAM, type RoundOptions } from './streams-round.js';
import { nats, redis, varve } from './streams-systems.js';

const ROWS: readonly (readonly [keyof Figures, label: string, digits: number])[] = [
  ['loadCpuS', 'load, CPU s', 1],
  ['readCpuUs', `read ${RECORDS_PER_STREAM} records, CPU µs`, 0],
  ['appendCpuUs', 'conditional append, CPU µs', 0],
  ['memoryMib', 'anonymous memory after the load, MiB', 0],
  ['restartCpuS', 'restart after a kill, CPU s', 2],
  ['diskMib', 'disk after the load, MiB', 0],
  ['diskAfterDeletingMib', 'disk after deleting nine tenths, MiB', 0],
];

const command = script('measure streams', 'CPU, memory and disk of many small streams, beside NATS and Redis')
  .addArgument(new Argument('[systems...]', 'what to measure (default: all)').choices(['varve', 'nats', 'redis']))
  .option('--streams <n>', `streams of ${RECORDS_PER_STREAM} records`, integerArgument(25_000, 1_000_000), 100_000)
  .option('--idle-s <n>', 'pause between the load and the reading of memory and disk', integerArgument(0, 600), 15)
  .option('--package <folder>', 'an installed package whose node is measured, since a clone starts more slowly')
  .option('--delete', 'also delete nine tenths of the streams, and wait up to 140 s for their space')
  .parse();
const options = command.opts<RoundOptions & { package?: string }>();
const systems = { varve: () => varve(options.package), nats, redis };

for (const [name, systemOf] of Object.entries(systems)) {
  if (command.args.length > 0 && !command.args.includes(name)) continue;
  const cleanup = new Cleanup();
  try {
    const figures = await measure(systemOf(cleanup), options, cleanup);
    console.log(`${name}: ${options.streams * RECORDS_PER_STREAM} records in ${options.streams} streams`);
    for (const [figure, label, digits] of ROWS)
      if (figures[figure] !== undefined) console.log(`  ${label.padEnd(40)} ${figures[figure].toFixed(digits)}`);
  } finally {
    await cleanup.finish();
  }
}
