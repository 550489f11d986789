/**
 * Keeps a topic's `compression` in step with the property in which the Kafka listener stores `compression.type`. Below feature level
 * 6 only the property exists, and has no effect. The controller derives the setting, so that it also appears for the values that were
 * stored before that level, and for requests that were under way when it began.
 */
import type { TopicChanges, TopicRecord } from './controller-state.js';

const PROPERTY = 'kafka.compression.type';
const CODECS = ['producer', 'gzip', 'snappy', 'lz4', 'zstd'];

interface Changes {
  readonly settings: TopicChanges;
  readonly properties?: Readonly<Record<string, string | null>>;
}

/** The `compression` setting that these Kafka properties ask for, if any. Null restores the default. */
export function compressionIn(properties: Changes['properties']): { readonly compression?: string | null } {
  const value = properties?.[PROPERTY];
  if (value === null || CODECS.includes(value!)) return { compression: value! };
  return value === 'uncompressed' ? { compression: 'none' } : {};
}

/** Keeps both in step: changing the Kafka property changes `compression`, and changing `compression` removes the property. */
export function withCompressionInStep(topic: TopicRecord, { settings, properties }: Changes): Changes {
  const isOutdated = 'compression' in settings && topic.properties?.[PROPERTY] !== undefined;
  if (isOutdated) return { settings, properties: { ...properties, [PROPERTY]: null } };
  return { settings: { ...compressionIn(properties), ...settings }, ...(properties && { properties }) };
}
