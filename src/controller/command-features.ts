/** The feature that each controller command needs, and the commands and snapshot fields by which a feature level begins. */
import { FEATURES, type Feature } from '../conventions/features.js';
import { isLongTopic, TABLE_MACHINE } from '../conventions/topic-name.js';
import type { ControllerCommand } from './commands.js';

/**
 * The feature levels that the controller enables by itself, once every node supports them. Lower ones are enabled when a command first
 * needs them.
 */
const AUTOMATIC_LEVELS = [5, 6, 7, 8, 9, 10, 11, 12, 13] as const;
type AutomaticLevel = (typeof AUTOMATIC_LEVELS)[number];

/** A command that enables a feature level and those below it. That of level 7 also gives the cluster its identity. */
export type LevelCommand =
  | { readonly type: `begin-level-${Exclude<AutomaticLevel, 7>}` }
  | { readonly type: 'begin-level-7'; readonly identity: string };

/** The fields in which a snapshot of the controller records the enabled feature levels. */
export type BegunLevels = { readonly [Level in AutomaticLevel as `hasBegunLevel${Level}`]?: boolean };

/** A new command does not compile until it is listed here, with a feature of the newest level: see CONTRIBUTING.md. */
const COMMAND_FEATURES: Readonly<Record<Exclude<ControllerCommand, LevelCommand>['type'], Feature>> = {
  'register-node': 'dynamic-topics',
  'create-topic': 'dynamic-topics',
  'adopt-topic': 'dynamic-topics',
  'delete-topic': 'dynamic-topics',
  'alter-topic': 'dynamic-topics',
  'add-partitions': 'dynamic-topics',
  'allocate-producer-ids': 'producer-ids',
  'add-node': 'membership-changes',
  'remove-node': 'membership-changes',
  'place-replicas': 'membership-changes',
  advertise: 'advertised-addresses',
  'suspend-growth': 'replica-growth',
  'protect-machine': 'state-machines',
  reassign: 'reassignments',
  'end-reassignment': 'reassignments',
  'change-access': 'stored-access',
  'add-shards': 'added-shards',
  'begin-tier': 'tiered-topics',
  'change-quotas': 'quotas',
  'alter-topic-defaults': 'topic-defaults',
  'record-store': 'store-claims',
  'claim-store': 'store-claims',
  'start-healing': 'self-healing',
  'end-healing': 'self-healing',
  'pause-healing': 'self-healing',
  'end-share': 'self-healing',
  'delay-move': 'stored-moves',
  'fence-partition': 'fences',
  'confirm-recovery': 'recovery-attempts',
  'alter-topics': 'atomic-switch',
};

/** cluster/partition-settings.ts does not compile until every topic setting is listed here. */
export const TOPIC_SETTING_FEATURES = {
  flush: 'dynamic-topics',
  segmentBytes: 'dynamic-topics',
  segmentMs: 'dynamic-topics',
  segmentJitterMs: 'dynamic-topics',
  retentionMs: 'dynamic-topics',
  retentionBytes: 'dynamic-topics',
  indexIntervalBytes: 'dynamic-topics',
  maxBatchBytes: 'dynamic-topics',
  producerIdExpirationMs: 'dynamic-topics',
  cleanup: 'dynamic-topics',
  minCleanableDirtyRatio: 'dynamic-topics',
  minCompactionLagMs: 'dynamic-topics',
  deleteRetentionMs: 'dynamic-topics',
  maxCompactionLagMs: 'topic-properties',
  offsets: 'topic-properties',
  minInSyncReplicas: 'topic-properties',
  targetReplicas: 'topic-properties',
  machine: 'topic-properties',
  uncleanRecovery: 'topic-properties',
  localRetentionMs: 'tiered-topics',
  localRetentionBytes: 'tiered-topics',
  compression: 'tiered-topics',
} as const satisfies Record<string, Feature>;

/** A name that is no setting needs no feature, since the command's check refuses it. */
export function featureOfSetting(name: string): Feature {
  const features: Readonly<Record<string, Feature>> = TOPIC_SETTING_FEATURES;
  return Object.hasOwn(features, name) ? features[name]! : 'dynamic-topics';
}

export function isLevelCommand(command: ControllerCommand): command is LevelCommand {
  return command.type.startsWith('begin-level-');
}

/** The newest of the features that a command uses, by its type or by its fields. */
export function featureOf(command: ControllerCommand): Feature {
  const settings = 'settings' in command ? command.settings : {};
  const used: Feature[] = [isLevelCommand(command) ? 'dynamic-topics' : COMMAND_FEATURES[command.type]];
  if ('name' in command && isLongTopic(command.name)) used.push('long-topic-names');
  if ('properties' in command || 'assignments' in command) used.push('topic-properties');
  for (const [name, value] of Object.entries(settings)) {
    // From level 4 on, a node ignores the removal of a setting that it does not know.
    if (value !== null || featureOfSetting(name) === 'topic-properties') used.push(featureOfSetting(name));
  }
  if ('details' in command) used.push('stored-moves');
  if ('ifProperties' in command) used.push('migrations');
  if (settings['machine'] === TABLE_MACHINE) used.push('tables');
  if ('recovery' in command) used.push('recovery-attempts');
  if ('reason' in command && command.reason === 'crowded') used.push('spread-replicas');
  return used.reduce((newest, feature) => (FEATURES[feature] > FEATURES[newest] ? feature : newest));
}

/** The lowest feature level that supports a command. */
export function levelOf(command: ControllerCommand): number {
  return AUTOMATIC_LEVELS.find((level) => command.type === `begin-level-${level}`) ?? FEATURES[featureOf(command)];
}

/** The commands that take a cluster from the level that has begun to the one that all nodes support, in order. */
export function levelCommands(begunLevel: number, commonLevel: number, identity: string): LevelCommand[] {
  const due = AUTOMATIC_LEVELS.filter((level) => level > begunLevel && level <= commonLevel);
  // In every release, the commands for levels 6 and 7 also enable the levels below, so those need no command of their own. In releases
  // 0.4.0 and 0.5.0, the command for a higher level enables only that level, so no level from 7 on is skipped.
  return due
    .filter((level) => level >= Math.min(commonLevel, 7))
    .map((level) => (level === 7 ? { type: 'begin-level-7', identity } : { type: `begin-level-${level}` }));
}

export function storedLevels(begunLevel: number): Required<BegunLevels> {
  const fields = AUTOMATIC_LEVELS.map((level) => [`hasBegunLevel${level}`, begunLevel >= level]);
  return Object.fromEntries(fields);
}

export function begunLevelOf(stored: BegunLevels): number {
  return AUTOMATIC_LEVELS.findLast((level) => stored[`hasBegunLevel${level}`]) ?? 0;
}
