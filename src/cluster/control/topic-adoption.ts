/** Decides whether a topic of this node's configuration still has to be registered with the controller, or updated there. Pure. */
import { isDeepStrictEqual } from 'node:util';
import type { ControllerCommand } from '../../controller/commands.js';
import type { ControllerState } from '../../controller/controller-state.js';
import type { ConfiguredTopic } from './configured-topics.js';

type TopicSettings = Extract<ControllerCommand, { type: 'adopt-topic' }>['settings'];

export type Adoption =
  /** The topic was deleted, and the configuration does not bring it back. */
  | 'deleted'
  /** Another topic has the name. */
  | 'name-taken'
  /** The controller lacks the topic, some of its partitions, or its settings. */
  | 'due'
  | 'done';

export function settingsOf({ log, partitionSettings }: ConfiguredTopic): TopicSettings {
  return { ...log, ...partitionSettings };
}

/** Whether the controller has exactly the configured settings. */
export function hasSettings(configured: ConfiguredTopic, state: ControllerState): boolean {
  return isDeepStrictEqual(state.topics.get(configured.name)?.settings, settingsOf(configured));
}

/** @param wasTold whether the configured settings have reached the controller before, even if they were replaced since */
export function adoptionOf(configured: ConfiguredTopic, state: ControllerState, wasTold: boolean): Adoption {
  const topic = state.topics.get(configured.name);
  if (state.isDeleted(configured.topicId)) return 'deleted';
  if (topic === undefined) return 'due';
  if (topic.topicId !== configured.topicId) return 'name-taken';
  const lacksPartitions = topic.partitions.length < configured.partitions;
  const lacksMachine = configured.partitionSettings?.machine !== undefined && topic.settings['machine'] === undefined;
  // Settings that an operator has altered outrank the configuration.
  const lacksSettings = !wasTold && topic.isAltered !== true;
  return !topic.isConfigured || lacksPartitions || lacksMachine || lacksSettings ? 'due' : 'done';
}
