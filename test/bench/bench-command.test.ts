import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { type CellSettings, cellName } from '../../bench/plan/plan.js';
import { resultCsv } from '../../bench/report/csv.js';
import { readResult } from '../../bench/result/read-result.js';
import type { BenchResult } from '../../bench/result/result.js';
import { compiled, packageRoot } from '../../harness/package-root.js';
import { varve as inThisProcess } from '../cli/varve.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { figuresMissing } from './screen-figures.js';
import { processesWith } from './support.js';

let folder: string;
let program: string;

beforeEach(() => {
  folder = temporaryDirectory();
  program = compiled('src/cli/main.js');
});

/** Makes a program send itself SIGINT when it says `text`. A signal from the test would come late if the test's process stalled. */
function interruptingAt(text: string): string[] {
  const source = `const write = process.stderr.write.bind(process.stderr);
    process.stderr.write = (said, ...rest) => {
      if (String(said).includes(${JSON.stringify(text)})) {
        process.stderr.write = write;
        process.kill(process.pid, 'SIGINT');
      }
      return write(said, ...rest);
    };`;
  return ['--import', `data:text/javascript,${encodeURIComponent(source)}`];
}

/** Runs the compiled command in the test's folder. `onOutput` is called whenever it writes to its standard error. */
async function varve(args: readonly string[], { nodeFlags = [], onOutput = () => {} } = {}) {
  const child = spawn(process.execPath, [...nodeFlags, program, 'bench', ...args], {
    cwd: folder,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const output = { stdout: '', stderr: '' };
  for (const name of ['stdout', 'stderr']) child[name].setEncoding('utf8').on('data', (text) => (output[name] += text));
  child.stderr.on('data', onOutput);
  const [code, signal] = await once(child, 'close');
  return { code, signal, ...output };
}

/** Runs a benchmark that must succeed, and reads its result. */
async function bench(flags: string, onOutput?: () => void) {
  const { code, stdout, stderr } = await varve(`${flags} --json out.json`.split(' '), { onOutput });
  expect(code, stderr + stdout).toBe(0);
  return { stdout, stderr, result: JSON.parse(readFileSync(join(folder, 'out.json'), 'utf8')) as BenchResult };
}

/** Whether the run reports an election in this measurement, which a stall of the machine can bring. */
function hadElection({ warnings }: BenchResult, settings: CellSettings, round = 0): boolean {
  return warnings.includes(`${cellName(settings)}, round ${round + 1}: the leader changed during the measurement`);
}

const TINY =
  '--preset default --acks all --flush sync --size 1k --batch 256k --compression none --seconds 0.3 --warmup 0.03';

describe('varve bench, on a real cluster', () => {
  test('measures a setting against its baseline, reads every record back, and survives a kill of the leader', async () => {
    const flags = '--rounds 2 --no-curves --faults kill-leader --strikes 1 --dir data --html out.html';
    const { stdout, result } = await bench(`${TINY} ${flags}`);
    expect(result).toMatchObject({ schema: 'varve-bench', schemaVersion: 2, failed: false, failures: [] });
    expect(result.cells).toHaveLength(1);
    const [cell] = result.cells;
    expect(cell!.rounds).toHaveLength(2);
    for (const round of cell!.rounds) {
      expect(round.recordsPerSecond).toBeGreaterThan(0);
      expect(round.verified.verified).toBeGreaterThan(0);
      expect(round.verified).toMatchObject({ lost: 0, duplicates: 0, outOfOrder: 0, corrupt: 0, foreign: 0, holes: 0 });
      expect(round.ratioToFloor).toBeGreaterThan(0);
      // The syncs of two leaders cannot be compared.
      if (!hadElection(result, cell!.settings, round.round)) expect(round.syncsPerSecond).toBeGreaterThan(0);
    }
    expect(result.floors.map(({ kind, storage }) => `${kind} ${storage}`).sort()).toEqual([
      'server disk',
      'sync-loop disk',
      'sync-loop disk',
    ]);
    expect(result.kills).toHaveLength(1);
    expect(result.survival).toHaveLength(1);
    const [kill] = result.survival;
    expect(kill).toMatchObject({
      fault: 'kill-leader',
      settings: { acks: 'all', flush: 'sync' },
      promise: { mayLose: 'nothing' },
      verified: { lost: 0 },
      offlineUntilOperator: false,
      didNotStart: [],
    });
    expect(kill!.strikes[0]).toMatchObject({ rate: 'high', offeredPerSecond: expect.any(Number) });
    expect(kill!.acknowledgedBeforeKill).toBeGreaterThan(0);
    expect(kill!.acknowledged).toBeGreaterThan(kill!.acknowledgedBeforeKill);
    expect(readFileSync(join(folder, 'out.html'), 'utf8')).toContain('</html>');
    expect(stdout.replace(/\s+/g, ' ')).toMatch(/3 minimal servers on disk/);
    expect(readdirSync(join(folder, 'data'))).toEqual([]);
    expect(processesWith(folder)).toEqual([]);
  }, 600_000);

  test('stops its nodes and removes their data when interrupted, and can resume', async () => {
    const args = `${TINY} --rounds 2 --no-kill --no-curves --csv rounds.csv`.split(' ');
    const { code, signal, stderr } = await varve([...args, '--dir', join(folder, 'data')], {
      // Step 4 is in the middle of the second round.
      nodeFlags: interruptingAt('[4/'),
    });
    expect({ code, signal }).toEqual({ code: 130, signal: null });
    expect(readdirSync(join(folder, 'data'))).toEqual([]);
    expect(processesWith(folder)).toEqual([]);
    expect(stderr).toMatch(/^warning: --dir: created /);

    const [, unfinished] = /^if this is interrupted: varve bench --resume (.*)$/m.exec(stderr)!;
    expect(stderr).toContain(`to continue: varve bench --resume ${unfinished}\n`);
    const kept = join(folder, dirname(unfinished!));
    expect(readResult(join(kept, 'report.html'))).toMatchObject({
      unfinished: true,
      cells: [{ rounds: [{ round: 0 }] }],
    });
    const { result, stderr: resumed } = await bench(`--resume ${dirname(unfinished!)} --hgrm latencies`);
    expect(resumed).not.toContain('round 1/2');
    expect(result.problems.filter((problem) => problem.includes('when the run began'))).toEqual([]);
    expect(result.cells.map(({ rounds }) => rounds.map(({ round }) => round))).toEqual([[0, 1]]);
    expect(readdirSync(folder).sort()).toEqual(['data', 'latencies', 'out.json', 'rounds.csv', basename(kept)]);
    // The files that the interrupt left partial are complete too.
    expect(readResult(join(kept, 'report.html')).unfinished).toBeUndefined();
    expect(readFileSync(join(folder, 'rounds.csv'), 'utf8')).toBe(resultCsv(result));
  }, 600_000);
});

// These tests take 10 to 30 s of CPU time each, so CI runs them in a separate step.
describe.runIf(process.env['PROCESSES'] === '1')('whole benchmark runs', () => {
  test('reports that a simulated power cut loses records under flush=none, and none under flush=sync', async () => {
    writeFileSync(join(folder, 'events.txt'), 'short\na longer event, 世界\n');
    const args =
      '--preset default --acks all --flush sync,none --batch 256k --compression none --payload events.txt --rounds 1';
    const short = '--seconds 0.1 --warmup 0 --no-curves --faults power-all --strikes 2 --simulate-power-cut';
    const { stdout, result } = await bench(`${args} ${short} --dir data`);
    const [sync, none] = result.survival;
    expect(sync).toMatchObject({ settings: { flush: 'sync' }, verified: { lost: 0 }, offlineUntilOperator: false });
    expect(none).toMatchObject({ offlineUntilOperator: true });
    expect(new Set(none!.strikes.map(({ rate }) => rate))).toEqual(new Set(['high', 'low']));
    expect(none!.verified!.lost).toBeGreaterThan(0);
    expect(result.powerCutSimulated).toBe(true);
    expect(stdout.replace(/\s+/g, ' ')).toContain('Power cuts are simulated');
  }, 600_000);

  test('--acks prints a line for each phase, keeps its rates when interrupted, and resumes with the same figures in every output', async () => {
    const flags = '--acks 1,all --seconds 0.1 --warmup 0.02 --rounds 8 --faults cut-off --json first.json';
    const first = await varve(flags.split(' '), { nodeFlags: interruptingAt('injecting faults') });
    expect(first.code).toBe(130);
    expect(first.stdout).toMatch(/was interrupted.*What acks and flush cost and lose/s);
    expect(first.stderr.match(/^\[.* left\] /gm)).toHaveLength(4);
    const kept = readResult(join(folder, 'first.json'));

    const [, unfinished] = /--resume (.*)$/m.exec(first.stderr)!;
    const { stdout, result } = await bench(`--resume ${unfinished} --csv out.csv`);
    expect(result.slicedRates).toEqual(kept.slicedRates);
    expect(
      result.slicedRates!.map(({ writers, settings, rates }) => `${writers} ${settings.acks} ${rates.length}`),
    ).toEqual([1, 16, 128, undefined].flatMap((writers) => [`${writers} all 8`, `${writers} 1 8`]));
    // A write of acks=all takes two round trips of 1 ms and an fsync of 1.5 ms.
    expect(Math.max(...result.slicedRates![0]!.rates)).toBeLessThan(1000 / 3.5);
    expect(result.survival).toHaveLength(2);
    expect(result.unfinished).toBeUndefined();
    const csv = readFileSync(join(folder, 'out.csv'), 'utf8');
    for (const screen of [first.stdout, stdout]) expect(figuresMissing(screen, csv, result)).toEqual([]);
  }, 600_000);

  test("a question's losses come from its rows: one replica without fsync loses records in a power cut", async () => {
    const flags =
      '--replicas 1,5 --flush none --partitions 2 --faults power-leader --rounds 1 --seconds 0.1 --warmup 0.02';
    const { stdout, result } = await bench(flags);
    const lost = result.survival.map(({ settings, verified }) => [
      settings.replicas,
      settings.partitions,
      verified!.lost > 0,
    ]);
    expect(lost).toEqual([
      [1, 2, true],
      [5, 2, false],
    ]);
    expect(stdout).toContain('‡ Such a partition takes no writes');
  }, 600_000);

  test('a far replica delays the row that waits for it, and does not lead', async () => {
    const { result } = await bench(
      '--far-replica 60ms --min-insync 2,3 --no-kill --rounds 1 --seconds 0.1 --warmup 0.02',
    );
    const onAll = result.lightLoads!.filter(({ settings }) => settings.minInSyncReplicas === 3);
    expect(onAll.map(({ p50Ms }) => p50Ms > 60)).toEqual([true]);
    const alone = result.slicedRates!.find(
      ({ writers, settings }) => writers === 1 && settings.minInSyncReplicas === 3,
    )!;
    expect(alone.rates[0]).toBeLessThan(1000 / 60);
    expect(result.cells).toHaveLength(2);
    for (const { rounds } of result.cells.filter(({ settings }) => !hadElection(result, settings)))
      expect(rounds[0]!.processes!.find(({ role }) => role === 'leader')!.node).toBe(2);
  }, 600_000);

  test('a run on a busy machine is invalid from its first slices, also if it is interrupted', async () => {
    // Three for each core, so that their share is large also beside all threads of the benchmark.
    const others = Array.from({ length: 3 * cpus().length }, () =>
      spawn(process.execPath, ['-e', 'setTimeout(process.exit, 12e4); (function spin() { setImmediate(spin); })()']),
    );
    onTestFinished(() => others.forEach((other) => void other.kill()));
    const flags = '--acks all --no-kill --rounds 6 --seconds 0.2 --warmup 0 --json out.json';
    const { code, stdout } = await varve(flags.split(' '), { nodeFlags: interruptingAt('--resume') });
    expect(code).toBe(130);
    expect(stdout).toMatch(/Invalid run.*the main table: other programs.*What acks and flush/s);
    expect(readResult(join(folder, 'out.json'))).toMatchObject({ unfinished: true, valid: false });
  }, 600_000);

  async function expectEmulatedLimits(onOutput?: () => void) {
    const limits = '--fsync-latency 20 --round-trip 10 --bandwidth 100Mbit --rounds 1 --no-kill --window 16';
    const { stdout, result } = await bench(`${TINY.replace('default', 'quick')} ${limits}`, onOutput);
    const { lightLoads, cells } = result;
    expect(lightLoads!.find(({ load }) => load === 'one')!.p50Ms).toBeGreaterThan(39);
    expect(cells[0]!.summary.mbPerSecond.max).toBeLessThan(100 / 8 / 2);
    expect(stdout).toContain('custom (emulated)');
  }

  test('an emulated disk and link bound latency from below and throughput from above', () => expectEmulatedLimits());

  test('the bundled copy of npm start runs its own nodes, under the same emulated limits', async () => {
    const { scripts } = JSON.parse(readFileSync(join(packageRoot(), 'package.json'), 'utf8'));
    execFileSync(process.execPath, ['scripts/bundle.mjs', '--start'], { cwd: packageRoot() });
    program = join(packageRoot(), scripts.start.split(' ')[1]);
    const nodes = new Set<number>();
    await expectEmulatedLimits(() => {
      for (const pid of processesWith(`${program}\0node\0`)) nodes.add(pid);
    });
    expect(nodes.size).toBeGreaterThanOrEqual(3);
  });

  test('reports the effect of acks, flush and codec, verified against the log', async () => {
    const cells = '--preset default --acks 0,1 --flush async --compression zstd --size 100 --batch 16k';
    const shape = '--partitions 3 --replicas 2 --linger 1 --processes 2';
    const short = '--seconds 0.3 --warmup 0.03 --rounds 1 --no-kill --no-curves';
    const { stdout, result } = await bench(`${cells} ${shape} ${short} --dir data`);
    expect(stdout).toContain('16k, 3 partitions, 2 replicas, linger 1 ms');
    expect(result.cells.map(({ settings }) => settings.acks)).toEqual([0, 1]);
    expect(result.cells[0]!.settings).toMatchObject({ partitions: 3, replicas: 2, lingerMs: 1 });
    for (const { rounds, floor, settings } of result.cells) {
      expect(floor).toBe('memory');
      expect(rounds[0]!.compressionRatio).toBeGreaterThan(1.5);
      // These settings may lose records in an election.
      if (!hadElection(result, settings)) expect(rounds[0]!.verified.lost).toBe(0);
    }
    // Without --html and with --json, only the JSON is written.
    expect(readdirSync(folder).sort()).toEqual(['data', 'out.json']);
  });
});

test('the help fits one screen, and its second level has the flags and presets', async () => {
  const lines = (await inThisProcess('bench', '--help')).stdout.trimEnd().split('\n');
  expect(lines.length).toBeLessThan(24);
  expect(lines.filter(({ length }) => length > 80)).toEqual([]);
  expect(await inThisProcess('bench', '--help-all')).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/--fsync-latency.*Presets:/s),
  });
});

