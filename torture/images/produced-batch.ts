import { crc32c } from '../../src/disk/addon.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';

export interface Produced {
  readonly producerId: number;
  readonly epoch: number;
  readonly sequence: number;
  readonly count: number;
  readonly transactional?: boolean;
  readonly timestamp?: number;
  /** Bytes of the first record's value. */
  readonly bytes?: number;
}

/** Builds a record batch as an idempotent producer would send it. */
export function producedBatch(batch: Produced): Buffer {
  const { producerId, epoch, sequence, count, transactional = false, timestamp = 1_700_000_000_000 } = batch;
  const builder = new BatchBuilder();
  for (let i = 0; i < count; i++) {
    builder.append(timestamp, null, i === 0 ? Buffer.alloc(batch.bytes ?? 3, 'x') : `${producerId}:${i}`);
  }
  const bytes = Buffer.from(builder.finish());
  bytes.writeInt16BE(transactional ? 0x10 : 0, 21);
  bytes.writeBigInt64BE(BigInt(producerId), 43);
  bytes.writeInt16BE(epoch, 51);
  bytes.writeInt32BE(sequence, 53);
  bytes.writeUInt32BE(crc32c(bytes, 21, bytes.length), 17);
  return bytes;
}
