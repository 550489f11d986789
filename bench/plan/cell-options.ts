/** Flags that several commands of the benchmark take. */
import type { Command } from 'commander';

/** One setting of the matrix, and who loads it: what commands that measure a single cell have in common. */
export function withCellOptions(command: Command): Command {
  return command
    .option('--acks <which>', '0, 1 or all', 'all')
    .option('--flush <mode>', 'sync, async or none', 'sync')
    .option('--batch <bytes>', 'batch size, or 1 for one record per batch', '256k')
    .option('--compression <codec>', 'none, gzip, snappy, lz4 or zstd', 'none')
    .option('--size <bytes>', 'record size', '1k')
    .option('--producers <n>', 'number of producers, one connection each')
    .option('--window <n>', 'records in flight per producer')
    .option('--dir <folder>', 'data folder of the nodes (default: the temporary folder)');
}
