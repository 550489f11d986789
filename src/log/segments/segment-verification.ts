/**
 * Verifies a segment's file: CRCs, contiguous offsets, epochs against the epoch index, and the seal. It reads in chunks to bound
 * memory and pauses. An active segment is verified up to its length at the start.
 *
 * A corrupted range extends to the next certain batch boundary, where the scan resumes. A single batch between two faults counts
 * as corrupted, because nothing confirms its offset, which the CRC does not cover. The only write is that of a missing seal, if
 * every batch is valid.
 */
import type { Disk } from '../../disk/disk.js';
import type { DiskBudget } from '../../disk/disk-budget.js';
import type { Environment } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { entryMatches } from '../../index/offset-index.js';
import { BATCH_HEADER_BYTES, batchSizeAt, MAGIC, magicAt } from '../../record/record-batch.js';
import { decodeSeal, encodeSeal, SealBuilder, type SealIdentity, sameSeal } from '../../segment/seal.js';
import type { DamagedRange, Segment } from '../../segment/segment.js';
import type { SegmentIndexes } from '../../segment/segment-indexes.js';
import { sealPath } from './segment-sealing.js';
import { faultText, scanSegment } from './segment-scan.js';

/** Bytes read at a time. A larger batch is still read whole. */
const PIECE_BYTES = 1024 * 1024;

export interface VerificationContext {
  readonly environment: Environment;
  readonly disk: Disk;
  readonly identity: SealIdentity;
  /** The leader epoch at an offset; undefined if it is no longer known. */
  readonly epochAt: (offset: number) => number | undefined;
  readonly signal: AbortSignal | undefined;
  /** Set for a scan in the background, which pauses after each read and keeps to the disk budget. */
  readonly pace: { readonly pause: (bytes: number) => Promise<void>; readonly budget: DiskBudget } | undefined;
  /** If true, known corrupted ranges are also rechecked and reported. By default they are skipped. */
  readonly afresh?: boolean;
}

export interface SegmentVerification {
  readonly batches: number;
  readonly bytes: number;
  /** Newly found corruption. */
  readonly damaged: readonly DamagedRange[];
  readonly seal: 'right' | 'written' | 'none';
}

/** Verifies a segment. Returns undefined if it was removed or truncated meanwhile. */
export async function verifySegment(
  segment: Segment,
  context: VerificationContext,
): Promise<SegmentVerification | undefined> {
  const verification = new Verification(segment, context);
  try {
    await verification.scan();
  } catch (error) {
    if (verification.isGone) return undefined;
    throw error;
  }
  return verification.finish();
}

interface Boundary {
  readonly position: number;
  /** The offset at this boundary; −1 if unknown. */
  readonly offset: number;
}

class Verification {
  readonly #segment: Segment;
  readonly #context: VerificationContext;
  readonly #length: number;
  readonly #end: number;
  readonly #known: readonly DamagedRange[];
  readonly #builder: SealBuilder;
  readonly #damaged: DamagedRange[] = [];
  /** The end of the valid batches after the last corrupted range. */
  #reached: Boundary = { position: 0, offset: -1 };
  #batches = 0;
  #bytes = 0;

  constructor(segment: Segment, context: VerificationContext) {
    this.#segment = segment;
    this.#context = context;
    this.#length = segment.length;
    this.#end = segment.end;
    this.#known = context.afresh ? [] : segment.damaged;
    this.#builder = new SealBuilder(context.identity);
  }

  get isGone(): boolean {
    return this.#segment.isClosed || this.#segment.length < this.#length;
  }

