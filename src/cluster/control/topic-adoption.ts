/** Decides whether a topic of this node's configuration still has to be registered with the controller, or updated there. Pure. */
import { isDeepStrictEqual } from 'node:util';
import { featureOfSetting } from '../../controller/command-features.js';
import type { ControllerCommand } from '../../controller/commands.js';
import type { ControllerState } from '../../controller/controller-state.js';
import { FEATURES, supports } from '../../conventions/features.js';
import type { ConfiguredTopic } from './configured-topics.js';

type TopicSettings = Extract<ControllerCommand, { type: 'adopt-topic' }>['settings'];

/** The configured settings that the cluster's feature level allows. */
export interface UsableSettings {
  readonly settings: TopicSettings;
  /** False if some settings have to wait for a higher level. */
  readonly areAll: boolean;
}

export type Adoption =
  /** The topic was deleted, and the configuration does not bring it back. */
  | 'deleted'
  /** Another topic has the name. */
  | 'name-taken'
  /** The controller lacks the topic, some of its partitions, or its settings. */
  | 'due'
  /** The controller has all that the present feature level allows. */
  | 'awaits-level'
  | 'done';

export function usableSettings(
  { log, partitionSettings }: ConfiguredTopic,
  state: ControllerState,
  commonLevel: number,
): UsableSettings {
  const all = Object.entries({ ...log, ...partitionSettings });
  const known = supports(commonLevel, 'topic-properties') ? all : Object.entries(log);
  // The controller raises the level by itself up to that of 'topic-properties'. A later setting waits until its level has begun.
  const level = Math.max(state.begunLevel, FEATURES['topic-properties']);
  const usable = known.filter(([setting]) => supports(level, featureOfSetting(setting)));
  const hasUnknown = partitionSettings !== undefined && !supports(commonLevel, 'topic-properties');
  return { settings: Object.fromEntries(usable), areAll: !hasUnknown && usable.length === known.length };
}

/** Whether the controller has exactly the usable settings, or all configured ones. */
export function hasSettings(
  { name, log, partitionSettings }: ConfiguredTopic,
  { settings }: UsableSettings,
  state: ControllerState,
): boolean {
  const stored = state.topics.get(name)?.settings;
  return isDeepStrictEqual(stored, settings) || isDeepStrictEqual(stored, { ...log, ...partitionSettings });
}

/** @param wasTold whether the usable settings have reached the controller before, even if they were replaced since */
export function adoptionOf(
  configured: ConfiguredTopic,
  usable: UsableSettings,
  state: ControllerState,
  wasTold: boolean,
): Adoption {
  const topic = state.topics.get(configured.name);
  if (state.isDeleted(configured.topicId)) return 'deleted';
  if (topic === undefined) return 'due';
  if (topic.topicId !== configured.topicId) return 'name-taken';
  const lacksPartitions = topic.partitions.length < configured.partitions;
  const lacksMachine = configured.partitionSettings?.machine !== undefined && topic.settings['machine'] === undefined;
  // Settings that an operator has altered outrank the configuration.
  const lacksSettings = !wasTold && topic.isAltered !== true;
  if (!topic.isConfigured || lacksPartitions || lacksMachine || lacksSettings) return 'due';
  return usable.areAll ? 'done' : 'awaits-level';
}
