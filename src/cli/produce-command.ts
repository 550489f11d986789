/**
 * `varve produce`: lines of standard input become records. Exit code: 0 all written, 1 not all, 2 invalid input or flags.
 *
 * A JSON record without a key stays in the partition that it names, if the topic has it. A line that is refused for its content is
 * never overtaken by later ones, but a node failure or a full disk can leave gaps.
 */
import { addAbortSignal } from 'node:stream';
import { Command, Option } from 'commander';
import { ClusterClient } from '../client/cluster-client.js';
import type { TopicMetadata } from '../client/metadata-cache.js';
import type { Acks, ProducerRecord } from '../client/options.js';
import { Producer } from '../client/producer/producer.js';
import { recordBytesMax } from '../client/producer/record-size.js';
import { checkTopic } from '../client/resolved-options.js';
import { VarveError } from '../errors/errors.js';
import { argument } from '../input/argument.js';
import { type Line, LineError, readLineChunks } from '../input/lines.js';
import { quoted } from '../input/terminal-text.js';
import { cannotRead } from '../input/text-file.js';
import { parseAcks, parseChoice } from '../input/values.js';
import { MAX_STORED_BATCH_BYTES } from '../record/limits.js';
import { BATCH_HEADER_BYTES } from '../record/record-batch.js';
import { COMPRESSIONS, type Compression } from '../record/types.js';
import {
  type BrokerFlags,
  explained,
  partitionIndex,
  print,
  tellIfNobodyAnswers,
  withBroker,
} from './broker-command.js';
import { fromJson, fromPlain, type LineRecord, typedSeparator } from './records/record-text.js';
import { plural } from './reports/plural.js';
import { ProduceOutcome } from './reports/produce-outcome.js';
import { tlsOf } from './tls-flags.js';

interface ProduceFlags extends BrokerFlags {
  readonly keySeparator?: string;
  readonly fromJson?: boolean;
  readonly partition?: number;
  readonly keepPartition?: boolean;
  readonly acks: Acks;
  readonly compression: Compression;
}

/** The length limit of a JSON line, in which an escape such as \u0000 takes six characters for one byte. */
const JSON_LINE_BYTES_MAX = 6 * MAX_STORED_BATCH_BYTES;

export function produceCommand(): Command {
  const command = new Command('produce')
    .description('write each line of standard input as a record')
    .argument('<topic>')
    .option('--key-separator <text>', 'split each line into key and value at the first occurrence of this text')
    .option(
      '--from-json',
      'each line is a JSON object with key, value, headers and timestamp, as from "varve consume --json"',
    )
    .option('--partition <n>', 'write all records to this partition (default: by the hash of the key)', partitionIndex)
    .addOption(
      new Option('--keep-partition', 'read JSON, and write each record to the partition that it names')
        .implies({ fromJson: true })
        .conflicts('partition'),
    )
    .addOption(
      new Option('--acks <acks>', 'replicas that must have a record: none, the leader, or a majority (all or -1)')
        .choices(['0', '1', 'all', '-1'])
        .argParser(argument(parseAcks))
        .default('all'),
    )
    .addOption(
      new Option('--compression <codec>', 'compression codec')
        .choices(COMPRESSIONS)
        .argParser(argument((text) => parseChoice(text, COMPRESSIONS)))
        .default('none'),
    )
    .addHelpText(
      'after',
      `
It stops at the first line that cannot be written, names that line, and says which lines were written.

A byte order mark and CRLF line endings are removed, and UTF-16 is converted to UTF-8. Otherwise plain lines are written
byte for byte, and a blank line is an empty record. JSON lines must be valid UTF-8, and blank ones are skipped.

Exit code: 0 all records written, 1 not all written, 2 invalid input or flags.

Examples:
  $ echo "hello" | varve produce events --broker 127.0.0.1:9101
  $ varve produce events --key-separator : --broker 127.0.0.1:9101 < lines.txt
  $ varve consume events --json --exit-at-end --broker 127.0.0.1:9101 |
      varve produce copy --keep-partition --broker 127.0.0.1:9101`,
    )
    .action(produce);
  return withBroker(command);
}

async function produce(topic: string, flags: ProduceFlags): Promise<void> {
  const { broker, acks, compression } = flags;
  const writer = new LineWriter(
    new Producer({ brokers: broker, ...tlsOf(flags), acks, compression }),
    checkTopic(topic),
    flags,
  );
  const { outcome } = writer;
  void tellIfNobodyAnswers(flags);
  // On Ctrl-C, stop reading but still store the lines typed so far, as on Ctrl-D.
  const stop = new AbortController();
  process.once('SIGINT', () => stop.abort());
  process.once('SIGTERM', () => stop.abort());
  // Stop reading after a failure, since the input may be an idle pipe that never closes.
  outcome.onFailure = () => stop.abort();
  if (process.stdin.isTTY) process.stderr.write('Type one record per line; end with Ctrl-D.\n');
  const limits =
    flags.fromJson === true
      ? { maxBytes: JSON_LINE_BYTES_MAX }
      : { maxBytes: MAX_STORED_BATCH_BYTES, mayBeBinary: true };
  try {
    for await (const lines of readLineChunks(addAbortSignal(stop.signal, process.stdin), limits)) {
      await writer.write(lines);
      if (outcome.hasFailed) break;
    }
  } catch (error) {
    if (error instanceof LineError) outcome.fail(error.line, error);
    else if (!stop.signal.aborted)
      outcome.fail(writer.lastLine + 1, cannotRead('standard input', error, 'INVALID_ARGUMENT'));
  }
  await writer.close();
  for (const warning of writer.warnings()) process.stderr.write(`varve: warning: ${warning}\n`);
  const verb = acks === 0 ? 'sent' : 'written';
  if (outcome.hasFailed) throw outcome.failure(verb, (error) => explained(error, flags));
  if (flags.json === true) print({ topic, records: outcome.written });
  else process.stderr.write(`${plural(outcome.written, 'record')} ${verb} to ${topic}\n`);
}

