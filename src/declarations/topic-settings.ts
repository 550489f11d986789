/** A topic with its settings, as flags, files and declarations give it: `events:partitions=3,flush=sync`. */
import { checkTopicName, FLUSH_MODES, MAX_PARTITIONS, type TopicOptions } from '../cluster/node-options.js';
import {
  DEFAULT_PARTITION_SETTINGS,
  MAX_REPLICAS,
  OFFSET_MODES,
  TIER_RANGES,
  TOPIC_COMPRESSIONS,
  UNCLEAN_RECOVERY_MODES,
} from '../cluster/partition-settings.js';
import type { TopicSettings } from '../cluster/topic-commands.js';
import { VarveError } from '../errors/errors.js';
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
import { didYouMean } from '../errors/suggestion.js';

const TOPIC_SETTINGS: Readonly<Record<string, (text: string) => unknown>> = {
  partitions: (text) => parseInteger(text, [1, MAX_PARTITIONS]),
  flush: (text) => parseChoice(text, FLUSH_MODES),
  ...Object.fromEntries(
    Object.entries({ ...LOG_RANGES, ...TIER_RANGES }).map(([key, bounds]) => [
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
  // Kafka's name for the codec 'none' is "uncompressed".
  compression: (text) => parseChoice(text.replace(/^\s*uncompressed\s*$/i, 'none'), TOPIC_COMPRESSIONS),
};

export const TOPIC_SETTING_NAMES: readonly string[] = Object.keys(TOPIC_SETTINGS);

/** Every setting of a topic: its own value, or else the default, or else null. */
export function effectiveSettings(settings: TopicSettings): Record<string, string | number | null> {
  const unset = { targetReplicas: null, localRetentionMs: null, localRetentionBytes: null };
  return { ...DEFAULT_LOG_OPTIONS, ...DEFAULT_PARTITION_SETTINGS, ...unset, ...settings };
}

/** Parses a cleanup policy. Commas separate settings in a topic spec, so both policies are written "compact+delete". */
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

/** Parses a topic given as `name[:key=value,…]`. */
export function topicSpec(spec: string): TopicOptions {
  const { name, items } = splitSpec(spec);
  return { name, ...Object.fromEntries(items.map(([key, text]) => [key, topicSetting(key, text)])) };
}

export function splitSpec(spec: string): {
  readonly name: string;
  readonly items: readonly (readonly [string, string])[];
} {
  const colon = spec.indexOf(':');
  const name = topicName((colon < 0 ? spec : spec.slice(0, colon)).trim());
  const items = (colon < 0 ? [] : parseList(spec.slice(colon + 1))).map((item): [string, string] => {
    const equals = item.indexOf('=');
    if (equals > 0) return [item.slice(0, equals).trim(), item.slice(equals + 1).trim()];
    throw invalidValue('topic setting', item, 'key=value, as in events:partitions=3,flush=sync');
  });
  return { name, items };
}
