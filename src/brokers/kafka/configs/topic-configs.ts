/**
 * Kafka 4.4's topic configs, and the topic settings that they map to. docs/reference/kafka.md has the table for users.
 *
 * A config that a client has set is stored as the topic property `kafka.<name>`, so it is reported as it was set even
 * where the engine's range is narrower. The settings are what takes effect. If a setting disagrees with the stored
 * configs, because the topic was created or altered through Varve's own API, the setting wins and is reported as a
 * config of the topic.
 */
import type { ClusterView, TopicChanges, TopicSettings, TopicView } from '../../../main.js';
import { KafkaError } from '../protocol/errors.js';
import {
  boolean,
  type ConfigDefinition,
  type ConfigValues,
  choice,
  excerpt,
  INT_MAX,
  int,
  LONG_MAX,
  list,
  long,
  parseConfig,
  ratio,
} from './definition.js';

const KIB = 1024;
const MIB = 1024 * KIB;
const DAY_MS = 86_400_000;
/** The engine's longest duration. */
const CENTURY_MS = 100 * 365 * DAY_MS;
/** The maximum batch size of the first releases, which a stored topic may still have, and the present one. */
const BATCH_LIMITS: readonly number[] = [4 * MIB, 20 * MIB];
const PROPERTY_PREFIX = 'kafka.';

type SettingValue = string | number;

interface Mapping {
  readonly setting: keyof TopicSettings;
  /** @param config looks up the topic's other configs */
  toSetting(value: string, config: (name: string) => string): SettingValue;
  /** Converts the setting to the config's text. Default: `String`. */
  fromSetting?(setting: SettingValue): string;
}

export interface TopicConfigDefinition extends ConfigDefinition {
  /** The broker config that holds the default. */
  readonly synonym?: string;
  /** How the config maps to a topic setting. Absent if the listener applies the config itself, or ignores it. */
  readonly mapping?: Mapping;
}

function clamped(setting: keyof TopicSettings, min: number, max: number): Mapping {
  return { setting, toSetting: (value) => Math.min(max, Math.max(min, Number(value))) };
}

/** Maps a retention config, in which -1 means no limit. An empty cleanup policy keeps everything. */
function retention(setting: keyof TopicSettings, max: number): Mapping {
  const isLimit = (value: number): boolean => value >= 0 && value <= max;
  return {
    setting,
    toSetting: (value, config) => (isLimit(Number(value)) && config('cleanup.policy') !== '' ? Number(value) : -1),
  };
}

const cleanup: Mapping = {
  setting: 'cleanup',
  toSetting: (value) => value.split(',').sort().join(',') || 'delete',
};

const jitter: Mapping = {
  setting: 'segmentJitterMs',
  toSetting: (value, config) => Math.min(Number(value), Number(config('segment.ms')), CENTURY_MS),
};

const maxLag: Mapping = {
  setting: 'maxCompactionLagMs',
  toSetting: (value) => (Number(value) > CENTURY_MS ? -1 : Number(value)),
  fromSetting: (setting) => String(setting === -1 ? LONG_MAX : setting),
};

const unclean: Mapping = {
  setting: 'uncleanRecovery',
  toSetting: (value) => (value === 'true' ? 'longest-log' : 'never'),
  fromSetting: (setting) => String(setting === 'longest-log'),
};

/** Maps `compression.type`. The controller derives the setting from the stored topic property. */
const compression: Mapping = {
  setting: 'compression',
  toSetting: (value) => (value === 'uncompressed' ? 'none' : value),
  fromSetting: (setting) => (setting === 'none' ? 'uncompressed' : String(setting)),
};

const replicaList = list('', /^(\*|\d+:\d+|)$/, 'a list of partition:broker, or *');

