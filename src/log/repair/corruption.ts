/** Checks batches for corruption, for readers such as backups that use the stored bytes without validating them later. */
import { crc32c } from '../../disk/addon.js';
import { batchSizeAt, CRC_START, crcAt, lastOffsetAt } from '../../record/record-batch.js';
import { headerFault } from '../../segment/header-fault.js';

/**
 * Finds the first corrupted batch.
 * @param views consecutive whole batches; the first one may begin below `offset`
 */
export function findCorruption(
  views: readonly Buffer[],
  offset: number,
): { readonly offset: number; readonly fault: string } | undefined {
  let expected = -1;
  for (const view of views) {
    for (let at = 0; at < view.length; at += batchSizeAt(view, at)) {
      let fault = headerFault(view, at, view.length, expected);
      if (fault === undefined && crc32c(view, at + CRC_START, at + batchSizeAt(view, at)) !== crcAt(view, at))
        fault = 'its CRC32C does not match';
      if (fault !== undefined) return { offset: Math.max(expected, offset), fault };
      expected = lastOffsetAt(view, at) + 1;
    }
  }
  return undefined;
}
