/** The topic settings that concern a replicated partition and not its log. Changing them reopens nothing. */

import type { Feature } from '../conventions/features.js';
import { TOPIC_SETTING_FEATURES } from '../controller/command-features.js';
import { checkInteger, invalid } from '../errors/arguments.js';
import { VarveError } from '../errors/errors.js';
import type { LogOptions } from '../log/options.js';
import { LOG_RANGES, resolveLogOptions } from '../log/resolved-options.js';
import { checkMachineSettings } from '../machine/machine-log.js';
import { COMPRESSIONS, type Compression } from '../record/types.js';

export const OFFSET_MODES = ['sparse', 'dense'] as const;
export const UNCLEAN_RECOVERY_MODES = ['never', 'longest-log'] as const;
export const TOPIC_COMPRESSIONS = ['producer', ...COMPRESSIONS] as const;
export const MAX_REPLICAS = 100;
/** The property of a topic that is being restored. Only the restore may append to it. */
export const RESTORING = 'varve.restoring';
/** Takes the place of RESTORING once the topic is complete. */
export const RESTORED = 'varve.restored';
/**
 * A second property of a topic that is being copied from another cluster (src/migration). It is COPYING, or names the switch that has
 * taken over, and only requests that name this value may change the copy. Its source decides which records expire.
 */
export const MIGRATION = 'varve.migration';
export const COPYING = 'copying';

/** Settings of a topic besides those of its logs. */
export interface PartitionSettings {
  /**
   * Whether Raft's control batches take offsets. With 'dense' they do not, so the first record has offset 0 and lag
   * reaches 0. With 'sparse' (the default, except in `node.cluster.createTopic`) they do. An existing topic can become
   * dense without changing its offsets, but cannot become sparse again.
   */
  readonly offsets?: (typeof OFFSET_MODES)[number];
  /**
   * With acks 'all', an append is refused (NOT_ENOUGH_NODES) while fewer replicas are in sync, and is acknowledged only when this
   * many have it. A majority is always required. Capped at the number of voters; ignored by state machines. Default 1.
   */
  readonly minInSyncReplicas?: number;
  /**
   * The replication factor to grow to: the cluster adds replicas as nodes join, and never removes any. A topic that is created
   * without `replicas` starts with as many of them as there are nodes. Default: 3 for a partition that got one replica because the cluster
   * had one node, and otherwise none.
   */
  readonly targetReplicas?: number;
  /**
   * With 'longest-log', unclean recovery is automatic as in `NodeOptions.uncleanRecovery`, for this topic alone. **It can lose
   * acknowledged records.** 'never' (the default) leaves the decision to the node's option.
   */
  readonly uncleanRecovery?: (typeof UNCLEAN_RECOVERY_MODES)[number];
  /**
   * Every replica runs a state machine of this kind, from `NodeOptions.machines`: docs/reference/machines.md. It cannot be changed, and excludes
   * retention and compaction. Default: none.
   */
  readonly machine?: string;
  /**
   * Setting this or `localRetentionBytes` makes the topic *tiered*: its rolled segments are uploaded to the nodes' `objectStore`, and
   * leave the disks once they are this old. `retentionMs` and `retentionBytes` then limit the whole log. −1: no limit by age. A tiered
   * topic can never have compaction or a state machine. Default: none.
   */
  readonly localRetentionMs?: number;
  /**
   * Uploaded segments are deleted locally as long as the remaining local segments hold at least this many bytes: see `localRetentionMs`.
   * −1: no limit by size.
   */
  readonly localRetentionBytes?: number;
  /**
   * The codec in which leaders store new batches, recompressing them if necessary. 'producer' (the default) keeps the
   * producer's codec. Ignored by state machines.
   */
  readonly compression?: 'producer' | Compression;
}

// A new topic setting states its feature in controller/command-features.ts: see CONTRIBUTING.md.
TOPIC_SETTING_FEATURES satisfies Record<keyof LogOptions | keyof PartitionSettings, Feature>;

export const DEFAULT_PARTITION_SETTINGS = {
  offsets: 'sparse',
  minInSyncReplicas: 1,
  uncleanRecovery: 'never',
  compression: 'producer',
} as const;

export const PARTITION_SETTING_NAMES: readonly string[] = [
  'offsets',
  'minInSyncReplicas',
  'targetReplicas',
  'uncleanRecovery',
  'machine',
  'localRetentionMs',
  'localRetentionBytes',
  'compression',
];

export const TIER_RANGES = {
  localRetentionMs: LOG_RANGES.retentionMs,
  localRetentionBytes: LOG_RANGES.retentionBytes,
} as const;

export function isTiered({ localRetentionMs, localRetentionBytes }: PartitionSettings): boolean {
  return localRetentionMs !== undefined || localRetentionBytes !== undefined;
}

/** Splits a topic's settings into log settings and partition settings, omitting null and undefined values. */
export function splitSettings<T extends object>(
  settings: T,
): { readonly log: Omit<T, keyof PartitionSettings>; readonly partition: PartitionSettings } {
  const given = Object.entries(settings).filter(([, value]) => value !== undefined && value !== null);
  const pick = (isOurs: boolean): object =>
    Object.fromEntries(given.filter(([name]) => PARTITION_SETTING_NAMES.includes(name) === isOurs));
  return { log: pick(false) as T, partition: pick(true) };
}

/** @throws VarveError INVALID_ARGUMENT */
export function checkMachineKind(kind: unknown): void {
  if (typeof kind === 'string' && /^[a-zA-Z][\w.-]{0,63}$/.test(kind)) return;
  throw invalid('machine kind', kind, 'a letter, then up to 63 letters, digits, ".", "_" and "-"');
}

/** @param log the topic's other settings; @throws VarveError INVALID_ARGUMENT */
export function checkPartitionSettings(settings: PartitionSettings, log: Partial<LogOptions>): void {
  for (const name of ['localRetentionMs', 'localRetentionBytes'] as const)
    checkInteger(name, settings[name] ?? -1, ...TIER_RANGES[name]);
  if (isTiered(settings) && (settings.machine !== undefined || (log.cleanup ?? 'delete') !== 'delete')) {
    const what = settings.machine === undefined ? 'a compacted topic' : "a state machine's topic";
    throw new VarveError(
      'INVALID_ARGUMENT',
      `${what} cannot be tiered: remove localRetentionMs and localRetentionBytes`,
    );
  }
  if (settings.machine !== undefined) {
    checkMachineKind(settings.machine);
    checkMachineSettings('this topic', resolveLogOptions(log));
  }
  const { offsets = 'sparse', minInSyncReplicas = 1, targetReplicas = 1, uncleanRecovery = 'never' } = settings;
  if (!UNCLEAN_RECOVERY_MODES.includes(uncleanRecovery))
    throw invalid('uncleanRecovery', uncleanRecovery, "'never' or 'longest-log'");
  if (!TOPIC_COMPRESSIONS.includes(settings.compression ?? 'producer'))
    throw invalid('compression', settings.compression, `one of ${TOPIC_COMPRESSIONS.join(', ')}`);
  if (!OFFSET_MODES.includes(offsets)) throw invalid('offsets', offsets, "'sparse' or 'dense'");
  for (const [name, count] of Object.entries({ minInSyncReplicas, targetReplicas })) {
    if (Number.isInteger(count) && count >= 1 && count <= MAX_REPLICAS) continue;
    throw invalid(name, count, `an integer from 1 to ${MAX_REPLICAS}`);
  }
}
