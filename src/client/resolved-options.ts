/**
 * Validates client options, fills in the defaults and freezes the result. Each error (INVALID_ARGUMENT) names the
 * option, its value and what is expected. Nothing is checked again later.
 */
import type { Node } from '../cluster/node/node.js';
import { VarveError } from '../errors/errors.js';
import { parseBrokers } from '../input/address.js';
import { parseAcks } from '../input/values.js';
import { BOOLEAN, check, checkInteger, checkOptionNames, integer, oneOf, type Rule } from '../errors/arguments.js';
import { checkCodecPackage } from '../record/codec-packages.js';
import { COMPRESSIONS } from '../record/types.js';
import { MAX_BATCH_BYTES } from '../rpc/protocol.js';
import { readTlsCredentials, type TlsOptions } from '../rpc/tls-credentials.js';
import { shown } from '../errors/shown.js';
import { MAX_TOPIC_LENGTH, TOPIC_PATTERN } from '../conventions/topic-name.js';
import type { ClientOptions, ConsumerOptions, ProducerOptions, SeekTarget, TopicPartition } from './options.js';

/** Where a node listens. */
export interface BrokerAddress {
  readonly host: string;
  readonly port: number;
}

/** `ClientOptions` with the defaults filled in. */
export interface ResolvedClientOptions {
  /** The bootstrap servers; empty if there is a `node` instead. */
  readonly brokers: readonly BrokerAddress[];
  /** The in-process node to connect to; see `ClientOptions.node`. */
  readonly node: Node | undefined;
  /** The required cluster id; '' if any cluster will do. */
  readonly clusterId: string;
  /** The certificates for connections to nodes; see `ClientOptions.tls`. */
  readonly tls: TlsOptions | undefined;
  /** The time to find a leader and get an answer, in milliseconds. */
  readonly requestTimeoutMs: number;
}

/** `ProducerOptions` with the defaults filled in. */
export type ResolvedProducerOptions = ResolvedClientOptions & Required<Omit<ProducerOptions, keyof ClientOptions>>;

/** `ConsumerOptions` with the defaults filled in. */
export type ResolvedConsumerOptions = ResolvedClientOptions &
  Required<Omit<ConsumerOptions, keyof ClientOptions | 'topic' | 'partition' | 'name'>> & {
    /** The topic to read; undefined if partitions are assigned explicitly. */
    readonly topic: string | undefined;
    /** The partition to read; undefined for all of them. */
    readonly partition: number | undefined;
    /** The consumer group's name; undefined without a group. */
    readonly name: string | undefined;
  };

/** The accumulator's options. All bounds are inclusive. */
export type BatchingOptions = Pick<
  ResolvedProducerOptions,
  'compression' | 'lingerMs' | 'batchBytes' | 'batchRecords' | 'maxInFlight' | 'bufferBytes'
>;

const CONSUMER_NAME = /^[a-zA-Z0-9._-]{1,200}$/;

const CLIENT_OPTION_NAMES = ['brokers', 'node', 'clusterId', 'tls', 'requestTimeoutMs'];
const PRODUCER_OPTION_NAMES = [
  ...CLIENT_OPTION_NAMES,
  ...['acks', 'idempotence', 'compression', 'partitioner', 'interceptors', 'deliveryTimeoutMs'],
  ...['lingerMs', 'batchBytes', 'batchRecords', 'maxInFlight', 'bufferBytes'],
];
const CONSUMER_OPTION_NAMES = [
  ...CLIENT_OPTION_NAMES,
  ...['topic', 'partition', 'name', 'from', 'maxBytes', 'minBytes', 'maxWaitMs', 'isolation'],
];

export function resolveClientOptions(
  options: ClientOptions,
  otherNames: readonly string[] = [],
): ResolvedClientOptions {
  return resolveConnection(options, [...CLIENT_OPTION_NAMES, ...otherNames]);
}

