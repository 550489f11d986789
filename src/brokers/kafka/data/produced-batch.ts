/**
 * Kafka's rules for a produced batch, beyond those of the log. A valid batch is checked by its header alone. Records
 * are read only to identify invalid ones (KIP-467), or if the topic limits how old they may be.
 */
import { type BatchHeader, forEachRecord, readBatchHeader, VarveError } from '../../../main.js';
import type { ProduceConfig } from '../configs/topic-configs.js';
import { type ErrorName, KafkaError } from '../protocol/errors.js';
import type { RequestContext } from '../server/contract.js';

const MAGIC_AT = 16;
const HEADER_BYTES = 61;
const ZSTD = 4;
const NO_TIMESTAMP = -1;
/** The limit on record errors per request, not counting each batch's first error. An error can be larger than its record. */
export const MAX_RECORD_ERRORS = 1000;
const RECORDS_PER_STEP = 10;

interface RecordError {
  readonly batchIndex: number;
  readonly batchIndexErrorMessage: string;
}

export class RecordsError extends KafkaError {
  readonly recordErrors: readonly RecordError[];

  constructor(name: ErrorName, recordErrors: readonly RecordError[]) {
    super(name, recordErrors[0]!.batchIndexErrorMessage);
    this.recordErrors = recordErrors;
  }
}

/** Reads the header of a partition's batch; Kafka allows exactly one. @throws KafkaError; VarveError CORRUPT_BATCH */
export function headerOf(records: Buffer | null, version: number): BatchHeader {
  if (records === null || records.length < HEADER_BYTES || records[MAGIC_AT]! < 2) {
    throw new KafkaError('INVALID_RECORD', 'expected one record batch with magic 2');
  }
  const header = readBatchHeader(records, 0);
  const { size, baseOffset, codec } = header;
  if (size !== records.length) {
    const name = size < HEADER_BYTES ? 'CORRUPT_MESSAGE' : 'INVALID_RECORD';
    throw new KafkaError(name, `expected one record batch, but it has ${size} of the ${records.length} bytes`);
  }
  if (baseOffset !== 0) throw new KafkaError('INVALID_RECORD', `expected base offset 0, not ${baseOffset}`);
  if (codec === ZSTD && version < 7)
    throw new KafkaError('UNSUPPORTED_COMPRESSION_TYPE', 'zstd needs Produce version 7');
  return header;
}

/** @throws KafkaError MESSAGE_TOO_LARGE; RecordsError INVALID_TIMESTAMP; VarveError if the records cannot be read */
export function checkAgainstConfig(
  batch: Buffer,
  header: BatchHeader,
  config: ProduceConfig,
  context: RequestContext,
): void {
  const { maxMessageBytes, timestampType, timestampBeforeMaxMs, timestampAfterMaxMs } = config;
  if (header.size > maxMessageBytes) {
    throw new KafkaError(
      'MESSAGE_TOO_LARGE',
      `the batch has ${header.size} bytes; max.message.bytes is ${maxMessageBytes}`,
    );
  }
  if (timestampType === 'LogAppendTime') return;
  const now = context.node.environment.now();
  const [oldest, newest] = [now - timestampBeforeMaxMs, now + timestampAfterMaxMs];
  if (oldest < 0 && Math.max(header.baseTimestamp, header.maxTimestamp) <= newest) return;
  const errors = recordErrorsOf(batch, context, (timestamp) =>
    timestamp === NO_TIMESTAMP || (timestamp >= oldest && timestamp <= newest)
      ? undefined
      : `timestamp ${timestamp} is outside [${Math.max(0, oldest)}, ${newest}]: see message.timestamp.before.max.ms and after.max.ms`,
  );
  if (errors.length > 0) throw new RecordsError('INVALID_TIMESTAMP', errors);
}

/** If a compacted topic refused a batch for keyless records, returns an error that lists them; otherwise `refusal`. */
export function withKeylessRecords(refusal: unknown, batch: Buffer, context: RequestContext): unknown {
  if (!(refusal instanceof VarveError) || refusal.code !== 'INVALID_BATCH') return refusal;
  try {
    const errors = recordErrorsOf(batch, context, (_, hasKey) =>
      hasKey ? undefined : 'a compacted topic needs a key in every record',
    );
    return errors.length > 0 ? new RecordsError('INVALID_RECORD', errors) : refusal;
  } catch {
    return refusal;
  }
}

function recordErrorsOf(
  batch: Buffer,
  { budget }: RequestContext,
  problemOf: (timestamp: number, hasKey: boolean) => string | undefined,
): RecordError[] {
  budget.work(Math.max(0, readBatchHeader(batch, 0).recordCount) / RECORDS_PER_STEP, 'the records of a batch');
  const errors: RecordError[] = [];
  let batchIndex = 0;
  forEachRecord(batch, 0, batch.length, (_offset, timestamp, _bytes, _keyStart, keyLength) => {
    const problem = problemOf(timestamp, keyLength >= 0);
    if (problem !== undefined) errors.push({ batchIndex, batchIndexErrorMessage: problem });
    batchIndex++;
    return errors.length < MAX_RECORD_ERRORS;
  });
  return errors;
}
