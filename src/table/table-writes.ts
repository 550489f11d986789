/** Turns a handle's batches and clears into calls. One that takes several calls keeps its place in the handle's order. */
import { buggify } from '../diagnostics/buggify.js';
import { VarveError } from '../errors/errors.js';
import type { Answer } from './answers.js';
import { type CallQueue, prepareRead } from './call-queue.js';
import {
  type Condition,
  MAX_BATCH,
  MAX_CALL_BYTES,
  MAX_OPERATIONS,
  MAX_PIECE_BYTES,
  type Operation,
  PAGE_KEYS,
  type Range,
  type StagingCall,
} from '../table-state/table-calls.js';
import type { Pin } from './pinned-reads.js';
import { rangeAfter } from './table-iterator.js';

/** A `stage` call is applied in one turn, and is checked as a whole when one of its values is read. */
const STAGING = { operations: PAGE_KEYS, bytes: 256 * 1024, pieceBytes: MAX_PIECE_BYTES };
/** Makes a simulation's small batches take many calls. */
const FINE_STAGING: typeof STAGING = { operations: 1, bytes: 1, pieceBytes: 2500 };
const EMPTY = Buffer.alloc(0);

/** Sends a batch that has passed level's hooks and encodings. */
export type BatchSender = (
  queue: CallQueue,
  operations: readonly Operation[],
  conditions: readonly Condition[],
) => Promise<Answer>;

const sizeOf = ([key, value]: Operation): number => key.length + (value?.length ?? 0);

/** Writes a batch in one call if it fits, and otherwise stages it. @throws VarveError BATCH_TOO_LARGE */
export function writeBatch(
  queue: CallQueue,
  operations: readonly Operation[],
  conditions: readonly Condition[],
): Promise<Answer> {
  const check = (count: number, limit: number, what: string): void => {
    if (count <= limit) return;
    const problem = `a batch with ${count} ${what} exceeds the limit of ${limit}`;
    throw new VarveError('BATCH_TOO_LARGE', `table "${queue.link.name}": ${problem}: split the batch or the value`);
  };
  const bytes = operations.reduce((sum, operation) => sum + sizeOf(operation), 0);
  check(bytes, MAX_BATCH.bytes, 'bytes of keys and values');
  check(operations.length, MAX_BATCH.operations, 'operations');
  check(conditions.length, MAX_OPERATIONS, 'conditions');
  const isFine = buggify('table-staging', 0);
  if (bytes <= MAX_CALL_BYTES && operations.length <= MAX_OPERATIONS && !isFine) {
    const write = queue.prepare(['write', operations, conditions]);
    if (write.size <= MAX_CALL_BYTES) return queue.add(write);
  }
  const calls = Array.from(stage(operations, conditions, isFine ? FINE_STAGING : STAGING), (call) =>
    queue.prepare(call),
  );
  check(calls.at(-1)!.size, MAX_CALL_BYTES, 'bytes of conditions');
  return queue.run({ isAlone: true, first: () => calls.shift()!, next: () => calls.shift() });
}

function* stage(
  operations: readonly Operation[],
  conditions: readonly Condition[],
  limits: typeof STAGING,
): Generator<StagingCall> {
  const slice: Operation[] = [];
  let number = 0;
  let bytes = 0;
  for (const operation of operations) {
    const [key, value = EMPTY, ...expiry] = operation;
    const isLarge = value.length > limits.pieceBytes;
    slice.push(isLarge ? [key, EMPTY, ...expiry] : operation);
    bytes += sizeOf(operation);
    if (!isLarge && bytes < limits.bytes && slice.length < limits.operations) continue;
    yield ['stage', number++, slice.splice(0)];
    bytes = 0;
    for (let at = 0; isLarge && at < value.length; at += limits.pieceBytes)
      yield ['piece', number++, value.subarray(at, at + limits.pieceBytes)];
  }
  if (slice.length > 0 || number === 0) yield ['stage', number++, slice];
  yield ['commit', number, conditions];
}

export function clearRange(queue: CallQueue, range: Range): Promise<Answer> {
  return queue.add(queue.prepare(['clear', range]));
}

/** Deletes the keys that a snapshot has in a range, a page at a time. Only the leader knows them, so the handle names them. */
export function clearPinned(queue: CallQueue, range: Range, pin: Pin): Promise<Answer> {
  let rest: Range | undefined = range;
  return queue.run({
    isAlone: true,
    // An empty read takes the place in the order, since the pin may still be waiting for its own.
    first: () => prepareRead(['get', [], false]),
    async next() {
      if (rest === undefined) return undefined;
      const { isPartial, found } = await pin.read(['scan', rest, false]);
      rest = isPartial ? rangeAfter(rest, found) : undefined;
      return found.length === 0 ? undefined : queue.prepare(['write', found.map(({ key }) => [key!]), []]);
    },
  });
}
