/**
 * Translates a change of linger, batch size or codec into each client's lines. A block holds only what changes, so that pasting it
 * leaves acks, idempotence and the application's own limits alone. The clients give the same names different meanings.
 * The rules follow the source of Kafka's Java client 4.1, librdkafka 2.15 and KafkaJS 2.2.
 */
import { whole } from '../../harness/report/format.js';
import type { ProducerOptions } from '../../src/client/options.js';
import type { Compression } from '../../src/record/types.js';
import type { WorkloadFacts } from '../load/workload.js';

const KIB = 1024;
const MIB = 1024 * KIB;
/** The default of Java's `buffer.memory` and of Varve's `bufferBytes`. */
const DEFAULT_BUFFER_BYTES = 32 * MIB;
/** A partition can have one open batch and five in flight, and Java allocates `batch.size` for each however little it holds. */
const JAVA_BATCHES_PER_PARTITION = 6;
const JAVA_BUFFER_BYTES_MAX = 256 * MIB;
const LIBRDKAFKA_QUEUE_RECORDS = 100_000;
/** A buffer holds the records of the linger and of a stall of this length. */
const STALL_MS = 1000;
/** The largest batch that a topic takes by default. */
export const DEFAULT_LIMIT_BYTES = MIB;
/** Java's producer only estimates a batch's compressed size, so a batch size stays this far below a topic's limit. */
const LIMIT_SHARE = 0.9;

export type ClientName = 'java' | 'librdkafka' | 'kafkajs' | 'varve';

export interface Batching {
  readonly lingerMs: number;
  readonly batchBytes: number;
  readonly compression: Compression;
}

/** A change of settings, with the bytes that a record takes afterwards. */
export interface Step {
  readonly from: Batching;
  readonly settings: Batching;
  readonly bytesPerRecord: number;
}

export interface ProducerLoad extends WorkloadFacts {
  /** Whether the client's sticky partitioner places the records. */
  readonly isSticky: boolean;
  /** The largest batch that the topic takes, if the topic exists. Its producers' limits then fit its records already. */
  readonly limitBytes?: number;
}

export interface SettingsBlock {
  readonly name: ClientName | 'kafka-topic' | 'varve-topic';
  readonly title: string;
  /** The text to paste: `key=value` lines, or JavaScript for KafkaJS and Varve. */
  readonly text: string;
  readonly notes: readonly string[];
  /** Further lines, only for an application that does not wait for its sends. */
  readonly secondStep?: Lines;
}

type Lines = Pick<SettingsBlock, 'text' | 'notes'>;

/** KafkaJS has no such settings: each call of `send` is one request to each leader. */
export const CLIENT_DEFAULTS = {
  java: { lingerMs: 5, batchBytes: 16 * KIB, compression: 'none' },
  librdkafka: { lingerMs: 5, batchBytes: 1_000_000, compression: 'none' },
  varve: { lingerMs: 0, batchBytes: 256 * KIB, compression: 'none' },
} as const satisfies Record<string, Batching>;

/**
 * The batch size to give a client. A size below its default only lowers its peak rate. Java's is also bounded by the heap that
 * the batches of all partitions take.
 */
export function batchBytesFor(client: keyof typeof CLIENT_DEFAULTS, batchBytes: number, partitions: number): number {
  const affordable = 2 ** Math.floor(Math.log2(JAVA_BUFFER_BYTES_MAX / JAVA_BATCHES_PER_PARTITION / partitions));
  return Math.max(
    CLIENT_DEFAULTS[client].batchBytes,
    client === 'java' ? Math.min(batchBytes, affordable) : batchBytes,
  );
}

/** A batch size that the topic accepts. librdkafka does not split a refused batch, and fails all of its records. */
export function withinLimit(batchBytes: number, limitBytes: number): number {
  return batchBytes < limitBytes ? batchBytes : Math.floor(LIMIT_SHARE * limitBytes);
}

