/** `varve bench knee`: finds a setting's highest rate at which p99 latency stays within a limit. */
import { Command } from 'commander';
import { HOSTS, nodesPerHostOption } from '../../harness/cluster/hosts.js';
import { count, milliseconds } from '../../harness/report/format.js';
import { VarveError } from '../../src/errors/errors.js';
import { named, parseDuration } from '../../src/input/values.js';
import { BenchCluster } from '../cluster/cluster.js';
import { captureEnvironment } from '../machine/environment.js';
import { inWorkspace, jsonText, say, writeResult } from '../machine/workspace.js';
import { type CellSettings, cellName } from '../plan/plan.js';
import type { RatePoint } from '../result/result.js';
import { type CellFlags, type SingleCell, singleCell, withCellOptions } from '../round/single-cell.js';
import { ratePoint } from './curve.js';
import { findKnee, type Knee } from './search.js';

const EXIT_NOT_HELD = 1;
/** Several partitions for each node to lead, so that a small imbalance does not double one node's load. */
const PARTITIONS_PER_NODE = 4;

interface KneeFlags extends CellFlags {
  readonly p99: string;
  readonly nodesPerHost?: number;
}

export function kneeCommand(): Command {
  const command = new Command('knee')
    .description('find the highest rate at which p99 latency stays within a limit')
    .requiredOption('--p99 <ms>', 'the limit, in milliseconds')
    .option('--seconds <s>', 'length of one measurement', '1')
    .option('--warmup <s>', 'warm-up before each measurement', '0.3')
    .option('--payload <file>', 'your events, one per line, cut into records of --size')
    .option('--seed <n>', 'seed for record ids')
    .option('--json <file>', 'write every measurement as JSON')
    .addOption(nodesPerHostOption('run three hosts of this many nodes, all on this machine'))
    .addHelpText(
      'after',
      `
The load is an open loop, so a growing queue counts as latency. The result is confirmed twice.

  $ varve bench knee --p99 10 --size 1k
  $ varve bench knee --p99 10 --nodes-per-host 4

With --nodes-per-host n, the load comes from n client processes, and by default goes to
${PARTITIONS_PER_NODE} partitions for each node. The nodes and clients can use 4 × n cores.

Exit code: 0 found; 1 the limit is exceeded even at 1 % of the maximum rate, or a guarantee was
violated; 2 invalid flag.`,
    )
    .action(knee);
  return withCellOptions(command);
}

async function knee({ nodesPerHost, ...flags }: KneeFlags): Promise<void> {
  const limitMs = Number(flags.p99) || named('--p99', () => parseDuration(flags.p99, 's')) * 1000;
  if (!(limitMs > 0)) throw new VarveError('INVALID_CONFIG', '--p99: expected a duration above 0');
  const single = await singleCell('knee', { ...(nodesPerHost && loadForHosts(nodesPerHost, flags)), ...flags });
  const { plan, cell, json } = single;
  await inWorkspace(flags, async (workspace) => {
    const environment = captureEnvironment(workspace.folder);
    const cluster = await BenchCluster.start({ ...workspace, nodesPerHost });
    const found = await searchOn(cluster, single, limitMs);
    await cluster.stop();
    process.stdout.write(`${conclusion(found, cell, limitMs)}\n`);
    await writeResult('JSON', json, () =>
      jsonText({ schema: 'varve-bench-knee', schemaVersion: 1, limitMs, nodesPerHost, plan, environment, ...found }),
    );
    if (found.ratePerSecond === undefined) process.exitCode = EXIT_NOT_HELD;
  });
}

/** One partition would reach only three nodes, and one client process would be slower than they are. */
function loadForHosts(nodesPerHost: number, { producers = `${nodesPerHost}` }: CellFlags): CellFlags {
  const processes = Math.min(nodesPerHost, Number(producers) || 1);
  return { partitions: `${PARTITIONS_PER_NODE * HOSTS * nodesPerHost}`, producers, processes: `${processes}` };
}

interface Found extends Knee {
  /** Records per second in a closed loop, with the maximum number of records in flight. */
  readonly fullPerSecond: number;
  readonly points: readonly RatePoint[];
}

async function searchOn(cluster: BenchCluster, { cell, measure }: SingleCell, limitMs: number): Promise<Found> {
  const points: RatePoint[] = [];
  const full = await measure(cluster);
  say(`${cellName(cell)}: ${count(full.recordsPerSecond)} records/s at most`);
  const found = await findKnee(full.recordsPerSecond, async (rate) => {
    const point = ratePoint(rate, await measure(cluster, { ratePerSecond: rate }));
    points.push(point);
    // The backlog must meet the latency limit too, since unsent records have no measured latency yet.
    const holds = point.p99Ms <= limitMs && point.behindMs <= limitMs;
    const verdict = holds ? 'within the limit' : 'over the limit';
    say(`${count(rate)}/s: p50 ${milliseconds(point.p50Ms)} ms, p99 ${milliseconds(point.p99Ms)} ms: ${verdict}`);
    return holds;
  });
  return { ...found, fullPerSecond: full.recordsPerSecond, points };
}

function conclusion({ ratePerSecond, isOpen, fullPerSecond }: Found, cell: CellSettings, limitMs: number): string {
  const limit = `p99 within ${limitMs} ms`;
  if (ratePerSecond === undefined) return `${cellName(cell)} does not keep ${limit} at any rate.`;
  const part = `${Math.round((100 * ratePerSecond) / fullPerSecond)} % of its maximum rate`;
  return `${cellName(cell)} keeps ${limit} up to ${isOpen ? 'at least ' : ''}${count(ratePerSecond)} records/s, ${part}.`;
}