describe('a bad flag', () => {
  test.each([
    [['--acks', '2'], /--acks: invalid acks "2"/],
    [['--size', 'big'], /--size: invalid size "big"/],
    [['--preset', 'fast'], /--preset: invalid value "fast"/],
    [['--arrivals', 'poisson'], /--arrivals: requires --rate/],
    [['--preset', 'sustained', '--rate', '5'], /--rate: not with --preset sustained/],
    [['--preset', 'sustained', '--processes', '2'], /--processes: not with --preset sustained/],
    [['--resume', '/nowhere/unfinished.json'], /--resume: cannot read .*\/nowhere\/unfinished\.json/],
    [['--payload', '/nowhere/events.ndjson'], /--payload: cannot read \/nowhere\/events\.ndjson/],
    [['ab', '/nowhere'], /\/nowhere\/dist\/src\/cli\/main\.js does not exist/],
    [['--json', '.'], /^varve: INVALID_CONFIG: --json: cannot write ".": it is a folder; give a file name\n$/],
    [['knee', '--p99', '5', '--json', '.'], /--json: cannot write/],
    [['knee', '--p99', '5', '--nodes-per-host', '0'], /--nodes-per-host .* expected an integer, 1/],
    [['peers', '--nodes-per-host', '2'], /--nodes-per-host 2 needs --table/],
    [['peers', '--table', '1k', '--nodes-per-host', '2'], /with a load of as many partitions/],
    [['peers', 'mysql'], /there is no driver for "mysql"; there are nats,/],
    [['peers', '--table', '1k,2k'], /--table: there is no row "2k"; there are all, main, 100b,/],
    [['peers', 'nats', '--faults', 'all'], /--faults does not support "nats"; there are kafka,/],
    [['peers', '--faults', 'all', '--kafka', '127.0.0.1:1'], /--faults .* cannot be used with .*--kafka/],
    [['peers', '--svg', 'chart.svg'], /--svg needs --faults/],
    [['peers', '--window', '0'], /--window: invalid value "0": expected an integer, 1/],
    [['--record-size', '100'], /--record-size is a flag of Kafka's tools: use --size/],
    [['--bootstrap-server=host:9092'], /use --kafka host:port/],
    [['--throughput', '-1'], /use --rate/],
    [['--frobnicate'], /unknown option '--frobnicate'/],
  ])('%j is refused with an error message and exit code 2, and leaves no files behind', async (args, message) => {
    const { code, stderr } = await inThisProcess('bench', ...args, '--dir', join(folder, 'data'));
    expect(code).toBe(2);
    expect(stderr).toMatch(message);
    expect(existsSync(join(folder, 'data')) ? readdirSync(join(folder, 'data')) : []).toEqual([]);
  });
});
