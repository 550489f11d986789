/**
 * Every setting of `varve node`, once: its key in the YAML file, its flag, its parser and its help text. The file and the
 * flags share the parsers, so both accept and refuse the same values with the same messages.
 */
import { TOKEN_OPTIONS, type TokenOptions } from '../access/token-options.js';
import type { ListenerOptions } from '../listener/options.js';
import { NATIVE_LISTENER } from '../rpc/protocol.js';
import type { Address, NodeOptions, PeerOptions } from '../cluster/node-options.js';
import { MAX_QUEUE_SHARDS } from '../controller/internal-topics.js';
import { VarveError } from '../errors/errors.js';
import { parseAddress } from '../input/address.js';
import {
  type Bounds,
  invalidValue,
  parseBoolean,
  parseChoice,
  parseDuration,
  parseInteger,
  parseList,
  parsePath,
  parseSize,
} from '../input/values.js';
import { STORE_RANGES } from '../log/resolved-options.js';
import type { TlsOptions } from '../rpc/tls-credentials.js';
import { listenerOptions } from './brokers/listener-options.js';
import {
  BROKERS,
  type BrokerRow,
  flagOf,
  LISTENER_SETTINGS,
  type ListenerSetting,
  type SettingKind,
} from './brokers/table.js';
import { HTTP_LISTENER } from './http-settings.js';
import { TOPIC_SETTING_NAMES, topicSpec } from './topic-spec.js';

export interface Setting {
  /** The key in the file; dots separate sections. */
  readonly key: string;
  /** The setting's flag, in Commander's notation. */
  readonly flag: string;
  readonly help: string;
  /** @throws VarveError */
  readonly parse: (text: string) => unknown;
  /** In the YAML file, the value is read as a string even if it looks like a number. */
  readonly isName?: boolean;
  /** `parse` returns an array. In the file the value may be a list, whose items' arrays are joined. */
  readonly isList?: boolean;
  /** The flag may be given several times: the values are collected. */
  readonly repeats?: boolean;
}

const LOG_LEVELS = ['debug', 'info', 'warn', 'error', 'silent'] as const;
export type LogLevel = (typeof LOG_LEVELS)[number];

type ValueKind = Pick<Setting, 'parse' | 'isName' | 'isList'>;

const name: ValueKind = { parse: (text) => text, isName: true };
const path: ValueKind = { parse: parsePath, isName: true };
const integer = (bounds?: Bounds): ValueKind => ({ parse: (text) => parseInteger(text, bounds) });
const size = (bounds?: Bounds): ValueKind => ({ parse: (text) => parseSize(text, bounds) });
const duration = (bounds?: Bounds): ValueKind => ({ parse: (text) => parseDuration(text, 'ms', bounds) });
const oneOf = (choices: readonly string[]): ValueKind => ({ parse: (text) => parseChoice(text, choices) });

/** Parses a peer given as `id@host:port`. */
export function parsePeer(text: string): PeerOptions {
  const match = /^(\d{1,10})@(.+)$/.exec(text.trim());
  if (match === null) throw invalidValue('peer', text, 'id@host:port, such as 2@127.0.0.1:9102');
  return { id: Number(match[1]), ...parseAddress(match[2]!) };
}

/** Parses an address given as `[listener=]host:port`. */
function parseListener(text: string): [listener: string, address: Address] {
  const at = text.indexOf('=');
  return [at < 0 ? NATIVE_LISTENER : text.slice(0, at).trim(), parseAddress(text.slice(at + 1), 1)];
}

/** Parses `key=value,…`. The items of a list value are separated by spaces. */
function parseTokenSettings(text: string): [Partial<TokenOptions>] {
  const entries = text.split(/,(?=\s*\w+=)/).map((entry) => {
    const [, key, value] = /^\s*(\w+)=\s*(.*?)\s*$/s.exec(entry) ?? [];
    if (key === undefined) throw invalidValue('setting', entry, 'key=value, such as issuer=https://login.example.com');
    const name = parseChoice(key, TOKEN_OPTIONS);
    if (name.endsWith('File')) return [name, parsePath(value!)];
    return [name, name === 'audience' || name === 'algorithms' ? value!.split(/[\s,]+/) : value];
  });
  return [Object.fromEntries(entries)];
}

