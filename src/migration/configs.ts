/** Translates a source topic's effective configs. Where the source does not tell a limit, the copy has none. Pure. */
import { TUNING } from '../brokers/kafka/admin/ignored-configs.js';
import { type ConfigValues, LONG_MAX } from '../brokers/kafka/configs/definition.js';
import { configsOf, TOPIC_CONFIGS, topicOptionsFor } from '../brokers/kafka/configs/topic-configs.js';
import type { TopicChanges, TopicSummary } from '../client/admin/topics.js';
import { DEFAULT_PARTITION_SETTINGS } from '../cluster/partition-settings.js';
import { VarveError } from '../errors/errors.js';
import { resolveLogOptions } from '../log/resolved-options.js';
import { MAX_STORED_BATCH_BYTES } from '../record/limits.js';
import type { SourceConfigs } from './source.js';

const WITHOUT_LIMIT: ConfigValues = new Map([
  ['cleanup.policy', 'delete'],
  ['retention.ms', '-1'],
  ['retention.bytes', '-1'],
  ['delete.retention.ms', `${LONG_MAX}`],
  ['max.message.bytes', `${MAX_STORED_BATCH_BYTES}`],
  ['message.timestamp.after.max.ms', `${LONG_MAX}`],
]);
/** These name the source's brokers. */
const THROTTLES = /\.throttled\.replicas$/;
const TIERING = /^(remote\.(storage|log\.copy)|local)\./;
/** Before Kafka 3.6, one config limited timestamps in both directions. */
const TIMESTAMP_DIFFERENCE = 'message.timestamp.difference.max.ms';
const TIMESTAMP_LIMITS = /^message\.timestamp\.(before|after)\.max\.ms$/;
/** These concern only the formats before Kafka 0.11. A plan looks at the records for those. */
const OLD_FORMATS = /^message\.(format\.version|downconversion\.enable)$/;

export interface CopiedConfigs {
  readonly values: ConfigValues;
  readonly isCompacted: boolean;
  /** What Varve treats differently, or does not copy. */
  readonly notes: readonly string[];
}

/** @param given an error is thrown */
export function copiedConfigs(given: SourceConfigs | VarveError): CopiedConfigs {
  if (given instanceof VarveError) throw given;
  const notes: string[] = [];
  for (const [name, { value, isDefault }] of given) {
    if (isDefault || name === TIMESTAMP_DIFFERENCE || OLD_FORMATS.test(name)) continue;
    if (!TOPIC_CONFIGS.has(name) || THROTTLES.test(name)) notes.push(`${name}=${value} is not copied`);
    else if (TUNING.test(name)) notes.push(`${name}=${value} has no effect`);
  }
  const values = new Map<string, string>();
  // An operator may tier the copy of a topic that is not tiered.
  const isTiered = given.get('remote.storage.enable')?.value === 'true';
  for (const [name, definition] of TOPIC_CONFIGS) {
    if (THROTTLES.test(name) || (TIERING.test(name) && !isTiered)) continue;
    const text = effectiveValue(given, name);
    const value = text === undefined ? undefined : definition.parse(text.trim());
    values.set(name, value ?? WITHOUT_LIMIT.get(name) ?? definition.default);
    if (value === undefined && (text !== undefined || WITHOUT_LIMIT.has(name)))
      notes.push(
        `${name} is ${text === undefined ? 'not reported' : `${text}, out of range`}, and becomes ${values.get(name)}`,
      );
  }
  if (Number(values.get('max.message.bytes')) > MAX_STORED_BATCH_BYTES)
    notes.push('max.message.bytes acts as 20 MiB, and a larger batch stops the copy');
  if (values.get('unclean.leader.election.enable') === 'true')
    notes.push('unclean.leader.election.enable still needs a majority of the replicas');
  if (isTiered)
    notes.push("remote.storage.enable needs --object-store on Varve's nodes. The size leaves out remote segments");
  return { values, notes, isCompacted: values.get('cleanup.policy')!.includes('compact') };
}

function effectiveValue(given: SourceConfigs, name: string): string | undefined {
  const own = given.get(name);
  const older = TIMESTAMP_LIMITS.test(name) ? given.get(TIMESTAMP_DIFFERENCE) : undefined;
  return (own === undefined || own.isDefault ? (older ?? own) : own)?.value;
}

/** Every setting is explicit, so the cluster's defaults for new topics change nothing. */
export function optionsOf({ values }: CopiedConfigs): ReturnType<typeof topicOptionsFor> {
  const isStored = ([name, value]: [string, string]): boolean =>
    name === 'compression.type' || value !== TOPIC_CONFIGS.get(name)!.default;
  return topicOptionsFor(new Map([...values].filter(isStored)), MAX_STORED_BATCH_BYTES);
}

/** The changes that give a copy these configs. */
export function changesOf(configs: CopiedConfigs): TopicChanges {
  const options = optionsOf(configs);
  const removed = Object.fromEntries(Array.from(configs.values.keys(), (name) => [`kafka.${name}`, null]));
  return { ...options, properties: { ...removed, ...options.properties } };
}

/** Compares with the settings that are in effect on Varve, as its Kafka listener reports them. */
export function configDifferences({ values }: CopiedConfigs, { settings, properties }: TopicSummary): string[] {
  const actual = configsOf({
    properties,
    settings: { ...resolveLogOptions({}), ...DEFAULT_PARTITION_SETTINGS, targetReplicas: 1, ...settings },
  });
  return [...values].flatMap(([name, value]) => {
    const found = actual.get(name) ?? TOPIC_CONFIGS.get(name)!.default;
    return found === value ? [] : `${name} is ${value} on the source, and ${found} on Varve`;
  });
}
