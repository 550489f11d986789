/** Coordinators store topic ids, so that a deleted topic is not confused with a new one of its name. */
import type { ClusterView, TopicView } from '../main.js';

export interface StoredTopic {
  readonly topic: string;
  readonly topicId: string;
}

/**
 * Finds a topic by its stored id, which may be the one that it had before a backup was restored. Undefined if the topic is deleted, or the
 * view is behind.
 */
export function storedTopic(view: ClusterView, { topic, topicId }: StoredTopic): TopicView | undefined {
  const named = view.topic(topic);
  return named?.topicId === topicId || named?.properties['formerIds']?.includes(topicId) ? named : undefined;
}
