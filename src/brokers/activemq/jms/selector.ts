/** Selectors on JMS messages: the headers that they can name, and what they cost. */
import { type PropertyValue, parseSelector } from '../../../queue/main.js';
import { isWellFormed, uriOf } from './destinations.js';
import { hasCode, JmsError, unsupported } from './errors.js';
import { type JmsMessage, longOf } from './message.js';

/** The number of selector evaluation steps that count as one step of a request's budget. */
export const SELECTOR_STEPS = 200;
export const CONVERT_STRINGS = 'convert_string_expressions:';
const STRINGS = /'[^']*'/g;
/** Headers that ActiveMQ's selectors support and ours do not: they change while a message waits, or are not stored. */
const UNKNOWN_HEADERS =
  /\bJMS(?:Redelivered|XDeliveryCount|XProducerTXID|XGroupFirstForConsumer|ActiveMQBroker(?:InTime|OutTime|Path))\b/;

/** @param work a step budget, which the evaluation reduces. If it falls below 0, the evaluation was abandoned and the result means nothing */
export type MessageFilter = (message: JmsMessage, work?: { steps: number }) => boolean;

/** Validates and parses a new consumer's selector. @returns undefined for a blank selector; @throws JmsError */
export function checkedFilterOf(selector: string | undefined): MessageFilter | undefined {
  if (selector === undefined || selector.trim() === '') return undefined;
  if (!isWellFormed(selector)) throw new JmsError('InvalidSelector', 'the selector is not valid Unicode');
  const filter = filterOf(selector);
  const header = UNKNOWN_HEADERS.exec(selector.replace(STRINGS, ' '))?.[0];
  if (header !== undefined) throw unsupported(`a selector on ${header}`, 'InvalidSelector');
  return filter;
}

/**
 * With the prefix `convert_string_expressions:`, strings are compared as numbers and booleans.
 * @throws JmsError InvalidSelector
 */
export function filterOf(selector: string): MessageFilter {
  const converts = selector.startsWith(CONVERT_STRINGS);
  try {
    const test = parseSelector(selector.slice(converts ? CONVERT_STRINGS.length : 0), converts ? 'jms-strings' : 'jms');
    return (message, work) => test((name) => fieldOf(message, name), work);
  } catch (error) {
    throw hasCode(error, 'INVALID_ARGUMENT') ? new JmsError('InvalidSelector', error.message) : error;
  }
}

/** The approximate memory of a parsed selector. Parsing takes a microsecond for each 64 bytes of that. */
export function selectorBytes(selector: string): number {
  return 12 * selector.length + 128 * selector.replace(STRINGS, ' ').length;
}

function fieldOf(message: JmsMessage, name: string): PropertyValue | undefined {
  switch (name) {
    case 'JMSMessageID':
      return message.id;
    case 'JMSCorrelationID':
      return message.correlationId;
    case 'JMSDestination':
      return uriOf(message.originalDestination ?? message.destination);
    case 'JMSReplyTo':
      return message.replyTo && uriOf(message.replyTo);
    case 'JMSType':
      return message.type;
    case 'JMSPriority':
      return message.priority;
    case 'JMSDeliveryMode':
      return message.isPersistent ? 'PERSISTENT' : 'NON_PERSISTENT';
    case 'JMSTimestamp':
      return longOf(message.timestamp);
    case 'JMSExpiration':
      return longOf(message.expiration);
    case 'JMSXGroupID':
      return message.group;
    case 'JMSXGroupSeq':
      return message.groupSequence ?? 0;
    default:
      return Object.hasOwn(message.properties, name) ? message.properties[name] : undefined;
  }
}
