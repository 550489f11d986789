/**
 * Settings of a node: identity, peers, topics and limits. Checked once, then frozen. The lists of peers and topics only bootstrap
 * a cluster; the controller tracks later changes.
 */

import { bypassOf, isLoopback } from '../access/open-port.js';
import { MAX_TIMER_MS } from '../concurrency/timer-limit.js';
import type { Authorizer } from '../access/access-rules.js';
import { check, checkCallback, integer } from '../errors/arguments.js';
import { checkTokenOptions, type TokenOptions } from '../access/token-options.js';
import { MAX_QUEUE_SHARDS } from '../controller/internal-topics.js';
import type { FlushMode } from '../disk/disk.js';
import { VarveError } from '../errors/errors.js';
import { didYouMean } from '../errors/suggestion.js';
import { FEATURE_LEVEL } from '../conventions/features.js';
import { isWildcard, sameAddress } from '../input/address.js';
import type { LogOptions, StoreOptions } from '../log/options.js';
import { resolveLogOptions, resolveStoreOptions } from '../log/resolved-options.js';
import { warnOfCallbackErrors } from '../diagnostics/callback-errors.js';
import type { NodeEvent } from '../diagnostics/node-event.js';
import type { ObjectStore } from '../objects/object-store.js';
import { openObjectStore } from '../objects/store-url.js';
import { DATA_FRAME_BYTES, MAX_BATCH_BYTES, NATIVE_LISTENER } from '../rpc/protocol.js';
import type { TlsOptions } from '../rpc/tls-credentials.js';
import { CLUSTER_ID_PATTERN } from '../store/recovery/data-directory.js';
import {
  CONTROLLER_TOPIC,
  isInternalTopic,
  isTopicName,
  MAX_TOPIC_LENGTH,
  POSITIONS_TOPIC,
} from '../conventions/topic-name.js';
import { type MachineFactory, type MachineKind, resolveMachineKinds } from './machine-factories.js';
import { checkPartitionSettings, isTiered, type PartitionSettings, splitSettings } from './partition-settings.js';

/** A TCP address. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

/** A node of the cluster, and where it listens. */
export interface PeerOptions extends Address {
  /** The peer's node id. */
  readonly id: number;
}

/** A topic, with the settings of its logs. */
export interface TopicOptions extends Partial<LogOptions>, PartitionSettings {
  /** The topic's name: 1 to 249 characters out of a-z, A-Z, 0-9, ".", "_" and "-". */
  readonly name: string;
  /** The number of partitions. Default 1. */
  readonly partitions?: number;
}

