/**
 * `npm run measure -- adapters`: Socket.IO and Aedes on one node against one Redis, and the CPU that recovering many sockets takes.
 * It exits with 1 if a target is missed.
 */
import { Argument } from 'commander';
import { Cleanup } from '../../harness/cleanup.js';
import { script } from '../../harness/script.js';
import { spread } from '../../harness/statistics.js';
import { integerArgument } from '../../src/input/argument.js';
import { redisPackages, startNode, startRedis } from './adapters/backends.js';
import { type Pipe, pipesOf } from './adapters/pipes.js';
import { measureRecovery, type RecoveryCost } from './adapters/recovery.js';

const BURST = 1000;

const command = script('measure adapters', 'Socket.IO and Aedes on Varve and on Redis; recovery of many sockets')
  .addArgument(new Argument('[parts...]', 'what to measure (default: all)').choices(['rates', 'recovery']))
  .option('--rounds <n>', 'measured rounds of each system, after one to warm up', integerArgument(1, 100), 5)
  .option('--round-ms <n>', 'length of a round', integerArgument(100, 600_000), 1000)
  .option('--sockets <n>', 'sockets that recover', integerArgument(2, 25_000), 10_000)
  .option(
    '--traffic <n>',
    'unrelated broadcasts before a recovery, then ten times as many',
    integerArgument(1000, 1e6),
    20_000,
  )
  .parse();
const { rounds, roundMs, sockets, traffic } =
  command.opts<Record<'rounds' | 'roundMs' | 'sockets' | 'traffic', number>>();

function verdict(isMet: boolean): string {
  if (!isMet) process.exitCode = 1;
  return isMet ? 'met' : 'MISSED';
}

function shown(values: readonly number[], digits: number): string {
  const { median, min, max } = spread(values)!;
  return `${median.toFixed(digits)} (${min.toFixed(digits)} to ${max.toFixed(digits)})`;
}

async function messagesPerSecond(pipe: Pipe, count: number): Promise<number> {
  const start = performance.now();
  let sent = 0;
  for (; performance.now() - start < roundMs; sent += count) await pipe.pass(count);
  return (1000 * sent) / (performance.now() - start);
}

/** Measures the systems in turns. Varve is the first. */
async function compare(pipes: readonly Pipe[], count: number): Promise<void> {
  const runs = pipes.map((pipe) => ({ pipe, rates: [] as number[] }));
  for (const pipe of pipes) await messagesPerSecond(pipe, count);
  for (let round = 0; round < rounds; round++) {
    for (const { pipe, rates } of round % 2 === 0 ? runs : runs.toReversed())
      rates.push(await messagesPerSecond(pipe, count));
  }
  for (const [i, { pipe, rates }] of runs.entries()) {
    const ratios = rates.map((rate, round) => runs[0]!.rates[round]! / rate);
    const target = i > 0 && count === BURST ? `; target 1: ${verdict(spread(ratios)!.median >= 1)}` : '';
    console.log(
      `  ${pipe.name.padEnd(20)} ${shown(rates, 0)} messages/s${i > 0 ? `, Varve's ratio ${shown(ratios, 2)}` : ''}${target}`,
    );
  }
}

async function rates(cleanup: Cleanup): Promise<void> {
  const { brokers } = await startNode(cleanup);
  for (const [load, open] of Object.entries(pipesOf(brokers, await startRedis(cleanup), redisPackages()))) {
    const pipes = await Promise.all(open());
    for (const count of [BURST, 1]) {
      console.log(
        `${load}, ${count === 1 ? 'one at a time' : `bursts of ${count}`}: median (range) of ${rounds} rounds`,
      );
      await compare(pipes, count);
    }
  }
}

async function recovery(): Promise<void> {
  const light = await measureRecovery(sockets, traffic);
  const heavy = await measureRecovery(sockets, 10 * traffic);
  const cost = ({ cpuMs, elapsedMs }: RecoveryCost): string =>
    `${cpuMs.toFixed(0)} ms of CPU in ${elapsedMs.toFixed(0)} ms`;
  console.log(
    `${sockets} sockets on two servers were fetched in ${light.fetchMs.toFixed(0)} and ${heavy.fetchMs.toFixed(0)} ms`,
  );
  for (const where of ['survivor', 'newcomer'] as const) {
    const ratio = heavy[where].cpuMs / light[where].cpuMs;
    console.log(
      `${light[where].sockets} recovered on the ${where}: ratio ${ratio.toFixed(2)}; target 2: ${verdict(ratio <= 2)}`,
    );
    console.log(
      `  after ${traffic} unrelated broadcasts: ${cost(light[where])}\n  after ${10 * traffic}: ${cost(heavy[where])}`,
    );
  }
}

const isChosen = (part: string): boolean => command.args.length === 0 || command.args.includes(part);
if (isChosen('recovery')) await recovery();
// The hosts of `rates` run in this process, and end with it. So do the servers.
if (isChosen('rates')) await rates(new Cleanup());
process.exit();