const TITLES: Readonly<Record<ClientName, string>> = {
  java: "Kafka's Java producer",
  librdkafka: 'librdkafka (confluent-kafka, node-rdkafka, kcat)',
  kafkajs: 'KafkaJS',
  varve: "Varve's Producer",
};

/** @param first a change that suits every application @param second one that makes records wait */
export function clientSettings(name: ClientName, load: ProducerLoad, first?: Step, second?: Step): SettingsBlock {
  const block = { name, title: TITLES[name] };
  if (name === 'kafkajs')
    return { ...block, ...kafkajs(first), ...(second && { secondStep: collecting(second, load) }) };
  const values = (step: Step): object => ({ java, librdkafka, varve })[name](step, load);
  const limits = {
    java: { 'max.request.size': raisedLimit(MIB, load) },
    librdkafka: { 'message.max.bytes': raisedLimit(CLIENT_DEFAULTS.librdkafka.batchBytes, load) },
    varve: {},
  }[name];
  const format = name === 'varve' ? fields : properties;
  const lines = (text: string, step: Step | undefined): Lines => {
    const buffer = /buffer\.memory|bufferBytes|queue\.buffering\.max\.messages/.exec(text)?.[0];
    const memory = buffer
      ? [`Leave each producer the memory for ${buffer}, and keep a value that is already higher.`]
      : [];
    return { text, notes: step ? [expectation(step), ...memory] : [] };
  };
  const text = format({ ...(first && values(first)), ...limits });
  return {
    ...block,
    ...lines(name !== 'varve' ? text || '# no change' : `new Producer({ brokers${text && ', '}${text} })`, first),
    ...(second && { secondStep: lines(format(values(second)), second) }),
  };
}

function java(step: Step, load: ProducerLoad): object {
  const openBytes = (load.isSticky ? 1 : load.partitions) * JAVA_BATCHES_PER_PARTITION * step.settings.batchBytes;
  return { ...kafkaValues(step), 'buffer.memory': raisedBuffer(openBytes, step, load) };
}

function librdkafka(step: Step, load: ProducerLoad): object {
  const { lingerMs } = step.settings;
  if (lingerMs <= step.from.lingerMs) return kafkaValues(step);
  const queued = recordsWithin(lingerMs + STALL_MS, load);
  return {
    ...kafkaValues(step),
    // The default is a fixed 10 ms, which would spread one linger's records over many partitions.
    'sticky.partitioning.linger.ms': load.isSticky && 2 * lingerMs > 10 ? 2 * lingerMs : undefined,
    'queue.buffering.max.messages': queued > LIBRDKAFKA_QUEUE_RECORDS ? queued : undefined,
  };
}

function varve(step: Step, load: ProducerLoad): Partial<Record<keyof ProducerOptions, unknown>> {
  return { ...changesOf(step), bufferBytes: raisedBuffer(2 * step.settings.batchBytes, step, load) };
}

function kafkaValues(step: Step): object {
  const { compression, lingerMs, batchBytes } = changesOf(step);
  return { 'compression.type': compression, 'linger.ms': lingerMs, 'batch.size': batchBytes };
}

function changesOf({ from, settings }: Step): Partial<Batching> {
  return Object.fromEntries(Object.entries(settings).filter(([name, value]) => from[name as keyof Batching] !== value));
}

const expectation = ({ bytesPerRecord }: Step): string => `Expect ${whole(bytesPerRecord)} bytes per record.`;

/**
 * KafkaJS 2.2 loses records in its own retries, so the application repeats the whole call. A retry skips the brokers that have answered,
 * also if a partition has moved to one of them. An idempotent producer reuses a sequence number after a broken connection.
 */