export function resolveProducerOptions(options: ProducerOptions): ResolvedProducerOptions {
  const client = resolveConnection(options, PRODUCER_OPTION_NAMES);
  const acks = options.acks === undefined ? 'all' : parsed('acks', options.acks, parseAcks);
  const idempotence = option(options, 'idempotence', acks === 'all', BOOLEAN);
  if (idempotence && acks !== 'all') {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `idempotence needs acks 'all', and acks is ${acks}: leave one of them out`,
    );
  }
  const { partitioner = 'sticky', interceptors = [] } = options;
  if (typeof partitioner !== 'function') check('partitioner', partitioner, oneOf(['sticky', 'round-robin']));
  if (!Array.isArray(interceptors) || interceptors.some((each) => typeof each !== 'object' || each === null)) {
    throw new VarveError('INVALID_ARGUMENT', 'interceptors: give an array of { onSend, onAcknowledged }');
  }
  return Object.freeze({
    ...client,
    acks,
    idempotence,
    partitioner,
    interceptors: Object.freeze([...interceptors]),
    deliveryTimeoutMs: option(options, 'deliveryTimeoutMs', client.requestTimeoutMs, integer(1, 86_400_000)),
    ...resolveBatchingOptions(options),
  });
}

/** Resolves the options common to all clients. */
function resolveConnection(options: ClientOptions, known: readonly string[]): ResolvedClientOptions {
  requireObject(options);
  checkOptionNames(options, known);
  const { node, tls } = options;
  // Each connection rereads the files. Read them here to fail early.
  if (tls !== undefined) readTlsCredentials(tls);
  return Object.freeze({
    brokers: Object.freeze(node !== undefined && options.brokers === undefined ? [] : brokerAddresses(options.brokers)),
    node,
    clusterId: clusterIdOf(options.clusterId),
    tls,
    requestTimeoutMs: option(options, 'requestTimeoutMs', 30_000, integer(1, 3_600_000)),
  });
}

/** The part of a producer's options that does not concern connections. */
export function resolveBatchingOptions(options: Partial<BatchingOptions>): BatchingOptions {
  const batchBytes = option(options, 'batchBytes', 256 * 1024, integer(1, MAX_BATCH_BYTES));
  const compression = option(options, 'compression', 'none', oneOf(COMPRESSIONS));
  checkCodecPackage(compression);
  return Object.freeze({
    compression,
    lingerMs: option(options, 'lingerMs', 0, integer(0, 60_000)),
    batchBytes,
    batchRecords: option(options, 'batchRecords', MAX_BATCH_RECORDS, integer(1, MAX_BATCH_RECORDS)),
    maxInFlight: option(options, 'maxInFlight', 5, integer(1, 1000)),
    bufferBytes: option(
      options,
      'bufferBytes',
      Math.max(32 * 1024 * 1024, 2 * batchBytes),
      integer(batchBytes, 2 ** 40),
    ),
  });
}

export function resolveConsumerOptions(options: ConsumerOptions): ResolvedConsumerOptions {
  const client = resolveConnection(options, CONSUMER_OPTION_NAMES);
  const { topic, partition, name, from = 'earliest' } = options;
  if (topic === undefined && partition !== undefined) {
    throw new VarveError('INVALID_ARGUMENT', `partition ${partition}: of which topic? Name it, too`);
  }
  checkSeekTarget('from', from);
  return Object.freeze({
    ...client,
    topic: topic === undefined ? undefined : checkTopic(topic),
    partition: partition === undefined ? undefined : checkPartition(partition),
    name: name === undefined ? undefined : checkConsumerName(name),
    from,
    maxBytes: option(options, 'maxBytes', 1024 * 1024, integer(1, MAX_BATCH_BYTES)),
    minBytes: option(options, 'minBytes', 1, integer(0, MAX_BATCH_BYTES)),
    maxWaitMs: option(options, 'maxWaitMs', 500, integer(0, 60_000)),
    isolation: option(options, 'isolation', 'read_committed', oneOf(['read_uncommitted', 'read_committed'])),
  });
}

/** The limit on records per batch, which bounds the callbacks held for one. The format itself allows an i32. */
const MAX_BATCH_RECORDS = 1_000_000;

