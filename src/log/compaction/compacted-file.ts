/**
 * The output of a compaction or repair: a durable .log file with its indexes and seal. It is unreferenced until it is
 * swapped in, and removed if unfinished. Unchanged bytes can be skipped; if all are, no file is created.
 *
 * After DISK_FULL the file is just abandoned. After DISK_FAILED the caller must fail the store.
 */
import { crc32c } from '../../disk/addon.js';
import type { Disk } from '../../disk/disk.js';
import { invariant } from '../../errors/errors.js';
import { maxTimestampAt } from '../../record/record-batch.js';
import { segmentPaths } from '../../segment/file-names.js';
import { encodeSeal, SealBuilder, type SealIdentity, type SegmentSeal } from '../../segment/seal.js';
import { SegmentIndexes } from '../../segment/segment-indexes.js';
import type { LogOptions } from '../options.js';
import { sealPath } from '../segments/segment-sealing.js';

/** The file is written, and synced, in steps of this size. */
export const WRITE_BYTES = 4 * 1024 * 1024;
/** Index entries keep positions in 32 bits. */
const MAX_BYTES = 0xffff_ffff;

export class CompactedFile {
  readonly indexes: SegmentIndexes;
  readonly #disk: Disk;
  readonly #path: string;
  readonly #seal: SealBuilder;
  #pending: Buffer[] = [];
  #pendingBytes = 0;
  #length = 0;
  #crc = 0;

  constructor(disk: Disk, path: string, identity: SealIdentity, options: LogOptions) {
    this.#disk = disk;
    this.#path = path;
    this.#seal = new SealBuilder(identity);
    this.indexes = new SegmentIndexes(identity.base, options.indexIntervalBytes);
  }

  /** The bytes added so far, whether written yet or not. */
  get length(): number {
    return this.#length;
  }

  /** CRC32C of all added bytes. */
  get crc(): number {
    return this.#crc;
  }

  get seal(): SegmentSeal {
    return this.#seal.seal();
  }

  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  add(batch: Buffer, lastOffset: number): void {
    invariant(this.#length + batch.length <= MAX_BYTES, `${this.#path}: a compacted segment outgrows its indexes`);
    const maxTimestamp = maxTimestampAt(batch, 0);
    this.indexes.add(this.#length, lastOffset, maxTimestamp);
    this.#seal.add(batch, 0, batch.length, lastOffset, maxTimestamp);
    this.#crc = crc32c(batch, 0, batch.length, this.#crc);
    this.#pending.push(batch);
    this.#pendingBytes += batch.length;
    this.#length += batch.length;
  }

  /** Writes and syncs the pending bytes. */
  async write(): Promise<void> {
    if (this.#pendingBytes === 0) return;
    const bytes = Buffer.concat(this.#pending, this.#pendingBytes);
    const position = this.#length - this.#pendingBytes;
    this.#pending = [];
    this.#pendingBytes = 0;
    await this.writeAt(position, bytes);
  }

  async writeSome(): Promise<void> {
    if (this.#pendingBytes >= WRITE_BYTES) await this.write();
  }

  /** Drops the pending bytes. The caller writes them with `writeAt` if the file is needed after all. */
  skip(): void {
    this.#pending = [];
    this.#pendingBytes = 0;
  }

  async writeAt(position: number, bytes: Buffer): Promise<void> {
    await this.#disk.writeFile(this.#path, position, bytes, { unreferenced: true, isOptional: true });
  }

  /** Writes the indexes and the seal (the segment's checksum) durably. */
  async finish(): Promise<void> {
    const stem = this.#path.slice(0, -'.log'.length);
    await this.indexes.save(this.#disk, stem);
    await this.#disk.replaceFile(sealPath({ stem }), encodeSeal(this.seal));
  }

  async remove(): Promise<void> {
    await this.#disk.removeFiles(segmentPaths(this.#path));
  }
}
