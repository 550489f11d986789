/** The length and characters of topic names, and the names of the cluster's own logs. */

/** The longest topic name, as in Kafka. */
export const MAX_TOPIC_LENGTH = 249;
export const TOPIC_PATTERN: RegExp = new RegExp(`^[a-zA-Z0-9._-]{1,${MAX_TOPIC_LENGTH}}$`);

/** The longest topic name in release 0.1.0. It fits into a directory name (255 bytes) beside partition, topic id and suffix. */
const SHORT_TOPIC_LENGTH = 200;

/** The name needs feature level 4, and is shortened in directory names. Also true of the shortened name. */
export function isLongTopic(topic: string): boolean {
  return topic.length > SHORT_TOPIC_LENGTH;
}

/** The topic in directory names. No valid name contains "~", and the topic id tells equal prefixes apart. */
export function shortenedTopic(topic: string): string {
  return isLongTopic(topic) ? `${topic.slice(0, SHORT_TOPIC_LENGTH)}~` : topic;
}

/** A topic's name becomes part of a path: nothing that could leave the data directory. */
export function isTopicName(name: string): boolean {
  return TOPIC_PATTERN.test(name) && !/^\.+$/.test(name);
}

/** The topic of the controller's log; no other may have its name. */
export const CONTROLLER_TOPIC = '__controller';
/** The topic of the committed offsets; no other may have its name. */
export const POSITIONS_TOPIC = '__positions';

export function isInternalTopic(name: string): boolean {
  return name === CONTROLLER_TOPIC || name === POSITIONS_TOPIC;
}
