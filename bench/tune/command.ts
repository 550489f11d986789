/** `varve bench tune`: samples a real topic, and advises on its producers' settings after a replay on local nodes. */
import { setFlagsFromString } from 'node:v8';
import { Command, Option } from 'commander';
import { outputPath } from '../../harness/output-paths.js';
import { checkTopic } from '../../src/client/resolved-options.js';
import { VarveError } from '../../src/errors/errors.js';
import { argument, integerArgument } from '../../src/input/argument.js';
import { parseChoice, parseDuration, parseNumber, parseSize } from '../../src/input/values.js';
import { CLIENTS, type Client } from '../advice/batching.js';
import { factsOf, ORDINARY_WORKLOAD } from '../load/workload.js';
import { inWorkspace, jsonText, say, writeResult } from '../machine/workspace.js';
import type { RemoteKind } from '../plan/environments.js';
import { connectClient, type RemoteFlags, remoteKindOf, withLogin } from '../remote/flags.js';
import type { RemoteTopic } from '../remote/remote-cluster.js';
import { asksForSurvey, runSurvey } from '../survey/command.js';
import { durabilityText, type TopicDurability, topicDurability } from '../survey/risk-text.js';
import { replayedPart, replayLocally } from './local-replay.js';
import { type TuneResult, tuneResult, tuneText } from './report.js';
import { topicSteps } from './steps.js';
import { type TopicWorkload, topicWorkload } from './topic-workload.js';

interface TuneFlags extends RemoteFlags {
  readonly topic: string;
  readonly p99?: number;
  readonly client?: Client;
  readonly rate?: number;
  readonly producers?: number;
  readonly linger?: number;
  readonly batch?: number;
  readonly seconds: number;
  readonly dir?: string;
  readonly json?: string;
}

/** The topic's growth is watched for the length of this many rounds. */
const WATCHED_ROUNDS = 3;

export function tuneCommand(): Command {
  const duration = (unit: 'ms' | 's', min: number, max: number) =>
    argument((text) => parseDuration(text, unit, [min, max]));
  const command = new Command('tune')
    .description("survey what a cluster's topics cost and can lose, or advise one topic's producers; it only reads")
    .option('--kafka <host:port,…>', "bootstrap servers of a cluster that speaks Kafka's protocol")
    .addOption(new Option('--broker <host:port,…>', "the same for Varve's own protocol").conflicts('kafka'))
    .option('--topic <name>', 'the topic to tune, or a pattern of topics to survey: orders-* (default: survey all)')
    .option(
      '--p99 <ms>',
      `budget for the p99 from send to acknowledgement (default: ${ORDINARY_WORKLOAD.p99BudgetMs}, which only limits a longer linger)`,
      duration('ms', 1, 60_000),
    )
    .addOption(
      new Option('--client <name>', "the producers' client (default: guessed)")
        .choices(CLIENTS)
        .argParser(argument((text) => parseChoice(text, CLIENTS))),
    )
    .option('--linger <ms>', 'their present linger (default: inferred)', duration('ms', 0, 1000))
    .option(
      '--batch <size>',
      'their present batch size (default: inferred)',
      argument((text) => parseSize(text, [1, 2 ** 20])),
    )
    .option('--producers <n>', 'number of producers (default: counted by their ids)', integerArgument(1, 10_000))
    .option(
      '--rate <n>',
      'records per second (default: from the timestamps)',
      argument((text) => parseNumber(text, [0.001, 1e9])),
    )
    .option('--seconds <s>', 'length of one round of the replay', duration('s', 0.05, 60), 1)
    .option('--dir <folder>', 'data folder of the local nodes (default: the temporary folder)')
    .option('--json <file>', 'write the result as JSON')
    .option('--html <file>', 'write the survey as a page');
  return withLogin(command)
    .addHelpText(
      'after',
      '\nExit code: 0 answered; 1 no advice, or the topic or a broker could not be read; 2 a flag is invalid or needed.',
    )
    .action(async (flags: TuneFlags) => {
      if (asksForSurvey(command)) return runSurvey(flags);
      const json = flags.json === undefined ? undefined : outputPath('--json', flags.json);
      const result = await inSmallHeap(() => tune(flags));
      process.stdout.write(tuneText(result, flags.client));
      await writeResult('JSON', json, () => jsonText(result));
      if (result.verdict === 'no-advice') process.exitCode = 1;
    });
}

