/**
 * The topic of a stream. One that a declaration has created is the stream's *own*: it follows the stream's arguments and is deleted
 * with it. One that existed before is *adopted*: AMQP clients never change or delete it, and need its rights to use it.
 */
import { createHash } from 'node:crypto';
import type { ClusterView, TopicView } from '../../../main.js';
import type { Queue } from '../../../queue/main.js';
import { DEFAULT_VHOST, unqualify } from '../routing/names.js';
import { hasMark, isAdopted } from '../routing/queue-declaration.js';

/** The topic property that holds the qualified name of its stream. */
export const OWNER_PROPERTY = 'amqp.stream';

const TOPIC_NAME = /^(?!\.+$|__)[\w.-]{1,249}$/;

export function topicNameOf(stream: Queue): string {
  return topicNameFor(stream.name, hasMark(stream, 'hasPrivateTopic'));
}

/**
 * The stream's own name in the virtual host `/`, and `amq.VHOST.NAME` in others. No client can declare a name that begins with `amq.`,
 * so streams never share a topic. A name that no topic can have gets a hash, and so does a private one.
 */
export function topicNameFor(qualified: string, isPrivate = false): string {
  const { vhost, name } = unqualify(qualified);
  const plain = vhost === DEFAULT_VHOST ? name : `amq.${vhost}.${name}`;
  if (!isPrivate && TOPIC_NAME.test(plain) && /^(\/|[\w-]+)$/.test(vhost)) return plain;
  const hash = createHash('sha256').update(qualified).digest('hex').slice(0, 32);
  return `amq..${name.replace(/[^\w.-]/g, '_').slice(0, 150)}.${hash}`;
}

export function isOwnedBy(topic: TopicView, qualified: string): boolean {
  return topic.properties[OWNER_PROPERTY] === qualified;
}

/** Undefined if it has been deleted. A topic that somebody else has created in place of the stream's own does not count. */
export function topicOf(view: ClusterView, stream: Queue, name = topicNameOf(stream)): TopicView | undefined {
  const topic = view.topic(name);
  if (topic === undefined || topic.settings.machine !== undefined) return undefined;
  return isAdopted(stream) || isOwnedBy(topic, stream.name) ? topic : undefined;
}
