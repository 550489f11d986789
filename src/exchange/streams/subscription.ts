/** The arguments of `basic.consume` on a stream: where to begin, and what to deliver. */
import type { Queue } from '../../queue/main.js';
import { AmqpError } from '../format/errors.js';
import type { Field, Table } from '../format/field-table.js';
import { ageMsOf, isStream } from '../routing/queue-declaration.js';

const ARGUMENTS: readonly string[] = [
  'x-stream-offset',
  'x-stream-filter',
  'x-stream-match-unfiltered',
  'x-stream-partition',
];

/** Where a stream consumer starts. A number is an offset. */
export type Start = 'first' | 'last' | 'next' | number | { readonly timestamp: number };

export interface Subscription {
  readonly start: Start;
  /** The partition to read; undefined for all partitions, including those added later. */
  readonly partition: number | undefined;
  readonly wants: (filterValue: string | undefined) => boolean;
}

/**
 * Validates a consume request on a queue of any type.
 * @param prefetch the limit that the consumer would have
 * @throws AmqpError if the queue's type rules the request out
 */
export function checkConsumer(
  queue: Queue,
  request: Readonly<{ noAck: boolean; exclusive: boolean; arguments: Table }>,
  prefetch: number,
  where: string,
): void {
  const foreign = (isStream(queue) ? ['x-priority'] : ARGUMENTS).find((name) => request.arguments.has(name));
  if (foreign !== undefined) {
    const why = isStream(queue) ? 'every consumer of a stream gets all messages' : 'it is not a stream';
    throw new AmqpError('PRECONDITION_FAILED', `invalid arg '${foreign}' for ${where}: ${why}`);
  }
  if (!isStream(queue)) return;
  if (prefetch === 0)
    throw new AmqpError('PRECONDITION_FAILED', `consumer prefetch count is not set for stream ${where}`);
  if (request.noAck)
    throw new AmqpError('NOT_IMPLEMENTED', `automatic acknowledgement not supported by stream ${where}`);
}

/** @param where the stream, as reply texts name it @throws AmqpError PRECONDITION_FAILED */
export function subscriptionOf(args: Table, partitions: number, nowMs: number, where: string): Subscription {
  const invalid = (name: string, expected: string): AmqpError =>
    new AmqpError('PRECONDITION_FAILED', `invalid arg '${name}' for ${where}: expected ${expected}`);
  const read = <T>(name: string, expected: string, parse: (field: Field) => T | undefined): T | undefined => {
    const field = args.get(name);
    const value = field && parse(field);
    if (field !== undefined && value === undefined) throw invalid(name, expected);
    return value;
  };
  const start = read('x-stream-offset', 'first, last, next, an offset, a timestamp or an age such as 1h', (field) =>
    startOf(field, nowMs),
  );
  const partition = read('x-stream-partition', `an integer from 0 to ${partitions - 1}`, ({ integer = -1 }) =>
    integer >= 0 && integer < partitions ? integer : undefined,
  );
  if (typeof start === 'number' && start > 0 && partitions > 1 && partition === undefined)
    throw invalid('x-stream-offset', `x-stream-partition with it, since each of ${partitions} partitions has offsets`);
  const filter = read('x-stream-filter', 'a string or an array of strings', (field) => {
    const values = (field.items ?? [field]).map(({ text }) => text);
    return values.includes(undefined) ? undefined : new Set(values);
  });
  const unfiltered = read('x-stream-match-unfiltered', 'a boolean', ({ boolean }) => boolean) ?? false;
  return {
    start: start ?? 'next',
    partition,
    wants: (value) => filter === undefined || (value === undefined ? unfiltered : filter.has(value)),
  };
}

function startOf(field: Field, nowMs: number): Start | undefined {
  const { text, integer } = field;
  const safe = (value: number): number => Math.max(0, Math.min(value, Number.MAX_SAFE_INTEGER));
  if (text === 'first' || text === 'last' || text === 'next') return text;
  if (integer !== undefined) return safe(integer);
  if (field.letter === 'T') return { timestamp: safe(1000 * Number(field.bytes.readBigUInt64BE(1))) };
  const ageMs = ageMsOf(text);
  return ageMs === undefined ? undefined : { timestamp: safe(Math.floor(nowMs - ageMs)) };
}
