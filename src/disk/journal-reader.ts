/**
 * Reads the journal's groups (one per write, chained by LSN and checksum) in order, across its files.
 *
 * The next group is in the file's next 4 KiB block, or in the next file if its header has the expected LSN and checksum. Otherwise
 * the journal ends here, and the reader checks whether durable data is missing:
 *
 *   a later file continues from a later LSN                     → CORRUPT_JOURNAL: what lies between was durable once
 *   a later group in the file says that this LSN was durable    → CORRUPT_JOURNAL
 *   the end of a file says that the next one was durable so far → CORRUPT_JOURNAL
 *   none of these                                               → a torn write or the normal end; a partial group is dropped
 *
 * The checkpoint is evidence too. The journal is corrupt if the file that it names is missing or unused, and either a later file does not
 * start at its `journalLsn`, or after a crash it has `journalStarted`. After a crash, the last file must also have a block after its last
 * group, unless that group extended it beyond the checkpoint's `journalFileBytes`.
 *
 * A file without a header of its own number is unused: fresh, or recycled and not yet written. (The header is written with the first
 * group; if only the header is unreadable, a valid first group replaces it.) Corruption in the very last group cannot be
 * distinguished from a torn write.
 */
import { VarveError } from '../errors/errors.js';
import type { Disk } from './disk.js';
import {
  decodeFileEnd,
  decodeFileHeader,
  decodeGroup,
  JOURNAL_BLOCK_BYTES,
  journalFileName,
  type JournalFileEnd,
  type JournalGroupHeader,
  type JournalRecord,
  paddedToBlock,
  parseJournalFileName,
  peekGroupHeader,
} from './journal-format.js';

/** The read size. A larger group is read whole. */
const WINDOW_BYTES = 4 * 1024 * 1024;
/** How far to search for groups in a file that begins with zeros. A group is normally no larger than WINDOW_BYTES. */
const ZEROS_BYTES = 2 * WINDOW_BYTES;

export interface JournalGroup {
  readonly fileNumber: number;
  readonly position: number;
  readonly lsn: number;
  readonly records: readonly JournalRecord[];
}

/** The part of the journal that one file holds: the groups with startLsn ≤ LSN < endLsn. */
export interface JournalFileRange {
  readonly fileNumber: number;
  readonly startLsn: number;
  readonly endLsn: number;
}

/** The end of the journal's chain of groups, where the next group continues it. */
export interface JournalEnd {
  readonly lsn: number;
  /** Checksum of the last group. */
  readonly checksum: number;
  readonly files: readonly JournalFileRange[];
}

type ReadableDisk = Pick<Disk, 'readDirectory' | 'fileSize' | 'readFile'>;

interface ChainFile {
  readonly fileNumber: number;
  readonly path: string;
  readonly startLsn: number;
  readonly previousChecksum: number;
}

interface FoundEnd {
  readonly end: JournalFileEnd;
  readonly path: string;
}

export class JournalReader {
  readonly #disk: ReadableDisk;
  readonly #directory: string;
  readonly #directoryId: Uint8Array;

  /** @param directoryId the data directory's 16-byte id, as given to `Disk.openJournal` */
  constructor(disk: ReadableDisk, directory: string, directoryId: Uint8Array) {
    this.#disk = disk;
    this.#directory = directory;
    this.#directoryId = directoryId;
  }

  /** All records from `firstFile` on. Each call reads the files anew. */
  async *records(firstFile = 0): AsyncGenerator<JournalRecord, JournalEnd | undefined> {
    const groups = this.groups(firstFile);
    for (;;) {
      const next = await groups.next();
      if (next.done) return next.value;
      yield* next.value.records;
    }
  }

  /** Finds the end of the journal, reading from `firstFile` on. Undefined if none of those files is in use. */
  async end(firstFile = 0): Promise<JournalEnd | undefined> {
    const groups = this.groups(firstFile);
    for (;;) {
      const next = await groups.next();
      if (next.done) return next.value;
    }
  }