// biome-ignore format: a table
const ROWS: readonly (readonly [name: string, definition: ConfigDefinition, synonym?: string, mapping?: Mapping])[] = [
  ['cleanup.policy', list('delete', /^(compact|delete)$/, 'a list of compact and delete'), 'log.cleanup.policy', cleanup],
  ['compression.gzip.level', int(-1, -1, 9), 'compression.gzip.level'],
  ['compression.lz4.level', int(9, 1, 17), 'compression.lz4.level'],
  ['compression.type', choice('producer', 'uncompressed', 'zstd', 'lz4', 'snappy', 'gzip'), 'compression.type', compression],
  ['compression.zstd.level', int(3, -131_072, 22), 'compression.zstd.level'],
  ['delete.retention.ms', long(DAY_MS, 0), 'log.cleaner.delete.retention.ms', clamped('deleteRetentionMs', 0, CENTURY_MS)],
  ['errors.deadletterqueue.group.enable', boolean(false)],
  ['file.delete.delay.ms', long(60_000, 0), 'log.segment.delete.delay.ms'],
  ['flush.messages', long(LONG_MAX, 1), 'log.flush.interval.messages'],
  ['flush.ms', long(LONG_MAX, 0), 'log.flush.interval.ms'],
  ['follower.replication.throttled.replicas', replicaList],
  ['index.interval.bytes', int(4096, 0), 'log.index.interval.bytes', clamped('indexIntervalBytes', 64, MIB)],
  ['leader.replication.throttled.replicas', replicaList],
  ['local.retention.bytes', long(-2, -2), 'log.local.retention.bytes'],
  ['local.retention.ms', long(-2, -2), 'log.local.retention.ms'],
  ['max.compaction.lag.ms', long(LONG_MAX, 1), 'log.cleaner.max.compaction.lag.ms', maxLag],
  ['max.decompressed.message.bytes', int(INT_MAX - 8, 1, INT_MAX - 8), 'max.decompressed.message.bytes'],
  ['max.message.bytes', int(MIB + 12, 0), 'message.max.bytes', clamped('maxBatchBytes', KIB, INT_MAX)],
  ['message.timestamp.after.max.ms', long(3_600_000, 0), 'log.message.timestamp.after.max.ms'],
  ['message.timestamp.before.max.ms', long(LONG_MAX, 0), 'log.message.timestamp.before.max.ms'],
  ['message.timestamp.type', choice('CreateTime', 'LogAppendTime'), 'log.message.timestamp.type'],
  ['min.cleanable.dirty.ratio', ratio(0.5), 'log.cleaner.min.cleanable.ratio', clamped('minCleanableDirtyRatio', 0, 1)],
  ['min.compaction.lag.ms', long(0, 0), 'log.cleaner.min.compaction.lag.ms', clamped('minCompactionLagMs', 0, CENTURY_MS)],
  ['min.insync.replicas', int(1, 1), 'min.insync.replicas', clamped('minInSyncReplicas', 1, 100)],
  ['preallocate', boolean(false), 'log.preallocate'],
  ['remote.copy.lag.bytes', long(-1, -1), 'log.remote.copy.lag.bytes'],
  ['remote.copy.lag.ms', long(0, -1), 'log.remote.copy.lag.ms'],
  ['remote.log.copy.disable', boolean(false)],
  ['remote.log.delete.on.disable', boolean(false)],
  ['remote.storage.enable', boolean(false)],
  ['retention.bytes', long(-1), 'log.retention.bytes', retention('retentionBytes', Number.MAX_SAFE_INTEGER)],
  ['retention.ms', long(7 * DAY_MS, -1), 'log.retention.ms', retention('retentionMs', CENTURY_MS)],
  ['segment.bytes', int(1024 * MIB, MIB), 'log.segment.bytes', clamped('segmentBytes', MIB, 1024 * MIB)],
  ['segment.index.bytes', int(10 * MIB, 4), 'log.index.size.max.bytes'],
  ['segment.jitter.ms', long(0, 0), 'log.roll.jitter.ms', jitter],
  ['segment.ms', long(7 * DAY_MS, 1), 'log.roll.ms', clamped('segmentMs', 1, CENTURY_MS)],
  ['unclean.leader.election.enable', boolean(false), 'unclean.leader.election.enable', unclean],
];

