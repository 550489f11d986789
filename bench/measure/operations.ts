/**
 * `npm run measure -- operations`: what one small operation costs on one node, beside the system that a user might have chosen instead.
 * It exits with 1 if a row fails or misses its target.
 */
import { Argument } from 'commander';
import { writeOutput } from '../../harness/output-paths.js';
import { plainTable } from '../../harness/report/table.js';
import { script } from '../../harness/script.js';
import { integerArgument } from '../../src/input/argument.js';
import { inWorkspace, jsonText, say } from '../machine/workspace.js';
import { install } from '../peers/install.js';
import { BROKER_ROWS } from './operations/broker-rows.js';
import { COMMAND_ROWS } from './operations/command-rows.js';
import { JOB_ROWS } from './operations/job-rows.js';
import { LOG_ROWS } from './operations/log-rows.js';
import { whyMissing } from './operations/peers.js';
import { type Row, timeInTurns } from './operations/rounds.js';
import { TABLE_ROWS } from './operations/table-rows.js';
import { cellsOfOperations, methodOfOperations, ratiosOf } from './results/operations-table.js';
import type { OperationTimes } from './results/program-results.js';

const ROWS: readonly Row[] = [...LOG_ROWS, ...TABLE_ROWS, ...JOB_ROWS, ...BROKER_ROWS, ...COMMAND_ROWS];

const command = script('measure operations', 'the time of one small operation, on Varve and on a peer')
  .addArgument(new Argument('[row...]', 'what to measure (default: all)').choices(ROWS.map(({ name }) => name)))
  .option('--install', "install the rows' missing peers first; needs Go, micromamba and a C++ compiler")
  .option('--rounds <n>', 'measured rounds of each system', integerArgument(1, 100), 5)
  .option('--round-ms <n>', 'length of a round', integerArgument(1, 60_000), 800)
  .option('--json <file>', 'where the result goes as JSON')
  .parse();
const flags = command.opts<{ install?: true; rounds: number; roundMs: number; json?: string }>();

function measure(row: Row): Promise<OperationTimes> {
  return inWorkspace({}, async (workspace) => {
    const clients: (() => unknown)[] = [];
    try {
      const sides = await row.start({ ...workspace, atEnd: (close) => clients.push(close) });
      return { operation: row.operation, peer: row.peer.title, ...(await timeInTurns(sides, row, flags)) };
    } finally {
      for (const close of clients.toReversed()) await close();
    }
  });
}

// Loading extra certificates would add the same large time to the start of every Node.js process.
delete process.env['NODE_EXTRA_CA_CERTS'];
const result = { roundMs: flags.roundMs, rows: [] as OperationTimes[], skipped: [] as string[] };
for (const row of ROWS.filter(({ name }) => command.args.length === 0 || command.args.includes(name))) {
  if (flags.install) for (const item of row.peer.packages) install(item, say);
  const missing = whyMissing(row.peer);
  if (missing !== undefined) {
    say(`${row.name} is skipped: ${missing}`);
    result.skipped.push(row.operation);
    continue;
  }
  try {
    const times = await measure(row);
    result.rows.push(times);
    const { median } = ratiosOf(times);
    const verdict = median <= row.target ? 'met' : 'MISSED';
    say(`${row.name}: ${median.toFixed(2)} times as long as ${row.peer.title}; target ${row.target}: ${verdict}`);
    if (median > row.target) process.exitCode = 1;
  } catch (error) {
    say(`${row.name} FAILED: ${(error as Error).message}`);
    result.skipped.push(row.operation);
    process.exitCode = 1;
  }
}
if (result.rows.length > 0) console.log(`\n${plainTable(cellsOfOperations(result), 2)}\n${methodOfOperations(result)}`);
if (flags.json !== undefined) writeOutput(flags.json, jsonText(result));
// A client of a row that has failed may still be reconnecting.
process.exit();