/** Joins the flags or list items of `tokens`. One that names another issuer begins that issuer's settings. */
function tokenOptions(parts: readonly Partial<TokenOptions>[]): object {
  const issuers: Partial<TokenOptions>[] = [{}];
  for (const part of parts) {
    const { issuer } = issuers.at(-1)!;
    if (issuer !== undefined && issuer !== (part.issuer ?? issuer)) issuers.push({});
    Object.assign(issuers.at(-1)!, part);
  }
  const [first, ...otherIssuers] = issuers;
  return { ...first, ...(otherIssuers.length > 0 && { otherIssuers }) };
}

export const KINDS: Readonly<Record<SettingKind, readonly [placeholder: string, ValueKind]>> = {
  switch: ['', { parse: parseBoolean }],
  address: [' <host:port>', { parse: parseAddress }],
  path: [' <path>', path],
  integer: [' <n>', integer()],
  size: [' <size>', size()],
  duration: [' <duration>', duration()],
  names: [' <list>', { parse: parseList, isName: true, isList: true }],
};

/** `requireLogin` is a switch that also takes the value "password". */
const LOGIN_KIND: (typeof KINDS)[SettingKind] = [
  ' [password]',
  { parse: (text) => (/^\s*p/i.test(text) ? parseChoice(text, ['password']) : parseBoolean(text)) },
];

/** A node gives up its own calls after 30 s, and its sessions with them, so a longer timeout would not save its clients. */
const SESSION_TIMEOUT_RANGE_MS: Bounds = [1000, 30_000];

const LISTENERS = [...BROKERS, HTTP_LISTENER];

export function brokerSettings({ name, clients, settings }: BrokerRow): Setting[] {
  const listen: ListenerSetting = ['listen', 'address', `serve ${clients} on this address (default: none)`];
  return [listen, ...LISTENER_SETTINGS, ...settings].map(([option, kind, help]) => {
    const [placeholder, parser] = option === 'requireLogin' ? LOGIN_KIND : KINDS[kind];
    return { key: `${name}.${option}`, flag: flagOf(name, option) + placeholder, help, ...parser };
  });
}

