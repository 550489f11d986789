/** `varve bench peers`: compares Varve with other systems at equal acknowledgement guarantees. */
import { Command, Option } from 'commander';
import { VarveError } from '../../src/errors/errors.js';
import { named, parseList, parsePath } from '../../src/input/values.js';
import { nodesPerHostOption } from '../../harness/cluster/hosts.js';
import { checkDistinct, outputPath, writeOutput } from '../../harness/output-paths.js';
import { FAULT_NAMES } from '../plan/fault.js';
import { choicesOf, items, recordBytesOf, seconds, wholeNumber } from '../plan/options.js';
import { MAX_PRODUCERS } from '../payload/record-source.js';
import { inWorkspace, jsonText, say, writeResult } from '../machine/workspace.js';
import { duration } from '../../harness/report/format.js';
import { PEERS } from './list.js';
import { listenerSentences, peersMarkdown, peersSentences, peersTables } from './report.js';
import type { LoadShape, PeersPlan, PeersResult } from './result.js';
import { PeersRun } from './run.js';
import { strikesChart, strikesExitCode, strikesMarkdown, strikesText } from './strike-report.js';
import type { StrikesResult } from './strike-result.js';
import { readStrikes, runStrikes, STRIKE_PEERS } from './strike-run.js';
import { tableMarkdown, tableText } from './table-report.js';
import { ROW_NAMES, rowsNamed, SUSTAINED_DEFAULTS, type TableRow } from './table-rows.js';
import { TableRun } from './table-run.js';
import { bulletList } from '../report/table.js';

interface PeersFlags {
  readonly size: string;
  readonly rounds: string;
  readonly seconds: string;
  readonly warmup: string;
  readonly producers: string;
  readonly window: string;
  readonly seed: string;
  readonly payload?: string;
  readonly dir?: string;
  readonly install?: boolean;
  readonly table?: string;
  readonly partitions?: string;
  readonly rate?: string;
  readonly nodesPerHost?: number;
  readonly faults?: string;
  readonly strikes?: string;
  readonly svg?: string;
  readonly resume?: string;
  readonly keep?: boolean;
  readonly json?: string;
  readonly markdown?: string;
  /** Server addresses, by peer name. */
  readonly [peer: string]: unknown;
}

const EXIT_FAILED = 1;
const MAX_WINDOW = 100_000;

export function peersCommand(): Command {
  const command = new Command('peers')
    .description('compare Varve with other systems at the same durability')
    .argument('[names...]', `some of ${PEERS.map(({ name }) => name).join(', ')}; default: all that are installed`)
    .option('--install', 'download or build the servers and clients, and exit')
    .addOption(
      new Option(
        '--table [rows]',
        `compare with Kafka alone, under sustained load and in bursts: some of ${ROW_NAMES.join(', ')}`,
      )
        .preset('sustained')
        .conflicts(['install', 'size', 'producers', 'window', ...PEERS.map(({ name }) => name)]),
    )
    .addOption(
      new Option(
        '--faults <list>',
        `inject faults and count lost records: all, or some of ${FAULT_NAMES.join(', ')}`,
      ).conflicts([
        ...['install', 'table', 'size', 'rounds', 'producers', 'window', 'seed', 'payload'],
        ...PEERS.map(({ name }) => name),
      ]),
    )
    .option('--partitions <list>', 'with --table: partitions of the sustained load (default: 12)')
    .option('--rate <list>', 'with --table: records per second of sustained-rate (default: 10000)')
    .addOption(nodesPerHostOption("with --table: Varve's nodes for each of Kafka's three brokers (default: 1)"))
    .option('--strikes <n>', 'with --faults: how often each fault is injected (default: 1)')
    .option('--svg <file>', 'with --faults: the chart of speed and loss')
    .option(
      '--resume <file>',
      'with --faults: keep the rows of this JSON result, and run the named systems or the unfinished ones',
    )
    .option('--size <list>', 'bytes of a record', '100,1k')
    .option('--rounds <n>', 'times each row is measured; 3 for a sustained load', '5')
    .option('--seconds <s>', 'length of one measurement; 60 for a sustained load', '1')
    .option(
      '--warmup <s>',
      "before each measurement; also scales each system's first warm-up, which lasts until it is stable",
      '0.5',
    )
    .option('--producers <n>', 'connections of the one client process', '1')
    .option('--window <n>', 'records in flight per producer', '1000')
    .option('--seed <n>', 'seed for record ids', '1')
    .option('--payload <file>', 'events to make records of, one a line')
    .option('--dir <folder>', 'where the servers keep their data (default: the folder for temporary files)')
    .option('--keep', 'leave data and logs of the servers where they are')
    .option('--json <file>', 'where the result goes as JSON')
    .option('--markdown <file>', 'the tables, for a page');
  for (const { name, addressHelp } of PEERS) {
    if (addressHelp !== undefined) command.option(`--${name} <address>`, addressHelp);
  }
  return command
    .addHelpText(
      'after',
      `
Each system is driven by its makers' own Java or Go client, which is fetched and compiled on first
use. Its servers are started on free loopback ports, unless you give the address of running ones.
A system that is not installed is skipped, and the output says how to install it.
Servers and clients are kept in $VARVE_PEERS_DIR (default: ~/.cache/varve/peers).

  $ varve bench peers --install                 install all; needs JDK 17, Maven, Go and micromamba
  $ varve bench peers                           all that are installed; about 20 minutes
  $ varve bench peers nats redis --size 1k      two of them
  $ varve bench peers --table                   Varve ÷ Kafka under sustained load; 29 minutes
  $ varve bench peers --table keyed             Varve ÷ Kafka with small batches; 28 minutes
  $ varve bench peers --table main              Varve ÷ Kafka, producing and consuming
  $ varve bench peers --table keyed --nodes-per-host 4     twelve nodes ÷ three brokers, on a large host
  $ varve bench peers --faults all              speed and loss; as root for power cuts; 15 minutes

With --faults the systems are ${STRIKE_PEERS.slice(0, 4).join(', ')},
${STRIKE_PEERS.slice(4).join(', ')}, and --seconds 0 leaves out their speed.

Exit code: 0 done; 1 a system broke its guarantee, or the run or an installation failed;
2 a flag is invalid.`,
    )
    .action((names: string[], flags: PeersFlags) => {
      const rows = tableRows(command, flags);
      if (flags.nodesPerHost !== undefined) checkSpread(flags.nodesPerHost, rows);
      if (flags.faults !== undefined) return strikePeers(names, flags);
      const stray = ['strikes', 'svg', 'resume'].find((name) => flags[name] !== undefined);
      if (stray !== undefined)
        throw new VarveError('INVALID_CONFIG', `--${stray} needs --faults, such as --faults all`);
      const plan = planFrom(names, flags);
      if (flags.install) return installPeers(plan.peers);
      if (flags.table !== undefined && names.length > 0)
        throw new VarveError('INVALID_CONFIG', '--table compares with Kafka alone: name no systems');
      return compare(plan, flags, rows);
    });
}

