/** Consumers' message filters, by tag or by an SQL-92 expression over message properties. */
import { VarveError } from '../../../main.js';
import { parseSelector } from '../../../queue/main.js';
import { quote, RemotingError, Status } from '../protocol/codes.js';
import type { Properties } from '../protocol/message.js';

export type Filter = (properties: Properties) => boolean;

export interface Subscription {
  readonly type: string;
  readonly expression: string;
  /** The subscription's version: the client's clock time when it subscribed or last rebalanced. */
  readonly version: number;
}

const EVERYTHING: Filter = () => true;
const MAX_EXPRESSION_LENGTH = 32_768;
/** The total length of cached expressions, each counted with at least `MIN_CACHED_LENGTH`. */
const MAX_CACHED_LENGTH = 256 * 1024;
const MIN_CACHED_LENGTH = 1024;
/** A cache of parsed filters, oldest first, since every pull names its filter. */
const selectors = new Map<string, Filter>();
let cachedLength = 0;
/** The limit on the work steps charged for one match, since a selector gives up at its own step limit. */
const MAX_MATCH_STEPS = 10_000;

export type Choice = Pick<Subscription, 'type' | 'expression'>;

/** An upper bound on the work steps to match properties of this length. A pattern may be tried at every character. */
export function matchSteps({ type, expression: { length } }: Choice, propertiesLength: number): number {
  return type === 'SQL92' ? length / 64 + Math.min(MAX_MATCH_STEPS, (length * propertiesLength) / 1024) : 0;
}

/** @throws RemotingError */
export function filterOf(type: string, expression: string): Filter {
  const unparsable = (why: string): RemotingError => new RemotingError(Status.SubscriptionParseFailed, why);
  if (expression.length > MAX_EXPRESSION_LENGTH)
    throw unparsable(`a filter has up to ${MAX_EXPRESSION_LENGTH} characters`);
  if (type === 'TAG' || type === '') {
    if (expression === '' || expression === '*') return EVERYTHING;
    const tags = new Set<string | undefined>(expression.split('||').map((tag) => tag.trim()));
    tags.delete('');
    return tags.size === 0 ? EVERYTHING : (properties) => tags.has(properties.get('TAGS'));
  }
  if (type !== 'SQL92') throw unparsable(`unknown filter type ${quote(type)}: expected TAG or SQL92`);
  let filter = selectors.get(expression);
  if (filter !== undefined) return filter;
  try {
    const selector = parseSelector(expression, 'rocketmq');
    filter = (properties) => selector((name) => properties.get(name));
  } catch (error) {
    throw error instanceof VarveError ? unparsable(error.message) : error;
  }
  cachedLength += Math.max(expression.length, MIN_CACHED_LENGTH);
  for (const oldest of selectors.keys()) {
    if (cachedLength <= MAX_CACHED_LENGTH) break;
    selectors.delete(oldest);
    cachedLength -= Math.max(oldest.length, MIN_CACHED_LENGTH);
  }
  selectors.set(expression, filter);
  return filter;
}
