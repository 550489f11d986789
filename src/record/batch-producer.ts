/** The producer fields of a batch header (KIP-98), which a log uses to deduplicate retries and to track transactions. */
import { checkOptionNames, invalid } from '../errors/arguments.js';

/** Identifies a batch of an idempotent producer (KIP-98). The log remembers a producer's last five batches per partition. */
export interface BatchProducer {
  /** The producer id: at least 0, and unique to one producer. */
  readonly producerId: number;
  /** The producer epoch, from 0 to 32767. A higher one fences the producer's earlier incarnations, and its sequences start at 0 again. */
  readonly producerEpoch: number;
  /**
   * The sequence number of the batch's first record: that of the previous batch plus its record count, wrapping to 0
   * after 2^31 − 1. A gap is refused with OUT_OF_ORDER_SEQUENCE.
   */
  readonly baseSequence: number;
  /** The batch belongs to a transaction, which `log.appendMarker` ends. Default false. */
  readonly transactional?: boolean;
}

const NAMES = ['producerId', 'producerEpoch', 'baseSequence', 'transactional'];
const MAX_INT16 = 0x7fff;
const MAX_INT32 = 0x7fff_ffff;

/** @throws VarveError INVALID_ARGUMENT */
export function checkBatchProducer(producer: BatchProducer): void {
  checkOptionNames(producer, NAMES);
  const { producerId, producerEpoch, baseSequence, transactional } = producer;
  checkNumber('producerId', producerId, Number.MAX_SAFE_INTEGER);
  checkNumber('producerEpoch', producerEpoch, MAX_INT16);
  checkNumber('baseSequence', baseSequence, MAX_INT32);
  if (transactional === undefined || typeof transactional === 'boolean') return;
  throw invalid('transactional', transactional, 'true or false');
}

function checkNumber(name: string, value: unknown, max: number): void {
  if (Number.isInteger(value) && (value as number) >= 0 && (value as number) <= max) return;
  const all = 'an idempotent batch needs producerId, producerEpoch and baseSequence';
  throw invalid(name, value, `an integer from 0 to ${max}; ${all}`);
}

/** Adds `count` to a sequence number, wrapping to 0 after 2^31 − 1. */
export function sequenceAfter(sequence: number, count: number): number {
  const after = sequence + count;
  return after > MAX_INT32 ? after - MAX_INT32 - 1 : after;
}
