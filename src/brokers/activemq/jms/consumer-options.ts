/** ActiveMQ's consumer options as text: `consumer.NAME` after the `?` of a destination, and STOMP's headers `activemq.NAME`. */
import { JmsError } from './errors.js';

export interface ConsumerOptions {
  /**
   * The maximum number of dispatched messages that the client has neither acknowledged nor reported as delivered. With 0, the client
   * pulls.
   */
  readonly prefetch?: number | undefined;
  readonly selector?: string | undefined;
  /** The name of a durable subscription. */
  readonly durableName?: string | undefined;
  readonly noLocal?: boolean | undefined;
  /** The oldest exclusive consumer of a queue gets all of its messages. */
  readonly isExclusive?: boolean | undefined;
  readonly isBrowser?: boolean | undefined;
  readonly priority?: number | undefined;
  /** `isRetroactive` and `pendingLimit` concern only topics, where they are refused. */
  readonly isRetroactive?: boolean | undefined;
  readonly pendingLimit?: number | undefined;
}

const NONE: ConsumerOptions = {};

const PARSERS = new Map<string, (name: string, text: string) => ConsumerOptions>([
  ['prefetchSize', (name, text) => ({ prefetch: parseInteger(name, text, 2 ** 31) })],
  ['priority', (name, text) => ({ priority: parseInteger(name, text, 127) })],
  ['maximumPendingMessageLimit', (name, text) => ({ pendingLimit: parseInteger(name, text) })],
  ['exclusive', (name, text) => ({ isExclusive: parseBoolean(name, text) })],
  ['noLocal', (name, text) => ({ noLocal: parseBoolean(name, text) })],
  ['browser', (name, text) => ({ isBrowser: parseBoolean(name, text) })],
  ['retroactive', (name, text) => ({ isRetroactive: parseBoolean(name, text) })],
  ['selector', (_, selector) => ({ selector })],
  ['subscriptionName', (_, durableName) => ({ durableName })],
  // `dispatchAsync` only chooses a thread inside ActiveMQ, which no client can observe.
  ['dispatchAsync', () => NONE],
]);

/** @param prefix the prefix that each option name must have @throws JmsError */
export function consumerOptionsOf(given: Iterable<readonly [string, string]>, prefix: string): ConsumerOptions {
  const options: ConsumerOptions = {};
  for (const [name, text] of given) {
    const parse = name.startsWith(prefix) ? PARSERS.get(name.slice(prefix.length)) : undefined;
    if (parse === undefined) {
      const known = `${prefix} with ${[...PARSERS.keys()].join(', ')}`;
      throw new JmsError('General', `the option ${JSON.stringify(name.slice(0, 100))} is not supported: use ${known}`);
    }
    Object.assign(options, parse(name, text));
  }
  return options;
}

/** As in ActiveMQ, what follows the first `?` is not part of a destination's name. @throws JmsError */
export function splitOptions(text: string): readonly [name: string, ConsumerOptions] {
  const at = text.indexOf('?');
  if (at < 0) return [text, NONE];
  return [text.slice(0, at), consumerOptionsOf(new URLSearchParams(text.slice(at + 1)), 'consumer.')];
}

/** Parses an integer, capped at `max` because clients express "never" and "no limit" with the largest long. @throws JmsError */
export function parseInteger(name: string, text: string, max = Number.MAX_SAFE_INTEGER): number {
  if (/^[+-]?\d{1,19}$/.test(text.trim())) return Math.max(-max, Math.min(Number(text), max));
  throw invalid(name, text, 'an integer');
}

/** @throws JmsError */
export function parseBoolean(name: string, text: string): boolean {
  const word = text.trim().toLowerCase();
  if (word === 'true' || word === 'false') return word === 'true';
  throw invalid(name, text, 'true or false');
}

function invalid(name: string, text: string, expected: string): JmsError {
  return new JmsError('MessageFormat', `invalid ${name} ${JSON.stringify(text.slice(0, 40))}: expected ${expected}`);
}
