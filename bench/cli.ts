/** `varve bench`: flags, output files and exit code. */
import { existsSync, mkdirSync, renameSync, rmdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { Command } from 'commander';
import { argument } from '../src/input/argument.js';
import type { ClientName } from './clients/client-settings.js';
import { ARRIVALS } from './load/arrivals.js';
import { ORDINARY_WORKLOAD as ORDINARY } from './load/workload.js';
import { commandLine, dataFolder, inWorkspace, jsonText, say, writeResult } from './machine/workspace.js';
import { abCommand } from './compare/ab-command.js';
import { compareCommand } from './compare/command.js';
import { readResult } from './result/read-result.js';
import { readUnfinishedRun, type UnfinishedRun } from './result/findings.js';
import { withHelp } from './help.js';
import { kneeCommand } from './knee/command.js';
import { LatencyLogs } from './report/latency-logs.js';
import { type BenchFlags, planFrom } from './plan/options.js';
import { peersCommand } from './peers/command.js';
import { type BenchPlan, PRESETS, remoteOf } from './plan/plan.js';
import { resultCsv } from './report/csv.js';
import { resultJunit } from './report/junit.js';
import { resultMarkdown } from './report/markdown.js';
import { Screen } from './report/table.js';
import type { BenchResult } from './result/result.js';
import { checkDistinct, outputPath } from '../harness/output-paths.js';
import { printable } from '../src/input/terminal-text.js';
import { parseChoice, parsePath } from '../src/input/values.js';
import { VarveError } from '../src/errors/errors.js';
import { microCommand } from './micro.js';
import { connectRemote, type RemoteFlags, remoteKindOf, withRemote } from './remote/flags.js';
import { fittedTo } from './remote/fitted-plan.js';
import { runBench } from './run.js';
import { tuneCommand } from './tune/command.js';
import { benchTarget } from './target/command.js';
import { readScenario } from './plan/scenario-file.js';
import { FAULT_NAMES } from './plan/fault.js';

interface OutputFlags extends RemoteFlags, Readonly<OutputPaths> {
  readonly client?: ClientName;
  readonly dir?: string;
  readonly keep?: boolean;
}

const FILE_FLAGS = ['json', 'html', 'csv', 'markdown', 'junit'] as const;
type OutputPaths = Partial<Record<(typeof FILE_FLAGS)[number] | 'hgrm', string>>;

const CLIENT_NAMES: readonly ClientName[] = ['java', 'librdkafka', 'kafkajs', 'varve'];
const UNFINISHED_FILE = 'unfinished.json';
const EXIT_FAILED = 1;
const EXIT_HELP = `
Exit code: 0 done; 1 a guarantee was violated, or the run could not finish;
2 invalid flag.`;
const SETTINGS_HELP = `
A command with --acks, --flush or a list of values is a question. It gets one
table, with a row for each combination of the values. With --preset, the values
filter that preset instead.`;
const WORKLOAD_HELP = `
Batching and compression are advised for a workload. Its defaults are
--rate ${ORDINARY.ratePerSecond} --producers ${ORDINARY.producers} --partitions ${ORDINARY.partitions} --keys ${ORDINARY.keys} --p99 ${ORDINARY.p99BudgetMs}
--arrivals ${ORDINARY.arrivals}.`;

export function benchCommand(): Command {
  const presets = Object.entries(PRESETS)
    .map(([name, preset]) => `  ${name.padEnd(9)} ${preset.about}`)
    .join('\n');
  const command = new Command('bench')
    .description(
      'measure the throughput, latency and data loss of each setting on three local nodes, or on your cluster',
    )
    // Options after a subcommand's name belong to that subcommand.
    .enablePositionalOptions()
    .addCommand(runCommand())
    .addCommand(tuneCommand())
    .addCommand(compareCommand())
    .addCommand(abCommand())
    .addCommand(peersCommand())
    .addCommand(kneeCommand())
    .addCommand(microCommand())
    .option(
      '--preset <name>',
      `one of ${Object.keys(PRESETS).join(', ')} (default: "default"; for your cluster, or for a question, "start")`,
    )
    .option(
      '--environment <list>',
      'any of local, cloud (each node emulates the volume and link of an AWS m7g.large with gp3)',
    )
    .option('--fsync-latency <ms>', 'emulate a disk whose fsync takes this long: 1.5ms, 50us')
    .option('--disk-iops <n>', 'emulate a limit on disk operations per second')
    .option('--disk-throughput <size>', 'emulate a limit on bytes read and written per second: 125MiB')
    .option('--round-trip <ms>', 'emulate this round trip between nodes, and to clients')
    .option('--bandwidth <rate>', "emulate this speed of each node's link: 100Mbit, 10G")
    .option('--acks <list>', 'any of 0, 1, all')
    .option('--flush <list>', 'any of sync, async, none; with --kafka, sync (flush.messages=1) or none')
    .option('--batch <list>', 'batch sizes (16k, 256k), or 1 for one record per batch')
    .option('--compression <list>', 'any of none, gzip, snappy, lz4, zstd')
    .option('--size <list>', 'record sizes: 100, 1k')
    .option(
      '--rounds <n>',
      'how often each setting is measured (default: 32 in a question, or 20 for batches and codecs and in "start"; other presets add rounds where the result is unclear)',
    )
    .option('--seconds <s>', 'length of one measurement; a slice of the main table lasts a twentieth of it')
    .option('--warmup <s>', 'warm-up before each measurement')
    .option('--producers <list>', 'numbers of producers, one connection each')
    .option('--processes <n>', 'client processes that share the producers (default: 1)')
    .option(
      '--partitions <list>',
      'partition counts; each producer sends to all in turn (default: 1, and 24 in the advice)',
    )
    .option('--replicas <list>', 'replication factors: 1 to 5, or on your cluster up to 9 (default: 3)')
    .option('--min-insync <list>', 'values of min.insync.replicas')
    .option('--idempotence <list>', 'any of on, off (default: on with acks=all, which alone can have it)')
    .option('--far-replica <list>', "what one follower's round trip is longer by, as in another region: 0, 70ms")
    .option('--linger <list>', 'milliseconds that a batch waits for more records (default: 0)')
    .option('--window <n>', 'records in flight per producer')
    .option('--rate <n>', 'open loop: records per second over all producers (default: closed loop)')
    .option('--keys <n>', 'distinct keys of the workload, or 0 for records without keys')
    .option('--p99 <ms>', "the workload's budget for p99 latency")
    .option(
      '--arrivals <how>',
      `arrival pattern at --rate: ${ARRIVALS.join(', ')} (default: "constant", and "poisson" in the advice)`,
    )
    .option(
      '--payload <file>',
      'your events as lines, a JSON array or CSV, also with gzip: each is a record, or with --size the file is cut into records (default: USGS earthquakes)',
    )
    .option('--compressible <ratio>', 'generated records with this zstd compression ratio, instead of events')
    .option('--seed <n>', 'seed for record ids')
    .option('--survival <which>', 'inject faults for "every" setting, for each acks × flush ("cells"), or for "none"')
    .option('--faults <list>', `any of ${FAULT_NAMES.join(', ')}`)
    .option('--strikes <n>', 'how often each fault is injected, at a high and a low rate in turn')
    .option('--simulate-power-cut', "simulate power cuts from the store's recorded writes (default: only without root)")
    .option('--no-kill', 'the same as --survival none')
    .option('--no-curves', 'skip the latency measurements below the maximum rate')
    .option('--target <file>', "compare the settings of this module's broker instead, by speed and loss")
    .option('--rerun <file>', 'repeat the run of a result.json or report.html; the flags above are ignored')
    .option('--resume <file>', 'continue an interrupted run from its unfinished.json');
  const details = `\nPresets:\n${presets}\n${SETTINGS_HELP}\n${WORKLOAD_HELP}\n${EXIT_HELP}`;
  return withHelp(withOutputs(command), details).action(
    (flags: BenchFlags & OutputFlags & { readonly rerun?: string; readonly resume?: string }) => {
      if ('target' in flags) return benchTarget(command);
      if (flags.resume !== undefined) {
        const path = parsePath(flags.resume);
        const file = existsSync(join(path, UNFINISHED_FILE)) ? join(path, UNFINISHED_FILE) : path;
        const resumed = readUnfinishedRun(file);
        return bench(resumed.plan, flags, new KeptRun(file), resumed);
      }
      return bench(
        flags.rerun === undefined ? planFrom(flags, remoteKindOf(flags)) : readResult(flags.rerun).plan,
        flags,
      );
    },
  );
}

function runCommand(): Command {
  return withOutputs(new Command('run').description('run a scenario file'))
    .argument(
      '<scenario>',
      'YAML file whose keys are the flags of "varve bench", or an OpenMessaging Benchmark workload',
    )
    .addHelpText(
      'after',
      `
A scenario:
  acks: [1, all]
  flush: [sync, async]
  size: 1k
  rounds: 9
${EXIT_HELP}`,
    )
    .action((scenario: string, flags: OutputFlags) =>
      bench(readScenario(parsePath(scenario), remoteKindOf(flags)), flags),
    );
}

function withOutputs(command: Command): Command {
  return withRemote(command)
    .option(
      '--client <name>',
      `print the settings to paste for one of ${CLIENT_NAMES.join(', ')}`,
      argument((text) => parseChoice(text, CLIENT_NAMES)),
    )
    .option('--dir <folder>', 'data folder of the nodes (default: the temporary folder)')
    .option('--keep', 'keep the data and logs of the nodes')
    .option('--json <file>', 'write the result as JSON')
    .option('--html <file>', 'write the report (default: varve-bench-<time>/report.html, beside result.json)')
    .option('--csv <file>', 'write one line per setting, load and round')
    .option('--markdown <file>', 'write a summary for a pull request or a CI run')
    .option('--hgrm <folder>', 'write an HdrHistogram percentile file per setting')
    .option('--junit <file>', 'write a JUnit test per setting and fault');
}

/** The file from which an interrupted run resumes. It exists from the first round until the result is complete. */
class KeptRun {
  #file: string | undefined;
  #isGivenUp = false;

  constructor(file?: string) {
    this.#file = file;
  }

  save(run: UnfinishedRun, tell: (line: string) => void): void {
    if (this.#isGivenUp) return;
    try {
      if (this.#file === undefined) {
        this.#file = join(folderOf(run.startedAt), UNFINISHED_FILE);
        mkdirSync(dirname(this.#file), { recursive: true });
        tell(`if this is interrupted: varve bench --resume ${this.#file}`);
      }
      writeFileSync(`${this.#file}.tmp`, JSON.stringify(run));
      renameSync(`${this.#file}.tmp`, this.#file);
    } catch (error) {
      this.#isGivenUp = true;
      tell(`this run cannot be resumed: ${(error as Error).message}`);
    }
  }

  /** Prints the `--resume` command again, since the hint from the start of the run has scrolled away by the time of an interrupt. */
  remind(): void {
    if (this.#file !== undefined && !this.#isGivenUp) say(`to continue: varve bench --resume ${this.#file}`);
  }

  /** Removes the file, and its folder if empty. */
  done(): void {
    if (this.#file === undefined) return;
    rmSync(this.#file, { force: true });
    try {
      rmdirSync(dirname(resolve(this.#file)));
    } catch {
      // Removing the folder fails if it is not empty, which is harmless.
    }
  }
}

function folderOf(startedAt: string): string {
  return `varve-bench-${startedAt.replace(/[:.]/g, '-')}`;
}

async function bench(
  given: BenchPlan,
  flags: OutputFlags,
  kept = new KeptRun(),
  resumed?: UnfinishedRun,
): Promise<void> {
  const kind = remoteOf(given);
  if (kind !== remoteKindOf(flags)) {
    const advice = kind
      ? `a running cluster: name it again with --${kind}`
      : 'local nodes: leave out --broker and --kafka';
    throw new VarveError('INVALID_CONFIG', `that run measured ${advice}`);
  }
  const paths = outputPaths(flags, given, resumed?.startedAt ?? new Date().toISOString());
  // A resumed run completes the files that the interrupt left partial, whatever it is asked to write itself.
  const earlier: readonly OutputPaths[] = resumed?.outputs ?? [];
  const hasOwnPaths = earlier.length === 0 || Object.keys(paths).length > 0;
  const outputsOf = ({ startedAt }: Pick<BenchResult, 'startedAt'>): OutputPaths[] =>
    distinctOutputs([...earlier, ...(hasOwnPaths ? [withDefaults(paths, startedAt)] : [])]);
  const dir = flags.dir === undefined ? resumed?.dir : dataFolder(flags.dir);
  await inWorkspace({ ...flags, dir }, async (workspace) => {
    const latencies = new LatencyLogs();
    if (resumed !== undefined) latencies.restore(resumed.latencies);
    const remote = kind && (await connectRemote(kind, flags));
    const plan = remote ? await fittedTo(remote, given) : given;
    const screen = new Screen();
    const report = async (result: BenchResult): Promise<void> => {
      process.stdout.write(screen.report(result, flags.client));
      for (const each of outputsOf(result)) await writeFiles(result, each, latencies);
    };
    let soFar: BenchResult | undefined;
    let interrupted: Promise<void> | undefined;
    const interrupt = async (): Promise<void> => {
      workspace.cleanup.hasPartialResult = soFar !== undefined;
      const reported = soFar && report(soFar).catch(({ message }: Error) => say(`warning: ${printable(message)}`));
      await Promise.all([reported, remote?.close()]);
      kept.remind();
    };
    workspace.cleanup.onInterrupt = () => (interrupted ??= interrupt());
    const result = await runBench({
      remote,
      ...workspace,
      plan,
      command: resumed?.command ?? commandLine(),
      latencies,
      save: (run, tell) => {
        if (remote !== undefined || interrupted) return;
        kept.save({ ...run, outputs: outputsOf(run), ...(dir !== undefined && { dir }) }, tell);
      },
      publish: (result, tables) => {
        if (interrupted) return;
        soFar = result;
        const text = screen.tables(result, tables);
        if (text !== '') process.stdout.write(`${text}\n`);
      },
      ...(resumed !== undefined && { resumed }),
    }).finally(() =>
      // Ctrl-C also reaches the nodes, which makes the run fail. This promise never settles, so that the failure is not reported: the
      // signal's handler ends the process once it has written the report.
      interrupted ? new Promise<never>(() => {}) : remote?.close(),
    );
    soFar = undefined;
    await report(result);
    kept.done();
    if (result.failed) process.exitCode = EXIT_FAILED;
  });
}

/** @throws VarveError INVALID_CONFIG when a file cannot be written */
function outputPaths(flags: OutputFlags, plan: BenchPlan, startedAt: string): OutputPaths {
  const paths: OutputPaths = {};
  for (const name of FILE_FLAGS) if (flags[name] !== undefined) paths[name] = outputPath(`--${name}`, flags[name]);
  if (flags.hgrm !== undefined) paths.hgrm = outputPath('--hgrm', flags.hgrm, 'folder');
  checkDistinct(
    { ...Object.fromEntries(FILE_FLAGS.map((name) => [`--${name}`, paths[name]])), '--payload': plan.payloadFile },
    { '--hgrm': paths.hgrm, '--dir': flags.dir },
  );
  if (paths.json === undefined && paths.html === undefined) {
    outputPath('the default folder for results (see --json and --html)', folderOf(startedAt), 'folder');
  }
  return paths;
}

function withDefaults(given: OutputPaths, startedAt: string): OutputPaths {
  const folder = resolve(folderOf(startedAt));
  const defaults = { json: join(folder, 'result.json'), html: join(folder, 'report.html') };
  return given.json === undefined && given.html === undefined ? { ...given, ...defaults } : given;
}

/** Leaves each path only where it comes last, so that no file is written twice. */
function distinctOutputs(all: readonly OutputPaths[]): OutputPaths[] {
  return all.map((paths, i) => {
    const later = all.slice(i + 1).flatMap(Object.values);
    return Object.fromEntries(Object.entries(paths).filter(([, path]) => !later.includes(path)));
  });
}

async function writeFiles(result: BenchResult, paths: OutputPaths, latencies: LatencyLogs): Promise<void> {
  await writeResult('JSON', paths.json, () => jsonText(result));
  // The report is imported lazily, because the chart library is slow to load.
  await writeResult('page', paths.html, async () => (await import('./report/html.js')).resultPage(result));
  await writeResult('CSV', paths.csv, () => resultCsv(result));
  await writeResult('Markdown', paths.markdown, () => resultMarkdown(result));
  await writeResult('JUnit', paths.junit, () => resultJunit(result));
  if (paths.hgrm !== undefined)
    process.stdout.write(`latencies of ${latencies.write(paths.hgrm)} settings: ${printable(paths.hgrm)}\n`);
}
