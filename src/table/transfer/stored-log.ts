/**
 * Reads a table's log from its segment files, without a store and without writing. Any byte may be wrong, and any file short or missing.
 * A record is returned only if its batch has the right CRC and offset; all other offsets are returned as gaps.
 */
import { VarveError } from '../../errors/errors.js';
import { inParallel, PARALLEL_FILES } from '../../concurrency/in-parallel.js';
import type { ReadableFiles } from '../../inspect/read-only-files.js';
import { Views } from '../../record/bytes.js';
import { comparePlaces, lengthOf, offsetOf, type Place, positionOf } from '../../table-state/table-calls.js';
import { countWhile } from '../../table-state/value-space.js';
import { type Gap, type StoredRecord, type StoredSegment, walkSegment } from './segment-walk.js';

/** Values that are at most `distanceBytes` apart are read with one call, of up to `bytes`. */
const RUN = { distanceBytes: 32 * 1024, bytes: 2 ** 20 };
const BLOCK_BYTES = 4096;

/** A part of a segment file without a gap. A read stays within one, since a gap may be a bad sector. */
interface Stretch {
  readonly path: string;
  /** The file position of each command's body, by offset. */
  readonly bodies: Map<number, number>;
}

/** One read of a file, and the places that it covers. */
interface Run {
  readonly stretch: Stretch;
  readonly from: number;
  to: number;
  /** For each place, its index among those that are wanted, and its position in the bytes that are read. */
  readonly indexes: number[];
  readonly positions: number[];
}

export class StoredLog {
  /** Where the log is, for messages. */
  readonly name: string;
  readonly start: number;
  readonly segments: readonly StoredSegment[];
  /** The wall clock at the log's last append, if a checkpoint has recorded it. */
  readonly lastAppend: number | undefined;
  readonly #files: ReadableFiles;
  readonly #stretches = new Map<StoredSegment, Stretch[]>();

  constructor(
    name: string,
    files: ReadableFiles,
    segments: readonly StoredSegment[],
    start: number,
    lastAppend?: number,
  ) {
    this.name = name;
    this.lastAppend = lastAppend;
    this.start = start;
    this.segments = segments;
    this.#files = files;
  }

  /** Yields the records and gaps from an offset on, a segment at a time. */
  async *read(from: number): AsyncGenerator<(StoredRecord | Gap)[]> {
    if (from < this.start)
      yield [{ offset: from, end: this.start, reason: 'they were trimmed, and no later snapshot is intact' }];
    const first = Math.max(from, this.start);
    for (const segment of this.segments.filter(({ end }) => end > first)) {
      const items = await this.#walk(segment);
      yield items.filter((item) => ('reason' in item ? item.end > first : item.offset >= first));
    }
  }

  /** @returns the bytes of each place; undefined for one that lies in a gap or before the log */
  async readPlaces(places: readonly Place[]): Promise<(Buffer | undefined)[]> {
    const found = new Array<Buffer | undefined>(places.length).fill(undefined);
    await inParallel(await this.#runsOf(places), PARALLEL_FILES, async ({ stretch, from, to, indexes, positions }) => {
      const bytes = await this.#files.readFile(stretch.path, from, to - from);
      if (bytes?.length !== to - from)
        throw new VarveError(
          'DIRECTORY_LOCKED',
          `${this.name} changed while it was read: stop the program that uses it`,
        );
      const valueBytes = indexes.reduce((sum, index) => sum + lengthOf(places[index]!), 0);
      // A view keeps the bytes between the values too, which can be many times as many.
      const copies = 2 * valueBytes < bytes.length ? Buffer.allocUnsafe(valueBytes) : undefined;
      const views = new Views();
      for (let i = 0, filled = 0; i < indexes.length; i++) {
        const length = lengthOf(places[indexes[i]!]!);
        found[indexes[i]!] = views.of(copies ?? bytes, copies ? filled : positions[i]!, length)!;
        if (copies) filled += bytes.copy(copies, filled, positions[i], positions[i]! + length);
      }
    });
    return found;
  }

  async #runsOf(places: readonly Place[]): Promise<Run[]> {
    const runs: Run[] = [];
    let offset = -1;
    let stretch: Stretch | undefined;
    for (const index of places.map((_, i) => i).sort((a, b) => comparePlaces(places[a]!, places[b]!))) {
      const place = places[index]!;
      if (offsetOf(place) !== offset) {
        offset = offsetOf(place);
        const segment = this.segments[countWhile(this.segments, ({ base }) => base <= offset) - 1];
        if (segment !== undefined && !this.#stretches.has(segment)) await this.#walk(segment);
        stretch = segment && this.#stretches.get(segment)!.find(({ bodies }) => bodies.has(offset));
      }
      if (stretch === undefined) continue;
      const from = stretch.bodies.get(offset)! + positionOf(place);
      let run = runs.at(-1);
      if (run?.stretch !== stretch || from - run.to > RUN.distanceBytes || from - run.from > RUN.bytes) {
        run = { stretch, from, to: from, indexes: [], positions: [] };
        runs.push(run);
      }
      run.to = Math.max(run.to, from + lengthOf(place));
      run.indexes.push(index);
      run.positions.push(from - run.from);
    }
    return runs;
  }

  async #walk(segment: StoredSegment): Promise<(StoredRecord | Gap)[]> {
    const { path } = segment;
    const bytes = await this.#readAroundBadSectors(path, 0, segment.length);
    const items = walkSegment(segment, bytes);
    const stretches: Stretch[] = [{ path, bodies: new Map() }];
    for (const item of items) {
      if ('reason' in item) stretches.push({ path, bodies: new Map() });
      else if (item.body !== undefined)
        stretches.at(-1)!.bodies.set(item.offset, item.body.byteOffset - bytes.byteOffset);
    }
    this.#stretches.set(segment, stretches);
    return items;
  }

  /** Finds unreadable blocks by bisection, and puts zeros in their place, which the CRCs then reject. */
  async #readAroundBadSectors(path: string, position: number, length: number): Promise<Buffer> {
    try {
      return (await this.#files.readFile(path, position, length)) ?? Buffer.alloc(0);
    } catch (error) {
      if (((error as Error).cause as NodeJS.ErrnoException | undefined)?.code !== 'EIO') throw error;
    }
    if (length <= BLOCK_BYTES) return Buffer.alloc(length);
    const half = BLOCK_BYTES * Math.ceil(length / 2 / BLOCK_BYTES);
    const head = await this.#readAroundBadSectors(path, position, half);
    return Buffer.concat([head, await this.#readAroundBadSectors(path, position + half, length - half)]);
  }
}
