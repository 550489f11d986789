/**
 * `npm run measure -- streams`: what many small streams cost in a table, in NATS JetStream and in Redis Streams. It needs Linux, and
 * `nats-server` and `redis-server` on the path.
 */
import { Argument } from 'commander';
import { Cleanup } from '../../harness/cleanup.js';
import { script } from '../../harness/script.js';
import { integerArgument } from '../../src/input/argument.js';
import { measure, RECORDS_PER_STREAM, type RoundOptions } from './streams-round.js';
import { nats, redis, varve } from './streams-systems.js';

/**
 * A block of NATS holds about 28,000 of these records. If a stream has two in one block, a read scans all records between them, and takes
 * milliseconds.
 */
const MIN_STREAMS = 50_000;

const command = script('measure streams', 'CPU, memory and disk of many small streams, beside NATS and Redis')
  .addArgument(new Argument('[systems...]', 'what to measure (default: all)').choices(['varve', 'nats', 'redis']))
  .option('--streams <n>', `streams of ${RECORDS_PER_STREAM} records`, integerArgument(MIN_STREAMS, 1_000_000), 100_000)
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
    console.log(`${name}: ${options.streams * RECORDS_PER_STREAM} records in ${options.streams} streams`);
    await measure(systemOf(cleanup), options, cleanup, (label, figure) =>
      console.log(`  ${label.padEnd(40)} ${figure}`),
    );
  } finally {
    await cleanup.finish();
  }
}
