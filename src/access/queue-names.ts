/**
 * Names across virtual hosts. The queue engine and ACLs have one namespace: a name of the virtual host `/` stands for itself, and any
 * other is `@VHOST/NAME`. The mapping is reversible, so no name reaches into another virtual host. The brokers
 * keep their own queues under `@PREFIX:NAME`, which no client can name.
 */
import type { Rule } from '../errors/arguments.js';

/** The longest queue name in bytes, which is AMQP's limit. */
const LABEL_BYTES = 255;

/** The names under which an administrator may create a queue: those that an AMQP client could declare. */
export const DECLARABLE_NAME: Rule = {
  expected: `NAME or @VHOST/NAME, of up to ${LABEL_BYTES} bytes and not beginning with "amq."`,
  test(name) {
    if (typeof name !== 'string') return false;
    const [, vhost = '%2F', label = name] = /^@([\w.!~*'()%-]+)\/(.*)$/s.exec(name) ?? [];
    const isPlain = label === name ? qualifyName('/', name) === name : vhost !== '%2F' || label.startsWith('@');
    return isPlain && label !== '' && !label.startsWith('amq.') && Buffer.byteLength(label) <= LABEL_BYTES;
  },
};

/** Whether only a broker may change this queue. The queue of a durable JMS subscription has such a name, but holds a client's messages. */
export function isBrokersOwn(name: string): boolean {
  return /^@[^/]*:/.test(name) && !name.startsWith('@jms:durable/');
}

/** The name of a virtual host's queue or exchange in ACLs and in the queue engine. */
export function qualifyName(vhost: string, name: string): string {
  return vhost === '/' && !name.startsWith('@') ? name : `@${encodeURIComponent(vhost)}/${name}`;
}

/** The inverse of `qualifyName`. Undefined for a name that no client of any virtual host can give. */
export function placeOf(qualified: string): { vhost: string; name: string } | undefined {
  if (!qualified.startsWith('@')) return { vhost: '/', name: qualified };
  const slash = qualified.indexOf('/');
  try {
    const [vhost, name] = [decodeURIComponent(qualified.slice(1, slash)), qualified.slice(slash + 1)];
    return qualifyName(vhost, name) === qualified ? { vhost, name } : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Returns the ACL resource name of the ActiveMQ virtual topic that feeds a consumer queue. A queue name with a wildcard, such as
 * `Consumer.a.VirtualTopic.*.eu`, gives `VirtualTopic.>`, so the client needs a right on every topic that it might match.
 */
export function virtualTopicResource(queue: string): string | undefined {
  const match = /^Consumer\.(?:>|[^.]+\.(?:>|(?:VirtualTopic|\*)\.(.+)))$/s.exec(queue);
  if (match === null) return undefined;
  // The broker drops options after a question mark.
  return `VirtualTopic.${match[1] ?? '>'}`.split('?', 1)[0]!.replace(/\.[*>](?:\..*)?$/s, '.>');
}
