/** The length and characters of topic names, and the names of the cluster's own logs. */

/** The longest topic name, as in Kafka. */
export const MAX_TOPIC_LENGTH = 249;
export const TOPIC_PATTERN: RegExp = new RegExp(`^[a-zA-Z0-9._-]{1,${MAX_TOPIC_LENGTH}}$`);

/** The longest topic name in release 0.1.0. It fits into a directory name (255 bytes) beside partition, topic id and suffix. */
const SHORT_TOPIC_LENGTH = 200;

/** Whether a topic name is so long that it is shortened in directory names. True of the shortened form too. */
export function isLongTopic(topic: string): boolean {
  return topic.length > SHORT_TOPIC_LENGTH;
}

/** A topic's name as used in directory names. No valid name contains "~", and the topic id distinguishes names with the same prefix. */
export function shortenedTopic(topic: string): string {
  return isLongTopic(topic) ? `${topic.slice(0, SHORT_TOPIC_LENGTH)}~` : topic;
}

/** Whether a topic name is valid. It becomes part of a path, so names such as ".." that could leave the data directory are refused. */
export function isTopicName(name: string): boolean {
  return TOPIC_PATTERN.test(name) && !/^\.+$/.test(name);
}

/** The reserved name of the topic that holds the controller's log. */
export const CONTROLLER_TOPIC = '__controller';
/** The reserved name of the topic that holds the committed offsets. */
export const POSITIONS_TOPIC = '__positions';

/** The `machine` setting of a table's topic. Every node runs this kind. */
export const TABLE_MACHINE = 'varve-table';

export function isInternalTopic(name: string): boolean {
  return name === CONTROLLER_TOPIC || name === POSITIONS_TOPIC;
}
