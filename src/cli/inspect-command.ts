/**
 * `varve inspect`: shows a data directory's contents, any damage, and what recovery would do. It takes no lock and
 * writes nothing, so it can run while the store is open.
 *
 * Exit code: 0 no damage, 1 damage found, 2 inspection failed (no data directory, not readable, no such partition or
 * offset, bad arguments).
 */
import { once } from 'node:events';
import { Command } from 'commander';
import { VarveError } from '../errors/errors.js';
import { integerArgument } from '../input/argument.js';
import { printableLines } from '../input/terminal-text.js';
import { inspectDirectory } from '../inspect/inspect-directory.js';
import type { BatchInspection, JournalGroupInspection } from '../inspect/inspection.js';
import { decodeBatchAsync } from '../record/decode.js';
import { ExitError } from './exit.js';
import { jsonBytes } from './records/record-text.js';
import { batchLine, groupLine, recordLine, renderInspection } from './reports/inspect-report.js';

interface InspectFlags {
  readonly json?: boolean;
  readonly partition?: string;
  readonly batches?: boolean;
  readonly records?: boolean;
  readonly journal?: boolean;
  readonly verify?: boolean;
  readonly offset?: number;
}

const DAMAGED = 1;
const NOT_LOOKED_AT = 2;

export function inspectCommand(): Command {
  return new Command('inspect')
    .description('show the contents of a data directory, check it for corruption, and preview its recovery')
    .argument('<directory>', 'the data directory; it may be in use, and is only read')
    .option(
      '--json',
      'print one JSON object; with --batches, --records or --journal, one per line and the directory last',
    )
    .option('--partition <name>', 'only this partition, for example events-0')
    .option('--batches', 'list each batch')
    .option('--records', 'list each batch and its records')
    .option('--journal', 'list each journal group')
    .option('--offset <number>', 'only the batch that holds this offset; requires --partition', integerArgument(0))
    .option('--verify', 'read every batch and check its CRC (default: up to 1 GiB of batches)')
    .option('--no-verify', 'do not read batches')
    .addHelpText(
      'after',
      `
Exit code: 0 no corruption, 1 corruption found, 2 the directory could not be inspected (or no such offset).

Examples:
  $ varve inspect ./d1
  $ varve inspect ./d1 --partition events-0 --offset 1500 --records`,
    )
    .action(inspect);
}

async function inspect(directory: string, flags: InspectFlags): Promise<void> {
  const { json = false, partition, records = false, verify } = flags;
  if (flags.offset !== undefined && partition === undefined) {
    throw new VarveError('INVALID_ARGUMENT', '--offset requires --partition');
  }
  // A closed pipe (`| head`) is not a failure.
  process.stdout.on('error', (error: NodeJS.ErrnoException) =>
    process.exit(error.code === 'EPIPE' ? 0 : NOT_LOOKED_AT),
  );
  const shows = flags.batches === true || records || flags.offset !== undefined;
  const onBatch = async (batch: BatchInspection, bytes: Buffer): Promise<void> => {
    await print(json ? JSON.stringify({ batch }) : batchLine(batch));
    if (!records) return;
    for (const record of await decodeBatchAsync(bytes)) {
      await print(json ? JSON.stringify({ record: plainRecord(record) }) : recordLine(record));
    }
  };
  const onGroup = (group: JournalGroupInspection): void => {
    process.stdout.write(`${printableLines(json ? JSON.stringify({ group }) : groupLine(group))}\n`);
  };
  const found = await inspectDirectory(directory, {
    ...(partition !== undefined && { partition }),
    ...(verify !== undefined && { verify }),
    ...(flags.offset !== undefined && { offset: flags.offset }),
    ...(shows && { onBatch }),
    ...(flags.journal === true && { onGroup }),
  }).catch((error: unknown) => {
    throw error instanceof VarveError ? new ExitError(error, NOT_LOOKED_AT) : error;
  });
  const lines = shows || flags.journal === true;
  if (json) await print(lines ? JSON.stringify({ directory: found }) : JSON.stringify(found, null, 2));
  else await print(`${lines ? '\n' : ''}${renderInspection(found)}`);
  if (found.findings.some(({ severity }) => severity === 'damage')) process.exitCode = DAMAGED;
}

/** Honours back-pressure (`| less`), since the output may not fit in memory. */
async function print(text: string): Promise<void> {
  if (!process.stdout.write(`${printableLines(text)}\n`)) await once(process.stdout, 'drain');
}

/** Converts a record for JSON output. Keys and values become text if they are valid UTF-8, and base64 otherwise. */
function plainRecord({
  offset: at,
  timestamp,
  key,
  value,
  headers,
}: Awaited<ReturnType<typeof decodeBatchAsync>>[number]) {
  return {
    offset: at,
    timestamp,
    key: jsonBytes(key),
    value: jsonBytes(value),
    headers: headers.map((header) => ({ key: header.key, value: jsonBytes(header.value) })),
  };
}