/** The definitions of topic configs, ordered by name. */
export const TOPIC_CONFIGS: ReadonlyMap<string, TopicConfigDefinition> = new Map(
  ROWS.map(([name, definition, synonym, mapping]) => [
    name,
    { ...definition, ...(synonym && { synonym }), ...(mapping && { mapping }) },
  ]),
);

function lookUp(configs: ConfigValues): (name: string) => string {
  return (name) => configs.get(name) ?? TOPIC_CONFIGS.get(name)!.default;
}

/** Converts configs to topic settings: every mapped setting except `compression`. */
function settingsFor(configs: ConfigValues, maxBatchBytes: number): Record<string, SettingValue> {
  const config = lookUp(configs);
  const settings: Record<string, SettingValue> = {};
  for (const [name, { mapping }] of TOPIC_CONFIGS) {
    if (mapping !== undefined && mapping !== compression)
      settings[mapping.setting] = mapping.toSetting(config(name), config);
  }
  return { ...settings, maxBatchBytes: Math.min(Number(settings['maxBatchBytes']), maxBatchBytes) };
}

/** Each row: a tiering setting, its local retention config, the config that bounds that, and its maximum. */
const LOCAL_RETENTION = [
  ['localRetentionMs', 'local.retention.ms', 'retention.ms', CENTURY_MS],
  ['localRetentionBytes', 'local.retention.bytes', 'retention.bytes', Number.MAX_SAFE_INTEGER],
] as const;

/**
 * Converts local retention configs to settings. As in Kafka, they apply only while segments are copied to remote
 * storage. The value −2 means the total retention, and needs no local limit.
 */
function tierSettingsFor(configs: ConfigValues): Record<string, number> {
  const config = lookUp(configs);
  if (config('remote.storage.enable') !== 'true' || config('remote.log.copy.disable') === 'true') return {};
  return Object.fromEntries(
    LOCAL_RETENTION.map(([setting, name, , max]) => {
      const value = Number(config(name));
      return [setting, value >= 0 && value <= max ? value : -1];
    }),
  );
}

/** Adjusts the reported configs of a topic whose tiering was changed through Varve's own API. */
function showTier(configs: Map<string, string>, settings: TopicView['settings']): void {
  if (LOCAL_RETENTION.every(([setting]) => settings[setting] === undefined)) {
    if (configs.get('remote.storage.enable') === 'true') configs.set('remote.log.copy.disable', 'true');
    return;
  }
  configs.set('remote.storage.enable', 'true');
  if (configs.get('remote.log.copy.disable') === 'true') configs.delete('remote.log.copy.disable');
  const wanted = tierSettingsFor(configs);
  for (const [setting, name] of LOCAL_RETENTION) {
    const actual = settings[setting] ?? -1;
    if (actual !== wanted[setting]) configs.set(name, String(actual < 0 ? -2 : actual));
  }
}

/** The configs that are set on a topic. The others have their defaults. */
export function configsOf({ properties, settings }: Pick<TopicView, 'properties' | 'settings'>): ConfigValues {
  const configs = new Map<string, string>();
  for (const [name, definition] of TOPIC_CONFIGS) {
    // Varve's own clients can write any text into a property, so the value may be invalid.
    const stored = properties[PROPERTY_PREFIX + name];
    const value = stored === undefined ? undefined : definition.parse(stored);
    if (value !== undefined) configs.set(name, value);
  }
  // cleanup.policy is the first row, so the rows that depend on it see the corrected value.
  for (const [name, { mapping }] of TOPIC_CONFIGS) {
    if (mapping === undefined) continue;
    const config = lookUp(configs);
    const actual = settings[mapping.setting]!;
    // Below feature level 6, only the compression property is stored, not the setting derived from it.
    if (mapping === compression && (actual ?? 'producer') === 'producer') continue;
    const wanted = mapping.toSetting(config(name), config);
    const isCapped = name === 'max.message.bytes' && wanted > actual && BATCH_LIMITS.includes(Number(actual));
    if (actual !== wanted && !isCapped) configs.set(name, textOf(mapping, actual));
  }
  showTier(configs, settings);
  return configs;
}

function textOf({ fromSetting = String }: Mapping, setting: SettingValue): string {
  return fromSetting(setting).replace('+', ',');
}

