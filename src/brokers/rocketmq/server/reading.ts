/** Reads a page of a queue for a request, within the request's budget. Call these functions through `Client.reads`. */
import { decodePage, type PartitionRead, VarveError } from '../../../main.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import type { MessageQueue, Page } from '../storage/message-queue.js';

const PAGE_BYTES = 4 * 2 ** 20;
/** The most memory charged for a page. A larger record is still served, since its queue would be stuck otherwise. */
export const MAX_CHARGED_BYTES = 32 * 2 ** 20;
const SCANNED_BYTES_PER_STEP = 256;
const WHAT = 'the messages that were read';

export function isOffset(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0;
}

/**
 * Reads a page, and charges twice its size to cover a response or a copy.
 * @param arrived the records that a long poll has already read at this offset
 * @returns undefined if the offset is out of range
 */
export async function pageAt(
  queue: MessageQueue,
  offset: number,
  budget: RequestBudget,
  arrived?: PartitionRead,
): Promise<Page | undefined> {
  if (!isOffset(offset)) return undefined;
  try {
    const kept = queue.kept(offset);
    // A read-ahead page is not charged here, since the cache already accounts for its memory.
    if (kept !== undefined) return kept;
    let read: PartitionRead | undefined = arrived ?? (await queue.read(offset, 0));
    const reservedBytes = chargeFor(read.bytes);
    const room = budget.reserve(reservedBytes, WHAT);
    if (room !== undefined) {
      read = undefined;
      await room;
      read = await queue.read(offset, 0);
    }
    for (let turn = budget.pace(0); turn !== undefined; turn = budget.pace(0)) await turn;
    const shared = queue.kept(offset);
    if (shared !== undefined) return shared;
    const { records, nextOffset, bytes, scannedBytes } = decodePage(read, PAGE_BYTES, { zeroCopy: true });
    void budget.pace(records.length + scannedBytes / SCANNED_BYTES_PER_STEP);
    budget.charge(Math.max(0, chargeFor(bytes) - reservedBytes), WHAT);
    return queue.share(offset, {
      records,
      nextOffset,
      bytes: bytes + read.bytes,
      start: read.logStart,
      end: read.lastStableOffset,
    });
  } catch (error) {
    if (error instanceof VarveError && error.code === 'OFFSET_OUT_OF_RANGE') return undefined;
    throw error;
  }
}

function chargeFor(bytes: number): number {
  return Math.min(2 * bytes, MAX_CHARGED_BYTES);
}