/** Installs each peer, continuing after a failed installation. */
function installPeers(names: readonly string[]): void {
  const failures: string[] = [];
  const installed: string[] = [];
  for (const peer of PEERS.filter(({ name }) => names.includes(name))) {
    try {
      peer.install?.(say);
      installed.push(peer.name);
    } catch (error) {
      failures.push(`${peer.name}: ${(error as Error).message}`);
    }
  }
  process.stdout.write(bulletList('Installed', installed) + bulletList('Not installed', failures));
  if (failures.length > 0) process.exitCode = EXIT_FAILED;
}

/** @throws VarveError INVALID_CONFIG */
function planFrom(names: readonly string[], flags: PeersFlags): PeersPlan {
  const known = PEERS.map(({ name }) => name);
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined) {
    throw new VarveError('INVALID_CONFIG', `there is no driver for "${unknown}"; there are ${known.join(', ')}`);
  }
  const producers = wholeNumber('--producers', flags.producers, 1, MAX_PRODUCERS);
  const window = wholeNumber('--window', flags.window, 1, MAX_WINDOW);
  const sizes = items('--size', flags.size).map(recordBytesOf);
  const loads: LoadShape[] = sizes.map((recordBytes) => ({ recordBytes, producers, window }));
  if (producers * window > 1) loads.push({ recordBytes: sizes.at(-1) as number, producers: 1, window: 1 });
  const addresses = known.flatMap((name) =>
    typeof flags[name] === 'string'
      ? [[name, named(`--${name}`, () => parseList(flags[name] as string)).join(',')]]
      : [],
  );
  return {
    peers: names.length === 0 ? known : names,
    addresses: Object.fromEntries(addresses) as Record<string, string>,
    loads,
    rounds: wholeNumber('--rounds', flags.rounds, 1, 1000),
    seconds: seconds('--seconds', flags.seconds, 0.05, 3600),
    warmUpSeconds: seconds('--warmup', flags.warmup, 0, 600),
    seed: wholeNumber('--seed', flags.seed, 0, 2 ** 32 - 1),
    ...(flags.payload !== undefined && { payloadFile: parsePath(flags.payload) }),
    ...(flags.nodesPerHost !== undefined && { nodesPerHost: flags.nodesPerHost }),
  };
}

/** The rows that --table selects, or undefined without that flag. @throws VarveError INVALID_CONFIG */
function tableRows(command: Command, flags: PeersFlags): TableRow[] | undefined {
  const isGiven = (name: string): boolean => command.getOptionValueSource(name) === 'cli';
  const numbers = (name: 'partitions' | 'rate', max: number): number[] =>
    items(`--${name}`, flags[name]!).map((text) => wholeNumber(`--${name}`, text, 1, max));
  const rows =
    flags.table === undefined
      ? undefined
      : rowsNamed(items('--table', flags.table), {
          ...SUSTAINED_DEFAULTS,
          ...(isGiven('partitions') && { partitions: numbers('partitions', 1000) }),
          ...(isGiven('rate') && { rates: numbers('rate', 1e7) }),
          ...(isGiven('rounds') && { rounds: wholeNumber('--rounds', flags.rounds, 1, 1000) }),
          ...(isGiven('seconds') && { seconds: seconds('--seconds', flags.seconds, 0.05, 3600) }),
        });
  const stray = ['partitions', 'rate'].find(isGiven);
  if (stray === undefined || rows?.some(({ work }) => work.sustained && !work.clients && !work.readers)) return rows;
  if (rows?.some(({ work }) => work.clients))
    throw new VarveError('INVALID_CONFIG', `--${stray} does not apply to the keyed load or the production load`);
  throw new VarveError('INVALID_CONFIG', `--${stray} needs a sustained load, such as --table sustained`);
}

