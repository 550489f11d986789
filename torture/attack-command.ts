/** `varve torture kill` and the other levels on real processes: flags, output and exit code. */
import { resolve } from 'node:path';
import { Command, InvalidArgumentError } from 'commander';
import { cutsByPackets, examine, faultsOn, missingFrom, possibleOf } from './doctor.js';
import { about, EXIT_HELP, exitCodeOf, NOT_COVERED, versionLine } from './outcome/exit.js';
import { PASSED } from './outcome/outcome.js';
import { number, oneOf, positiveTimeOf, rangeOf, type SeedFlags, seedOf, seedsFrom, someOf } from './flags.js';
import { nodesPerHostOption } from '../harness/cluster/hosts.js';
import { FILE_SYSTEMS, type FileSystem } from '../harness/power/powered-disk.js';
import type { Level } from './processes/arena.js';
import { type Campaign, neverStruck, playCampaign } from './processes/campaign.js';
import { brokerOf } from './processes/brokers.js';
import { NEMESES, type NemesisName, nemesesOf } from './processes/nemeses.js';
import { ATTACK_DEFAULTS, BROKER_DEFAULTS, type PlanOptions } from './processes/plan.js';
import { attackFailureText, brokerLines, campaignLine, notAppliedLines } from './processes/report.js';
import { ProgressLine } from '../src/cli/reports/progress-line.js';

interface AttackFlags extends SeedFlags {
  readonly repeat: number;
  readonly strikes: number;
  readonly patience?: number;
  readonly records: number;
  readonly nodes?: number;
  readonly nodesPerHost?: number;
  readonly partitions?: number;
  readonly only?: readonly NemesisName[];
  readonly fs?: FileSystem;
  readonly packets?: boolean;
  readonly messages?: number;
  readonly outage?: number;
  readonly maxWait?: number;
  readonly out: string;
  readonly keep?: boolean;
  readonly json?: boolean;
}

export function attackCommand(level: Level, about: string): Command {
  const names = nemesesOf(level);
  const width = Math.max(...names.map((name) => name.length));
  const faults = names.map((name) => `  ${name.padEnd(width)}  ${NEMESES[name].about}`).join('\n');
  const { strikes, records } = ATTACK_DEFAULTS;
  const { messages, outageMs, maxWaitMs } = BROKER_DEFAULTS;
  const isBroker = brokerOf(level) !== undefined;
  const command: Command = new Command(level)
    .description(about)
    .option('--seed <n>', 'seed of one run, decimal or 0x…; fixes the faults and their order (default: random)', seedOf)
    .option('--seeds <a..b>', 'range of seeds', rangeOf)
    .option('--repeat <n>', 'runs per seed, since a seed does not fix the timing', number(1, 10_000), 1)
    .option('--budget <time>', 'start new runs for this long: 90s, 10m, 2h', positiveTimeOf)
    .option('--strikes <n>', 'faults per run', number(1, 10_000), strikes)
    .option('--records <n>', 'records per second, over all producers', number(1, 100_000), records)
    .option('--patience <time>', 'timeout for each recovery (default: 90s)', positiveTimeOf)
    .option('--nodes <n>', '1, 3 or 5 (default: 3 or 5, by the seed)', oddNumber)
    .addOption(
      nodesPerHostOption('three hosts of this many nodes, which share a disk; faults strike whole hosts').conflicts(
        'nodes',
      ),
    )
    .option('--partitions <n>', 'partitions per topic (default: by the seed)', number(1, 100))
    .option('--only <list>', 'comma-separated faults to inject', someOf(names))
    .option('--out <folder>', 'where the history, logs and data of a failed run are saved', 'varve-torture')
    .option('--keep', 'save them for runs that pass, too')
    .option('--json', 'print the result as JSON')
    .addHelpText('after', `\nFaults:\n${faults}\n${EXIT_HELP}`)
    .action((flags: AttackFlags) => {
      const isSized = ['strikes', 'records', 'only'].some((name) => command.getOptionValueSource(name) === 'cli');
      return run(level, { ...(isBroker && !isSized && { messages }), ...flags });
    });
  if (isBroker) {
    command
      .option(
        '--messages <n>',
        `messages to check at least (default: ${messages}; 0 with --strikes, --records or --only)`,
        number(0, 100_000_000),
      )
      .option('--outage <time>', `duration of freeze and full (default: ${outageMs / 1000}s)`, positiveTimeOf)
      .option(
        '--max-wait <time>',
        `longest wait allowed for a client of a healthy majority (default: ${maxWaitMs / 1000}s)`,
        positiveTimeOf,
      );
  }
  if (names.some((name) => NEMESES[name].needsDisks)) {
    command.option(
      '--fs <name>',
      `file system of the disks: ${FILE_SYSTEMS.join(', ')} (default: ext4)`,
      oneOf(FILE_SYSTEMS),
    );
  }
  if (level === 'net') {
    command.option('--packets', 'partition by dropping packets instead of by a proxy; partitions only (needs root)');
  }
  return command;
}

