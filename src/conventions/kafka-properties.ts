/**
 * The Kafka configs that a node acts on without the Kafka listener, which stores them as topic properties. A node that runs no
 * listener must read them too, so their names are a stored format, and this is the only file below the listener that knows them.
 */

type Properties = Readonly<Record<string, string>>;

interface Changes {
  readonly settings: Readonly<Record<string, string | number | null>>;
  readonly properties?: Readonly<Record<string, string | null>>;
}

const COMPRESSION = 'kafka.compression.type';
const CODECS = ['producer', 'gzip', 'snappy', 'lz4', 'zstd'];

/** The topic whose properties hold Kafka's broker configs. */
export const BROKER_CONFIG_TOPIC = '__consumer_offsets';

/**
 * The topic settings that follow from these properties. Null restores a default. From feature level 6 the controller's `apply` calls
 * this, so a different result for the same properties would make replicas diverge.
 */
export function impliedSettings(properties: Changes['properties']): { readonly compression?: string | null } {
  const value = properties?.[COMPRESSION];
  if (value === null || CODECS.includes(value!)) return { compression: value! };
  return value === 'uncompressed' ? { compression: 'none' } : {};
}

/** Completes a topic's changes: changing a property changes the setting that it implies, and changing the setting removes the property. */
export function withImpliedChanges(current: Properties | undefined, { settings, properties }: Changes): Changes {
  const isOutdated = 'compression' in settings && current?.[COMPRESSION] !== undefined;
  if (isOutdated) return { settings, properties: { ...properties, [COMPRESSION]: null } };
  return { settings: { ...impliedSettings(properties), ...settings }, ...(properties && { properties }) };
}

/**
 * The limit that `kafka-reassign-partitions.sh --throttle` has set for one side of a replica's copy (KIP-73).
 * @param topic the properties of the replica's topic
 * @param brokerConfigs the properties of `BROKER_CONFIG_TOPIC`
 * @returns bytes per second; Infinity for no limit
 */
export function throttledRate(
  topic: Properties | undefined,
  brokerConfigs: Properties | undefined,
  { side, partition, node }: { side: 'leader' | 'follower'; partition: number; node: number },
): number {
  const listed = topic?.[`kafka.${side}.replication.throttled.replicas`]?.split(',');
  if (!listed?.some((each) => each === '*' || each === `${partition}:${node}`)) return Number.POSITIVE_INFINITY;
  const name = `broker:${side}.replication.throttled.rate:`;
  return Number(brokerConfigs?.[name + node] ?? brokerConfigs?.[name] ?? Number.POSITIVE_INFINITY);
}