/** Settings of a `Node`. docs/reference/configuration.md has them as flags and as YAML. */
export interface NodeOptions {
  /** The node's id, from 1 to 2^31 − 1 and unique in the cluster. */
  readonly nodeId: number;
  /** The cluster's id, the same for all nodes: 1 to 64 characters out of a-z, A-Z, 0-9, ".", "_" and "-". */
  readonly clusterId: string;
  /** Path of the data directory. Only one process can use it at a time. */
  readonly dataDirectory: string;
  /** The address that the node binds, for clients and peers. Port 0 picks a free one: see `Node.port`. */
  readonly listen: Address;
  /**
   * The addresses that clients are told to connect to, by listener name: `varve` for the native protocol, other names for
   * brokers. Needed where clients reach the node through a port mapping or proxy.
   * See also `Node.advertise`. Default for `varve`: this node's entry in `peers`.
   */
  readonly advertise?: Readonly<Record<string, Address>>;
  /** All nodes of the cluster, this one included. In a new cluster they are the initial voters. Default: this node alone. */
  readonly peers?: readonly PeerOptions[];
  /** Topics that exist from the start. Create others with `Admin.createTopic`. Default: none. */
  readonly topics?: readonly TopicOptions[];
  /** Factories of state machines by kind, for topics with a `machine` setting. They must be the same on every node. Default: none. */
  readonly machines?: Readonly<Record<string, MachineFactory | MachineKind>>;
  /**
   * The node's rack (or zone, or machine). Nodes of one rack fail together, so replicas of new partitions are spread over racks. Default
   * '': unknown.
   */
  readonly rack?: string;
  /** Formats the data directory if it is missing or empty. Default false: the start then fails with DIRECTORY_MISSING. */
  readonly formatIfMissing?: boolean;
  /**
   * Empty nodes found a cluster only on `varve cluster found`, so that a start without the volumes does not create a second one. An
   * empty node still joins its peers' cluster. Default false.
   */
  readonly manualFounding?: boolean;
  /**
   * Connections of clients and peers are encrypted (TLS 1.3), and both sides show a certificate of the same CA. A node's
   * certificate must include `DNS:node-<id>.<cluster id>`. All nodes of a cluster have it, or none. Default: plain text.
   */
  readonly tls?: TlsOptions;
  /** The YAML ACL file (docs/guides/security.md). Default: every client may do everything. */
  readonly accessFile?: string;
  /** YAML file with the users whom brokers authenticate (docs/guides/security.md). Reloaded like `accessFile`. Default: no users. */
  readonly usersFile?: string;
  /** The issuer whose tokens log clients in at the brokers and over HTTP (docs/reference/tokens.md). Default: none. */
  readonly tokens?: TokenOptions;
  /**
   * Whether ACLs apply to every client. They always apply to stored users. Default 'auto': with `accessFile`, or from the first
   * stored rule.
   */
  readonly enforceAcls?: 'auto' | 'on' | 'off';
  /** Reading the queue of an ActiveMQ virtual topic also needs `consume` on that topic. Default true. */
  readonly virtualTopicAcls?: boolean;
  /**
   * Authorizes requests instead of an ACL file. Called once per connection, operation and topic, and again after `Node.reload`.
   * It must return synchronously; anything but `true` denies.
   */
  readonly authorize?: Authorizer;
  /** Allow listening on an address other machines can reach, without encryption. Default false. */
  readonly allowPlaintext?: boolean;
  /**
   * Allow users, logins and ACLs although other machines can reach the node's own port without certificates, where anybody has full
   * access. Default false.
   */
  readonly allowAnonymous?: boolean;
  /** The leader's heartbeat interval. Default 100. */
  readonly heartbeatMs?: number;
  /**
   * A follower that hears no leader for a random time in [electionMs, 2 × electionMs) asks for votes. Default 1,000.
   * Lower values cause needless elections, since heartbeats share one thread with other work and garbage collection.
   */
  readonly electionMs?: number;
  /**
   * The policy for a partition whose majority may have lost unflushed data (a power cut under relaxed flush). 'never' (default):
   * it stays offline until an operator calls `Admin.recoverUnclean`. 'longest-log': after a few election timeouts the voter with
   * the longest log leads, and an event reports the loss. A local replica that had committed more discards its log.
   */
  readonly uncleanRecovery?: 'never' | 'longest-log';
  /**
   * After staying connected for this long, a node gets back the partitions of which it is the preferred leader (the first
   * replica). Default 30,000; 0: never.
   */
  readonly balanceAfterMs?: number;
  /**
   * Turns on self-healing (docs/guides/self-healing.md), and sets how long a node must be silent before its replicas move to others.
   * At least 1,000, and the same on every node. Default 0: off.
   */
  readonly healAfterMs?: number;
  /** The number of shards, up to 256, if this node is the first of its cluster to open the queue engine. Default: 4, growing with the nodes. */
  readonly queueShards?: number;
  /** A follower is in sync while it has caught up with its leader within this time (Kafka's `replica.lag.time.max.ms`). Default 30,000. */
  readonly replicaLagMs?: number;
  /**
   * The feature level that this node announces. Default: the highest that it supports. A lower level holds the cluster
   * back, so that an upgrade can be reverted; commands that need a higher one are refused. `Admin.raiseFeatureLevel`
   * overrides it, also after a restart. Otherwise a node below the cluster's current level stops following topic changes.
   * A level below 12 counts as 12 on a new node, or after such an override. Any other node refuses to start with it.
   */
  readonly featureLevel?: number;
  /** Bytes in flight to one follower of one partition. Default 8 MiB. */
  readonly replicationMaxInflightBytes?: number;
  /** Append messages in flight to one follower of one partition. Default 64. */
  readonly replicationMaxInflightMessages?: number;
  /** Bytes in flight to one node, over all partitions that this one leads. Default 32 MiB. */
  readonly peerMaxInflightBytes?: number;
  /** Append messages in flight to one node. Default 1,024. */
  readonly peerMaxInflightMessages?: number;
  /** Bytes of produce requests without a reply, per client connection; beyond it the node stops reading. Default 32 MiB. */
  readonly clientMaxInflightBytes?: number;
  /**
   * The memory that stored state may take: queues, groups, sessions and the like. The memory alarm begins at 80 % of it. Default: half
   * of the heap limit beyond 32 MiB, at most a quarter of the container's or machine's memory, divided among the nodes of this process.
   * The nodes of one rack on one machine divide the machine's memory.
   */
  readonly memoryLimitBytes?: number;
  /** Limit on client connections. Default 4096. */
  readonly maxConnections?: number;
  /**
   * The scrubber rereads everything that is stored this often, to find corruption before a reader does. Default 7 days; 0: never. It
   * spreads each pass over this time, and continues it after a restart.
   */
  readonly scrubIntervalMs?: number;
  /** The scrubber's highest read rate. Default 16 MiB/s, which the nodes of one disk divide. */
  readonly scrubBytesPerSecond?: number;
  /** Rate limit for fetching repair data from peers, and for self-healing's copies to one node, or at the default of 32 MiB/s to one disk. 0: no limit. */
  readonly repairBytesPerSecond?: number;
  /**
   * Where tiered topics keep their old records: `s3://bucket/prefix`, `file:///path`, or a store of your own. It must be the same on
   * every node. Default: none.
   */
  readonly objectStore?: string | ObjectStore;
  /** Settings of the store in the data directory. */
  readonly store?: Partial<Omit<StoreOptions, 'create' | 'clusterId' | 'nodeId'>>;
  /** Receives this node's events, for logs or metrics. The library prints nothing. */
  readonly onEvent?: (event: NodeEvent) => void;
}

