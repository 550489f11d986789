/**
 * The broker and group configs that clients can alter. They are stored as properties of the group coordinator's topic, so that
 * every node has them in its view.
 */
import type { ClusterView } from '../../../main.js';
import { type ConfigTable, type ConfigValues, int, LONG_MAX, long } from './definition.js';

export const CONFIG_STORE = '__consumer_offsets';

/** They tune parts of Kafka that Varve does not have. Tools set them, so they are accepted and reported, and have no effect. */
export const BROKER_CONFIGS: ConfigTable = new Map([
  ['background.threads', int(10, 1)],
  ['follower.replication.throttled.rate', long(LONG_MAX, 0)],
  ['leader.replication.throttled.rate', long(LONG_MAX, 0)],
  ['log.cleaner.backoff.ms', long(15_000, 0)],
  ['log.cleaner.threads', int(1, 1)],
  ['num.io.threads', int(8, 1)],
  ['num.network.threads', int(3, 1)],
  ['num.recovery.threads.per.data.dir', int(2, 1)],
  ['num.replica.fetchers', int(1, 1)],
  ['replica.alter.log.dirs.io.max.bytes.per.second', long(LONG_MAX, 0)],
  ['sasl.kerberos.min.time.before.relogin', long(60_000)],
]);

/** For groups of the KIP-848 protocol, with Kafka's default bounds. */
export const GROUP_CONFIGS: ConfigTable = new Map([
  ['consumer.heartbeat.interval.ms', int(5000, 5000, 15_000)],
  ['consumer.session.timeout.ms', int(45_000, 45_000, 60_000)],
]);

export type StoredKind = 'broker' | 'group';

const TABLES = { broker: BROKER_CONFIGS, group: GROUP_CONFIGS };

/** @param resource a group id, a node id, or empty for all nodes */
export function propertyOf(kind: StoredKind, resource: string, config: string): string {
  return `${kind}:${config}:${resource}`;
}

/** The configs that are set on a broker or group. */
export function storedConfigs(view: ClusterView, kind: StoredKind, resource: string): ConfigValues {
  const properties = view.topic(CONFIG_STORE)?.properties ?? {};
  const configs = new Map<string, string>();
  for (const [name, definition] of TABLES[kind]) {
    const stored = properties[propertyOf(kind, resource, name)];
    const value = stored === undefined ? undefined : definition.parse(stored);
    if (value !== undefined) configs.set(name, value);
  }
  return configs;
}

/** A group's own value of a config, if it has one. */
export function groupConfigOf(view: ClusterView, groupId: string, name: `consumer.${string}.ms`): number | undefined {
  const value = storedConfigs(view, 'group', groupId).get(name);
  return value === undefined ? undefined : Number(value);
}

export function configuredGroups(view: ClusterView): string[] {
  const names = Object.keys(view.topic(CONFIG_STORE)?.properties ?? {});
  return [...new Set(names.flatMap((name) => /^group:[^:]+:(.*)$/s.exec(name)?.[1] ?? []))];
}
