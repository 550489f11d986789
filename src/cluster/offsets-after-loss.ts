/** Decides which logs skip offsets after an accepted loss (record/loss-gap.ts). */
import type { ControllerState } from '../controller/controller-state.js';
import { isInternal } from '../controller/internal-topics.js';
import { RESTORING } from './partition-settings.js';

export function skipsLostOffsets(state: ControllerState, topicId: string): boolean {
  const topic = state.topicOf(topicId);
  // No client keeps a position in the cluster's own logs.
  if (topic === undefined || isInternal(topic.name, topic.settings['machine'])) return false;
  // A restore or a migration resumes at the log's end, and copies the lost records again to the same offsets.
  return topic.properties?.[RESTORING] === undefined;
}