  /** @throws VarveError CORRUPT_JOURNAL, DIRECTORY_MISMATCH */
  async *groups(firstFile = 0): AsyncGenerator<JournalGroup, JournalEnd | undefined> {
    const chain = await this.#chainFiles(firstFile);
    const first = chain[0];
    if (first === undefined) return undefined;
    const files: JournalFileRange[] = [];
    let lsn = first.startLsn;
    let checksum = first.previousChecksum;
    let left: FoundEnd | undefined;
    for (const [index, file] of chain.entries()) {
      const next = chain[index + 1];
      const window = new FileWindow(this.#disk, file.path);
      while (next === undefined || lsn < next.startLsn) {
        const position = JOURNAL_BLOCK_BYTES + (lsn - file.startLsn);
        const found = await this.#groupAt(window, file.fileNumber, position);
        if (found === undefined || found.header.lsn !== lsn) {
          if (next !== undefined) throw this.#corrupt(file.path, position, `${next.path} continues from a later group`);
          await this.#refuseLaterGroup(window, file.fileNumber, position, lsn);
          break;
        }
        const { header, records } = found;
        if (header.previousChecksum !== checksum) {
          throw this.#corrupt(file.path, position, 'the group there does not follow the previous one');
        }
        yield { fileNumber: file.fileNumber, position, lsn, records };
        lsn += paddedToBlock(header.contentBytes);
        checksum = header.checksum;
      }
      files.push({ fileNumber: file.fileNumber, startLsn: file.startLsn, endLsn: lsn });
      const position = JOURNAL_BLOCK_BYTES + (lsn - file.startLsn);
      const end = decodeFileEnd(await window.bytes(position, JOURNAL_BLOCK_BYTES), this.#directoryId);
      if (end?.fileNumber === file.fileNumber && end.lsn === lsn) left = { end, path: file.path };
      if (next !== undefined && (next.startLsn !== lsn || next.previousChecksum !== checksum)) {
        throw this.#corrupt(next.path, 0, `the file does not continue from the end of ${file.path}`);
      }
    }
    if (left !== undefined) this.#refuseMissing(left, lsn);
    return { lsn, checksum, files };
  }

  /**
   * Throws if the last file was cut short where further groups may have been. The writer always leaves a block after a group. Only a
   * file's first group can lack that block after a crash, if it was extending the file beyond `preallocatedBytes`.
   * @throws VarveError CORRUPT_JOURNAL
   */
  async refuseShortened({ files }: JournalEnd, preallocatedBytes: number): Promise<void> {
    const { fileNumber, startLsn, endLsn } = files.at(-1)!;
    const path = `${this.#directory}/${journalFileName(fileNumber)}`;
    const endOfGroup = async (lsn: number): Promise<number> => {
      const position = JOURNAL_BLOCK_BYTES + (lsn - startLsn);
      const block = await this.#disk.readFile(path, position, JOURNAL_BLOCK_BYTES);
      const header = block && peekGroupHeader(block, 0);
      const isOwn = header?.fileNumber === fileNumber && header.lsn === lsn;
      return position + (isOwn ? paddedToBlock(header.contentBytes) : 0);
    };
    const [size = 0, end] = [await this.#disk.fileSize(path), await endOfGroup(endLsn)];
    if (size >= end + JOURNAL_BLOCK_BYTES) return;
    if (size >= preallocatedBytes && end > JOURNAL_BLOCK_BYTES && end === (await endOfGroup(startLsn))) return;
    throw this.#corrupt(path, JOURNAL_BLOCK_BYTES + (endLsn - startLsn), `the file was shortened to ${size} bytes`);
  }

  /** The files in use, in order. */
  async #chainFiles(firstFile: number): Promise<ChainFile[]> {
    const entries = await this.#disk.readDirectory(this.#directory);
    const files: ChainFile[] = [];
    for (const { name } of entries) {
      const fileNumber = parseJournalFileName(name);
      if (fileNumber === undefined || fileNumber < firstFile) continue;
      const file = await this.#inspect(fileNumber, `${this.#directory}/${name}`);
      if (file !== undefined) files.push(file);
    }
    return files.sort((a, b) => a.fileNumber - b.fileNumber);
  }

  /** Inspects a journal file; undefined if it is not in use. */
  async #inspect(fileNumber: number, path: string): Promise<ChainFile | undefined> {
    const window = new FileWindow(this.#disk, path);
    const block = await window.bytes(0, JOURNAL_BLOCK_BYTES);
    const header = decodeFileHeader(block, path);
    if (header?.fileNumber === fileNumber) {
      if (!header.directoryId.equals(this.#directoryId)) {
        throw this.#corrupt(path, 0, `it belongs to directory ${header.directoryId.toString('hex')}`);
      }
      return { fileNumber, path, startLsn: header.startLsn, previousChecksum: header.previousChecksum };
    }
    const found = await this.#groupAt(window, fileNumber, JOURNAL_BLOCK_BYTES);
    if (found !== undefined) {
      return { fileNumber, path, startLsn: found.header.lsn, previousChecksum: found.header.previousChecksum };
    }
    if (header === undefined) {
      // An unused file is all zeros; a used one has its second group within ZEROS_BYTES.
      const isZero = block.every((byte) => byte === 0);
      await this.#refuseLaterGroup(window, fileNumber, JOURNAL_BLOCK_BYTES, undefined, isZero ? ZEROS_BYTES : Infinity);
    }
    return undefined;
  }

  /** Reads and fully validates the group at a position; undefined if there is no valid group. */
  async #groupAt(
    window: FileWindow,
    fileNumber: number,
    position: number,
  ): Promise<{ header: JournalGroupHeader; records: JournalRecord[] } | undefined> {
    const header = peekGroupHeader(await window.bytes(position, JOURNAL_BLOCK_BYTES), 0);
    if (header?.fileNumber !== fileNumber) return undefined;
    const padded = paddedToBlock(header.contentBytes);
    if (position + padded > (await window.fileBytes())) return undefined;
    const records = decodeGroup(await window.bytes(position, padded), header, this.#directoryId);
    return records && { header, records };
  }

  /**
   * Throws if a valid later group shows that the bytes at `position` were once durable. `lsn` is the LSN at `position`;
   * if it is undefined because the file's start is unknown, it is derived from each later group.
   */
  async #refuseLaterGroup(
    window: FileWindow,
    fileNumber: number,
    position: number,
    lsn: number | undefined,
    limit = Number.POSITIVE_INFINITY,
  ): Promise<void> {
    const end = Math.min(await window.fileBytes(), limit);
    for (let at = position + JOURNAL_BLOCK_BYTES; at < end; at += JOURNAL_BLOCK_BYTES) {
      const block = window.loaded(at, JOURNAL_BLOCK_BYTES) ?? (await window.bytes(at, JOURNAL_BLOCK_BYTES));
      const end = decodeFileEnd(block, this.#directoryId);
      // The end block is written only after the whole file is durable.
      if (end?.fileNumber === fileNumber && (lsn === undefined || end.lsn === lsn + (at - position))) {
        throw this.#corrupt(window.path, position, `the end of the file, at position ${at}, shows that it was durable`);
      }
      const claimed = peekGroupHeader(block, 0);
      if (claimed?.fileNumber !== fileNumber) continue;
      const missing = lsn ?? claimed.lsn - (at - position);
      if (claimed.lsn !== missing + (at - position) || claimed.durableLsn <= missing) continue;
      if ((await this.#groupAt(window, fileNumber, at)) !== undefined) {
        throw this.#corrupt(window.path, position, `a later group, at position ${at}, shows that it was durable`);
      }
    }
  }

  /** Throws if the journal ends at `lsn` although a file's end block records a higher durable LSN. */
  #refuseMissing({ end, path }: FoundEnd, lsn: number): void {
    if (lsn >= end.durableLsn) return;
    const file = `${this.#directory}/${journalFileName(end.nextFileNumber)}`;
    throw this.#corrupt(file, JOURNAL_BLOCK_BYTES + (lsn - end.lsn), `the end of ${path} shows that it was durable`);
  }

  #corrupt(path: string, position: number, reason: string): VarveError {
    return new VarveError(
      'CORRUPT_JOURNAL',
      `${path}: no valid group at position ${position}, but ${reason}. Acknowledged data may be in it, so nothing was ` +
        'dropped: restore the file from a backup, or replace this replica',
    );
  }
}

/** Reads a file in large pieces. Buffers it returns stay valid. */
class FileWindow {
  readonly path: string;
  readonly #disk: ReadableDisk;
  #size: number | undefined;
  #start = 0;
  #bytes: Buffer = Buffer.alloc(0);

  constructor(disk: ReadableDisk, path: string) {
    this.#disk = disk;
    this.path = path;
  }

  async fileBytes(): Promise<number> {
    this.#size ??= (await this.#disk.fileSize(this.path)) ?? 0;
    return this.#size;
  }

  /** Returns a range of the file if all of it is buffered; otherwise undefined. */
  loaded(position: number, length: number): Buffer | undefined {
    const at = position - this.#start;
    return at >= 0 && at + length <= this.#bytes.length ? this.#bytes.subarray(at, at + length) : undefined;
  }

  /** Reads a range of the file, which may come back shorter at the file's end. */
  async bytes(position: number, length: number): Promise<Buffer> {
    const end = Math.min(position + length, await this.fileBytes());
    if (end <= position) return Buffer.alloc(0);
    if (position < this.#start || end > this.#start + this.#bytes.length) {
      const wanted = position === 0 ? length : Math.max(length, WINDOW_BYTES);
      this.#bytes = (await this.#disk.readFile(this.path, position, wanted)) ?? Buffer.alloc(0);
      this.#start = position;
    }
    return this.#bytes.subarray(position - this.#start, end - this.#start);
  }
}