async function run(level: Level, flags: AttackFlags): Promise<void> {
  const status = new ProgressLine(process.stderr, 30_000);
  const { out, keep = false, json = false } = flags;
  const range = { ...seedsFrom(flags), repeat: flags.repeat };
  await brokerOf(level)?.loadClients();
  const findings = await examine(flags.fs);
  const possible = flags.packets ? cutsByPackets(findings, flags.only) : possibleOf(level, findings, flags.only);
  const nemeses = faultsOn(flags, possible);
  const campaign = await playCampaign({
    ...range,
    options: optionsFrom(level, { ...flags, only: nemeses }),
    out: resolve(out),
    keep,
    onProgress: (text) => status.show(text),
  });
  status.end();
  const inconclusive = neverStruck(campaign, flags.only);
  if (json) process.stdout.write(`${JSON.stringify({ ...about(), level, ...campaign, inconclusive })}\n`);
  else {
    const isWhole = flags.only !== undefined || flags.packets === true;
    process.stdout.write(`${summaryOf(level, campaign, inconclusive, isWhole ? [] : missingFrom(level, findings))}\n`);
  }
  if (campaign.failed !== undefined) process.exitCode = exitCodeOf([campaign.failed.failure]);
  else if (inconclusive.length > 0) process.exitCode = NOT_COVERED;
}

function summaryOf(
  level: Level,
  campaign: Campaign,
  inconclusive: readonly string[],
  missing: readonly string[],
): string {
  const { failed, kept } = campaign;
  const lines = failed === undefined ? [] : [attackFailureText(failed, versionLine()), ''];
  lines.push(campaignLine(campaign), ...(brokerOf(level) ? brokerLines(campaign) : []));
  lines.push(...notAppliedLines(campaign), ...missing);
  const verdict = inconclusive.length > 0 ? `INCONCLUSIVE: ${inconclusive.join(', ')} never struck as planned` : PASSED;
  if (failed === undefined) lines.push(...kept.map((folder) => `saved in ${folder}`), verdict);
  return lines.join('\n');
}

function optionsFrom(
  level: Level,
  {
    strikes,
    records,
    nodes,
    nodesPerHost,
    partitions,
    only,
    fs,
    packets,
    patience,
    messages,
    outage,
    maxWait,
  }: AttackFlags,
): PlanOptions {
  const isAll = only === undefined || only.length === nemesesOf(level).length;
  return {
    level,
    strikes,
    records,
    ...(nodes !== undefined && { nodes }),
    ...(nodesPerHost !== undefined && { nodesPerHost }),
    ...(partitions !== undefined && { partitions }),
    ...(!isAll && { nemeses: only }),
    ...(fs !== undefined && { fileSystem: fs }),
    ...(packets && { dropsPackets: true }),
    ...(patience !== undefined && { patienceMs: patience }),
    ...(messages !== undefined && { messages }),
    ...(outage !== undefined && { outageMs: outage }),
    ...(maxWait !== undefined && { maxWaitMs: maxWait }),
  };
}

function oddNumber(text: string): number {
  const nodes = number(0)(text);
  if ([1, 3, 5].includes(nodes)) return nodes;
  throw new InvalidArgumentError('expected 1, 3 or 5.');
}
