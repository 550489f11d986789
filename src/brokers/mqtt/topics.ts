/** Topic names and filters (MQTT 5 §4.7), and their routing keys on `amq.topic`. */

export const EXCHANGE = 'amq.topic';
/** The length limit of a topic, which is that of a routing key. */
export const MAX_TOPIC_BYTES = 255;

const SWAPPED: Readonly<Record<string, string>> = { '/': '.', '.': '/', '+': '*', '*': '+' };

/**
 * Whether the text is free of control characters and non-characters (§1.5.4). Clients such as mosquitto's disconnect on
 * those, and would get the message redelivered forever.
 */
export function isPlainText(text: string): boolean {
  return !/[\p{Control}\p{Noncharacter_Code_Point}]/u.test(text);
}

export function isTopic(name: string): boolean {
  return name !== '' && !/[+#]/.test(name) && isPlainText(name) && Buffer.byteLength(name) <= MAX_TOPIC_BYTES;
}

export function isFilter(filter: string): boolean {
  return isTopic(filter.replace(/(?<=^|\/)(?:\+(?=\/|$)|#$)/g, '_'));
}

export function matches(filter: string, topic: string): boolean {
  const wildcard = filter.search(/[+#]/);
  if (wildcard < 0) return filter === topic;
  if (wildcard > 1 && !topic.startsWith(filter.slice(0, wildcard - 1))) return false;
  if (topic.startsWith('$') && !filter.startsWith('$')) return false;
  const [wanted, levels] = [filter.split('/'), topic.split('/')];
  for (const [i, level] of wanted.entries()) {
    if (level === '#') return true;
    if (i === levels.length || (level !== '+' && level !== levels[i])) return false;
  }
  return wanted.length === levels.length;
}

/** The prefix that all topics matching the filter share. */
export function prefixOf(filter: string): string {
  return filter.replace(/\/?#$|\+.*/s, '');
}

/**
 * Converts a topic or filter to a routing key by swapping the separators, and the single-level wildcards. No two topics or filters have
 * the same key.
 */
export function routingKeyOf(topic: string): string {
  return topic.replace(/[/.]|(?<=^|\/)[+*](?=\/|$)/g, (sign) => SWAPPED[sign]!);
}

export function topicOf(routingKey: string): string {
  return routingKey.replace(/[/.]|(?<=^|\.)[+*](?=\.|$)/g, (sign) => SWAPPED[sign]!);
}
