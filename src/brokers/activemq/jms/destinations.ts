/**
 * Destinations, wildcards, and the names of their queues in the engine.
 *
 * A JMS queue is the engine's queue of the same name, which is also that of AMQP's default virtual host. Everything else is
 * `@jms:KIND/NAME`, which no client can name. A topic is only a name: each of its subscriptions is a queue.
 */
import { JmsError } from './errors.js';

export type DestinationType = 'queue' | 'topic' | 'temp-queue' | 'temp-topic';

export interface Destination {
  readonly type: DestinationType;
  /** The destination's name, whose segments are separated by dots. A name with commas is a list of destinations. */
  readonly name: string;
}

export const DEAD_LETTER_QUEUE = 'ActiveMQ.DLQ';
const MAX_NAME_LENGTH = 512;
const MAX_PARTS = 100;
/** The prefix with which AMQP escapes names that begin with `@`. */
const ESCAPE = '@%2F/';
const WILDCARD = /(?:^|\.)[*>](?:\.|$)/;
const SPECIAL = /[,*>]/;
/** `Consumer.NAME.VirtualTopic.TOPIC`, or a pattern for such names that begins with `Consumer`. */
const VIRTUAL_CONSUMER = /^Consumer\.(?:>|[^.]+\.(?:>|(?:VirtualTopic|\*)\.(.+)))$/s;

export function internalName(kind: DestinationType | 'client' | 'durable' | 'subscription', name: string): string {
  return `@jms:${kind}/${name}`;
}

/** The engine's queue for a destination. A temporary topic has an empty queue that marks its existence. */
export function queueNameOf({ type, name }: Destination): string {
  if (type !== 'queue') return internalName(type, name);
  return name.startsWith('@') ? ESCAPE + name : name;
}

/** The reverse of `queueNameOf`; undefined for any other queue. */
export function destinationOf(queueName: string): Destination | undefined {
  if (!queueName.startsWith('@')) return { type: 'queue', name: queueName };
  if (queueName.startsWith(ESCAPE)) return { type: 'queue', name: queueName.slice(ESCAPE.length) };
  const [, type, name] = /^@jms:(temp-queue|temp-topic)\/(.*)$/s.exec(queueName) ?? [];
  return name === undefined ? undefined : { type: type as DestinationType, name };
}

export function isTopic({ type }: Destination): boolean {
  return type === 'topic' || type === 'temp-topic';
}

export function isTemporary({ type }: Destination): boolean {
  return type === 'temp-queue' || type === 'temp-topic';
}

export function isPattern(destination: Destination): boolean {
  return !isTemporary(destination) && WILDCARD.test(destination.name);
}

/** Whether the destination's name is valid and is neither a list nor a pattern. */
export function isPlain({ name }: Destination): boolean {
  return name.length > 0 && name.length <= MAX_NAME_LENGTH && !SPECIAL.test(name);
}

/** A destination as ActiveMQ prints it: `queue://orders`. */
export function uriOf({ type, name }: Destination): string {
  return `${type}://${name}`;
}

/** The destinations of a list such as `a,b,topic://c`, or the destination itself. @throws JmsError InvalidDestination */
export function partsOf(destination: Destination): Destination[] {
  if (!destination.name.includes(',')) return [checked(destination)];
  const names = new Set(destination.name.split(',', MAX_PARTS + 1).map((name) => name.trim()));
  names.delete('');
  if (names.size === 0 || destination.name.split(',', MAX_PARTS + 1).length > MAX_PARTS) {
    throw new JmsError('InvalidDestination', `a composite destination must have 1 to ${MAX_PARTS} parts`);
  }
  return Array.from(names, (part) => {
    const [, type = destination.type, name] = /^(?:((?:temp-)?(?:queue|topic)):\/\/)?(.*)$/s.exec(part)!;
    return checked({ type: type as DestinationType, name: name! });
  });
}

/** Whether a name matches a wildcard pattern: `*` matches one segment, and `>` all remaining ones, or none. */
export function matches(pattern: string, name: string): boolean {
  let at = 0;
  for (let from = 0; from <= pattern.length; ) {
    const end = segmentEnd(pattern, from);
    const wildcard = end === from + 1 ? pattern[from] : undefined;
    if (wildcard === '>') return true;
    if (at > name.length) return false;
    const nameEnd = segmentEnd(name, at);
    if (wildcard !== '*' && pattern.slice(from, end) !== name.slice(at, nameEnd)) return false;
    from = end + 1;
    at = nameEnd + 1;
  }
  return at > name.length;
}

/** The virtual topic, or pattern of topics, whose messages the named queue receives. */
export function virtualTopicOf(queueName: string): string | undefined {
  const match = VIRTUAL_CONSUMER.exec(queueName);
  return match === null ? undefined : `VirtualTopic.${match[1] ?? '>'}`;
}

/** Whether the text can be stored: a lone surrogate has no UTF-8 form. */
export function isWellFormed(text: string): boolean {
  return !/\p{Surrogate}/u.test(text);
}

function segmentEnd(name: string, from: number): number {
  const end = name.indexOf('.', from);
  return end < 0 ? name.length : end;
}

function checked(destination: Destination): Destination {
  const { name } = destination;
  const problem =
    name.length === 0 || name.length > MAX_NAME_LENGTH
      ? `has ${name.length} characters; it must have 1 to ${MAX_NAME_LENGTH}`
      : !isWellFormed(name) && 'is not valid Unicode';
  if (problem) throw new JmsError('InvalidDestination', `the name of a destination ${problem}`);
  return destination;
}
