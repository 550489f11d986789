/** `varve migrate`: plans, copies, verifies and switches the topics of a cluster that speaks Kafka's protocol. */
import { Command, Option } from 'commander';
import { describeCluster } from '../client/admin/topics.js';
import { ClusterClient } from '../client/cluster-client.js';
import { resolveClientOptions } from '../client/resolved-options.js';
import { MIGRATION } from '../cluster/partition-settings.js';
import { VarveError } from '../errors/errors.js';
import { type HostAndPort, parseBrokers } from '../input/address.js';
import { argument } from '../input/argument.js';
import { printable } from '../input/terminal-text.js';
import { invalidValue, parseDuration, parseList, parsePath } from '../input/values.js';
import { readClientConfig } from '../kafka-client/client-config.js';
import { compareAcls, copyAcls } from '../migration/access.js';
import { Copier } from '../migration/copier.js';
import { patiently } from '../migration/failures.js';
import { forceSwitch } from '../migration/forced-switch.js';
import { sourceGroups } from '../migration/groups.js';
import type { SwitchResult } from '../migration/handover.js';
import { planMigration, shortages } from '../migration/plan.js';
import { rehearseSwitch } from '../migration/rehearsal.js';
import { chosen, Source } from '../migration/source.js';
import { type SwitchOptions, switchTopics } from '../migration/switch.js';
import { type Clusters, isSwitched, targetTopics } from '../migration/target.js';
import type { OnCompared, Verdict } from '../migration/topic-comparison.js';
import { verifyTopic } from '../migration/verify.js';
import { chosenWithHidden } from '../migration/visibility.js';
import { TOPIC_PATTERN } from '../conventions/topic-name.js';
import { textOf } from './acl-command.js';
import { explained, type MoveFlags, print, tellIfNobodyAnswers, withBroker, withThrottle } from './broker-command.js';
import {
  copyLine,
  sizeText,
  planLines,
  progressText,
  rehearsalLines,
  switchLines,
  verdictLines,
} from './reports/migration-report.js';
import { plural } from './reports/plural.js';
import { ProgressLine } from './reports/progress-line.js';
import { tlsOf } from './tls-flags.js';

const QUIET_MS = 5000;
/** A warning is repeated no more often than this. */
const WARNING_MS = 600_000;

interface Flags extends MoveFlags {
  readonly from?: readonly HostAndPort[];
  readonly commandConfig?: string;
  readonly once?: boolean;
  readonly acls?: boolean;
  readonly dryRun?: boolean;
  readonly force?: boolean;
  readonly quietPeriod?: number;
}

interface Outcome {
  readonly json: unknown;
  readonly lines: readonly string[];
  readonly hasFailed: boolean;
}

type Action = (clusters: Clusters, patterns: string[], flags: Flags, line: ProgressLine) => Promise<Outcome>;

export function migrateCommand(): Command {
  const command = new Command('migrate')
    .description('copy topics from Kafka or another Varve, with the same offsets')
    .addHelpText(
      'after',
      `
--broker is the nodes' own port, not their Kafka listener's.
The source is only read. After an interruption, repeat the command.
Exit code: 0 success, 1 a problem, a difference or a refusal, 2 usage error.

Examples:
  $ varve migrate plan --from kafka1:9092 --command-config client.properties
  $ varve migrate copy 'orders*' --from kafka1:9092 --throttle 50MiB
  $ varve migrate verify orders --from kafka1:9092
  $ varve migrate switch orders payments --from kafka1:9092 --dry-run
  $ varve migrate switch orders payments --from kafka1:9092`,
    );
  const add = (name: string, description: string, action: Action, needsTopics = false): Command =>
    withBroker(
      command
        .command(name)
        .description(description)
        .argument(
          needsTopics ? '<topics...>' : '[topics...]',
          `names, or prefixes that end in *${needsTopics ? '' : ' (default: all)'}`,
          argument(patternsOf),
        )
        .option(
          '--from <host:port,…>',
          "the source's bootstrap servers, in Kafka's protocol",
          argument((text) => parseBrokers(text)),
        )
        .option(
          '--command-config <file>',
          "the source's TLS and SASL, from Java's client.properties or librdkafka's file",
        ),
    ).action((patterns: string[] | undefined, flags: Flags) => run(action, patterns ?? [], flags));
  add('plan', 'show what would be copied, whether it fits, and what would differ', plan);
  withThrottle(add('copy', "copy records, configs and groups' offsets into read-only topics, and keep following", copy))
    .option('--once', 'end when the records that the source has now are copied')
    .option('--acls', "first add all of the source's ACLs to Varve's");
  withThrottle(add('verify', 'read both sides, exit with 0 only if they are equal, and keep the proof', verify));
  add('switch', 'finish and verify the copies of unused topics, and open all or none for writes', switchOver, true)
    .option('--dry-run', 'rehearse while the clients run: verify what is new, and estimate the outage')
    .option(
      '--quiet-period <duration>',
      'how long the source must stay unchanged (default: 5s)',
      argument((text) => parseDuration(text, 's', [0, 86_400]) * 1000),
    )
    .addOption(
      new Option('--force', 'the source is gone: open the copies as they are, and lose what has not arrived').conflicts(
        ['from', 'quietPeriod', 'dryRun'],
      ),
    );
  return command;
}

