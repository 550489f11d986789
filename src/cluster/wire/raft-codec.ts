/**
 * Encodes Raft messages as arrays of numbers, type first. The sender (node, directory, incarnation) is known from the
 * connection's handshake. The recipient is the reader, since a link drops messages meant for another directory, and recoveries
 * meant for another incarnation. So neither is encoded, and neither can be forged.
 *
 *   1 pre-vote, 2 vote               [type, term, last epoch, end, transfer 0 | 1, led]
 *   3 pre-vote-reply, 4 vote-reply   [type, term, 0 refused | 1 granted | 2 a vote granted by `longest-log`]
 *   5 append                         [type, term, start, prev epoch, end, high watermark, counted, recovery end or −1]
 *                                    and `tombstonesRemovedTo`, if beyond start; + batches in the body
 *   6 append-reply                   [type, term, rejected start, hint epoch, hint end, written, durable, generation,
 *                                     abstaining 0 | 1]
 *   7 heartbeat                      [type, term, high watermark, round, counted, recovery end or −1]
 *   8 heartbeat-reply                [type, term, round, high watermark, abstaining 0 | 1]
 *   9 timeout-now                    [type, term]
 *   10 reset                         [type, term, log start, prev epoch, configuration's offset], and with dense
 *                                    offsets the hidden batches below the log start; + configuration in the body
 *
 * The body of an append is checked here before the core hears of it: whole batches, intact, joining from `start` to `end`, epochs
 * that never go back and never exceed the term.
 */
import { VarveError } from '../../errors/errors.js';
import type { AppendRequest, BatchSpan, Message, Recovery, Sender } from '../../raft/types.js';
import { malformed } from '../../raft/validate.js';
import { isEmptyAt } from '../../record/empty-batch.js';
import { baseOffsetAt, epochAt, isControlAt, lastOffsetDeltaAt } from '../../record/record-batch.js';
import { validateStoredBatch } from '../../record/validate-batch.js';
import { MAX_STORED_BATCH_BYTES } from '../../record/limits.js';
import { shown } from '../../errors/shown.js';
import { configurationAt, decodeConfiguration } from './control-batches.js';

const TYPES = [
  '',
  'pre-vote',
  'vote',
  'pre-vote-reply',
  'vote-reply',
  'append',
  'append-reply',
  'heartbeat',
  'heartbeat-reply',
  'timeout-now',
  'reset',
] as const satisfies readonly (Message['type'] | '')[];

export interface SentAppend extends AppendRequest {
  /** The leader's log lacks tombstones below this offset (missed-deletions.ts). */
  readonly tombstonesRemovedTo?: number | undefined;
}

/** A received append: the message for the Raft core, and its batch bytes for the log. */
export interface ReceivedAppend extends SentAppend {
  readonly body: Buffer;
  readonly batches: readonly ReceivedBatch[];
}

export interface ReceivedBatch extends BatchSpan {
  /** The batch's position in `body`. */
  readonly position: number;
  readonly isControl: boolean;
}

export function packMessage(message: Message): number[] {
  const { term } = message;
  switch (message.type) {
    case 'pre-vote':
      return [1, term, message.lastEpoch, message.end, message.transfer ? 1 : 0, message.led];
    case 'vote':
      return [2, term, message.lastEpoch, message.end, message.transfer ? 1 : 0, message.led];
    case 'pre-vote-reply':
      return [3, term, message.granted ? 1 : 0];
    case 'vote-reply':
      return [4, term, message.unclean ? UNCLEAN_VOTE : Number(message.granted)];
    case 'append': {
      const fields = [
        5,
        term,
        message.start,
        message.prevEpoch,
        message.end,
        message.highWatermark,
        message.counted,
        message.recovery?.end ?? NO_RECOVERY,
      ];
      const { tombstonesRemovedTo } = message as SentAppend;
      if (tombstonesRemovedTo !== undefined) fields.push(tombstonesRemovedTo);
      return fields;
    }
    case 'append-reply': {
      const { rejectedStart, hint, written, durable, generation, abstaining } = message;
      return [6, term, rejectedStart, hint.epoch, hint.end, written, durable, generation, abstaining ? 1 : 0];
    }
    case 'heartbeat':
      return [7, term, message.highWatermark, message.round, message.counted, message.recovery?.end ?? NO_RECOVERY];
    case 'heartbeat-reply':
      return [8, term, message.round, message.highWatermark, message.abstaining ? 1 : 0];
    case 'timeout-now':
      return [9, term];
    case 'reset': {
      const { logStart, prevEpoch, configuration, hiddenBelow } = message;
      return [10, term, logStart, prevEpoch, configuration.offset, ...(hiddenBelow === undefined ? [] : [hiddenBelow])];
    }
  }
}

const FIELDS = [0, 6, 6, 3, 3, 8, 9, 6, 5, 2, 5];
const NO_RECOVERY = -1;
const UNCLEAN_VOTE = 2;

/**
 * @param body the batches of an append: the message keeps them
 * @throws VarveError PROTOCOL_ERROR, or what is wrong with a batch
 */
export function unpackMessage(packed: unknown, from: Sender, to: Sender, body: Buffer): Message {
  const message = unpack(packed, from, to, body);
  const problem = malformed(message);
  if (problem !== undefined) throw refused(problem);
  return message;
}

/** The type of an unvalidated message, or undefined. A non-number is rejected first, since converting it to a key could throw. */
function typeOf(packed: unknown): (typeof TYPES)[number] | undefined {
  return Array.isArray(packed) && typeof packed[0] === 'number' ? TYPES[packed[0]] : undefined;
}

