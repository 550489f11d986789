/** The length and characters of topic names. */

/** As in Kafka. */
export const MAX_TOPIC_LENGTH = 249;
export const TOPIC_PATTERN: RegExp = new RegExp(`^[a-zA-Z0-9._-]{1,${MAX_TOPIC_LENGTH}}$`);

/** The limit of release 0.1.0. It fits into a directory name (255 bytes) beside partition, topic id and suffix. */
const SHORT_TOPIC_LENGTH = 200;

/** The name needs feature level 4, and is shortened in directory names. Also true of the shortened name. */
export function isLongTopic(topic: string): boolean {
  return topic.length > SHORT_TOPIC_LENGTH;
}

/** The topic in directory names. No valid name contains "~", and the topic id tells equal prefixes apart. */
export function shortenedTopic(topic: string): string {
  return isLongTopic(topic) ? `${topic.slice(0, SHORT_TOPIC_LENGTH)}~` : topic;
}
