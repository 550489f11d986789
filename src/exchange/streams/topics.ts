/**
 * The topic of a stream. A topic that the stream's declaration created is the stream's *own*: it follows the stream's
 * arguments and is deleted with it. A topic that existed before is *adopted*: AMQP clients never change or delete it,
 * and need rights on it.
 */
import type { ClusterView, TopicView } from '../../main.js';
import type { Queue } from '../../queue/main.js';
import { isAdopted } from '../routing/queue-declaration.js';
import { topicNameFor, topicNameOf } from '../routing/topic-names.js';

export { topicNameFor, topicNameOf };

/** The topic property that holds the qualified name of its stream. */
export const OWNER_PROPERTY = 'amqp.stream';

export function isOwnedBy(topic: TopicView, qualified: string): boolean {
  return topic.properties[OWNER_PROPERTY] === qualified;
}

/**
 * The stream's topic; undefined if it has been deleted. A topic that somebody else has created in place of the stream's own does not
 * count.
 */
export function topicOf(view: ClusterView, stream: Queue, name = topicNameOf(stream)): TopicView | undefined {
  const topic = view.topic(name);
  if (topic === undefined || topic.settings.machine !== undefined) return undefined;
  return isAdopted(stream) || isOwnedBy(topic, stream.name) ? topic : undefined;
}
