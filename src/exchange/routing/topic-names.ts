/** The name of the topic that holds a stream's messages. */
import { createHash } from 'node:crypto';
import type { Queue } from '../../queue/main.js';
import { DEFAULT_VHOST, unqualify } from './names.js';
import { hasMark } from './queue-declaration.js';

const TOPIC_NAME = /^(?!\.+$|__)[\w.-]{1,249}$/;

export function topicNameOf(stream: Queue): string {
  return topicNameFor(stream.name, hasMark(stream, 'hasPrivateTopic'));
}

/**
 * A stream's topic is named after the stream in the virtual host `/`, and `amq.VHOST.NAME` in others. No client can
 * declare a name that begins with `amq.`, so streams never share a topic. Private topics and invalid topic names get a
 * hashed name.
 */
export function topicNameFor(qualified: string, isPrivate = false): string {
  const { vhost, name } = unqualify(qualified);
  const plain = vhost === DEFAULT_VHOST ? name : `amq.${vhost}.${name}`;
  if (!isPrivate && TOPIC_NAME.test(plain) && /^(\/|[\w-]+)$/.test(vhost)) return plain;
  const hash = createHash('sha256').update(qualified).digest('hex').slice(0, 32);
  return `amq..${name.replace(/[^\w.-]/g, '_').slice(0, 150)}.${hash}`;
}
