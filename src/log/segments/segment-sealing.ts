/**
 * Writes a rolled segment's index files and then its seal (checksum file), before a checkpoint records it as sealed.
 *
 * The checksum is computed as batches are appended, because reading whole segments back would starve the writers. A truncated segment
 * is read back from its last partial checksum on, or from its start if it has none, in chunks and off the event loop.
 *
 * Corruption does not fail the checkpoint: the segment stays unsealed, reads of the range fail, and `Log.verify` locates it.
 */
import type { Disk } from '../../disk/disk.js';
import { type Environment, turn } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { lastOffsetAt, maxTimestampAt } from '../../record/record-batch.js';
import { hasValidCrc } from '../../record/validate-batch.js';
import { encodeSeal, SealBuilder, type SealIdentity, type SegmentSeal } from '../../segment/seal.js';
import type { Segment } from '../../segment/segment.js';

const BATCHES_PER_TURN = 2000;
const BYTES_PER_TURN = 4 * 1024 * 1024;

export function sealPath(segment: Pick<Segment, 'stem'>): string {
  return `${segment.stem}.seal`;
}

/** Seals a segment. Does nothing if the segment is truncated or closed meanwhile. */
export async function sealSegment(
  disk: Disk,
  segment: Segment,
  identity: SealIdentity,
  environment: Environment,
): Promise<void> {
  const { length } = segment;
  const isGone = (): boolean => segment.isClosed || segment.length !== length;
  try {
    await segment.prepareLookup();
    if (isGone()) return;
    if (segment.hasUnsavedIndexes) await segment.indexes.save(disk, segment.stem);
    const seal = await finishSeal(segment, identity, isGone, environment);
    if (seal !== undefined && !isGone()) await disk.replaceFile(sealPath(segment), encodeSeal(seal));
  } catch (error) {
    const isFault = error instanceof VarveError && (error.code === 'CORRUPT_LOG' || segment.isPoisoned);
    if (!isFault && !isGone()) throw error;
  }
}

/** Computes the rest of the segment's seal (its checksum); undefined if the segment changed meanwhile. */
async function finishSeal(
  segment: Segment,
  identity: SealIdentity,
  isGone: () => boolean,
  environment: Environment,
): Promise<SegmentSeal | undefined> {
  const { length } = segment;
  const builder = new SealBuilder(identity, segment.sealBuilder?.marks(length));
  let { length: position, end: expected } = builder.seal();
  let touchedTo = 0;
  while (position < length) {
    if (position >= touchedTo && !isGone()) {
      touchedTo = Math.min(position + BYTES_PER_TURN, length);
      // Prefetch with `touch`, since `warm` assumes that appended bytes are still in memory and would skip them.
      await segment.file.touch(position, touchedTo - position);
    }
    if (isGone()) return undefined;
    for (let count = 0; count < BATCHES_PER_TURN && position < touchedTo; count++) {
      const end = segment.checkedEnd(position, expected);
      const batch = segment.batchAt(position, end);
      // Check the CRC first: a seal (segment checksum) computed over a corrupted header would reject every repair.
      if (!hasValidCrc(batch, 0, batch.length)) throw segment.corrupt(position, 'its CRC32C does not match');
      const last = lastOffsetAt(batch, 0);
      builder.add(batch, 0, batch.length, last, maxTimestampAt(batch, 0));
      expected = last + 1;
      position = end;
    }
    await turn(environment);
  }
  if (isGone() || segment.isPoisoned) return undefined;
  return builder.seal();
}
