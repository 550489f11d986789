/** `varve bench micro`: in-process microbenchmarks of the components that every record passes through. */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { Command } from 'commander';
import { outputPath } from '../harness/output-paths.js';
import { count } from '../harness/report/format.js';
import { plainTable } from '../harness/report/table.js';
import { crc32c } from '../src/disk/addon.js';
import { OffsetIndex } from '../src/index/offset-index.js';
import type { Log } from '../src/log/log.js';
import { BatchBuilder } from '../src/record/batch-builder.js';
import { encodeFrame, FrameDecoder, unpackHeader } from '../src/rpc/frame.js';
import { openStore } from '../src/store/store.js';
import { inWorkspace, jsonText, writeResult } from './machine/workspace.js';
import { seconds } from './plan/options.js';

/** Operations per sample, so that reading the clock does not dominate. */
const REPEATS = 100;
const INDEX_ENTRIES = 2 ** 18;

export function microCommand(): Command {
  return new Command('micro')
    .description('time append, CRC, batch building, index lookup and the frame codec in one process')
    .option('--seconds <s>', 'length of each measurement', '1')
    .option('--dir <folder>', 'folder for the log (default: the temporary folder)')
    .option('--json <file>', 'write the result as JSON')
    .action(micro);
}

/** Each function performs `REPEATS` operations. */
function pieces(log: Log): Record<string, () => unknown> {
  const [value, block] = [randomBytes(100), randomBytes(16 * 1024)];
  const records = Array.from({ length: REPEATS }, () => ({ value }));
  const builder = new BatchBuilder();
  const index = new OffsetIndex(0);
  for (let entry = 1; entry <= INDEX_ENTRIES; entry++) index.append(32 * entry, 4096 * entry);
  const decoder = new FrameDecoder(2 ** 20, ({ header }) => unpackHeader(header));
  // Each result feeds the next call, so the compiler cannot drop the work.
  let last = 0;
  const repeated = (operation: () => number) => (): void => {
    for (let i = 0; i < REPEATS; i++) last = operation();
  };
  return {
    'append a 100 B record to a log, without fsync': async () => log.append(records),
    'add a 100 B record to a batch': () => {
      for (const record of records) builder.append(0, null, record.value);
      return builder.finishInPlace();
    },
    'CRC-32C of 16 KiB': repeated(() => crc32c(block, 0, block.length, last)),
    'look up an offset in the index of 1 GiB': repeated(() => index.entryFor(32 * ((last + 100_004) % INDEX_ENTRIES))),
    'encode and decode a frame': repeated(() => {
      const head = encodeFrame(1, last, ['events', 0, 30_000], value.length);
      decoder.push(head);
      decoder.push(value);
      return head.length;
    }),
  };
}

async function micro(flags: {
  readonly seconds: string;
  readonly dir?: string;
  readonly json?: string;
}): Promise<void> {
  const time = 1000 * seconds('--seconds', flags.seconds, 0.01, 10);
  const json = flags.json === undefined ? undefined : outputPath('--json', flags.json);
  const { Bench } = await import('tinybench');
  const bench = new Bench({ time, warmupTime: time / 4, throws: true });
  await inWorkspace(flags, async ({ folder }) => {
    const store = await openStore(join(folder, 'store'), { create: true });
    try {
      for (const [name, run] of Object.entries(pieces(await store.openLog('micro', 0, { flush: 'none' }))))
        bench.add(name, run);
      await bench.run();
    } finally {
      await store.close();
    }
  });
  const results = bench.tasks.flatMap(({ name, result }) => {
    if (result.state !== 'completed') return [];
    const { p50, mean, rme } = result.latency;
    return { name, medianNs: (1e6 * p50) / REPEATS, perSecond: (1000 * REPEATS) / mean, marginPercent: rme };
  });
  const rows = results.map((one) => [
    one.name,
    one.medianNs.toFixed(0),
    count(one.perSecond),
    one.marginPercent.toFixed(1),
  ]);
  process.stdout.write(`${plainTable([['operation', 'median ns', 'mean per second', '± %'], ...rows], 1)}\n`);
  await writeResult('JSON', json, () => jsonText(results));
}