/** `TopicOptions` with the defaults filled in. */
export interface ResolvedTopic {
  readonly name: string;
  readonly partitions: number;
  readonly log: Partial<LogOptions> & { readonly flush: FlushMode };
  /** The topic's partition settings; absent if none was given. */
  readonly partitionSettings?: PartitionSettings;
}

/** Options without a default. */
type Unset =
  | 'tls'
  | 'accessFile'
  | 'usersFile'
  | 'tokens'
  | 'enforceAcls'
  | 'virtualTopicAcls'
  | 'manualFounding'
  | 'allowAnonymous'
  | 'authorize'
  | 'featureLevel'
  | 'healAfterMs'
  | 'queueShards'
  | 'objectStore'
  | 'memoryLimitBytes';

/** `NodeOptions` with the defaults filled in. */
export interface ResolvedNodeOptions extends Required<Omit<NodeOptions, 'topics' | 'onEvent' | Unset>> {
  readonly topics: readonly ResolvedTopic[];
  readonly machines: Readonly<Record<string, Required<Omit<MachineKind, 'grows'>> & Pick<MachineKind, 'grows'>>>;
  readonly onEvent: (event: NodeEvent) => void;
  readonly tls: TlsOptions | undefined;
  readonly accessFile: string | undefined;
  readonly usersFile?: string | undefined;
  readonly tokens?: TokenOptions | undefined;
  readonly enforceAcls?: 'auto' | 'on' | 'off';
  readonly virtualTopicAcls?: boolean | undefined;
  readonly manualFounding?: boolean;
  readonly allowAnonymous?: boolean;
  readonly authorize: Authorizer | undefined;
  readonly featureLevel: number | undefined;
  readonly healAfterMs?: number;
  readonly queueShards?: number | undefined;
  readonly objectStore?: ObjectStore | undefined;
  readonly memoryLimitBytes?: number | undefined;
}