export function checkTopic(topic: unknown): string {
  if (typeof topic !== 'string' || !TOPIC_PATTERN.test(topic) || topic === '.' || topic === '..') {
    throw new VarveError(
      'INVALID_TOPIC',
      `topic ${shown(topic)}: give 1 to ${MAX_TOPIC_LENGTH} characters out of a-z, A-Z, 0-9, ".", "_" and "-"`,
    );
  }
  return topic;
}

export function checkConsumerName(name: unknown): string {
  if (typeof name === 'string' && CONSUMER_NAME.test(name)) return name;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `name ${shown(name)}: give 1 to 200 characters out of a-z, A-Z, 0-9, ".", "_" and "-"`,
  );
}

/** @throws VarveError INVALID_ARGUMENT, INVALID_TOPIC */
export function checkAssignment(partitions: unknown): readonly TopicPartition[] {
  if (!Array.isArray(partitions)) throw new VarveError('INVALID_ARGUMENT', 'give an array of { topic, partition }');
  const names = new Set<string>();
  return partitions.map((place: Partial<TopicPartition> | null) => {
    const topic = checkTopic(place?.topic);
    const partition = checkPartition(place?.partition);
    const name = `${topic}-${partition}`;
    if (names.has(name)) throw new VarveError('INVALID_ARGUMENT', `${name} is assigned twice`);
    names.add(name);
    return { topic, partition };
  });
}

/** @throws VarveError INVALID_ARGUMENT */
export function checkSeekTarget(name: string, target: SeekTarget): void {
  if (target === 'earliest' || target === 'latest') return;
  if (typeof target === 'string') {
    const forms = `'earliest', 'latest', an offset, { time } or { epoch }`;
    throw new VarveError('INVALID_ARGUMENT', `${name}: ${shown(target)} is none of ${forms}`);
  }
  if (typeof target !== 'object' || target === null) checkOffset(name, target);
  else if ('time' in target) checkOffset(`${name}.time`, target.time);
  else {
    if ('offset' in target) checkOffset(`${name}.offset`, target.offset);
    checkInteger(`${name}.epoch`, target.epoch, 'offset' in target ? -1 : 0, 2 ** 31 - 1);
  }
}

export function checkPartition(partition: unknown): number {
  return checkInteger('partition', partition, 0, 2 ** 31 - 1);
}

export function checkNode(node: unknown): number {
  return checkInteger('node', node, 1, 2 ** 31 - 1);
}

export function checkOffset(name: string, offset: unknown): number {
  return checkInteger(name, offset, 0);
}

function requireObject(options: unknown): void {
  if (typeof options !== 'object' || options === null) {
    throw new VarveError('INVALID_ARGUMENT', 'options: give an object with at least { brokers: ["host:port"] }');
  }
}

/** Parses `brokers`: a list of strings or one string, each with comma-separated addresses as in an environment variable. */
function brokerAddresses(brokers: unknown): BrokerAddress[] {
  const items: unknown = typeof brokers === 'string' ? [brokers] : brokers;
  if (!Array.isArray(items) || items.length === 0) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      'brokers: give a list with at least one "host:port", or a node of this process (node)',
    );
  }
  return items.flatMap((item) => parsed('brokers', item, parseBrokers));
}

/** Parses an option with one of the CLI's parsers, and reports a failure as INVALID_ARGUMENT. */
function parsed<T>(name: string, value: unknown, parse: (text: string) => T): T {
  try {
    return parse(typeof value === 'string' ? value : shown(value));
  } catch (cause) {
    throw new VarveError('INVALID_ARGUMENT', `${name}: ${(cause as Error).message}`, { cause });
  }
}

function clusterIdOf(clusterId: unknown): string {
  if (clusterId === undefined) return '';
  if (typeof clusterId !== 'string' || clusterId === '' || clusterId.length > 200) {
    throw new VarveError('INVALID_ARGUMENT', 'clusterId: give a string of 1 to 200 characters, or leave it out');
  }
  return clusterId;
}

function option<T, K extends keyof T & string>(options: T, name: K, preset: T[K], rule: Rule): NonNullable<T[K]> {
  return check(name, options[name] === undefined ? preset : options[name], rule)!;
}
