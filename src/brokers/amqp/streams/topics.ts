/**
 * The topic of a stream. One that a declaration has created is the stream's *own*: it follows the stream's arguments and is deleted
 * with it. One that existed before is *adopted*: AMQP clients never change or delete it, and need its rights to use it.
 */
import { createHash } from 'node:crypto';
import type { ClusterView, TopicSettings, TopicView } from '../../../main.js';
import type { Queue } from '../../../queue/main.js';
import type { Table } from '../protocol/field-table.js';
import { DEFAULT_VHOST, unqualify } from '../routing/names.js';
import { ageMsOf, isAdopted } from '../routing/queue-declaration.js';

/** The topic property that holds the qualified name of its stream. */
export const OWNER_PROPERTY = 'amqp.stream';

const MIB = 2 ** 20;
const CENTURY_MS = 100 * 365 * 86_400_000;
const TOPIC_NAME = /^(?!\.+$|__)[\w.-]{1,249}$/;

/**
 * The stream's own name in the virtual host `/`, and `amq.VHOST.NAME` in others. No client can declare a name that begins with `amq.`,
 * so streams never share a topic. A name that no topic can have gets a hash.
 */
export function topicNameOf(qualified: string): string {
  const { vhost, name } = unqualify(qualified);
  const plain = vhost === DEFAULT_VHOST ? name : `amq.${vhost}.${name}`;
  if (TOPIC_NAME.test(plain) && /^(\/|[\w-]+)$/.test(vhost)) return plain;
  const hash = createHash('sha256').update(qualified).digest('hex').slice(0, 32);
  return `amq..${name.replace(/[^\w.-]/g, '_').slice(0, 150)}.${hash}`;
}

export function isOwnedBy(topic: TopicView, qualified: string): boolean {
  return topic.properties[OWNER_PROPERTY] === qualified;
}

/** Undefined if it has been deleted. A topic that somebody else has created in place of the stream's own does not count. */
export function topicOf(view: ClusterView, stream: Queue, name = topicNameOf(stream.name)): TopicView | undefined {
  const topic = view.topic(name);
  if (topic === undefined || topic.settings.machine !== undefined) return undefined;
  return isAdopted(stream) || isOwnedBy(topic, stream.name) ? topic : undefined;
}

export type Retention = Pick<TopicSettings, 'retentionMs' | 'retentionBytes' | 'segmentBytes'>;

/** The settings that these arguments ask for. */
export function retentionOf(args: Table): Retention {
  const ageMs = ageMsOf(args.get('x-max-age')?.text);
  const bytes = args.get('x-max-length-bytes')?.integer;
  const segmentBytes = args.get('x-stream-max-segment-size-bytes')?.integer;
  return {
    ...(ageMs !== undefined && { retentionMs: Math.min(ageMs, CENTURY_MS) }),
    ...(bytes !== undefined && { retentionBytes: Math.min(bytes, Number.MAX_SAFE_INTEGER) }),
    ...(segmentBytes !== undefined && { segmentBytes: Math.max(MIB, Math.min(segmentBytes, 1024 * MIB)) }),
  };
}