/** The internal log of cluster metadata. */
export const CONTROLLER_LOG: ResolvedTopic = internalLog(CONTROLLER_TOPIC);
/** The internal log of committed offsets. */
export const POSITIONS_LOG: ResolvedTopic = internalLog(POSITIONS_TOPIC);
/** The internal logs, which every node has besides its topics. */
export const INTERNAL_LOGS: readonly ResolvedTopic[] = [CONTROLLER_LOG, POSITIONS_LOG];

function internalLog(name: string): ResolvedTopic {
  return Object.freeze({ name, partitions: 1, log: { flush: 'sync' as const, segmentBytes: 1024 * 1024 } });
}

const MAX_NODE_ID = 2 ** 31 - 1;
const MIB = 1024 * 1024;
/** The default rates, which hold for all nodes of a disk together. Any other value holds for each node. */
export const DISK_RATES = { scrubBytesPerSecond: 16 * MIB, repairBytesPerSecond: 32 * MIB };
const MAX_RACK = 100;
const MAX_LISTENERS = 32;
export const MAX_PARTITIONS = 10_000;
export const FLUSH_MODES: readonly string[] = ['sync', 'async', 'none'];

interface IntegerOption {
  readonly min: number;
  readonly max: number;
  /** An option without a default may stay undefined. */
  readonly default?: number;
  /** The default turns the feature off, and is valid outside the range. */
  readonly isOffByDefault?: true;
}

const INTEGER_OPTIONS = {
  memoryLimitBytes: { min: 64 * 1024, max: 1024 ** 4 },
  queueShards: { min: 1, max: MAX_QUEUE_SHARDS },
  featureLevel: { min: 1, max: FEATURE_LEVEL },
  heartbeatMs: { min: 10, max: 60_000, default: 100 },
  electionMs: { min: 50, max: 600_000, default: 1000 },
  balanceAfterMs: { min: 0, max: MAX_TIMER_MS, default: 30_000 },
  healAfterMs: { min: 1000, max: MAX_TIMER_MS, default: 0, isOffByDefault: true },
  replicaLagMs: { min: 100, max: MAX_TIMER_MS, default: 30_000 },
  replicationMaxInflightBytes: { min: DATA_FRAME_BYTES, max: 2 ** 30, default: 8 * MIB },
  replicationMaxInflightMessages: { min: 1, max: 10_000, default: 64 },
  peerMaxInflightBytes: { min: DATA_FRAME_BYTES, max: 2 ** 30, default: 32 * MIB },
  peerMaxInflightMessages: { min: 1, max: 100_000, default: 1024 },
  clientMaxInflightBytes: { min: MAX_BATCH_BYTES, max: 2 ** 30, default: 32 * MIB },
  maxConnections: { min: 1, max: 1_000_000, default: 4096 },
  scrubIntervalMs: { min: 0, max: MAX_TIMER_MS, default: 7 * 24 * 3600 * 1000 },
  scrubBytesPerSecond: { min: 64 * 1024, max: 1024 ** 4, default: DISK_RATES.scrubBytesPerSecond },
  repairBytesPerSecond: { min: 0, max: 1024 ** 4, default: DISK_RATES.repairBytesPerSecond },
} as const satisfies { readonly [Name in keyof NodeOptions]?: IntegerOption };

type IntegerName = keyof typeof INTEGER_OPTIONS;

/** The rules that a range cannot express, in the order in which they are checked. Each returns what is wrong, if anything. */
const RULES: Readonly<
  Record<string, (options: Omit<ResolvedNodeOptions, 'objectStore'>, given: NodeOptions) => string | false | undefined>
