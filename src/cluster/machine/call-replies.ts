/** How a caller judges the reply of a channel or a machine. Clients use this, so it imports nothing of a node. */
import { crc32c } from '../../disk/addon.js';
import { VarveError } from '../../errors/errors.js';
import { unpack } from '../../machine/values.js';
import type { Reply } from '../../rpc/connection.js';

/** Computes the checksum of a frame's body, since the frame's own checksum covers only its header. */
export function crcOf(bytes: Buffer): number {
  return crc32c(bytes, 0, bytes.length);
}

export function responseOf(reply: Reply): unknown {
  return unpack(responseBytes(reply));
}

export function responseBytes({ header, body }: Reply): Buffer {
  if (header[0] !== crcOf(body)) throw new VarveError('OUTCOME_UNKNOWN', 'a response was corrupted in transit');
  return body;
}
