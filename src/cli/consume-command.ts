/** `varve consume`: committed records, a line each. Exit code: 0 done, 1 reading failed, 2 usage error. */
import { Command, Option } from 'commander';
import type { Admin } from '../client/admin/admin.js';
import { ClusterClient } from '../client/cluster-client.js';
import { Consumer } from '../client/consumer/consumer.js';
import { LATEST, listOffset } from '../client/list-offset.js';
import type { ConsumerRecord, SeekTarget } from '../client/options.js';
import { resolveClientOptions } from '../client/resolved-options.js';
import { VarveError } from '../errors/errors.js';
import { inParallel } from '../concurrency/in-parallel.js';
import { argument, integerArgument } from '../input/argument.js';
import { parseChoice } from '../input/values.js';
import {
  type BrokerFlags,
  explained,
  partitionIndex,
  position,
  POSITIONS,
  tellIfNobodyAnswers,
  withAdmin,
  withBroker,
} from './broker-command.js';
import { FORMAT_HELP, type RecordFormat, recordFormat } from './records/record-format.js';
import { toJson, toPlain } from './records/record-text.js';
import { writeOutput } from './records/standard-output.js';
import { tlsOf } from './tls-flags.js';

interface ConsumeFlags extends BrokerFlags {
  readonly from: SeekTarget;
  readonly last?: number;
  readonly format?: RecordFormat;
  readonly partition?: number;
  readonly name?: string;
  readonly count?: number;
  readonly exitAtEnd?: boolean;
  readonly keySeparator?: string;
  readonly isolation: (typeof ISOLATIONS)[number];
}

const ISOLATIONS = ['read_uncommitted', 'read_committed'] as const;
const PARALLEL_LOOKUPS = 64;

export function consumeCommand(): Command {
  const command = new Command('consume')
    .description('write the records of a topic to standard output')
    .argument('<topic>')
    .option('--from <where>', POSITIONS, position, 'earliest')
    .addOption(
      new Option('--last <n>', 'start at the last n records of each partition; partitions added later are not read')
        .argParser(integerArgument(0))
        .conflicts(['from', 'name']),
    )
    .option('--partition <n>', 'read only this partition (default: all, including new ones)', partitionIndex)
    .option('--name <name>', 'consumer group: commit offsets under this name, and resume from them')
    .option('--count <n>', 'exit after this many records', integerArgument(0))
    .option('--exit-at-end', 'exit at the end offsets that the topic had at the start (default: wait for more)')
    .option(
      '--isolation <level>',
      'read_committed leaves out aborted transactions, and stops before open ones, which it reports; --last still counts their records',
      argument((text) => parseChoice(text.replace('-', '_'), ISOLATIONS)),
      'read_committed',
    )
    .option('--key-separator <text>', 'print the key and this text before the value')
    .addOption(
      new Option('--format <template>', 'print each record with this template, or "json"')
        .argParser(argument(recordFormat))
        .conflicts(['json', 'keySeparator']),
    )
    .addHelpText(
      'after',
      `
--json prints {"topic","partition","offset","epoch","timestamp","key","value","headers"}; bytes that are not UTF-8
become {"base64": "…"}. On a terminal, control characters are escaped. A pipe or file gets the exact bytes.

--format adds no line break of its own. Its fields:
${FORMAT_HELP}

Exit code: 0 done, 1 reading failed, 2 usage error.

Examples:
  $ varve consume events --broker 127.0.0.1:9101
  $ varve consume events --from latest --key-separator : --broker 127.0.0.1:9101
  $ varve consume events --last 10 --exit-at-end --format '%p:%o %k %v\\n' --broker 127.0.0.1:9101
  $ varve consume events --name audit --exit-at-end --json --broker 127.0.0.1:9101`,
    )
    .action(consume);
  return withBroker(command);
}

