/** `varve bench knee`: the most that one setting takes while 99 of 100 records are acknowledged in time. */
import { Command } from 'commander';
import { withCellOptions } from '../plan/cell-options.js';
import { VarveError } from '../../src/errors.js';
import { named, parseDuration } from '../../src/input/values.js';
import { Cleanup } from '../../harness/cleanup.js';
import { existingFolder } from '../../harness/data-folder.js';
import { checkDistinct, outputPath, writeOutput } from '../../harness/output-paths.js';
import { templatesOf } from '../payload/templates.js';
import { BenchCluster } from '../cluster/cluster.js';
import { captureEnvironment } from '../machine/environment.js';
import { type BenchFlags, planFrom } from '../plan/options.js';
import { RecordSource, type RecordTemplates, runIdentity } from '../payload/record-source.js';
import { type BenchPlan, type CellSettings, cellName, cellsOf } from '../plan/plan.js';
import { count, milliseconds } from '../../harness/report/format.js';
import type { RatePoint } from '../result/result.js';
import { measureCell } from '../round/round.js';
import { measureAtRate } from './rate-point.js';
import { findKnee } from './search.js';

interface KneeFlags extends BenchFlags {
  readonly p99: string;
  readonly json?: string;
  readonly dir?: string;
}

const EXIT_NOT_HELD = 1;

export function kneeCommand(): Command {
  const command = new Command('knee')
    .description('find the highest rate at which p99 latency stays within a limit')
    .requiredOption('--p99 <ms>', 'the limit, in milliseconds')
    .option('--seconds <s>', 'length of one measurement', '1')
    .option('--warmup <s>', 'warm-up before each measurement', '0.3')
    .option('--payload <file>', 'your events, one per line, cut into records of --size')
    .option('--seed <n>', 'seed for record ids')
    .option('--json <file>', 'write every measurement as JSON')
    .addHelpText(
      'after',
      `
The load is an open loop, so a growing queue counts as latency. The result is confirmed twice.

  $ varve bench knee --p99 10 --size 1k

Exit code: 0 found; 1 the limit is exceeded even at 1 % of the maximum rate, or a guarantee was
violated; 2 invalid flag.`,
    )
    .action(knee);
  return withCellOptions(command);
}

async function knee(flags: KneeFlags): Promise<void> {
  const limitMs = Number(flags.p99) || named('--p99', () => parseDuration(flags.p99, 's')) * 1000;
  if (!(limitMs > 0)) throw new VarveError('INVALID_CONFIG', '--p99: expected a duration above 0');
  const plan = planFrom({ ...flags, preset: 'headline' });
  const [cell, ...others] = cellsOf(plan);
  if (cell === undefined || others.length > 0) {
    throw new VarveError('INVALID_CONFIG', 'knee measures one setting: give one value per flag');
  }
  const json = flags.json === undefined ? undefined : outputPath('--json', flags.json);
  checkDistinct({ '--json': json, '--payload': plan.payloadFile });
  const templates = await templatesOf(plan, cell.recordBytes);
  const cleanup = new Cleanup();
  try {
    const folder = cleanup.folder(flags.dir === undefined ? undefined : existingFolder(flags.dir));
    const environment = captureEnvironment(folder);
    const cluster = await BenchCluster.start({ folder }, cleanup);
    const found = await searchOn(cluster, plan, cell, templates, limitMs);
    await cluster.stop();
    process.stdout.write(`${conclusion(found, cell, limitMs)}\n`);
    if (json !== undefined) {
      writeOutput(
        json,
        `${JSON.stringify({ schema: 'varve-bench-knee', schemaVersion: 1, limitMs, plan, environment, ...found }, null, 1)}\n`,
      );
    }
    if (found.ratePerSecond === undefined) process.exitCode = EXIT_NOT_HELD;
  } finally {
    await cleanup.finish();
  }
}

interface Found {
  readonly ratePerSecond: number | undefined;
  readonly isOpen: boolean;
  /** Records per second with every window full. */
  readonly fullPerSecond: number;
  readonly points: readonly RatePoint[];
}

async function searchOn(
  cluster: BenchCluster,
  plan: BenchPlan,
  cell: CellSettings,
  templates: RecordTemplates,
  limitMs: number,
): Promise<Found> {
  const points: RatePoint[] = [];
  let runs = 0;
  const source = () => new RecordSource(templates, runIdentity(plan.seed, ++runs));
  const kept = (fault: string | undefined) => {
    if (fault !== undefined) throw new VarveError('INVARIANT_BROKEN', `a guarantee was violated: ${fault}`);
  };
  const full = await measureCell(cluster, plan, cell, source());
  kept(full.fault);
  process.stderr.write(`${cellName(cell)}: ${count(full.recordsPerSecond)} records/s at most\n`);
  const { ratePerSecond, isOpen } = await findKnee({
    ratePerSecondMax: full.recordsPerSecond,
    measure: async (rate) => {
      const { point, fault } = await measureAtRate(cluster, plan, cell, source(), rate);
      kept(fault);
      points.push(point);
      const verdict = holds(point, limitMs) ? 'within the limit' : 'over the limit';
      process.stderr.write(
        `${count(rate)}/s: p50 ${milliseconds(point.p50Ms)} ms, p99 ${milliseconds(point.p99Ms)} ms: ${verdict}\n`,
      );
      return point;
    },
    holds: (point) => holds(point, limitMs),
  });
  return { ratePerSecond, isOpen, fullPerSecond: full.recordsPerSecond, points };
}

/** What piled up counts too: it has not been sent, so no latency knows of it yet. */
function holds({ p99Ms, behindMs }: RatePoint, limitMs: number): boolean {
  return p99Ms <= limitMs && behindMs <= limitMs;
}

function conclusion({ ratePerSecond, isOpen, fullPerSecond }: Found, cell: CellSettings, limitMs: number): string {
  const limit = `p99 within ${limitMs} ms`;
  if (ratePerSecond === undefined) return `${cellName(cell)} does not keep ${limit} at any rate.`;
  const part = `${Math.round((100 * ratePerSecond) / fullPerSecond)} % of its maximum rate`;
  return `${cellName(cell)} keeps ${limit} up to ${isOpen ? 'at least ' : ''}${count(ratePerSecond)} records/s, ${part}.`;
}
