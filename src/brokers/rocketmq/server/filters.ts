/** A consumer's choice of messages, by tag or by an SQL-92 expression over their properties. */
import { VarveError } from '../../../main.js';
import { parseSelector } from '../../../queue/main.js';
import { quote, Refusal, Status } from '../protocol/codes.js';
import type { Properties } from '../protocol/message.js';

export type Filter = (properties: Properties) => boolean;

export interface Subscription {
  readonly type: string;
  readonly expression: string;
  /** The client's clock when it subscribed or last rebalanced. */
  readonly version: number;
}

export const EVERYTHING: Filter = () => true;
const MAX_EXPRESSION_LENGTH = 32_768;
const MAX_CACHED = 256;
/** Every pull names its filter. Oldest first. */
const selectors = new Map<string, Filter>();

/** @throws Refusal */
export function filterOf(type: string, expression: string): Filter {
  const unparsable = (why: string): Refusal => new Refusal(Status.SubscriptionParseFailed, why);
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
  if (selectors.size >= MAX_CACHED) selectors.delete(selectors.keys().next().value!);
  selectors.set(expression, filter);
  return filter;
}