/** The cluster's defaults for new topics, by the names of the topic configs. */
export function defaultConfigsOf({ topicDefaults = {} }: ClusterView): ConfigValues {
  const configs = new Map<string, string>();
  for (const [name, { mapping }] of TOPIC_CONFIGS) {
    const setting = mapping && (topicDefaults as TopicSettings)[mapping.setting];
    if (setting !== undefined) configs.set(name, textOf(mapping!, setting));
  }
  return configs;
}

/** The configs that are set on a topic, without those inherited from the cluster's defaults. */
export function ownConfigsOf(topic: TopicView, defaults: ConfigValues): ConfigValues {
  const isOwn = ([name, value]: [string, string]): boolean =>
    PROPERTY_PREFIX + name in topic.properties || defaults.get(name) !== value;
  return new Map([...configsOf(topic)].filter(isOwn));
}

/** The topic configs that can have a default for the cluster, by the name of that broker config. */
export const DEFAULTABLE: ReadonlyMap<string, string> = new Map(
  [...TOPIC_CONFIGS].flatMap(([name, { synonym, mapping }]) => (synonym && mapping ? [[synonym, name] as const] : [])),
);

/** The changes that set the cluster's topic defaults to `wanted`. @param wanted configs from `checkTopicConfigs` */
export function defaultChangesFor(view: ClusterView, wanted: ConfigValues): TopicChanges {
  if (wanted.get('cleanup.policy') === '')
    throw invalid('log.cleanup.policy must not be empty: to keep everything, set log.retention.ms to -1');
  const current = defaultConfigsOf(view);
  const all = settingsFor(wanted, view.maxBatchBytes);
  const changes: Record<string, SettingValue | null> = {};
  for (const [name, { mapping }] of TOPIC_CONFIGS) {
    const value = wanted.get(name);
    if (mapping === undefined || value === current.get(name)) continue;
    const { setting, toSetting } = mapping;
    changes[setting] = value === undefined ? null : (all[setting] ?? toSetting(value, lookUp(wanted)));
  }
  return changes;
}

/** @returns the canonical values @throws KafkaError INVALID_CONFIG */
export function checkTopicConfigs(given: ConfigValues): ConfigValues {
  const configs = new Map<string, string>();
  for (const [name, text] of given) {
    const definition = TOPIC_CONFIGS.get(name);
    if (definition === undefined) throw invalid(`Unknown topic config name: ${excerpt(name)}`);
    configs.set(name, parseConfig(name, definition, text));
  }
  const config = lookUp(configs);
  if (BigInt(config('min.compaction.lag.ms')) > BigInt(config('max.compaction.lag.ms')))
    throw invalid('min.compaction.lag.ms must not be greater than max.compaction.lag.ms');
  if (config('compression.gzip.level') === '0')
    throw invalid('Invalid value 0 for configuration compression.gzip.level: expected -1, or 1 to 9');
  if (config('remote.storage.enable') !== 'true') return configs;
  if (config('cleanup.policy').includes('compact'))
    throw invalid('remote.storage.enable must be false for a compacted topic');
  for (const [, local, whole] of LOCAL_RETENTION) {
    // Compare only with an explicit total retention: an unset one comes from cluster defaults not known here.
    if (configs.has(whole) && Number(config(whole)) >= 0 && Number(config(local)) > Number(config(whole)))
      throw invalid(`${local} must not be greater than ${whole}`);
  }
  return configs;
}

function invalid(message: string): KafkaError {
  return new KafkaError('INVALID_CONFIG', message);
}

/**
 * The options of `createTopic` for a topic with these configs. Unset configs take the cluster's defaults, or else Kafka's.
 * @param configs the result of `checkTopicConfigs`
 * @param maxBatchBytes the limit in the cluster's view
 * @param defaults the result of `defaultConfigsOf`
 */