/** A partition uses one node of each host, so more nodes than partitions would only idle. @throws VarveError INVALID_CONFIG */
function checkSpread(nodesPerHost: number, rows: readonly TableRow[] | undefined): void {
  if (rows?.some(({ work }) => work.partitions >= nodesPerHost)) return;
  throw new VarveError(
    'INVALID_CONFIG',
    `--nodes-per-host ${nodesPerHost} needs --table with a load of as many partitions or more, such as --table keyed`,
  );
}

async function compare(plan: PeersPlan, flags: PeersFlags, rows: readonly TableRow[] | undefined): Promise<void> {
  const json = flags.json === undefined ? undefined : outputPath('--json', flags.json);
  const markdown = flags.markdown === undefined ? undefined : outputPath('--markdown', flags.markdown);
  checkDistinct({ '--json': json, '--markdown': markdown, '--payload': plan.payloadFile });
  const report = async (result: { readonly seconds: number }, text: string, page: string): Promise<void> => {
    process.stdout.write(`${text}\nTook ${duration(result.seconds)}.\n`);
    await writeResult('JSON', json, () => jsonText(result));
    await writeResult('Markdown', markdown, () => page);
  };
  await inWorkspace(flags, async (workspace) => {
    if (rows !== undefined) {
      const result = await new TableRun(workspace, plan, rows).execute();
      return report(result, tableText(result, rows), tableMarkdown(result, rows));
    }
    const result = await new PeersRun(workspace, plan).execute();
    if (result.failures.length > 0) process.exitCode = EXIT_FAILED;
    return report(result, `${peersTables(result)}\n${summary(result)}`, peersMarkdown(result));
  });
}

/** Runs the fault tests. Result files are rewritten after every fault, so an interrupted run keeps its results. */
async function strikePeers(names: readonly string[], flags: PeersFlags): Promise<void> {
  const unknown = names.find((name) => !STRIKE_PEERS.includes(name));
  if (unknown !== undefined) {
    throw new VarveError(
      'INVALID_CONFIG',
      `--faults does not support "${unknown}"; there are ${STRIKE_PEERS.join(', ')}`,
    );
  }
  const chosen = choicesOf('--faults', flags.faults, ['all', ...FAULT_NAMES]) ?? [];
  const earlier = flags.resume === undefined ? undefined : readStrikes(parsePath(flags.resume));
  const plan = {
    peers: names.length > 0 ? names : STRIKE_PEERS.filter((name) => !earlier?.finished.includes(name)),
    faults: FAULT_NAMES.filter((fault) => chosen.includes('all') || chosen.includes(fault)),
    strikes: wholeNumber('--strikes', flags.strikes ?? '1', 1, 1000),
    seconds: seconds('--seconds', flags.seconds, 0, 10),
    warmUpSeconds: seconds('--warmup', flags.warmup, 0, 600),
  };
  const given = { json: flags.json ?? flags.resume, markdown: flags.markdown, svg: flags.svg };
  const stem = `varve-faults-${new Date().toISOString().replace(/[:.]/g, '-')}`;
  const paths = Object.values(given).some(Boolean) ? given : { json: `${stem}.json`, svg: `${stem}.svg` };
  const files = Object.fromEntries(
    Object.entries(paths).flatMap(([name, path]) =>
      path === undefined ? [] : [[`--${name}`, outputPath(`--${name}`, path)]],
    ),
  );
  checkDistinct(files);
  const save = (result: StrikesResult): void => {
    if (files['--json']) writeOutput(files['--json'], jsonText(result));
    if (files['--markdown']) writeOutput(files['--markdown'], strikesMarkdown(result));
    if (files['--svg']) writeOutput(files['--svg'], strikesChart(result));
  };
  await inWorkspace(flags, async (workspace) => {
    const startedAt = performance.now();
    say(`saving to ${Object.values(files).join(', ')} after every strike`);
    const result = await runStrikes({ ...plan, ...workspace, earlier, save });
    process.stdout.write(`${strikesText(result)}\nTook ${duration((performance.now() - startedAt) / 1000)}.\n`);
    process.exitCode ||= strikesExitCode(result);
  });
}

function summary(result: PeersResult): string {
  const missing = result.missing.map(({ peer, reason, install }) => `${peer}: ${reason}. To measure it, ${install}.`);
  return (
    bulletList('Summary', peersSentences(result)) +
    bulletList('Speed with the same client', listenerSentences(result)) +
    bulletList('Not measured', missing) +
    bulletList('Warnings', result.warnings) +
    bulletList('FAILED', result.failures)
  );
}