async function consume(topic: string, flags: ConsumeFlags): Promise<void> {
  const { broker, from, partition, name, keySeparator, json, count = Number.POSITIVE_INFINITY } = flags;
  const consumer = new Consumer({
    ...{ brokers: broker, ...tlsOf(flags), topic, from, isolation: flags.isolation },
    ...(partition !== undefined && { partition }),
    ...(name !== undefined && { name }),
  });
  void tellIfNobodyAnswers(flags);
  let isInterrupted = false;
  let isPolling = false;
  let giveUp = (): void => {};
  const interrupted = new Promise<undefined>((resolve) => {
    giveUp = () => resolve(undefined);
  });
  // On interrupt, print and commit the fetched records first, or the group's next run would repeat them.
  const interrupt = (): void => {
    isInterrupted = true;
    giveUp();
    if (isPolling) void consumer.close();
  };
  // `writeOutput` handles stdout's errors. This listener only keeps them from crashing the process.
  process.stdout.on('error', () => {});
  process.once('SIGINT', interrupt);
  process.once('SIGTERM', interrupt);
  const toLine = flags.format ?? (json === true ? toJson : (record: ConsumerRecord) => toPlain(record, keySeparator));
  const tellHeldBack = heldBackNotice(topic);
  let left = count;
  try {
    if (flags.last !== undefined) await Promise.race([seekToLast(consumer, topic, flags.last, flags), interrupted]);
    const ends =
      flags.exitAtEnd === true ? await Promise.race([endsOf(topic, flags, tellHeldBack), interrupted]) : undefined;
    while (!isInterrupted && left > 0 && !(ends !== undefined && isBehind(consumer, ends))) {
      isPolling = true;
      const records = (await consumer.poll()).slice(0, left);
      isPolling = false;
      const last = records.at(-1);
      if (last === undefined) {
        for (const held of consumer.heldBack) tellHeldBack(held.partition, held.lastStableOffset, held.highWatermark);
        continue;
      }
      left -= records.length;
      // A closed pipe (`| head`) is not a failure.
      if (!(await writeOutput(Buffer.concat(records.map(toLine))))) return;
      // Commit only the records that were printed.
      if (name !== undefined) {
        await consumer.commit([
          { ...{ topic, partition: last.partition }, offset: last.offset + 1, epoch: last.epoch },
        ]);
      }
    }
  } catch (error) {
    if (!isInterrupted) throw error instanceof VarveError ? explained(error, flags) : error;
  } finally {
    await consumer.close();
  }
}

async function seekToLast(consumer: Consumer, topic: string, count: number, flags: ConsumeFlags): Promise<void> {
  const starts = await offsetsOf(topic, flags, (admin, partition) => admin.offsetOfLast(topic, partition, count));
  consumer.assign(Array.from(starts.keys(), (partition) => ({ topic, partition })));
  for (const [partition, offset] of starts) consumer.seek(offset, { topic, partition });
}

type HeldBackNotice = (partition: number, lastStableOffset: number, highWatermark: number) => void;

/** Says on standard error that an open transaction holds records back: once for each partition, since a busy one nearly always has some. */
function heldBackNotice(topic: string): HeldBackNotice {
  const told = new Set<number>();
  return (partition, lastStableOffset, highWatermark) => {
    if (lastStableOffset >= highWatermark || told.has(partition)) return;
    told.add(partition);
    const held = `an open transaction holds back offsets ${lastStableOffset} to ${highWatermark - 1}`;
    process.stderr.write(`varve: ${topic}-${partition}: ${held}. --isolation read_uncommitted shows them\n`);
  };
}

/** The current readable end of each partition. */
async function endsOf(
  topic: string,
  flags: ConsumeFlags,
  tellHeldBack: HeldBackNotice,
): Promise<ReadonlyMap<number, number>> {
  const cluster = new ClusterClient(resolveClientOptions({ brokers: flags.broker, ...tlsOf(flags) }));
  try {
    return await offsetsOf(topic, flags, async (_, partition) => {
      // The high watermark comes first, so that a later append is not taken for records that are held back.
      const { offset: highWatermark } = await listOffset(cluster, topic, partition, LATEST);
      if (flags.isolation === 'read_uncommitted') return highWatermark;
      const { offset } = await listOffset(cluster, topic, partition, LATEST, flags.isolation);
      tellHeldBack(partition, offset, highWatermark);
      return offset;
    });
  } finally {
    cluster.close();
  }
}

/** Looks up an offset in each partition that is read. */
function offsetsOf(
  topic: string,
  flags: ConsumeFlags,
  find: (admin: Admin, partition: number) => Promise<number>,
): Promise<ReadonlyMap<number, number>> {
  return withAdmin(flags, async (admin) => {
    const [description] = await admin.describeTopics([topic]);
    const partitions = flags.partition === undefined ? description!.partitions.keys() : [flags.partition];
    const offsets = new Map<number, number>();
    await inParallel(partitions, PARALLEL_LOOKUPS, async (partition) => {
      offsets.set(partition, await find(admin, partition));
    });
    return offsets;
  });
}

function isBehind(consumer: Consumer, ends: ReadonlyMap<number, number>): boolean {
  const positions = new Map(consumer.positions.map(({ partition, offset }) => [partition, offset]));
  return [...ends].every(([partition, end]) => (positions.get(partition) ?? -1) >= end);
}
