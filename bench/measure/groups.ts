/**
 * `npm run measure -- groups`: what many groups cost while nothing happens, and how long they are without a leader after one node was
 * killed. Three real nodes, a replica of each group on every one of them.
 */
import { setTimeout as delay } from 'node:timers/promises';
import Table from 'cli-table3';
import { VarveError } from '../../src/errors.js';
import { Cleanup } from '../../harness/cleanup.js';
import { integerArgument } from '../../src/input/argument.js';
import { script } from '../../harness/script.js';
import { median } from '../../harness/statistics.js';
import { GroupCluster } from './group-cluster.js';
import { cpuPercent, processCost } from '../../harness/process-cost.js';

const MIB = 1024 * 1024;
const CPU_MAX_PERCENT = 2;
const LEADERLESS_MAX_MS = 3000;

interface Flags {
  readonly groups: readonly number[];
  readonly seconds: number;
  readonly kills: number;
  readonly threads: boolean;
}

/** @returns percent of a core, of the node that took most */
async function measureIdle(cluster: GroupCluster, { seconds, threads }: Flags): Promise<number> {
  const looks = (): ReturnType<typeof processCost>[] => cluster.nodes.map(({ pid }) => processCost(pid!));
  const before = looks();
  const began = performance.now();
  await delay(seconds * 1000);
  const after = looks();
  const elapsedMs = performance.now() - began;
  const table = new Table({ head: ['idle', '% of a core', 'resident MiB', 'file descriptors', 'memory mappings'] });
  const percents = after.map((cost, i) => cpuPercent(before[i]!, cost, elapsedMs));
  for (const [i, { residentBytes, descriptors, areas }] of after.entries()) {
    const memory = (residentBytes / MIB).toFixed();
    table.push([`node ${cluster.nodes[i]!.id}`, percents[i]!.toFixed(2), memory, descriptors, areas]);
  }
  console.log(table.toString());
  if (threads) {
    for (const [name, ms] of after[0]!.cpuMs) {
      console.log(`  ${name}: ${((100 * (ms - (before[0]!.cpuMs.get(name) ?? 0))) / elapsedMs).toFixed(2)} %`);
    }
  }
  return Math.max(...percents);
}

/** Kills the nodes in turn. @returns the longest time that a group had no leader */
async function measureKills(cluster: GroupCluster, kills: number): Promise<number> {
  const table = new Table({ head: ['kill -9', 'groups it led', 'median ms', 'worst ms', 'back after s'] });
  let worst = 0;
  for (let kill = 0; kill < kills; kill++) {
    const leaders = await cluster.leaders();
    const victim = cluster.nodes[kill % cluster.nodes.length]!;
    const led = [...leaders.values()].filter(({ node }) => node === victim.id);
    if (led.length === 0) throw new VarveError('INVALID_CONFIG', `node ${victim.id} leads nothing: take more groups`);
    const killedAt = Date.now();
    await victim.kill();
    const next = await cluster.leaders();
    const times = led.map(({ partition }) => next.get(partition)!.time - killedAt);
    const longest = Math.max(0, ...times);
    worst = Math.max(worst, longest);
    const began = performance.now();
    await cluster.restart(victim.id);
    const seconds = ((performance.now() - began) / 1000).toFixed(1);
    table.push([`node ${victim.id}`, led.length, median(times).toFixed(), longest, seconds]);
    if (kill < kills - 1) await cluster.settled();
  }
  console.log(table.toString());
  return worst;
}

async function measure(groups: number, given: Flags): Promise<boolean> {
  const cleanup = new Cleanup();
  try {
    const began = performance.now();
    const cluster = await GroupCluster.start(groups, cleanup.folder(), cleanup);
    await cluster.leaders();
    console.log(
      `\n${groups} groups: all have a leader ${((performance.now() - began) / 1000).toFixed(1)} s after the first start`,
    );
    await cluster.settled();
    const percent = await measureIdle(cluster, given);
    const leaderlessMs = await measureKills(cluster, given.kills);
    return percent <= CPU_MAX_PERCENT && leaderlessMs <= LEADERLESS_MAX_MS;
  } finally {
    await cleanup.finish();
  }
}

const given = script('measure groups', 'what many partitions cost while nothing happens, and when a node is killed')
  .option(
    '--groups <list>',
    'partition counts, one cluster each',
    (text) => text.split(',').map(integerArgument(1, 99_999)),
    [1000],
  )
  .option('--seconds <n>', 'how long the idle nodes are observed', integerArgument(1, 99_999), 10)
  .option('--kills <n>', 'nodes that are killed, in turn', integerArgument(1, 99_999), 3)
  .option('--threads', 'also show the CPU time of each thread', false)
  .addHelpText(
    'after',
    `
  $ npm run measure -- groups --groups 100,1000,3000 --seconds 20 --kills 5

Exit code: 0 idle nodes took at most 2 % of a core, and each partition had a new leader within 3 s; 1 not; 2 invalid flag`,
  )
  .parse()
  .opts<Flags>();
try {
  let isGood = true;
  for (const groups of given.groups) isGood = (await measure(groups, given)) && isGood;
  process.exitCode = isGood ? 0 : 1;
} catch (error) {
  if (!(error instanceof Error)) throw error;
  console.error(error instanceof VarveError ? `error: ${error.message}` : error);
  process.exitCode = 1;
}
