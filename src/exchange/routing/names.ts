/** The names that queues and exchanges of virtual hosts have in the engine and in ACLs. */
export { qualifyName as qualify } from '../../main.js';

export const DEFAULT_VHOST = '/';
/** Direct reply-to: the pseudo-queue, and the prefix of each consumer's own queue. */
export const REPLY_TO = 'amq.rabbitmq.reply-to';

/** The name of the queue that holds a virtual host's delayed messages. Clients cannot refer to it. */
export function delayQueueName(vhost: string): string {
  return `@${encodeURIComponent(vhost)}:delayed`;
}

/** The reverse of `qualify` and `delayQueueName`. */
export function unqualify(qualified: string): { vhost: string; name: string } {
  const [, vhost, name] = /^@([^/:]*)[/:](.*)$/s.exec(qualified) ?? [];
  return name === undefined ? { vhost: DEFAULT_VHOST, name: qualified } : { vhost: decodeURIComponent(vhost!), name };
}

/** RabbitMQ drops line breaks from the names in declarations. */
export function withoutLineBreaks(name: string): string {
  return name.replace(/[\r\n]/g, '');
}
