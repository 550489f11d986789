/**
 * Lets a session stop retrying a command whose client has disconnected. A session cannot skip a sequence number, so it sends a no-op in the
 * command's place. All attempts have the same sequence number, so at most one of the command and the no-op is applied.
 */
import { BatchBuilder } from '../record/batch-builder.js';
import { withNewCrc } from '../record/batch-header.js';
import { forEachRecord } from '../record/decode.js';
import { encodeRecord, MachineRecord } from './machine-record.js';

export interface Withdrawal {
  readonly isWithdrawn: () => boolean;
  readonly substitute: unknown;
}

/**
 * The bytes of a request for its next attempt, with each withdrawn command replaced by its substitute.
 * @param commands one item for each command of the request
 */
export function withSubstitutes(bytes: Buffer, commands: readonly { readonly withdrawal?: Withdrawal }[]): Buffer {
  if (!commands.some(({ withdrawal }) => withdrawal?.isWithdrawn())) return bytes;
  const builder = new BatchBuilder();
  // The CRC is renewed first, since a leader in this process may have changed the batch in place without doing so.
  forEachRecord(withNewCrc(bytes), 0, bytes.length, (_offset, _time, source, key, keyLength, start, length) => {
    // The batch's first record describes the request, so the commands begin with the second.
    const withdrawal = commands[builder.count - 1]?.withdrawal;
    const body = keyLength < 0 ? null : source.subarray(key, key + keyLength);
    if (withdrawal?.isWithdrawn()) builder.append(0, null, encodeRecord(MachineRecord.Command, withdrawal.substitute));
    else builder.append(0, body, source.subarray(start, start + length));
  });
  return builder.finishInPlace();
}
