/**
 * `npm run measure -- small-store`: what a log and a local table cost a small program, beside classic-level. It exits with 1 if a target
 * is missed.
 */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { Argument } from 'commander';
import { Cleanup } from '../../harness/cleanup.js';
import { compiled } from '../../harness/package-root.js';
import { script } from '../../harness/script.js';
import { spread } from '../../harness/statistics.js';
import { integerArgument } from '../../src/input/argument.js';
import { CLASSIC_LEVEL, installClassicLevel, shown, verdict } from './level-comparison.js';

const command = script('measure small-store', 'start and disk of a small store, against classic-level')
  .addArgument(
    new Argument('[parts...]', 'what to measure (default: all)').choices(['first', 'overwrites', 'waits', 'ramp']),
  )
  .option('--rounds <n>', 'rounds of each system', integerArgument(1, 100), 3)
  .option('--package <folder>', 'an installed package or a built checkout to measure, instead of this one')
  .option('--against <folder>', "a built checkout with which to compare a node's ramp from idle to full load")
  .parse();
const { rounds, package: root, against } = command.opts<{ rounds: number; package?: string; against?: string }>();

/** Keys and value sizes, for 5.5 MiB and 103 MiB of live data. */
const TABLES = [
  [50_000, 100],
  [5500, 1024],
  [930_000, 100],
  [104_000, 1024],
] as const;
const CLEARED_KEYS = 200_000;
/** Rates that differ by less than this factor count as equal. */
const RAMP_NOISE = 1.15;

type Figures = Record<string, number>;

const cleanup = new Cleanup();
const moduleOf = (path: string): string => (root === undefined ? compiled(path) : join(root, 'dist', path));
const [log, table] = [moduleOf('src/main.js'), moduleOf('src/table/main.js')];

/** Runs the systems in turns, and prints their figures. @returns the medians of each */
function measure(
  title: string,
  part: string,
  modules: Record<string, string>,
  sizes: readonly number[] = [],
): Figures[] {
  const systems = Object.entries(modules).map(([name, module]) => ({ name, module, runs: [] as Figures[] }));
  for (let round = 0; round < rounds; round++) {
    for (const { module, runs } of systems) {
      const args = [compiled('bench/measure/small-store-round.js'), part, module, join(cleanup.folder(), 'data')];
      runs.push(JSON.parse(execFileSync(process.execPath, [...args, ...sizes.map(String)], { encoding: 'utf8' })));
    }
  }
  console.log(`${title}: median (range) of ${rounds} rounds`);
  return systems.map(({ name, runs }) => {
    const columns = Object.keys(runs[0]!).map((figure) => [figure, runs.map((run) => run[figure]!)] as const);
    console.log(`  ${name.padEnd(20)} ${columns.map(([figure, all]) => `${figure} ${shown(all, 1)}`).join('; ')}`);
    return Object.fromEntries(columns.map(([figure, all]) => [figure, spread(all)!.median]));
  });
}

function judge(what: string, value: number, target: number): void {
  console.log(`  ${what}: ${value.toFixed(2)}; ${verdict(value <= target, `${target}`)}`);
}

const isWanted = (part: string): boolean => command.args.length === 0 || command.args.includes(part);

try {
  const classic = { [CLASSIC_LEVEL]: installClassicLevel(cleanup) };
  if (isWanted('first')) {
    const [level, ...own] = measure('Import, open and one durable write', 'first', { ...classic, log, table });
    for (const [i, name] of ['log', 'table'].entries()) {
      judge(`${name}, MiB of disk`, own[i]!['diskMib']!, 4);
      judge(`${name}, time as a multiple of classic-level's`, own[i]!['ms']! / level!['ms']!, 3);
    }
  }
  for (const sizes of isWanted('overwrites') ? TABLES : []) {
    const title = `Random overwrites of ${sizes[0]} keys with values of ${sizes[1]} bytes`;
    const [level, own] = measure(title, 'overwrites', { ...classic, table }, sizes);
    judge("peak of disk as a multiple of classic-level's", own!['peakMib']! / level!['peakMib']!, 2.5);
  }
  if (isWanted('waits')) {
    const title = `A read behind a batch and a clear of ${CLEARED_KEYS} keys`;
    const [own] = measure(title, 'waits', { table }, [CLEARED_KEYS, 100]);
    judge("the clear's wait as a multiple of the batch's", own!['clearWaitMs']! / own!['batchWaitMs']!, 1);
  }
  if (isWanted('ramp')) {
    const modules = { node: log, ...(against !== undefined && { against: join(against, 'dist/src/main.js') }) };
    const [own, other] = measure('A node from idle to full load', 'ramp', modules);
    for (const figure of other === undefined ? [] : ['secondMibPerS', 'laterMibPerS'])
      judge(`${figure}, the other's as a multiple of this one's`, other![figure]! / own![figure]!, RAMP_NOISE);
  }
} finally {
  await cleanup.finish();
}