  async scan(): Promise<void> {
    let at: Boundary = { position: 0, offset: this.#segment.base };
    while (at.position < this.#length && !this.isGone) {
      const known = this.#known.find((range) => range.to > at.position);
      at = known !== undefined && known.from <= at.position ? behind(known) : await this.#scanFrom(at, known?.from);
    }
  }

  async finish(): Promise<SegmentVerification | undefined> {
    let seal: SegmentVerification['seal'] = 'none';
    const isWhole = this.#damaged.length === 0 && this.#known.length === 0;
    if (!this.isGone && isWhole && !this.#segment.isActive) seal = await this.#checkSeal();
    if (this.isGone) return undefined;
    return { batches: this.#batches, bytes: this.#bytes, damaged: this.#damaged, seal };
  }

  /** Scans up to the first fault or `limit`, where known corruption begins. @returns where to resume */
  async #scanFrom(start: Boundary, limit = this.#length): Promise<Boundary> {
    const segment = this.#segment;
    const disk = this.#reader();
    const batches = this.#batches;
    this.#reached = start;
    let why: string;
    try {
      const from = { ...start, epoch: -1 };
      const scan = await scanSegment(disk, segment.path, from, limit, this.#visit, PIECE_BYTES);
      const { at } = scan;
      if (at.position === limit) {
        if (limit < this.#length || at.offset === this.#end) return at;
        return this.#damage(start, { position: limit, offset: this.#end }, 'its batches end too early');
      }
      why = faultText(scan.end);
    } catch (error) {
      this.#context.signal?.throwIfAborted();
      if (!(error instanceof VarveError) || error.code !== 'DISK_FAILED') throw error;
      why = error.message;
    }
    if (this.isGone) return { position: this.#length, offset: this.#end };
    const from = this.#reached;
    // The previous batch was already reported for too high an epoch, so this one may have a lower epoch.
    if (from.position > start.position && this.#damaged.at(-1)?.to === from.position) return from;
    const before = this.#batches === batches + 1 ? this.#damaged.at(-1) : undefined;
    if (before?.to === start.position) return this.#widen(await this.#nextBoundary(from));
    return this.#damage(from, await this.#nextBoundary(from), why);
  }

  #visit = (
    position: number,
    size: number,
    baseOffset: number,
    lastOffset: number,
    epoch: number,
    maxTimestamp: number,
    bytes: Buffer,
    headerAt: number,
  ): void => {
    this.#batches++;
    this.#bytes += size;
    this.#reached = { position: position + size, offset: lastOffset + 1 };
    this.#builder.add(bytes, headerAt, size, lastOffset, maxTimestamp);
    const reason = epochFault(this.#context.epochAt, epoch, baseOffset, lastOffset, this.#end);
    if (reason === undefined) return;
    this.#damage({ position, offset: baseOffset }, { position: position + size, offset: lastOffset + 1 }, reason);
  };

  #damage(from: Boundary, to: Boundary, reason: string): Boundary {
    const startOffset = from.offset >= 0 ? { startOffset: from.offset } : {};
    const endOffset = to.offset >= 0 ? { endOffset: to.offset } : {};
    this.#damaged.push({ from: from.position, to: to.position, reason, ...startOffset, ...endOffset });
    return to;
  }

  /** Extends the last corrupted range to `to`. */
  #widen(to: Boundary): Boundary {
    const { from, reason, startOffset = -1 } = this.#damaged.pop()!;
    return this.#damage({ position: from, offset: startOffset }, to, reason);
  }

  /** The next certain batch boundary after a fault, or the end of the segment. */
  async #nextBoundary({ position, offset }: Boundary): Promise<Boundary> {
    const segment = this.#segment;
    const end = { position: this.#length, offset: this.#end };
    const header = await this.#header(position);
    if (header !== undefined) {
      // First try the boundary that the batch's length field gives, since the corruption is usually in another field.
      const next = position + batchSizeAt(header, 0);
      if (next === end.position) return end;
      const found = next > position ? await this.#batchAt(next, offset) : undefined;
      if (found !== undefined) return found;
    }
    await segment.prepareLookup();
    if (this.isGone) return end;
    const offsets = this.#offsets();
    if (offsets === undefined) return end;
    for (let entry = offsets.entryBehind(position); entry >= 0 && entry < offsets.count; entry++) {
      const found = await this.#batchAt(offsets.positionAt(entry), offset, offsets.offsetAt(entry));
      if (found !== undefined) return found;
    }
    return end;
  }

  /** The segment's offset index; undefined if it cannot be rebuilt because the file is gone or too short. */
  #offsets(): SegmentIndexes['offsets'] | undefined {
    try {
      return this.#segment.indexes.offsets;
    } catch (error) {
      if (!(error instanceof VarveError) || error.code !== 'CORRUPT_LOG') throw error;
      return undefined;
    }
  }

  /** Returns a boundary if `position` has a plausible header whose offset can follow `after` and matches its index entry. */
  async #batchAt(position: number, after: number, indexed?: number): Promise<Boundary | undefined> {
    const header = await this.#header(position);
    if (header === undefined || magicAt(header, 0) !== MAGIC) return undefined;
    if (indexed !== undefined && !entryMatches(indexed, header, 0)) return undefined;
    const size = batchSizeAt(header, 0);
    const offset = header.readUInt32BE(0) * 2 ** 32 + header.readUInt32BE(4);
    const fits = size >= BATCH_HEADER_BYTES && position + size <= this.#length;
    return fits && offset > after && offset < this.#end ? { position, offset } : undefined;
  }

  async #header(position: number): Promise<Buffer | undefined> {
    if (position + BATCH_HEADER_BYTES > this.#length) return undefined;
    const read = this.#context.disk.readFile(this.#segment.path, position, BATCH_HEADER_BYTES);
    const bytes = await read.catch(() => undefined);
    return bytes?.length === BATCH_HEADER_BYTES ? bytes : undefined;
  }

  async #checkSeal(): Promise<SegmentVerification['seal']> {
    const segment = this.#segment;
    const { disk } = this.#context;
    const found = this.#builder.seal();
    const bytes = await disk.readFile(sealPath(segment));
    const seal = bytes && decodeSeal(bytes);
    if (seal !== undefined && sameSeal(seal, found)) return 'right';
    if (seal?.length === found.length && segment.sealed) {
      const whole = { position: this.#length, offset: this.#end };
      this.#damage(
        { position: 0, offset: segment.base },
        whole,
        'each batch is valid, but together they do not match the seal',
      );
      return 'none';
    }
    // A segment that is not sealed yet has no checksum to compare; the next checkpoint seals it.
    if (!segment.sealed || this.isGone) return 'none';
    await disk.replaceFile(sealPath(segment), encodeSeal(found));
    return 'written';
  }

  #reader(): Pick<Disk, 'readFile'> {
    const { disk, signal, pace } = this.#context;
    return {
      readFile: async (path, position, length) => {
        if (pace !== undefined) await pace.budget.take(length ?? PIECE_BYTES);
        signal?.throwIfAborted();
        const bytes = await disk.readFile(path, position, length);
        if (bytes !== undefined) await pace?.pause(bytes.length);
        return bytes;
      },
    };
  }
}

/** Checks a stored batch's leader epoch, which its CRC does not cover. */
export function epochFault(
  epochAt: VerificationContext['epochAt'],
  epoch: number,
  baseOffset: number,
  lastOffset: number,
  segmentEnd: number,
): string | undefined {
  // Epochs below the log start are unknown, but cannot exceed the segment's last epoch.
  const expected = epochAt(baseOffset) ?? epochAt(lastOffset);
  if (expected === undefined ? epoch <= (epochAt(segmentEnd - 1) ?? epoch) : epoch === expected) return undefined;
  return `a batch has epoch ${epoch} where the log has ${expected === undefined ? 'an earlier one' : `epoch ${expected}`}`;
}

function behind(range: DamagedRange): Boundary {
  return { position: range.to, offset: range.endOffset ?? -1 };
}