export function topicOptionsFor(
  configs: ConfigValues = new Map(),
  maxBatchBytes: number = BATCH_LIMITS[0]!,
  defaults: ConfigValues = new Map(),
): TopicSettings & { readonly properties: Record<string, string> } {
  const properties = Array.from(configs, ([name, value]) => [PROPERTY_PREFIX + name, value]);
  return {
    ...settingsFor(new Map([...defaults, ...configs]), maxBatchBytes),
    ...tierSettingsFor(configs),
    properties: Object.fromEntries(properties),
  };
}

/**
 * The changes that give a topic these configs. They name only what differs, so concurrent changes of other configs are kept.
 * @param configs the result of `checkTopicConfigs`
 * @param defaults the cluster's defaults, which replace removed configs; configs inherited from them stay
 */
export function topicChangesFor(
  topic: TopicView,
  configs: ConfigValues,
  maxBatchBytes: number = BATCH_LIMITS[0]!,
  defaults: ConfigValues = new Map(),
): TopicChanges {
  const current = configsOf(topic);
  const effective = new Map([...[...defaults].filter(([name]) => current.has(name)), ...configs]);
  const wanted = settingsFor(effective, maxBatchBytes);
  const changes = Object.fromEntries(
    Object.entries(wanted).filter(([name, value]) => topic.settings[name as keyof TopicSettings] !== value),
  );
  if (current.get('remote.storage.enable') === 'true' && configs.get('remote.storage.enable') !== 'true')
    throw invalid('remote.storage.enable cannot be turned off: to stop uploads, set remote.log.copy.disable to true');
  const tier = tierSettingsFor(configs);
  const tierChanges = LOCAL_RETENTION.filter(([setting]) => topic.settings[setting] !== tier[setting]);
  Object.assign(changes, Object.fromEntries(tierChanges.map(([setting]) => [setting, tier[setting] ?? null])));
  // Send segmentMs too, since the engine validates the jitter against the segmentMs in the same change.
  if ('segmentJitterMs' in changes) changes['segmentMs'] = wanted['segmentMs']!;
  const properties: Record<string, string | null> = {};
  for (const name of TOPIC_CONFIGS.keys()) {
    const value = configs.get(name);
    if (value !== topic.properties[PROPERTY_PREFIX + name]) properties[PROPERTY_PREFIX + name] = value ?? null;
  }
  const codec = lookUp(effective)('compression.type');
  const isOtherCodec = compression.toSetting(codec, lookUp(effective)) !== (topic.settings.compression ?? 'producer');
  if (isOtherCodec || 'kafka.compression.type' in properties) {
    if (configs.has('compression.type')) properties['kafka.compression.type'] = codec;
    else if (!effective.has('compression.type')) properties['kafka.compression.type'] = null;
    else changes['compression'] = compression.toSetting(codec, lookUp(effective));
  }
  const asksForFsync = properties['kafka.flush.messages'] === '1' || properties['kafka.flush.ms'] === '0';
  return { ...changes, ...(asksForFsync && topic.settings.flush !== 'sync' && { flush: 'sync' }), properties };
}

/** The configs that Produce applies. */
export interface ProduceConfig {
  /** The limit of one record batch, as stored. */
  readonly maxMessageBytes: number;
  readonly timestampType: 'CreateTime' | 'LogAppendTime';
  /** How far a CreateTime timestamp may lie before and after the node's clock. */
  readonly timestampBeforeMaxMs: number;
  readonly timestampAfterMaxMs: number;
}

const produceConfigs = new WeakMap<TopicView, ProduceConfig>();

/** A topic's produce settings, cached for each view of the topic. */
export function produceConfigOf(topic: TopicView): ProduceConfig {
  let found = produceConfigs.get(topic);
  if (found === undefined) {
    const config = lookUp(configsOf(topic));
    found = {
      maxMessageBytes: Math.min(Number(config('max.message.bytes')), topic.settings.maxBatchBytes),
      timestampType: config('message.timestamp.type') as ProduceConfig['timestampType'],
      timestampBeforeMaxMs: Number(config('message.timestamp.before.max.ms')),
      timestampAfterMaxMs: Number(config('message.timestamp.after.max.ms')),
    };
    produceConfigs.set(topic, found);
  }
  return found;
}