/** Where the batches of a packed append begin; undefined for any other message. */
export function appendStart(packed: unknown): number | undefined {
  return typeOf(packed) === 'append' ? ((packed as unknown[])[2] as number) : undefined;
}

/**
 * Whether only a leader sends this message, so that a missing replica should be opened. Heartbeats count too, since the leader may have
 * sent its last append before the replica could be opened.
 */
export function isFromLeader(packed: unknown): boolean {
  return ['append', 'reset', 'heartbeat'].includes(typeOf(packed) ?? '');
}

function unpack(packed: unknown, from: Sender, to: Sender, body: Buffer): Message {
  if (!Array.isArray(packed)) throw refused('it is not an array');
  const fields = packed as unknown[];
  const type = fields[0] as number;
  const name = typeOf(packed);
  if (name === undefined || name === '') throw refused(`its type is ${shown(type)}`);
  const isDenseReset = name === 'reset' && fields.length === FIELDS[type]! + 1 && (fields[5] as number) > 0;
  const lacksTombstones =
    name === 'append' && fields.length === FIELDS[type]! + 1 && typeof fields[8] === 'number' && fields[8] > 0;
  if (fields.length !== FIELDS[type] && !isDenseReset && !lacksTombstones)
    throw refused(`a ${name} has ${fields.length} fields`);
  for (let i = 1; i < fields.length; i++) {
    if (!Number.isSafeInteger(fields[i]) || (fields[i] as number) < -1) {
      throw refused(`field ${i} of a ${name} is ${shown(fields[i])}`);
    }
  }
  const f = fields as number[];
  if (name !== 'append' && name !== 'reset' && body.length > 0) throw refused(`a ${name} carries ${body.length} bytes`);
  const term = f[1]!;
  // Spread `base` last, and not at all in appends and their replies, because V8 copies the properties one by one.
  const base = { from, to, term };
  switch (name) {
    case 'pre-vote':
    case 'vote':
      return { type: name, lastEpoch: f[2]!, end: f[3]!, transfer: f[4] === 1, led: f[5]!, ...base };
    case 'pre-vote-reply':
    case 'vote-reply':
      if (name === 'vote-reply' && f[2] === UNCLEAN_VOTE) return { type: name, granted: true, unclean: true, ...base };
      return { type: name, granted: f[2] === 1, ...base };
    case 'append':
      return receivedAppend(f, from, to, body);
    case 'append-reply':
      return {
        type: name,
        rejectedStart: f[2]!,
        hint: { epoch: f[3]!, end: f[4]! },
        written: f[5]!,
        durable: f[6]!,
        generation: f[7]!,
        abstaining: f[8] === 1,
        from,
        to,
        term,
      };
    case 'heartbeat':
      return {
        type: name,
        highWatermark: f[2]!,
        round: f[3]!,
        counted: f[4]!,
        recovery: recoveryOf(to, f[5]!),
        from,
        to,
        term,
      };
    case 'heartbeat-reply':
      return { type: name, round: f[2]!, highWatermark: f[3]!, abstaining: f[4] === 1, from, to, term };
    case 'timeout-now':
      return { ...base, type: name };
    case 'reset': {
      const configuration = decodeConfiguration(body, 'a reset message');
      return {
        ...base,
        type: name,
        logStart: f[2]!,
        prevEpoch: f[3]!,
        configuration: { offset: f[4]!, configuration },
        ...(isDenseReset && { hiddenBelow: f[5]! }),
      };
    }
  }
}

function recoveryOf({ incarnation }: Sender, end: number): Recovery | undefined {
  return end < 0 ? undefined : { incarnation, end };
}

function receivedAppend(fields: readonly number[], from: Sender, to: Sender, body: Buffer): ReceivedAppend {
  const term = fields[1]!;
  const start = fields[2]!;
  const prevEpoch = fields[3]!;
  const end = fields[4]!;
  const batches: ReceivedBatch[] = [];
  let offset = start;
  let epoch = prevEpoch;
  let position = 0;
  while (position < body.length) {
    const size = validateStoredBatch(body, position, body.length, MAX_STORED_BATCH_BYTES);
    const batchEpoch = epochAt(body, position);
    if (baseOffsetAt(body, position) !== offset) {
      throw new VarveError(
        'CORRUPT_BATCH',
        `an append has a batch with base offset ${baseOffsetAt(body, position)}, expected ${offset}`,
      );
    }
    if (batchEpoch < epoch || batchEpoch > term) {
      throw new VarveError(
        'CORRUPT_BATCH',
        `an append of term ${term} has a batch of epoch ${batchEpoch} after one of epoch ${epoch}`,
      );
    }
    const next = offset + lastOffsetDeltaAt(body, position) + 1;
    const isControl = isControlAt(body, position);
    const configuration = isControl ? configurationAt(body, position) : undefined;
    const isEmpty = isEmptyAt(body, position) || undefined;
    batches.push({ start: offset, end: next, epoch: batchEpoch, position, isControl, isEmpty, configuration });
    offset = next;
    epoch = batchEpoch;
    position += size;
  }
  if (offset !== end) throw refused(`an append of [${start}, ${end}) carries batches up to ${offset}`);
  return {
    type: 'append',
    start,
    prevEpoch,
    end,
    bytes: body.length,
    batches,
    highWatermark: fields[5]!,
    counted: fields[6]!,
    recovery: recoveryOf(to, fields[7]!),
    tombstonesRemovedTo: fields[8],
    body,
    from,
    to,
    term,
  };
}

function refused(what: string): VarveError {
  return new VarveError('PROTOCOL_ERROR', `malformed Raft message: ${what}`);
}
