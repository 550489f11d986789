/**
 * Finds and reads the newest complete snapshot between the log start and the high watermark. It searches from the end,
 * since a machine may keep gigabytes of bodies before its snapshot. The search resumes when the high watermark moves,
 * because a replica that was reset receives the snapshot only as it catches up from the log start.
 *
 * The search may pass over corrupted batches, so that one before the snapshot does no harm. That skips no command: the replay begins at the
 * snapshot that is found, and fails at any corruption after it.
 */
import { type Environment, turn } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { type VisitRecord, visitStep, warmStep } from './committed-records.js';
import type { CommittedLog } from './machine-log.js';
import { decodePart, MachineRecord, type SnapshotPart } from './machine-record.js';

/** How many offsets before the high watermark are searched first. Each further attempt widens the span. */
const FIRST_SPAN = 64;
const WIDENING = 8;

export class SnapshotSearch {
  readonly #log: CommittedLog;
  readonly #environment: Environment;
  #finder = new SnapshotFinder();
  /** The offsets [#from, #next) have been searched. */
  #from = -1;
  #next = -1;
  /** The number of parts of the newest snapshot whose last part was found. The search must span at least that many offsets. */
  #parts = 0;
  /** The first corruption that the search has passed over. */
  #corruption: VarveError | undefined;

  constructor(log: CommittedLog, environment: Environment) {
    this.#log = log;
    this.#environment = environment;
  }

  /**
   * The newest complete snapshot; undefined if there is none yet.
   * @param passesCorruption true if no repair can come
   * @throws VarveError CORRUPT_LOG, CLOSED and other read errors
   */
  async newest(passesCorruption = false): Promise<FoundSnapshot | undefined> {
    const log = this.#log;
    for (;;) {
      if (this.#next < log.start || this.#next > log.highWatermark) this.#begin(FIRST_SPAN);
      const { found } = this.#finder;
      if (this.#next < log.highWatermark) await this.#look(passesCorruption);
      else if (found !== undefined && found.asOf >= log.start) return found;
      else if (this.#from > log.start) this.#begin(this.#widerSpan);
      else if (this.#corruption !== undefined) throw this.#corruption;
      else return undefined;
    }
  }

  /**
   * Yields copies of a snapshot's parts, one per turn of the event loop.
   * @throws VarveError OFFSET_OUT_OF_RANGE if the snapshot was trimmed away meanwhile; otherwise as `newest`
   */
  async *read({ asOf, first, last }: FoundSnapshot): AsyncGenerator<Buffer> {
    for (let next = first; next <= last; ) {
      await warmStep(this.#log, next);
      const parts: Buffer[] = [];
      next = visitStep(this.#log, next, (offset, _timestamp, value) => {
        if (offset > last || value[0] !== MachineRecord.Snapshot) return;
        const part = decodePart(value);
        if (part.asOf === asOf) parts.push(Buffer.from(part.bytes));
      });
      if (parts.length === 0) await turn(this.#environment);
      for (const part of parts) {
        yield part;
        await turn(this.#environment);
      }
    }
  }

  get #widerSpan(): number {
    const span = this.#next - this.#from;
    return span < this.#parts ? span + this.#parts : WIDENING * span;
  }

  #begin(span: number): void {
    this.#from = Math.max(this.#log.start, this.#log.highWatermark - span);
    this.#next = this.#from;
    this.#finder = new SnapshotFinder();
  }

  async #look(passesCorruption: boolean): Promise<void> {
    await warmStep(this.#log, this.#next);
    if (this.#next < this.#log.start || this.#next > this.#log.highWatermark) return;
    try {
      this.#next = visitStep(this.#log, this.#next, this.#see);
    } catch (error) {
      if (!passesCorruption || !(error instanceof VarveError) || error.code !== 'CORRUPT_LOG') throw error;
      this.#next++;
      this.#corruption ??= error;
    }
    await turn(this.#environment);
  }

  readonly #see: VisitRecord = (offset, _timestamp, value) => {
    if (value[0] !== MachineRecord.Snapshot) return;
    const part = decodePart(value);
    if (part.isLast) this.#parts = part.index + 1;
    this.#finder.see(offset, part);
  };
}

export interface FoundSnapshot {
  /** The first offset that the snapshot does not cover. */
  readonly asOf: number;
  /** The first offset that the machine still needs in the log. */
  readonly logStart: number;
  /** The offsets of the snapshot's first and last part. */
  readonly first: number;
  readonly last: number;
  readonly bytes: number;
}

/**
 * Tracks the last complete snapshot while records are read. A snapshot's parts are in order, but its leader may have
 * been replaced midway, and the next leader then starts a new snapshot from part 0.
 */
export class SnapshotFinder {
  /** The last complete snapshot. */
  found: FoundSnapshot | undefined;
  /** The snapshot whose parts are being read. */
  #open: { readonly asOf: number; readonly first: number; parts: number; bytes: number } | undefined;

  /** Takes the next snapshot part. @returns true when it completes a snapshot */
  see(offset: number, { asOf, logStart, index, isLast, bytes }: SnapshotPart): boolean {
    if (index === 0) this.#open = { asOf, first: offset, parts: 0, bytes: 0 };
    const open = this.#open;
    if (open === undefined || open.asOf !== asOf || open.parts !== index) {
      // The snapshot's first parts were deleted.
      this.#open = undefined;
      return false;
    }
    open.parts++;
    open.bytes += bytes.length;
    if (!isLast) return false;
    this.found = { asOf, logStart, first: open.first, last: offset, bytes: open.bytes };
    this.#open = undefined;
    return true;
  }
}
