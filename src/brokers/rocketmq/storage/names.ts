/** Maps RocketMQ's names to Varve topic names. RocketMQ allows "%" and "|" but no dot, so a dot begins an escape. */
import { quote, RemotingError, Status } from '../protocol/codes.js';

export const RETRY_PREFIX = '%RETRY%';
export const DLQ_PREFIX = '%DLQ%';
/** RocketMQ's limits on the length of names. */
const MAX_LENGTH = { topic: 127, group: 120 };
const NAME = /^[\w%|-]+$/;

export function isTopicName(name: string): boolean {
  return name.length <= MAX_LENGTH.topic && NAME.test(name);
}

/** @throws RemotingError */
export function checkName(kind: 'topic' | 'group', name: unknown): string {
  if (typeof name === 'string' && name.length <= MAX_LENGTH[kind] && NAME.test(name)) return name;
  const rule = `use 1 to ${MAX_LENGTH[kind]} characters of a-z, A-Z, 0-9, "_", "-", "%" and "|"`;
  throw new RemotingError(
    Status.InvalidParameter,
    `invalid ${kind} name ${quote(typeof name === 'string' ? name : '')}: ${rule}`,
  );
}

/** The consumer group whose retry or dead-letter topic this is. */
export function groupOf(topic: string): string | undefined {
  if (topic.startsWith(RETRY_PREFIX)) return topic.slice(RETRY_PREFIX.length);
  return topic.startsWith(DLQ_PREFIX) ? topic.slice(DLQ_PREFIX.length) : undefined;
}

/** @param topic a RocketMQ topic name that has passed `checkName` */
export function varveName(topic: string): string {
  if (!/[%|]/.test(topic)) return topic;
  const group = groupOf(topic);
  const prefix = group === undefined ? '' : `rocketmq.${topic.startsWith(RETRY_PREFIX) ? 'retry' : 'dlq'}.`;
  return prefix + (group ?? topic).replaceAll('%', '.25').replaceAll('|', '.7c');
}

/** The inverse of `varveName`. */
export function rocketmqName(topic: string): string {
  const named = topic.replace(/^rocketmq\.retry\./, RETRY_PREFIX).replace(/^rocketmq\.dlq\./, DLQ_PREFIX);
  return named.replaceAll('.25', '%').replaceAll('.7c', '|');
}