> = {
  'the data directory is named': ({ dataDirectory }) => dataDirectory === '' && 'the data directory path is empty',

  'peer ids are unique': ({ peers }) => {
    const twin = firstTwin(peers.map(({ id }) => id));
    return twin !== undefined && `two peers have the same id, ${twin}`;
  },

  'the peers can reach this node': ({ nodeId, peers, listen, advertise }) => {
    const self = peers.find(({ id }) => id === nodeId);
    if (self === undefined)
      return `the peer list does not include this node (${nodeId}): it must list all nodes of the cluster`;
    // A different host may be an alias of this machine, but a different port on the same host is a mistake unless it is advertised.
    const hasOtherPort = self.host === listen.host && self.port !== listen.port && listen.port !== 0;
    if (!hasOtherPort || sameAddress(self, advertise[NATIVE_LISTENER] ?? listen)) return undefined;
    return `this node (${nodeId}) listens on ${listen.host}:${listen.port}, but the peer list has it at port ${self.port}: use the same port in both`;
  },

  'the rack name is short': ({ rack }) =>
    (typeof rack !== 'string' || rack.length > MAX_RACK) && `the rack name is longer than ${MAX_RACK} characters`,

  'plain text stays on this machine': ({ tls, allowPlaintext, listen }) =>
    tls === undefined &&
    !allowPlaintext &&
    !isLoopback(listen.host) &&
    `listening on ${listen.host} without TLS exposes all traffic in plain text. Configure certificates (--tls-cert-file …), listen on 127.0.0.1, or set --allow-plaintext (allowPlaintext) on a trusted network`,

  'ACLs have one source': ({ accessFile, authorize }) =>
    accessFile !== undefined &&
    authorize !== undefined &&
    'accessFile and authorize are both set: use only one source of ACLs',

  'enforceAcls is known': ({ enforceAcls }) =>
    !['auto', 'on', 'off'].includes(enforceAcls!) &&
    `invalid enforceAcls "${enforceAcls}": expected "auto", "on" or "off"`,

  'given ACLs are enforced': ({ enforceAcls, accessFile, authorize }) =>
    enforceAcls === 'off' &&
    (accessFile ?? authorize) !== undefined &&
    'enforceAcls is "off", but accessFile or authorize sets ACLs: remove one of the settings',

  "the node's own port does not bypass its users and ACLs": (options) => {
    const given = (['usersFile', 'tokens', 'accessFile', 'authorize'] as const).find((name) => options[name]);
    return bypassOf(options, given ?? (options.enforceAcls === 'on' ? 'enforceAcls' : undefined));
  },

  'allowAnonymous is a boolean': ({ allowAnonymous }) =>
    typeof allowAnonymous !== 'boolean' && 'allowAnonymous must be true or false',

  'virtualTopicAcls is a boolean': ({ virtualTopicAcls = true }) =>
    typeof virtualTopicAcls !== 'boolean' && 'virtualTopicAcls must be true or false',

  'topic names are unique': ({ topics }) => {
    const twin = firstTwin(topics.map(({ name }) => name));
    return twin !== undefined && `two topics have the same name, ${twin}`;
  },

  'uncleanRecovery is known': ({ uncleanRecovery }) =>
    !['never', 'longest-log'].includes(uncleanRecovery) &&
    `invalid uncleanRecovery "${uncleanRecovery}": expected "never", or "longest-log", which may lose acknowledged records`,

  'an election outlasts several heartbeats': ({ electionMs, heartbeatMs }) =>
    electionMs < 5 * heartbeatMs &&
    `electionMs ${electionMs} must be at least 5 × heartbeatMs ${heartbeatMs}, or a late heartbeat starts an election`,

  'tiered topics have an object store': ({ topics }, { objectStore }) => {
    const tiered = topics.find(({ partitionSettings = {} }) => isTiered(partitionSettings));
    return (
      tiered !== undefined &&
      objectStore === undefined &&
      `topic ${tiered.name} is tiered, which needs an object store: add --object-store`
    );
  },
};

