/** Queues and their messages, as tables and as JSON. */
import { isUtf8 } from 'node:buffer';
import { printable } from '../../input/terminal-text.js';
import type { PeekedMessage, QueueSummary } from '../../queue/operators/administration.js';
import type { Queue } from '../../queue/main.js';
import { newTable } from '../reports/topic-report.js';

const SHOWN_BODY_LENGTH = 200;

export function queueJson({ oldestAt, ...queue }: QueueSummary): object {
  return { ...queue, oldestAt: oldestAt === undefined ? null : new Date(oldestAt).toISOString() };
}

export function renderQueues(queues: readonly QueueSummary[]): string {
  if (queues.length === 0) return 'no queues';
  const table = newTable(
    ['queue', 'ready', 'unacknowledged', 'delayed', 'consumers', 'oldest', 'dead letters', 'stored bytes'],
    ['left', 'right', 'right', 'right', 'right', 'right', 'right', 'right'],
  );
  for (const queue of queues) {
    const { name, ready, unacknowledged, delayed, consumers, oldestAt, deadLetters, storedBytes } = queue;
    const isStream = queue.topic !== undefined;
    const age = oldestAt === undefined ? '-' : `${Math.max(0, Math.round((Date.now() - oldestAt) / 1000))} s`;
    table.push([
      `${printable(name)}${isStream ? ' (stream)' : ''}`,
      ready,
      unacknowledged,
      delayed,
      consumers,
      age,
      deadLetters ?? '-',
      isStream ? '-' : (storedBytes ?? '-'),
    ]);
  }
  return table.toString();
}

export function renderQueue(queue: QueueSummary & Pick<Queue, 'settings'>): string {
  const { shard, isExclusive, readyBytes, topic, settings } = queue;
  return `${renderQueues([queue])}\n${renderFacts({ topic, readyBytes, shard, exclusive: isExclusive, ...settings })}`;
}

export function renderFacts(facts: object): string {
  return Object.entries(facts)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name}: ${JSON.stringify(value)}`)
    .join('\n');
}

/** A body that is not UTF-8 is given in base64, and a 64-bit property as a string. */
export function messageJson({
  message: { body, properties = {}, ...fields },
  storedAt,
  ...rest
}: PeekedMessage): object {
  const bodyEncoding = isUtf8(body) ? 'utf8' : 'base64';
  const shown = Object.entries(properties).map(([name, value]) => [
    name,
    typeof value === 'bigint' ? `${value}` : value,
  ]);
  return {
    storedAt: new Date(storedAt).toISOString(),
    ...rest,
    ...fields,
    properties: Object.fromEntries(shown),
    bodyEncoding,
    body: body.toString(bodyEncoding),
  };
}

export function renderMessages(messages: readonly PeekedMessage[]): string {
  if (messages.length === 0) return 'no ready messages';
  const table = newTable(
    ['stored', 'redeliveries', 'dead letter', 'bytes', 'body'],
    ['left', 'right', 'left', 'right', 'left'],
  );
  for (const { message, storedAt, redeliveries, bodyBytes } of messages) {
    const { body, deadLetterQueue, deadLetterReason = 'moved', deadLetterDetail } = message;
    const detail = deadLetterDetail === undefined ? '' : `: ${printable(deadLetterDetail.slice(0, SHOWN_BODY_LENGTH))}`;
    const origin =
      deadLetterQueue === undefined ? '-' : `${deadLetterReason} in ${printable(deadLetterQueue)}${detail}`;
    const text = `${printable(body.toString('utf8', 0, SHOWN_BODY_LENGTH))}${bodyBytes > SHOWN_BODY_LENGTH ? '…' : ''}`;
    table.push([new Date(storedAt).toISOString(), redeliveries, origin, bodyBytes, text]);
  }
  return table.toString();
}
