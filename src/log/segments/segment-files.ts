/**
 * Maps the segment files of one log, and loads or rebuilds their indexes.
 *
 * What can go wrong: a sealed segment whose file is gone or too short is CORRUPT_LOG at its first use.
 */
import type { Disk, SegmentFile } from '../../disk/disk.js';
import type { DiskBudget } from '../../disk/disk-budget.js';
import { isDiskFull } from '../../disk/disk-errors.js';
import { VarveError } from '../../errors/errors.js';
import type { MappedSegments } from '../../segment/mapped-segments.js';
import type { Segment, SegmentSource } from '../../segment/segment.js';
import { SegmentIndexes } from '../../segment/segment-indexes.js';
import type { LogOptions } from '../options.js';
import { scanSegment } from './segment-scan.js';

export class SegmentFiles implements SegmentSource {
  readonly mapped: MappedSegments;
  readonly budget: DiskBudget;
  onFault: SegmentSource['onFault'] = () => false;
  readonly #disk: Disk;
  readonly #options: LogOptions;
  readonly #reserveBytes: number;
  /** Called after an index rebuild, which outdates the segment's checkpoint row. */
  readonly #onRebuilt: () => void;
  #rebuiltIndexes = 0;

  constructor(
    disk: Disk,
    options: LogOptions,
    reserveBytes: number,
    mapped: MappedSegments,
    budget: DiskBudget,
    onRebuilt: () => void,
  ) {
    this.#onRebuilt = onRebuilt;
    this.#disk = disk;
    this.#options = options;
    this.#reserveBytes = reserveBytes;
    this.mapped = mapped;
    this.budget = budget;
  }

  get rebuiltIndexes(): number {
    return this.#rebuiltIndexes;
  }

  openFile(segment: Segment): SegmentFile {
    const file = segment.isActive ? this.#openActive(segment) : this.#openReadOnly(segment);
    this.mapped.noteMapped(segment.path);
    return file;
  }

  readIndexesSync(segment: Segment): SegmentIndexes | undefined {
    const read = (path: string): Buffer | undefined => {
      try {
        return this.#disk.readFileSync(path);
      } catch (error) {
        return asMissing(error);
      }
    };
    const offsets = read(`${segment.stem}.index`);
    return this.#indexesOf(segment, offsets, offsets && read(`${segment.stem}.timeindex`));
  }

  async readIndexes(segment: Segment): Promise<SegmentIndexes | undefined> {
    const saved = segment.loadedIndexes?.saved;
    const [offsets, times] = await Promise.all([
      this.#disk.readFile(`${segment.stem}.index`).catch(asMissing),
      this.#disk.readFile(`${segment.stem}.timeindex`).catch(asMissing),
    ]);
    // Read again if a checkpoint has written the index files meanwhile.
    if (segment.loadedIndexes?.saved !== saved) return this.readIndexes(segment);
    return this.#indexesOf(segment, offsets, times);
  }

  #indexesOf(segment: Segment, offsets: Buffer | undefined, times: Buffer | undefined): SegmentIndexes | undefined {
    const loaded = segment.loadedIndexes;
    if (loaded === undefined)
      return SegmentIndexes.fromFiles(offsets, times, segment, this.#options.indexIntervalBytes);
    return loaded.isWhole || loaded.complete(offsets, times, segment.end) ? loaded : undefined;
  }

  emptyIndexes(segment: Pick<Segment, 'base'>): SegmentIndexes {
    return new SegmentIndexes(segment.base, this.#options.indexIntervalBytes);
  }

  async rebuildIndexes(
    segment: Pick<Segment, 'base' | 'length' | 'end' | 'path'>,
  ): Promise<SegmentIndexes | undefined> {
    const indexes = this.emptyIndexes(segment);
    const { base, length, end } = segment;
    if (length === 0) return indexes;
    const start = { position: 0, offset: base, epoch: -1 };
    const scan = await scanSegment(
      this.#disk,
      segment.path,
      start,
      length,
      (position, _size, _baseOffset, lastOffset, _epoch, maxTimestamp) =>
        indexes.add(position, lastOffset, maxTimestamp),
    );
    // Even valid batches must end at the expected position and offset, or the file is another segment's.
    const isWhole = scan.end === 'complete' && scan.at.position === length && scan.at.offset === end;
    return isWhole ? indexes : undefined;
  }

  onRebuilt(): void {
    this.#rebuiltIndexes++;
    this.#onRebuilt();
  }

  /**
   * Opens the active segment's file. Bytes beyond the stored length are trimmed, unless the file was mapped before: a reader may still
   * hold a view.
   */
  #openActive({ path, length }: Segment): SegmentFile {
    const keepTail = this.mapped.wasMapped(path);
    const reserveBytes = Math.max(this.#reserveBytes, length + this.#reserveBytes - this.#options.segmentBytes);
    return this.#disk.openSegment(path, { reserveBytes, size: length, writable: true, keepTail });
  }

  #openReadOnly(segment: Segment): SegmentFile {
    const { path, length } = segment;
    let file: SegmentFile;
    try {
      file = this.#disk.openSegment(path, { reserveBytes: length, writable: false });
    } catch (error) {
      // Running out of descriptors or address space is temporary, and is not corruption.
      if (isDiskFull(error)) throw error;
      throw unusable(segment, 'the segment cannot be opened', error);
    }
    if (file.size >= length) return file;
    file.close();
    throw unusable(segment, `the file has ${file.size} of its ${length} bytes`);
  }
}

/** An index is only a hint, so one that cannot be read is rebuilt from the segment, like a missing one. */
function asMissing(error: unknown): undefined {
  if (!(error instanceof VarveError && error.code === 'DISK_FAILED')) throw error;
  return undefined;
}

function unusable(segment: Segment, what: string, cause?: unknown): VarveError {
  segment.reportFault();
  return new VarveError('CORRUPT_LOG', `${segment.path}: ${what}; restore this replica from a peer or a backup`, {
    cause,
  });
}
