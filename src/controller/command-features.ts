/** The feature that each controller command needs, and the commands and snapshot fields by which a feature level begins. */
import { FEATURES, type Feature } from '../conventions/features.js';
import type { ControllerCommand } from './commands.js';

/** The feature levels that the controller's state records. The controller begins each once every node supports it. */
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
  'register-node': 'base',
  'create-topic': 'base',
  'adopt-topic': 'base',
  'delete-topic': 'base',
  'alter-topic': 'base',
  'add-partitions': 'base',
  'allocate-producer-ids': 'base',
  'add-node': 'base',
  'remove-node': 'base',
  'place-replicas': 'base',
  advertise: 'base',
  'suspend-growth': 'base',
  'protect-machine': 'base',
  reassign: 'base',
  'end-reassignment': 'base',
  'change-access': 'base',
  'add-shards': 'base',
  'begin-tier': 'base',
  'change-quotas': 'base',
  'alter-topic-defaults': 'base',
  'record-store': 'base',
  'claim-store': 'base',
  'start-healing': 'base',
  'end-healing': 'base',
  'pause-healing': 'base',
  'end-share': 'base',
  'delay-move': 'base',
  'fence-partition': 'base',
  'confirm-recovery': 'base',
  'alter-topics': 'base',
};

/** cluster/partition-settings.ts does not compile until every topic setting is listed here. */
export const TOPIC_SETTING_FEATURES = {
  flush: 'base',
  segmentBytes: 'base',
  segmentMs: 'base',
  segmentJitterMs: 'base',
  retentionMs: 'base',
  retentionBytes: 'base',
  indexIntervalBytes: 'base',
  maxBatchBytes: 'base',
  producerIdExpirationMs: 'base',
  cleanup: 'base',
  minCleanableDirtyRatio: 'base',
  minCompactionLagMs: 'base',
  deleteRetentionMs: 'base',
  maxCompactionLagMs: 'base',
  offsets: 'base',
  minInSyncReplicas: 'base',
  targetReplicas: 'base',
  machine: 'base',
  uncleanRecovery: 'base',
  localRetentionMs: 'base',
  localRetentionBytes: 'base',
  compression: 'base',
} as const satisfies Record<string, Feature>;

/** A name that is no setting needs no feature, since the command's check refuses it. */
function featureOfSetting(name: string): Feature {
  const features: Readonly<Record<string, Feature>> = TOPIC_SETTING_FEATURES;
  return Object.hasOwn(features, name) ? features[name]! : 'base';
}

export function isLevelCommand(command: ControllerCommand): command is LevelCommand {
  return command.type.startsWith('begin-level-');
}

/** The newest of the features that a command uses, by its type or by its fields. */
function featureOf(command: Exclude<ControllerCommand, LevelCommand>): Feature {
  const settings = 'settings' in command ? Object.keys(command.settings) : [];
  const used = [COMMAND_FEATURES[command.type], ...settings.map(featureOfSetting)];
  return used.reduce((newest, feature) => (FEATURES[feature] > FEATURES[newest] ? feature : newest));
}

/** The lowest feature level that supports a command. */
export function levelOf(command: ControllerCommand): number {
  if (!isLevelCommand(command)) return FEATURES[featureOf(command)];
  return AUTOMATIC_LEVELS.find((level) => command.type === `begin-level-${level}`)!;
}

/** The commands that take a cluster from the level that has begun to the one that all nodes support, in order. */
export function levelCommands(begunLevel: number, commonLevel: number, identity: string): LevelCommand[] {
  // The command for level 7 also begins the levels below. Each later level gets its own command, as in every earlier release.
  return AUTOMATIC_LEVELS.filter((level) => level >= 7 && level > begunLevel && level <= commonLevel).map((level) =>
    level === 7 ? { type: 'begin-level-7', identity } : { type: `begin-level-${level}` },
  );
}

export function storedLevels(begunLevel: number): Required<BegunLevels> {
  const fields = AUTOMATIC_LEVELS.map((level) => [`hasBegunLevel${level}`, begunLevel >= level]);
  return Object.fromEntries(fields);
}

export function begunLevelOf(stored: BegunLevels): number {
  return AUTOMATIC_LEVELS.findLast((level) => stored[`hasBegunLevel${level}`]) ?? 0;
}
