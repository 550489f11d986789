/** ActiveMQ's scheduled delivery: `AMQ_SCHEDULED_DELAY`, `_PERIOD` and `_REPEAT`. Each repetition is stored as a message of its own. */
import { JmsError } from './errors.js';
import type { Ids } from './ids.js';
import { type JmsMessage, MAX_MS, sizeOf } from './message.js';

/** ActiveMQ's default limit on the repetitions of a scheduled message. */
const MAX_REPEATS = 1000;
/** Limits on the scheduled copies of one message, over all its destinations. */
const MAX_TOTAL = { bytes: 64 * 2 ** 20, copies: 100_000 };

export function isScheduled(given: JmsMessage['properties']): boolean {
  return (given['AMQ_SCHEDULED_DELAY'] ?? given['AMQ_SCHEDULED_PERIOD'] ?? given['AMQ_SCHEDULED_CRON']) !== undefined;
}

/**
 * The copies of a scheduled message, each with its delay; undefined if it is not scheduled.
 * @param parts the parts of the message's destination
 * @param fanOut gives the number of queues and subscriptions that each copy may reach
 * @throws JmsError MessageFormat
 */
export function scheduleOf(
  message: JmsMessage,
  ids: Ids,
  parts: number,
  fanOut: () => number,
): [JmsMessage, delayMs: number][] | undefined {
  const given = message.properties;
  if (!isScheduled(given)) return undefined;
  if (given['AMQ_SCHEDULED_CRON'] !== undefined) {
    throw new JmsError('MessageFormat', 'AMQ_SCHEDULED_CRON is not supported: use AMQ_SCHEDULED_DELAY');
  }
  const { AMQ_SCHEDULED_DELAY, AMQ_SCHEDULED_PERIOD, AMQ_SCHEDULED_REPEAT, ...others } = given;
  const repeats = integer('AMQ_SCHEDULED_REPEAT', AMQ_SCHEDULED_REPEAT, MAX_REPEATS);
  const delayMs = integer('AMQ_SCHEDULED_DELAY', AMQ_SCHEDULED_DELAY, MAX_MS / 2);
  const periodMs = integer('AMQ_SCHEDULED_PERIOD', AMQ_SCHEDULED_PERIOD, MAX_MS / 2 / MAX_REPEATS);
  if (repeats > 0 && (repeats * parts * sizeOf(message) > MAX_TOTAL.bytes || repeats * fanOut() > MAX_TOTAL.copies)) {
    const limit = `${MAX_TOTAL.bytes} bytes and ${MAX_TOTAL.copies} copies, over all its queues and subscriptions`;
    throw new JmsError('MessageFormat', `the repetitions of a message may have ${limit}`);
  }
  const job = `ID:${ids.unique()}`;
  const properties = { ...others, scheduledJobId: message.id ?? job };
  const encodings = Object.entries(message.encodings ?? {}).filter(([name]) => !name.startsWith('AMQ_SCHEDULED_'));
  const kept = encodings.length === 0 ? undefined : Object.fromEntries(encodings);
  return Array.from({ length: repeats + 1 }, (_, i) => {
    const waitMs = delayMs + i * periodMs;
    const copy: JmsMessage = {
      ...message,
      // Each copy needs a new id: clients drop an id that they have seen, or that is far behind its producer's latest.
      id: `${job}:1:1:${i + 1}`,
      timestamp: message.timestamp && message.timestamp + waitMs,
      expiration: message.expiration && message.expiration + waitMs,
      properties,
      encodings: kept,
    };
    return [copy, waitMs];
  });
}

function integer(name: string, value: unknown, max: number): number {
  const number = Number(value ?? 0);
  if (Number.isInteger(number) && number >= 0 && number <= max) return number;
  throw new JmsError('MessageFormat', `invalid ${name} ${String(value).slice(0, 100)}: expected 0 to ${max}`);
}