/** @throws VarveError INVALID_CONFIG, INVALID_TOPIC */
export function resolveNodeOptions(options: NodeOptions): ResolvedNodeOptions {
  const { nodeId, clusterId, dataDirectory, listen, tls, accessFile, usersFile, tokens, authorize } = options;
  const { enforceAcls = 'auto', virtualTopicAcls } = options;
  checkSetting('node id', nodeId, 1, MAX_NODE_ID);
  checkClusterId(clusterId);
  checkAddress('listen', listen, 0);
  checkCallbacks(options);
  const resolved = {
    nodeId,
    clusterId,
    dataDirectory,
    listen,
    peers: resolvePeers(options),
    advertise: resolveListeners(options.advertise ?? {}),
    topics: (options.topics ?? []).map(resolveTopic),
    machines: asConfig('machines', () => resolveMachineKinds(options.machines ?? {})),
    ...resolveIntegers(options),
    tls,
    accessFile,
    usersFile,
    tokens,
    enforceAcls,
    virtualTopicAcls,
    authorize,
    rack: options.rack ?? '',
    allowPlaintext: options.allowPlaintext ?? false,
    allowAnonymous: options.allowAnonymous ?? false,
    uncleanRecovery: options.uncleanRecovery ?? 'never',
    formatIfMissing: options.formatIfMissing ?? false,
    manualFounding: options.manualFounding ?? false,
    store: options.store ?? {},
    onEvent: options.onEvent ?? warnOfCallbackErrors,
  };
  checkNames(options, [...Object.keys(resolved), 'objectStore']);
  for (const problemOf of Object.values(RULES)) {
    const problem = problemOf(resolved, options);
    if (problem) throw invalid(problem);
  }
  if (tokens !== undefined) checkTokenOptions(tokens, options.allowPlaintext === true);
  asConfig('store', () => resolveStoreOptions(resolved.store));
  const objectStore = options.objectStore === undefined ? undefined : openObjectStore(options.objectStore);
  return Object.freeze({ ...resolved, objectStore });
}

/** A misspelled `rack` or `accessFile` would leave the node without a protection that its owner counts on. */
function checkNames(options: NodeOptions, known: readonly string[]): void {
  const [unknown] = Object.entries(options).find(([name, value]) => value !== undefined && !known.includes(name)) ?? [];
  if (unknown !== undefined) throw invalid(`there is no option "${unknown}"${didYouMean(unknown, known)}`);
}

function resolveIntegers(options: NodeOptions): Pick<ResolvedNodeOptions, IntegerName> {
  const rows = Object.entries(INTEGER_OPTIONS) as [IntegerName, IntegerOption][];
  const values = rows.map(([name, row]) => {
    const value = row.default === undefined ? options[name] : (options[name] ?? row.default);
    const isOff = value === undefined || (row.isOffByDefault === true && value === row.default);
    if (!isOff) checkSetting(name, value, row.min, row.max);
    return [name, value];
  });
  return Object.fromEntries(values) as Pick<ResolvedNodeOptions, IntegerName>;
}

function resolvePeers({ nodeId, listen, peers }: NodeOptions): readonly PeerOptions[] {
  const all = peers ?? [{ id: nodeId, ...listen }];
  for (const peer of all) {
    checkSetting('peer id', peer.id, 1, MAX_NODE_ID);
    if (peer.id !== nodeId) checkAddress(`peer ${peer.id}`, peer, 1);
  }
  return all;
}

function checkCallbacks(options: NodeOptions): void {
  for (const name of ['onEvent', 'authorize'] as const) {
    if (options[name] != null) asConfig(name, () => checkCallback('callback', options[name]));
  }
}

