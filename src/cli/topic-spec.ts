/** Parses the topic setting changes that `varve topic` accepts. */
import type { TopicChanges } from '../client/admin/topics.js';
import { splitSpec, TOPIC_SETTING_NAMES, topicSetting } from '../declarations/topic-settings.js';
import { invalidValue } from '../input/values.js';

export { TOPIC_SETTING_NAMES, topicName, topicSetting, topicSpec } from '../declarations/topic-settings.js';

const PROPERTY_PREFIX = 'properties.';

export interface TopicAlteration {
  readonly name: string;
  readonly partitions?: number;
  readonly settings: TopicChanges;
}

/** Parses `key=value,…`; the value "default" becomes null. */
export function defaultsChanges(spec: string): TopicChanges {
  const { settings, partitions } = topicChanges(`defaults:${spec}`);
  return { ...settings, ...(partitions !== undefined && { partitions }) };
}

/**
 * Parses changes in the syntax of `topicSpec`; the value "default" resets a setting and becomes null. `properties.NAME` is a property for
 * brokers.
 */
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
      const isDefault = text === 'default' && key !== 'partitions' && TOPIC_SETTING_NAMES.includes(key);
      return [key, isDefault ? null : topicSetting(key, text)];
    });
  const all = properties.length === 0 ? settings : [...settings, ['properties', Object.fromEntries(properties)]];
  const { partitions, ...others } = Object.fromEntries(all) as { partitions?: number };
  return { name, settings: others, ...(partitions !== undefined && { partitions }) };
}
