/** A topic with its settings, as `--topic`, `varve topic` and the node's YAML file give it: `events:partitions=3,flush=sync`. */
import type { TopicChanges, TopicSettings } from '../client/admin/topics.js';
import { checkTopicName, FLUSH_MODES, MAX_PARTITIONS, type TopicOptions } from '../cluster/node-options.js';
import {
  DEFAULT_PARTITION_SETTINGS,
  MAX_REPLICAS,
  OFFSET_MODES,
  UNCLEAN_RECOVERY_MODES,
} from '../cluster/partition-settings.js';
import { VarveError } from '../errors.js';
import { quoted } from '../input/terminal-text.js';
import {
  invalidValue,
  named,
  parseChoice,
  parseDuration,
  parseInteger,
  parseList,
  parseNumber,
  parseSize,
} from '../input/values.js';
import { cleanupFrom, DEFAULT_LOG_OPTIONS, LOG_RANGES } from '../log/resolved-options.js';
import { didYouMean } from '../suggestion.js';

const TOPIC_SETTINGS: Readonly<Record<string, (text: string) => unknown>> = {
  partitions: (text) => parseInteger(text, [1, MAX_PARTITIONS]),
  flush: (text) => parseChoice(text, FLUSH_MODES),
  ...Object.fromEntries(
    Object.entries(LOG_RANGES).map(([key, bounds]) => [
      key,
      (text: string) => (key.endsWith('Ms') ? parseDuration(text, 'ms', bounds) : parseSize(text, bounds)),
    ]),
  ),
  cleanup: parseCleanup,
  minCleanableDirtyRatio: (text) => parseNumber(text, [0, 1]),
  offsets: (text) => parseChoice(text, OFFSET_MODES),
  minInSyncReplicas: (text) => parseInteger(text, [1, MAX_REPLICAS]),
  targetReplicas: (text) => parseInteger(text, [1, MAX_REPLICAS]),
  uncleanRecovery: (text) => parseChoice(text, UNCLEAN_RECOVERY_MODES),
};

const PROPERTY_PREFIX = 'properties.';

export const TOPIC_SETTING_NAMES: readonly string[] = Object.keys(TOPIC_SETTINGS);

/** Every setting: the topic's own value, or else the default. Null: it has neither. */
export function effectiveSettings(settings: TopicSettings): Record<string, string | number | null> {
  return { ...DEFAULT_LOG_OPTIONS, ...DEFAULT_PARTITION_SETTINGS, targetReplicas: null, ...settings };
}

/** Commas separate the settings of a spec, so both policies together are written "compact+delete" there. */
function parseCleanup(text: string): string {
  const cleanup = cleanupFrom(text.toLowerCase().replaceAll(/\s/g, ''));
  if (cleanup === undefined) throw invalidValue('cleanup policy', text, 'delete, compact or compact+delete');
  return cleanup;
}

/** @throws VarveError INVALID_TOPIC */
export function topicName(text: string): string {
  checkTopicName(text);
  return text;
}

/** @throws VarveError INVALID_CONFIG */
export function topicSetting(key: string, text: string): unknown {
  if (Object.hasOwn(TOPIC_SETTINGS, key)) return named(key, () => TOPIC_SETTINGS[key]!(text));
  throw new VarveError('INVALID_CONFIG', `unknown topic setting ${quoted(key)}${didYouMean(key, TOPIC_SETTING_NAMES)}`);
}

/** name[:key=value,…] */
export function topicSpec(spec: string): TopicOptions {
  const { name, items } = splitSpec(spec);
  return { name, ...Object.fromEntries(items.map(([key, text]) => [key, topicSetting(key, text)])) };
}

export interface TopicAlteration {
  readonly name: string;
  readonly partitions?: number;
  readonly settings: TopicChanges;
}

/** As `topicSpec`; the value "default" resets a setting and becomes null. `properties.NAME` is a property for brokers. */
export function topicChanges(spec: string): TopicAlteration {
  const { name, items } = splitSpec(spec);
  if (items.length === 0)
    throw invalidValue('change', spec, 'a topic and its new settings, as in events:retentionMs=1d');
  const isProperty = ([key]: readonly [string, string]): boolean => key.startsWith(PROPERTY_PREFIX);
  const properties = items
    .filter(isProperty)
    .map(([key, text]) => [key.slice(PROPERTY_PREFIX.length), text === 'default' ? null : text]);
  const settings = items
    .filter((item) => !isProperty(item))
    .map(([key, text]) => {
      const isDefault = text === 'default' && key !== 'partitions' && Object.hasOwn(TOPIC_SETTINGS, key);
      return [key, isDefault ? null : topicSetting(key, text)];
    });
  const all = properties.length === 0 ? settings : [...settings, ['properties', Object.fromEntries(properties)]];
  const { partitions, ...others } = Object.fromEntries(all) as { partitions?: number };
  return { name, settings: others, ...(partitions !== undefined && { partitions }) };
}

function splitSpec(spec: string): { readonly name: string; readonly items: readonly (readonly [string, string])[] } {
  const colon = spec.indexOf(':');
  const name = topicName((colon < 0 ? spec : spec.slice(0, colon)).trim());
  const items = (colon < 0 ? [] : parseList(spec.slice(colon + 1))).map((item): [string, string] => {
    const equals = item.indexOf('=');
    if (equals > 0) return [item.slice(0, equals).trim(), item.slice(equals + 1).trim()];
    throw invalidValue('topic setting', item, 'key=value, as in events:partitions=3,flush=sync');
  });
  return { name, items };
}