export const SETTINGS: readonly Setting[] = [
  { key: 'id', flag: '--id <number>', help: 'id of this node, unique in the cluster', ...integer() },
  {
    key: 'clusterId',
    flag: '--cluster-id <name>',
    help: 'cluster id; nodes of other clusters are refused',
    ...name,
  },
  { key: 'data', flag: '--data <directory>', help: 'data directory', ...path },
  { key: 'listen', flag: '--listen <host:port>', help: 'listen address for peers and clients', parse: parseAddress },
  {
    key: 'advertise',
    flag: '--advertise <[listener=]host:port>',
    help: "address that clients are told to connect to, such as a mapped port; may be repeated for other listeners (default: this node's entry in --peers)",
    parse: (text) => parseList(text).map(parseListener),
    isList: true,
    repeats: true,
  },
  {
    key: 'peers',
    flag: '--peers <list>',
    help: 'all nodes of the cluster, this one included: id@host:port,… (default: this node alone)',
    parse: (text) => parseList(text).map(parsePeer),
    isList: true,
  },
  {
    key: 'topics',
    flag: '--topic <spec>',
    help: `a topic, as name:key=value,… with the keys ${TOPIC_SETTING_NAMES.join(', ')}; may be repeated`,
    parse: (text) => [topicSpec(text)],
    isName: true,
    isList: true,
    repeats: true,
  },
  {
    key: 'rack',
    flag: '--rack <name>',
    help: 'failure domain of this node (rack, zone or host); replicas are spread across racks',
    ...name,
  },
  {
    key: 'formatIfMissing',
    flag: '--format-if-missing',
    help: 'format the data directory if it is missing or empty',
    parse: parseBoolean,
  },
  {
    key: 'manualFounding',
    flag: '--manual-founding',
    help: 'found a new cluster only on "varve cluster found", so that nodes without their volumes wait',
    parse: parseBoolean,
  },
  { key: 'tls.certFile', flag: '--tls-cert-file <path>', help: "this node's certificate, in PEM", ...path },
  {
    key: 'tls.keyFile',
    flag: '--tls-key-file <path>',
    help: 'its private key; the file must not be readable by other users',
    ...path,
  },
  {
    key: 'tls.caFile',
    flag: '--tls-ca-file <path>',
    help: 'the CA that signs the certificates of nodes and clients',
    ...path,
  },
  {
    key: 'accessFile',
    flag: '--access-file <path>',
    help: 'YAML file with ACLs (default: every client that can connect has full access)',
    ...path,
  },
  {
    key: 'usersFile',
    flag: '--users-file <path>',
    help: 'YAML file with the users whom brokers authenticate; see varve user (default: none)',
    ...path,
  },
  {
    key: 'tokens',
    flag: '--tokens <key=value,…>',
    help: `accept an issuer's tokens as logins, with the keys ${TOKEN_OPTIONS.join(', ')}; the first two are required; may be repeated for further issuers (default: none)`,
    parse: parseTokenSettings,
    isName: true,
    isList: true,
    repeats: true,
  },
  {
    key: 'enforceAcls',
    flag: '--enforce-acls <auto|on|off>',
    help: 'whether ACLs bind every client; auto: with an ACL file, or from the first stored rule (default: auto)',
    ...oneOf(['auto', 'on', 'off']),
  },
  {
    key: 'virtualTopicAcls',
    flag: '--virtual-topic-acls',
    help: 'reading the queue of an ActiveMQ virtual topic also needs consume on that topic (default: true)',
    parse: parseBoolean,
  },
  {
    key: 'allowPlaintext',
    flag: '--allow-plaintext',
    help: 'allow listening on a non-loopback address without TLS',
    parse: parseBoolean,
  },
  {
    key: 'allowAnonymous',
    flag: '--allow-anonymous',
    help: "allow users and ACLs although the node's own port, on such an address without TLS, gives anybody full access",
    parse: parseBoolean,
  },
  {
    key: 'heartbeatMs',
    flag: '--heartbeat-ms <duration>',
    help: 'Raft heartbeat interval (default: 100ms)',
    ...duration(),
  },
  {
    key: 'electionMs',
    flag: '--election-ms <duration>',
    help: 'election timeout; each follower waits one to two times this long (default: 1s)',
    ...duration(),
  },
  {
    key: 'sessionTimeoutMs',
    flag: '--session-timeout-ms <duration>',
    help: "how long a node may be silent before its listeners' clients count as gone, from 1s to 30s (default: 5s; 10s for RocketMQ's group members)",
    ...duration(SESSION_TIMEOUT_RANGE_MS),
  },
  {
    key: 'uncleanRecovery',
    flag: '--unclean-recovery <never|longest-log>',
    help: 'when a majority of replicas lost acknowledged records: stay offline, or elect the longest log and accept the loss (default: never)',
    ...oneOf(['never', 'longest-log']),
  },
  {
    key: 'balanceAfterMs',
    flag: '--balance-after-ms <duration>',
    help: 'how long a node must be connected before it takes back its preferred leaderships; 0: never (default: 30s)',
    ...duration(),
  },
  {
    key: 'healAfterMs',
    flag: '--heal-after-ms <duration>',
    help: 'turn on self-healing: refill empty disks, relieve full ones, spread crowded partitions, give new nodes their share, and replace a node that is silent for this long (default: 0, off)',
    ...duration(),
  },
  {
    key: 'queueShards',
    flag: '--queue-shards <n>',
    help: 'Raft groups that hold the queues of a new cluster; "varve queue shards" adds more later (default: 4, growing with the nodes)',
    ...integer([1, MAX_QUEUE_SHARDS]),
  },
  {
    key: 'replicaLagMs',
    flag: '--replica-lag-ms <duration>',
    help: 'a follower that has not caught up with its leader for this long is not in sync (default: 30s)',
    ...duration(),
  },
  {
    key: 'featureLevel',
    flag: '--feature-level <n>',
    help: 'pin the cluster to an older feature level, so that a downgrade stays possible (default: the newest)',
    ...integer(),
  },
  {
    key: 'memoryLimitBytes',
    flag: '--memory-limit-bytes <size>',
    help: 'memory for queues, groups and sessions; the alarm begins at 80% (default: about half of the heap, at most a quarter of the container or of its share of the host)',
    ...size(),
  },
  {
    key: 'scrubIntervalMs',
    flag: '--scrub-interval-ms <duration>',
    help: 'interval of the background checksum scan of all stored data; 0: off (default: 7d)',
    ...duration(),
  },
  {
    key: 'scrubBytesPerSecond',
    flag: '--scrub-bytes-per-second <size>',
    help: 'highest read rate of that scan (default: 16MiB for all nodes of a disk)',
    ...size(),
  },
  {
    key: 'repairBytesPerSecond',
    flag: '--repair-bytes-per-second <size>',
    help: 'rate at which corrupted data is fetched from other replicas; 0: no limit (default: 32MiB)',
    ...size(),
  },
  {
    key: 'objectStore',
    flag: '--object-store <url>',
    help: 'where tiered topics keep old records: s3://bucket/prefix, with ?endpoint=https://host:port for other providers, or file:///path (default: none)',
    // Leave URL validation to the node, since an error here would print the URL with any secret in it.
    ...name,
  },
  {
    key: 'metricsListen',
    flag: '--metrics-listen <host:port>',
    help: 'address for Prometheus (/metrics) and health checks (/healthz, /readyz), in plain HTTP (default: none)',
    parse: parseAddress,
  },
  {
    key: 'logLevel',
    flag: '--log-level <level>',
    help: 'debug, info, warn, error or silent (default: info)',
    ...oneOf(LOG_LEVELS),
  },
  {
    key: 'store.journalFileBytes',
    flag: '--journal-file-bytes <size>',
    help: 'size of one journal file (default: 256KiB to 64MiB, following the load)',
    ...size(STORE_RANGES.journalFileBytes),
  },
  {
    key: 'store.journalMaxBytes',
    flag: '--journal-max-bytes <size>',
    help: 'journal size at which appends wait for a checkpoint (default: 1GiB)',
    ...size(STORE_RANGES.journalMaxBytes),
  },
  {
    key: 'store.asyncMaxMs',
    flag: '--async-max-ms <duration>',
    help: 'flush=async: longest time before an fsync (default: 50ms)',
    ...duration(STORE_RANGES.asyncMaxMs),
  },
  {
    key: 'store.asyncMaxBytes',
    flag: '--async-max-bytes <size>',
    help: 'flush=async: most bytes written before an fsync (default: 8MiB)',
    ...size(STORE_RANGES.asyncMaxBytes),
  },
  {
    key: 'store.directFlushBytes',
    flag: '--direct-flush-bytes <size>',
    help: 'pending bytes above which writes skip the journal, so that they are written only once; 0: never. With the default value, the node measures the disk and decides by itself (default: 256KiB)',
    ...size(STORE_RANGES.directFlushBytes),
  },
  {
    key: 'store.relaxedDirectFlushBytes',
    flag: '--relaxed-direct-flush-bytes <size>',
    help: 'like --direct-flush-bytes, for topics with flush=async (default: 1MiB)',
    ...size(STORE_RANGES.relaxedDirectFlushBytes),
  },
  {
    key: 'store.directMarkMaxMs',
    flag: '--direct-mark-max-ms <duration>',
    help: 'longest delay before the journal notes writes that have skipped it; until then, a crash recovery cannot tell their corruption from a torn write (default: 50ms)',
    ...duration(STORE_RANGES.directMarkMaxMs),
  },
  {
    key: 'store.pendingMaxBytes',
    flag: '--pending-max-bytes <size>',
    help: 'unflushed bytes at which producers are throttled; at most the reserve (default: 64MiB, or the reserve if smaller)',
    ...size(STORE_RANGES.pendingMaxBytes),
  },
  {
    key: 'store.maxOpenFiles',
    flag: '--max-open-files <n>',
    help: 'idle segment files kept open (default: 1024)',
    ...integer(STORE_RANGES.maxOpenFiles),
  },
  {
    key: 'store.checkpointIntervalMs',
    flag: '--checkpoint-interval-ms <duration>',
    help: 'time between checkpoints (default: 5s)',
    ...duration(STORE_RANGES.checkpointIntervalMs),
  },
  {
    key: 'store.maxMappedSegments',
    flag: '--max-mapped-segments <count>',
    help: 'segments kept memory-mapped, over all partitions (default: 1024)',
    ...integer(STORE_RANGES.maxMappedSegments),
  },
  {
    key: 'store.compactionBufferBytes',
    flag: '--compaction-buffer-bytes <size>',
    help: 'memory for the keys of one compaction (default: 64MiB)',
    ...size(STORE_RANGES.compactionBufferBytes),
  },
  {
    key: 'store.compactionBytesPerSecond',
    flag: '--compaction-bytes-per-second <size>',
    help: 'I/O rate limit of compaction; 0: no limit (default: 0)',
    ...size(STORE_RANGES.compactionBytesPerSecond),
  },
  {
    key: 'store.reserveBytes',
    flag: '--reserve-bytes <size>',
    help: 'disk space reserved for finishing writes when the disk is full; 0: none (default: 1MiB to 66MiB, following the load, or --journal-file-bytes plus 2MiB; more while pending appends need it)',
    ...size(STORE_RANGES.reserveBytes),
  },
  ...LISTENERS.flatMap(brokerSettings),
];