function patternsOf(text: string, previous: unknown): string[] {
  const patterns = parseList(text);
  if (patterns.length === 0 || patterns.some((each) => each !== '*' && !TOPIC_PATTERN.test(each.replace(/\*$/, ''))))
    throw invalidValue('topic', text, 'a name, or a prefix that ends in *');
  return [...((previous as string[] | undefined) ?? []), ...patterns];
}

async function run(action: Action, patterns: string[], flags: Flags): Promise<void> {
  if (flags.from === undefined && !flags.force)
    throw new VarveError('INVALID_CONFIG', "--from is missing: give the source's bootstrap servers");
  const security = flags.commandConfig === undefined ? {} : readClientConfig(parsePath(flags.commandConfig));
  const source = new Source(flags.from ?? [], {
    ...security,
    clientId: security.clientId ?? 'varve-migrate',
    loginFlags: '--command-config',
  });
  if (flags.throttle) source.bytesPerSecond = flags.throttle;
  const target = new ClusterClient(resolveClientOptions({ brokers: flags.broker, ...tlsOf(flags) }));
  const line = new ProgressLine(process.stderr, 10_000);
  try {
    if (!flags.force) await source.metadata();
    void tellIfNobodyAnswers(flags);
    await describeCluster(target).catch((error: VarveError) => Promise.reject(explained(error, flags)));
    const { json, lines, hasFailed } = await action(
      { source, target, warn: warner(line) },
      patterns,
      flags,
      line,
    ).finally(() => line.end());
    print(flags.json === true ? json : lines.map((each) => printable(each)).join('\n'));
    if (hasFailed) process.exitCode = 1;
  } finally {
    target.close();
    await source.close();
  }
}

function warner(line: ProgressLine): Clusters['warn'] {
  const shownAt = new Map<string, number>();
  return (text) => {
    for (const [old, atMs] of shownAt) {
      if (performance.now() - atMs < WARNING_MS) break;
      shownAt.delete(old);
    }
    if (shownAt.has(text)) return;
    shownAt.set(text, performance.now());
    line.end();
    process.stderr.write(`varve: warning: ${printable(text)}\n`);
  };
}

const plan: Action = async (clusters, patterns) => {
  const json = await planMigration(clusters, patterns);
  return { json, lines: planLines(json, json.acls.map(textOf)), hasFailed: json.problems.length > 0 };
};

const copy: Action = async (clusters, patterns, { acls, once = false }, line) => {
  if (acls) process.stderr.write(`added ${plural(await copyAcls(clusters), 'ACL')}\n`);
  const planned = await planMigration(clusters, patterns, false);
  const [shortage] = shortages(planned);
  if (shortage !== undefined) throw new VarveError('CHANGE_FAILED', `${shortage}, or copy fewer topics`);
  for (const note of [...planned.notes, ...planned.problems]) clusters.warn(note);
  const stop = new AbortController();
  // A copy that follows is meant to be ended by a signal. With --once, a signal must not look like success.
  if (!once) for (const name of ['SIGINT', 'SIGTERM']) process.once(name, () => stop.abort());
  const json = await new Copier(clusters, {
    patterns,
    isOnce: once,
    signal: stop.signal,
    onProgress: (topics, bytes) => line.show(progressText(topics, bytes)),
  }).run();
  return { json, lines: json.map(copyLine), hasFailed: json.some(({ state }) => state === 'stopped') };
};

const verify: Action = async (clusters, patterns, _, line) => {
  const names = await namesToCompare(clusters, patterns);
  const groups = await patiently(() => sourceGroups(clusters.source));
  const json: Verdict[] = [];
  const onCompared = comparisonProgress(line);
  for (const name of names) json.push(await verifyTopic(clusters, name, { groups, onCompared }));
  const lines = json.flatMap((verdict) => verdictLines(verdict, groups));
  return { json, lines, hasFailed: json.some(({ differences }) => differences.length > 0) };
};

const switchOver: Action = async (clusters, patterns, { force, dryRun, quietPeriod = QUIET_MS }, line) => {
  if (force) {
    const copies = [...(await targetTopics(clusters.target)).values()].filter(
      (each) => MIGRATION in each.properties || isSwitched(each),
    );
    return switchOutcome(await forceSwitch(clusters, chosen(copies, patterns)));
  }
  const names = await namesToCompare(clusters, patterns);
  const options: SwitchOptions = {
    quietMs: quietPeriod,
    onWaiting: (reason, leftMs) => line.show(`waiting up to ${Math.ceil(leftMs / 1000)} s: ${printable(reason)}`),
    onCompared: comparisonProgress(line),
  };
  if (!dryRun) return switchOutcome(await switchTopics(clusters, names, options));
  const json = await rehearseSwitch(clusters, names, options);
  return { json, lines: rehearsalLines(json), hasFailed: json.topics.some(({ problems }) => problems.length > 0) };
};

function switchOutcome(json: readonly SwitchResult[]): Outcome {
  return { json, lines: json.flatMap(switchLines), hasFailed: json.some(({ problems }) => problems.length > 0) };
}

/** Also warns of what a comparison of topics does not cover. */
async function namesToCompare(clusters: Clusters, patterns: readonly string[]): Promise<string[]> {
  for (const note of (await compareAcls(clusters)).notes) clusters.warn(note);
  return chosenWithHidden(clusters, await patiently(() => clusters.source.topics()), patterns);
}

function comparisonProgress(line: ProgressLine): OnCompared {
  let total = 0;
  return (topic, bytes) => {
    total += bytes;
    line.show(`${sizeText(total)} compared, now ${printable(topic)}`);
  };
}
