/** `npm run measure -- hardware [part…]`: how much of a disk and a link three nodes use, with records of 1 KiB and acks=all. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Argument } from 'commander';
import { ENVIRONMENTS, emulatedMachine } from '../../harness/emulation/limits.js';
import { compiled } from '../../harness/package-root.js';
import { threadCpuMs } from '../../harness/process-cost.js';
import { count, ratioSpread } from '../../harness/report/format.js';
import { script } from '../../harness/script.js';
import type { Machine, ServerProcess } from '../../harness/server-process.js';
import { median, spread, sum } from '../../harness/statistics.js';
import { argument, integerArgument } from '../../src/input/argument.js';
import { parseList } from '../../src/input/values.js';
import { BenchCluster } from '../cluster/cluster.js';
import { startFloor } from '../floor/floor-cluster.js';
import { FloorProducer } from '../floor/floor-producer.js';
import type { TargetProducer } from '../load/target.js';
import { inWorkspace, type Workspace } from '../machine/workspace.js';
import { drive, FIRST_LOAD_MS, producerOf, RECORD_BYTES, rateOf, WINDOW, warmed } from './hardware/loads.js';
import { type Flags, volume } from './hardware/volume-share.js';

const ratios = (values: readonly number[]): string => ratioSpread(spread(values)!);

/** Runs the steps in turn, once a round. @returns each step's results */
async function paired<T>(rounds: number, steps: readonly (() => Promise<T>)[]): Promise<T[][]> {
  const results = steps.map((): T[] => []);
  for (let round = 0; round < rounds; round++) {
    for (const [i, step] of steps.entries()) results[i]!.push(await step());
  }
  return results;
}

/** Measures how much of an emulated link the leader uses. It sends each record twice, once to each follower. */
async function link({ folder, cleanup }: Workspace, { rounds, seconds }: Flags): Promise<void> {
  const linkMbps = 1000;
  for (const roundTripMs of [1, 30]) {
    const place = { folder: join(folder, `link-${roundTripMs}`), cleanup };
    const cluster = await warmed(await BenchCluster.start(place, { roundTripMs, linkMbps }));
    const rates = await drive(await producerOf(cluster, 1), { window: 2 * WINDOW }, async (load) => {
      await load.warmUp(2000);
      return paired(rounds, [async () => rateOf(await load.measure(1000 * seconds))]);
    });
    const used = ratios(rates[0]!.map((rate) => (2 * 8 * rate * RECORD_BYTES) / (1e6 * linkMbps)));
    console.log(`link of ${linkMbps} Mbit/s, round trip ${roundTripMs} ms: the leader's share of it ${used}`);
    await cluster.stop();
  }
}

async function slowDisk({ folder, cleanup }: Workspace): Promise<void> {
  const preload = pathToFileURL(compiled('bench/measure/slow-down.js')).href;
  const emulated = emulatedMachine(ENVIRONMENTS.cloud)!;
  const machine: Machine = { command: (program, args) => emulated.command(program, ['--import', preload, ...args]) };
  for (const role of ['leader', 'follower']) {
    const machines = [[machine], [machine], [machine]];
    const cluster = await BenchCluster.start({ folder: join(folder, role), cleanup, machines });
    await cluster.gatherLeaders();
    const [normal, slow] = await drive(await producerOf(cluster, 1), {}, async (load) => {
      await load.warmUp(FIRST_LOAD_MS);
      const before = await load.measure(3000);
      process.kill(cluster.node(role === 'leader' ? 1 : 2).pid!, 'SIGUSR2');
      await load.warmUp(10_000);
      return [before, await load.measure(3000)].map(rateOf) as [number, number];
    });
    console.log(`10 s after the ${role}'s disk became 100 times slower: ${count(slow)} of ${count(normal)} records/s`);
    await Promise.all(cluster.nodes.map((node) => node.kill()));
  }
}

async function smallBatches(workspace: Workspace, { rounds, seconds }: Flags): Promise<void> {
  const perSecond = 5000;
  const cluster = await warmed(await BenchCluster.start({ ...workspace, folder: join(workspace.folder, 'small') }));
  const baseline = await startFloor('disk', join(workspace.folder, 'baseline'), workspace.cleanup);
  const cpuUs = (servers: readonly ServerProcess[], open: () => Promise<TargetProducer>) => async () =>
    drive(await open(), { perSecond }, async (load) => {
      const cpuMs = (): number => sum(servers.map(({ pid }) => threadCpuMs(pid!)));
      const before = cpuMs();
      const { records } = await load.measure(1000 * seconds);
      return (1000 * (cpuMs() - before)) / records;
    });
  const steps = [
    cpuUs(cluster.nodes, () => producerOf(cluster, 1)),
    cpuUs(baseline.servers, () => FloorProducer.connect(baseline.port, 64 * 2 ** 20)),
  ];
  await paired(2, steps);
  const [own, base] = (await paired(rounds, steps)) as [number[], number[]];
  const ratio = ratios(own.map((value, round) => value / base[round]!));
  console.log(
    `server CPU at ${perSecond} records/s, µs each: ${count(median(own))}, baseline ${count(median(base))}; ${ratio}`,
  );
  await cluster.stop();
}

const PARTS = { volume, link, 'slow-disk': slowDisk, 'small-batches': smallBatches };

await script('measure hardware', 'how much of a disk and a link three nodes use')
  .addArgument(new Argument('[part...]', 'default: all').choices(Object.keys(PARTS)))
  .option('--rounds <n>', 'paired rounds', integerArgument(1, 100), 4)
  .option(
    '--seconds <n>',
    'length of a measurement; a short one hides what checkpoints write',
    integerArgument(1, 60),
    5,
  )
  .option(
    '--partitions <list>',
    'volume: partition counts',
    argument((text) => parseList(text).map(integerArgument(1, 1000))),
    [12, 100, 1000],
  )
  .option('--real-device', 'volume: ext4 on a limited loop device, not the emulation (needs root and libfuse 3)')
  .option('--kafka', 'volume: also measure Kafka on the real device (needs Java and Maven)')
  .addHelpText(
    'after',
    `
  volume         a slow volume that is the limit, and where its throughput goes
  link           an emulated link that is the limit
  slow-disk      one of three emulated disks becomes a hundred times slower
  small-batches  server CPU at a light load, against the baseline servers`,
  )
  .action(async (parts: string[], flags: Flags) => {
    for (const [name, part] of Object.entries(PARTS)) {
      if (parts.length === 0 || parts.includes(name)) await inWorkspace({}, (workspace) => part(workspace, flags));
    }
  })
  .parseAsync();