/**
 * Sends lines in full batches. A node rejects a whole batch for one bad record, when later batches are already in
 * flight. So a record that may be rejected is sent alone, with nothing else in flight.
 */
class LineWriter {
  readonly outcome = new ProduceOutcome();
  lastLine = 0;
  readonly #producer: Producer;
  readonly #name: string;
  readonly #flags: ProduceFlags;
  #topic: TopicMetadata | undefined;
  #separator: string | undefined;
  #hasSentKeyless = false;
  #linesWithoutKey = 0;
  #firstLineWithoutKey = 0;
  #hasOnlyCarriageReturns = false;

  constructor(producer: Producer, topic: string, flags: ProduceFlags) {
    this.#producer = producer;
    this.#name = topic;
    this.#flags = flags;
  }

  /** Stops at the first line that fails. Most lines are queued without waiting. */
  async write(lines: Iterable<Line>): Promise<void> {
    const { outcome } = this;
    for (const line of lines) {
      this.lastLine = line.number;
      try {
        const parsed = this.#flags.fromJson === true ? fromJson(line) : this.#fromPlain(line);
        if (parsed === undefined) continue;
        const isFirst = this.#topic === undefined;
        this.#topic ??= await this.#lookUpTopic();
        const record = this.#place(parsed, this.#topic);
        const isAlone = this.#mayBeRejected(record, this.#topic) || isFirst;
        if (isAlone) await this.#producer.flush();
        if (outcome.hasFailed) return;
        while (!this.#producer.enqueue(record, outcome.callbackFor(line.number))) await this.#producer.whenWritable();
        if (isAlone) await this.#producer.flush();
      } catch (error) {
        outcome.fail(line.number, error);
      }
      if (outcome.hasFailed) return;
    }
  }

  #mayBeRejected(record: ProducerRecord, { maxBatchBytes = Infinity, partitions }: TopicMetadata): boolean {
    // The first keyless record finds out whether the topic is compacted, and rejects such records.
    const isFirstKeyless = record.key == null && !this.#hasSentKeyless;
    this.#hasSentKeyless ||= isFirstKeyless;
    const mayBeTooLarge = BATCH_HEADER_BYTES + recordBytesMax(record) > maxBatchBytes;
    return isFirstKeyless || mayBeTooLarge || (record.partition ?? 0) >= partitions.length;
  }

  close(): Promise<void> {
    return this.#producer.close();
  }

  *warnings(): Generator<string> {
    if (this.#hasOnlyCarriageReturns)
      yield 'the input is one record: it has CR characters, but lines end with LF or CRLF';
    if (this.#linesWithoutKey === 0) return;
    const lines = `${plural(this.#linesWithoutKey, 'line')} (first: line ${this.#firstLineWithoutKey})`;
    yield `the key separator ${quoted(this.#flags.keySeparator!)} was not found in ${lines}; such a record has no key`;
  }

  #fromPlain({ number, bytes, isTerminated }: Line): LineRecord {
    const { keySeparator } = this.#flags;
    if (number === 1 && !isTerminated) this.#hasOnlyCarriageReturns = bytes.includes('\r');
    if (keySeparator === undefined) return { value: bytes };
    this.#separator ??= typedSeparator(keySeparator, bytes);
    const record = fromPlain(bytes, this.#separator);
    if (record.key === undefined && this.#linesWithoutKey++ === 0) this.#firstLineWithoutKey = number;
    return record;
  }

  /** Chooses a record's partition. A keyless record stays in the partition that its line names, if that exists, to keep its order. */
  #place(
    { partition: source, key, value, headers, timestamp }: LineRecord,
    { partitions }: TopicMetadata,
  ): ProducerRecord {
    const { keepPartition = false } = this.#flags;
    if (keepPartition && source === undefined) {
      throw new VarveError('INVALID_ARGUMENT', '--keep-partition needs a "partition" in every record');
    }
    const isKept = keepPartition || (key == null && source !== undefined && source < partitions.length);
    const partition = this.#flags.partition ?? (isKept ? source : undefined);
    return { topic: this.#name, partition, key, value, headers, timestamp } as ProducerRecord;
  }

  async #lookUpTopic(): Promise<TopicMetadata> {
    const cluster = new ClusterClient(this.#producer.options);
    try {
      return await cluster.topic(this.#name);
    } finally {
      cluster.close();
    }
  }
}