function kafkajs(step: Step | undefined): Lines {
  const text = `const producer = kafka.producer({ idempotent: false, retry: { retries: 0 } });
await producer.connect();
async function send(messages, triesLeft = 60) {
  try {
    return await producer.send({ topic, messages${step ? ', compression: CompressionTypes.GZIP' : ''} });
  } catch (error) {
    if (triesLeft === 1) throw error;
    await new Promise((resolve) => setTimeout(resolve, 500));
    return send(messages, triesLeft - 1);
  }
}`;
  const retries =
    "KafkaJS's own retries can drop records when a leader changes. A repeated send() can store one twice.";
  return { text, notes: [...(step ? [`${expectation(step)} Only gzip is built in.`] : []), retries] };
}

/** KafkaJS has no linger, and never splits a call's records, which may all belong to one partition. */
function collecting(step: Step, load: ProducerLoad): Lines {
  const most = Math.max(1, Math.floor((load.limitBytes ?? DEFAULT_LIMIT_BYTES) / withFraming(load.maxRecordBytes)));
  const codec = (changesOf(step).compression ?? 'none') === 'none' ? '' : ' with CompressionTypes.GZIP';
  return {
    text: `// collect messages for ${step.settings.lingerMs} ms, and pass at most ${most} to one send()${codec}`,
    notes: load.isKeyed ? [] : ['Give the messages of one send() the same partition, or it spreads them over all.'],
  };
}

/** What a new topic needs to survive a power cut of all replicas, and to take the workload's records. */
export function topicSettings(load: ProducerLoad): SettingsBlock[] {
  const maxBatchBytes = raisedLimit(DEFAULT_LIMIT_BYTES, load);
  const options = { partitions: load.partitions, replicas: 3, flush: 'sync', maxBatchBytes };
  return [
    {
      name: 'kafka-topic',
      title: 'The topic on Kafka, with replication factor 3',
      text: properties({ 'min.insync.replicas': 2, 'flush.messages': 1, 'max.message.bytes': maxBatchBytes }),
      notes: [
        'Without flush.messages=1, Kafka acknowledges before any fsync, so a power cut of all replicas loses acknowledged records. With it, Kafka fsyncs each partition separately: measure that cost first, with "varve bench --kafka host:9092 --flush sync,none".',
      ],
    },
    {
      name: 'varve-topic',
      title: 'The topic on Varve',
      text: `await admin.createTopic(topic, { ${fields(options)} })`,
      notes: [],
    },
  ];
}

/** The records that one producer is handed in this time. */
function recordsWithin(ms: number, { ratePerSecond, producers }: ProducerLoad): number {
  return Math.ceil((ratePerSecond * ms) / 1000 / producers);
}

/** The buffer that a longer linger or a larger batch needs, or undefined if the default will do. */
function raisedBuffer(openBytes: number, { from, settings }: Step, load: ProducerLoad): number | undefined {
  if (settings.lingerMs <= from.lingerMs && settings.batchBytes <= from.batchBytes) return undefined;
  const needed = Math.max(openBytes, recordsWithin(settings.lingerMs + STALL_MS, load) * load.valueBytes);
  return needed > DEFAULT_BUFFER_BYTES ? wholeMib(needed) : undefined;
}

/** A size limit that fits the largest record, or undefined if the present one does. */
function raisedLimit(defaultBytes: number, load: ProducerLoad): number | undefined {
  if (load.limitBytes !== undefined) return undefined;
  const largest = withFraming(load.maxRecordBytes);
  return largest > defaultBytes ? wholeMib(largest) : undefined;
}

/** Allows for the headers of the batch and the record, and for what a codec adds to incompressible bytes. */
const withFraming = (bytes: number): number => Math.ceil(1.01 * bytes) + 128;
const wholeMib = (bytes: number): number => Math.ceil(bytes / MIB) * MIB;
const given = (values: object): [string, unknown][] =>
  Object.entries(values).filter(([, value]) => value !== undefined);

function properties(values: object): string {
  return given(values)
    .map(([key, value]) => `${key}=${value}`)
    .join('\n');
}

function fields(values: object): string {
  return given(values)
    .map(([key, value]) => `${key}: ${typeof value === 'string' ? `'${value}'` : value}`)
    .join(', ');
}
