/**
 * The broker and group configs that clients can alter. They are stored as properties of the group coordinator's topic, so that
 * every node has them in its view.
 */
import type { ClusterView } from '../../../main.js';
import {
  boolean,
  choice,
  type ConfigDefinition,
  type ConfigTable,
  type ConfigValues,
  int,
  LONG_MAX,
  long,
} from './definition.js';

export const CONFIG_STORE = '__consumer_offsets';

/**
 * The broker configs that clients can set. The throttled rates limit reassignments; the rest tune parts of Kafka that Varve does not
 * have, and have no effect.
 */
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

const BY_DURATION =
  /^by_duration:P(?=.)(?:(\d{1,9})D)?(?:T(?=.)(?:(\d{1,9})H)?(?:(\d{1,9})M)?(?:(\d{1,9}(?:\.\d{0,9})?)S)?)?$/i;

/** Parses `by_duration:` and an ISO 8601 duration; undefined for any other text. */
export function durationMsOf(offsetReset: string): number | undefined {
  const parts = BY_DURATION.exec(offsetReset)?.slice(1);
  return (
    parts &&
    Math.round([86_400, 3600, 60, 1].reduce((sum, seconds, i) => sum + 1000 * seconds * Number(parts[i] ?? 0), 0))
  );
}

const OFFSET_RESET: ConfigDefinition = {
  type: 'string',
  default: 'latest',
  expected: 'latest, earliest, or a duration such as by_duration:PT1H',
  parse: (text) => (text === 'latest' || text === 'earliest' || durationMsOf(text) !== undefined ? text : undefined),
};

/** The configs of KIP-848 consumer groups and share groups, with Kafka's default bounds. */
export const GROUP_CONFIGS: ConfigTable = new Map([
  ['consumer.heartbeat.interval.ms', int(5000, 5000, 15_000)],
  ['consumer.session.timeout.ms', int(45_000, 45_000, 60_000)],
  ['share.auto.offset.reset', OFFSET_RESET],
  ['share.delivery.count.limit', int(5, 2, 10)],
  ['share.heartbeat.interval.ms', int(5000, 5000, 15_000)],
  ['share.isolation.level', choice('read_uncommitted', 'read_committed')],
  ['share.partition.max.record.locks', int(2000, 100, 4000)],
  ['share.record.lock.duration.ms', int(30_000, 15_000, 60_000)],
  ['share.renew.acknowledge.enable', boolean(true)],
  ['share.session.timeout.ms', int(45_000, 45_000, 60_000)],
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
export function groupConfigOf(view: ClusterView, groupId: string, name: `${string}.ms`): number | undefined {
  const value = storedConfigs(view, 'group', groupId).get(name);
  return value === undefined ? undefined : Number(value);
}

export function configuredGroups(view: ClusterView): string[] {
  const names = Object.keys(view.topic(CONFIG_STORE)?.properties ?? {});
  return [...new Set(names.flatMap((name) => /^group:[^:]+:(.*)$/s.exec(name)?.[1] ?? []))];
}