/** Decoding the sample and computing the grid leave much garbage, for which V8 would otherwise grow its heap. */
async function inSmallHeap<T>(work: () => Promise<T>): Promise<T> {
  setFlagsFromString('--optimize-for-size --semi-space-growth-factor=1');
  try {
    return await work();
  } finally {
    setFlagsFromString('--no-optimize-for-size --semi-space-growth-factor=2');
  }
}

function tune(flags: TuneFlags): Promise<TuneResult & { durability: TopicDurability }> {
  const kind = remoteKindOf(flags);
  if (kind === undefined) throw new VarveError('INVALID_CONFIG', 'name the cluster with --kafka or --broker');
  return inWorkspace(flags, async (workspace) => {
    const { sample, described, durability } = await readTopic(kind, flags);
    // Java's producer is idempotent by default, and librdkafka's is not.
    const hasIds = sample.batches.some(({ header }) => header.producerId >= 0);
    const client = flags.client ?? (kind === 'broker' ? 'varve' : hasIds ? 'java' : 'librdkafka');
    const steps = topicSteps(sample, described.configs, client, flags);
    const assumed = (['client', 'linger', 'batch'] as const).filter((name) => flags[name] === undefined);
    const notes = [...sample.notes];
    if (assumed.length > 0) {
      const names = assumed.map((name) => `--${name}`).join(', ');
      notes.push(
        `The present settings are inferred from the batches, and a slow broker looks like a linger. Correct them with ${names}.`,
      );
    }
    if (described.configs['max.message.bytes'] === undefined)
      notes.push(
        "The topic's configuration could not be read. It is assumed to keep the producers' codec, and to take batches of 1 MiB.",
      );
    const part = replayedPart(sample.workload);
    const points = [steps.present, steps.first, steps.second].filter((point) => point !== undefined);
    const settings = points.map((point) => point.settings);
    const measured = await replayLocally(workspace, part, settings, flags.seconds).catch((error: Error) => {
      notes.push(`The replay on local nodes failed: ${error.message}`);
      return [];
    });
    const measurements = new Map(measured.map((one, i) => [points[i]!, one]));
    const findings = { topic: flags.topic, sample, steps, replayed: factsOf(part), measurements, notes };
    return { ...tuneResult(findings, kind), durability };
  });
}

async function readTopic(
  kind: RemoteKind,
  flags: TuneFlags,
): Promise<{ sample: TopicWorkload; described: RemoteTopic; durability: TopicDurability }> {
  const { topic, rate, producers, p99: p99BudgetMs = ORDINARY_WORKLOAD.p99BudgetMs } = flags;
  checkTopic(topic);
  const client = await connectClient(kind, flags);
  try {
    const described = await client.describeTopic(topic);
    const [partitions, brokers] = [described.leaders.length, new Set(described.leaders).size];
    const durability = topicDurability(await client.layout([topic]), flags);
    // The risks need no sample, so an empty or offline topic gets them too.
    process.stdout.write(durabilityText(durability));
    say(`sampling topic ${topic}`);
    const watchMs = 1000 * WATCHED_ROUNDS * flags.seconds;
    const isSticky = flags.client ? flags.client === 'varve' : kind === 'broker';
    return {
      described,
      durability,
      sample: await topicWorkload(client, {
        topic,
        partitions,
        brokers,
        rate,
        producers,
        p99BudgetMs,
        watchMs,
        isSticky,
      }),
    };
  } finally {
    await client.close();
  }
}