/** Settings that map directly to the node option of the same name. */
const OPTIONAL = [
  'peers',
  'topics',
  'rack',
  'formatIfMissing',
  'manualFounding',
  'accessFile',
  'usersFile',
  'enforceAcls',
  'virtualTopicAcls',
  'allowPlaintext',
  'allowAnonymous',
  'heartbeatMs',
  'electionMs',
  'uncleanRecovery',
  'balanceAfterMs',
  'healAfterMs',
  'queueShards',
  'replicaLagMs',
  'featureLevel',
  'memoryLimitBytes',
  'scrubIntervalMs',
  'scrubBytesPerSecond',
  'repairBytesPerSecond',
  'objectStore',
];

export interface NodeSettings {
  readonly node: NodeOptions;
  readonly logLevel: LogLevel;
  readonly metricsListen: Address | undefined;
  /** Replaces the session timeout of every listener's state machines. */
  readonly sessionTimeoutMs: number | undefined;
  readonly brokers: readonly { readonly row: BrokerRow; readonly options: ListenerOptions }[];
}

const REQUIRED: readonly string[] = ['id', 'clusterId', 'data', 'listen'];

/** The settings below a key of the file. */
function section(name: string, values: ReadonlyMap<string, unknown>): Readonly<Record<string, unknown>> {
  const prefix = `${name}.`;
  const own = [...values].filter(([key]) => key.startsWith(prefix));
  return Object.fromEntries(own.map(([key, value]) => [key.slice(prefix.length), value]));
}