/** A checked copy of `NodeOptions.advertise`. @throws VarveError INVALID_CONFIG */
export function resolveListeners(given: Readonly<Record<string, Address>>): Readonly<Record<string, Address>> {
  const example = `such as { ${NATIVE_LISTENER}: { host: 'node1.example', port: 9101 } }`;
  if (typeof given !== 'object') throw invalid(`advertise: expected addresses by listener name, ${example}`);
  const entries = Object.entries(given).map(([listener, address]): [string, Address] => {
    if (!/^[a-z][a-z0-9-]{0,31}$/.test(listener)) {
      throw invalid(`advertise: invalid listener name "${listener}": use a letter, then up to 31 of a-z, 0-9 and "-"`);
    }
    if (typeof address?.host !== 'string' || address.host.length > 255) {
      throw invalid(`advertise: "${listener}" has no valid address: expected addresses by listener name, ${example}`);
    }
    checkAddress(`advertised listener "${listener}"`, address, 1);
    if (isWildcard(address.host)) {
      throw invalid(`clients cannot connect to ${address.host}: advertise a host name or address for "${listener}"`);
    }
    return [listener, { host: address.host, port: address.port }];
  });
  if (entries.length > MAX_LISTENERS) throw invalid(`advertise: more than ${MAX_LISTENERS} listeners`);
  return Object.fromEntries(entries);
}

/** @throws VarveError INVALID_CONFIG */
export function checkClusterId(clusterId: string): void {
  if (!CLUSTER_ID_PATTERN.test(clusterId)) {
    throw invalid(`the cluster id "${clusterId}" must be 1 to 64 characters of a-z, A-Z, 0-9, ".", "_" and "-"`);
  }
}

/** @throws VarveError INVALID_TOPIC */
export function checkTopicName(name: string): void {
  if (!isTopicName(name)) {
    throw new VarveError(
      'INVALID_TOPIC',
      `invalid topic name "${name}": use 1 to ${MAX_TOPIC_LENGTH} characters of a-z, A-Z, 0-9, ".", "_" and "-", and not only dots`,
    );
  }
}

function resolveTopic(topic: TopicOptions): ResolvedTopic {
  const { name, partitions = 1, flush = 'sync', ...given } = topic;
  // Drop undefined settings, since these are sent to other nodes.
  const { log, partition } = splitSettings(given);
  checkTopicName(name);
  if (isInternalTopic(name)) {
    throw new VarveError('INVALID_TOPIC', `"${name}" is reserved for an internal topic`);
  }
  checkSetting(`topic "${name}" partition count`, partitions, 1, MAX_PARTITIONS);
  if (!FLUSH_MODES.includes(flush)) {
    throw invalid(`flush of topic ${name} is "${flush}"; it must be sync, async or none`);
  }
  asConfig(`topic ${name}`, () => resolveLogOptions(log));
  asConfig(`topic ${name}`, () => checkPartitionSettings(partition, log));
  return {
    name,
    partitions,
    log: { ...log, flush },
    ...(Object.keys(partition).length > 0 && { partitionSettings: partition }),
  };
}

/** Reports a store's or log's validation error as a configuration error. */
function asConfig<T>(what: string, check: () => T): T {
  try {
    return check();
  } catch (error) {
    if (!(error instanceof VarveError)) throw error;
    throw new VarveError('INVALID_CONFIG', `${what}: ${error.message}`, { cause: error });
  }
}

/** The first duplicate value. */
function firstTwin<T>(values: readonly T[]): T | undefined {
  return values.find((value, i) => values.indexOf(value) < i);
}

function checkAddress(what: string, address: Address, minPort: number): void {
  if (address.host === '') throw invalid(`${what}: the host is empty`);
  checkSetting(`${what} port`, address.port, minPort, 65_535);
}

function checkSetting(what: string, value: number, min: number, max: number): void {
  check(what, value, integer(min, max), 'INVALID_CONFIG');
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_CONFIG', message);
}
