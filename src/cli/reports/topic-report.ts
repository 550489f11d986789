/** Topics and clusters as tables. */
import type { ClusterDescription, TopicDescription, TopicSummary } from '../../client/admin/topics.js';
import { formatAddress } from '../../input/address.js';
import { printable } from '../../input/terminal-text.js';
import { effectiveSettings } from '../../declarations/topic-settings.js';
import { FittedTable, wrapped } from './fitted-table.js';

const SETTINGS_WIDTH = 80;

export function renderTopics(topics: readonly TopicSummary[]): string {
  const table = newTable(['topic', 'partitions', 'settings'], ['left', 'right', 'left']);
  for (const { name, partitions, settings } of topics)
    table.push([name, partitions, wrapped(settingsOf(unusual(settings)), SETTINGS_WIDTH)]);
  return topics.length === 0 ? 'no topics' : table.toString();
}

export function renderTopic(
  { name, topicId, settings, properties, isConfigured, partitions }: TopicDescription,
  effective: Readonly<Record<string, string | number | null>>,
): string {
  const values = newTable(['setting', 'value', 'source'], ['left', 'left', 'left']);
  for (const [key, value] of Object.entries(effective)) {
    values.push([key, settingText(key, value), Object.hasOwn(settings, key) ? 'topic' : 'default']);
  }
  for (const [key, value] of Object.entries(properties)) {
    values.push([printable(`properties.${key}`), printable(value), 'topic']);
  }
  const table = newTable(['partition', 'leader', 'replicas'], ['right', 'right', 'left']);
  for (const [partition, { leader, replicas }] of partitions.entries()) {
    table.push([partition, leader === 0 ? '?' : leader, replicas.join(', ')]);
  }
  const origin = isConfigured ? '; defined in the node configuration' : '';
  return `${name}: id ${topicId}; ${settingsOf(unusual(settings)) || 'default settings'}${origin}\n${values.toString()}\n${table.toString()}`;
}

export function renderTopicDefaults(defaults: object): string {
  const table = newTable(['setting', 'value for new topics'], ['left', 'left']);
  for (const [key, value] of Object.entries(defaults)) table.push([key, settingText(key, value)]);
  return Object.keys(defaults).length === 0 ? 'no defaults are set' : table.toString();
}

export function renderCluster({ clusterId, controller, featureLevel, nodes }: ClusterDescription): string {
  const table = newTable(
    ['node', 'address', 'advertised', 'rack', 'directory id', 'state'],
    ['right', 'left', 'left', 'left', 'left', 'left'],
  );
  for (const { id, host, port, rack, directory, isUp, advertised } of nodes) {
    const listeners = Object.entries(advertised).map(([name, at]) => printable(`${name}=${formatAddress(at)}`));
    const state = isUp ? 'up' : 'not connected';
    table.push([id, formatAddress({ host, port }), listeners.join('\n'), printable(rack), directory, state]);
  }
  const leader = controller === 0 ? 'no active controller' : `the active controller is node ${controller}`;
  return `cluster ${clusterId}: ${leader}; feature level ${featureLevel}\n${table.toString()}`;
}

export function newTable(head: string[], colAligns: ('left' | 'right')[]): FittedTable {
  return new FittedTable({ head, style: { head: [], border: [], compact: true }, colAligns });
}

/** Leaves out default settings, since a Kafka client's topic has a value for nearly every setting. */
function unusual(settings: object): object {
  const defaults = effectiveSettings({});
  return Object.fromEntries(Object.entries(settings).filter(([name, value]) => value !== defaults[name]));
}

function settingsOf(settings: object): string {
  return Object.entries(settings)
    .map(([name, value]) => `${name}=${value}`)
    .join(',');
}

const SIZE_UNITS = { GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10 };
const DURATION_UNITS = { d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000 };

/** Formats a setting in the largest exact unit, as `varve topic alter` accepts it. */
function settingText(key: string, value: string | number | null): string {
  if (typeof value !== 'number') return value?.replace(',', '+') ?? 'none';
  if (value === -1) return '-1 (no limit)';
  const units = key.endsWith('Bytes') ? SIZE_UNITS : key.endsWith('Ms') ? DURATION_UNITS : {};
  const [unit, size] = Object.entries<number>(units).find(([, each]) => value > 0 && value % each === 0) ?? ['', 1];
  return `${value / size}${unit}`;
}