/** @throws VarveError INVALID_CONFIG if one of the TLS files is not given */
export function tlsOptions({ certFile, keyFile, caFile }: Partial<Readonly<Record<string, unknown>>>): TlsOptions {
  if (typeof certFile === 'string' && typeof keyFile === 'string' && typeof caFile === 'string') {
    return { certFile, keyFile, caFile };
  }
  throw new VarveError('INVALID_CONFIG', 'TLS requires all of --tls-cert-file, --tls-key-file and --tls-ca-file');
}

/**
 * Builds the node's settings from `values`, the parsed values of the file and the flags by setting key.
 * @param own the program's own brokers besides Varve's
 * @throws VarveError INVALID_CONFIG that names what is missing
 */
export function nodeSettings(values: ReadonlyMap<string, unknown>, own: readonly BrokerRow[] = []): NodeSettings {
  const missing = SETTINGS.filter(({ key }) => REQUIRED.includes(key) && !values.has(key));
  if (missing.length > 0) {
    const names = missing.map(({ flag, key }) => `${flag} is missing (in a file: ${key})`);
    throw new VarveError('INVALID_CONFIG', `${names.join(', ')}. See ${own.length > 0 ? '' : 'varve node '}--help`);
  }
  const required = <T>(key: string): T => values.get(key) as T;
  const rest: Record<string, unknown> = {};
  for (const key of OPTIONAL) if (values.has(key)) rest[key] = values.get(key);
  if (values.has('advertise')) rest['advertise'] = Object.fromEntries(required<[string, Address][]>('advertise'));
  if (values.has('tokens')) rest['tokens'] = tokenOptions(required('tokens'));
  const tls = section('tls', values);
  const node: NodeOptions = {
    ...rest,
    nodeId: required('id'),
    clusterId: required('clusterId'),
    dataDirectory: required('data'),
    listen: required('listen'),
    store: section('store', values),
    ...(Object.keys(tls).length > 0 && { tls: tlsOptions(tls) }),
  };
  return {
    node,
    logLevel: (values.get('logLevel') as LogLevel | undefined) ?? 'info',
    metricsListen: values.get('metricsListen') as Address | undefined,
    sessionTimeoutMs: values.get('sessionTimeoutMs') as number | undefined,
    brokers: [...own, ...LISTENERS].flatMap((row) => {
      const given = section(row.name, values);
      return Object.keys(given).length === 0 ? [] : { row, options: listenerOptions(row.name, given) };
    }),
  };
}
