/**
 * Cuts one log into chunks, and uploads those that the earlier backup lacks. A chunk is reused in one of two ways:
 *
 * - It was read again, and has the same hash. The log is cut where the earlier chunks end, so that their hashes can match.
 * - It is inherited unread, because the earlier backup's last MiB was read again and is the same. Batches carry their offsets, epochs
 *   and times, so a log that was truncated or created anew differs there. Compaction changes a log anywhere, and may remove the
 *   tombstone of an inherited record, so a compacted log inherits nothing.
 */
import { createHash } from 'node:crypto';
import { invariant } from '../errors/errors.js';
import { batchSizeAt, lastOffsetAt } from '../record/record-batch.js';
import type { LogSink } from './backup-target.js';
import type { Chunk } from './stored-backups.js';

const CHUNK_BYTES = 8 * 2 ** 20;
const SMALL_BYTES = 2 ** 20;
/** Frequent backups of a quiet log leave small chunks. Once a log ends in this many, they are uploaded again as one. */
const SMALL_CHUNKS_MAX = 16;
const PARALLEL_UPLOADS = 2;

export interface ChunkStore {
  /** The id of the backup being created. */
  readonly id: string;
  exists(chunk: Chunk): boolean;
  /** The same chunk as an unfinished backup has uploaded it; undefined if none has. */
  leftOver(chunk: Chunk): Chunk | undefined;
  upload(chunk: Chunk, bytes: Buffer): Promise<void>;
}

export class ChunkSink implements LogSink {
  chunks: Chunk[] = [];
  readonly #store: ChunkStore;
  /** The earlier backup's chunks in order, keyed by their end offsets. */
  readonly #earlier: ReadonlyMap<number, Chunk>;
  #mayInherit: boolean;
  /** Chunks below this offset must equal the earlier backup's, or the chunks reused without reading are invalid. 0 if there are none. */
  #comparedEnd = 0;
  #pending = { pieces: [] as Buffer[], bytes: 0, start: 0, end: 0 };
  readonly #uploads: Promise<void>[] = [];

  constructor(store: ChunkStore, earlier: readonly Chunk[], isCompacted: boolean) {
    const small = earlier.length - 1 - earlier.findLastIndex(({ bytes }) => bytes >= SMALL_BYTES);
    const kept = small < SMALL_CHUNKS_MAX ? earlier : earlier.slice(0, -small);
    this.#store = store;
    this.#earlier = new Map(kept.map((chunk) => [chunk.end, chunk]));
    this.#mayInherit = !isCompacted;
  }

  get summary(): LogSink['summary'] {
    const hash = createHash('sha256');
    for (const { sha256 } of this.chunks) hash.update(sha256);
    return { bytes: this.chunks.reduce((sum, { bytes }) => sum + bytes, 0), sha256: hash.digest('hex') };
  }

  begin(start: number, end: number): number {
    const chunks = [...this.#earlier.values()].filter((chunk) => chunk.end > start && chunk.end <= end);
    const missing = chunks.findIndex((chunk) => !this.#store.exists(chunk));
    if (missing >= 0) chunks.length = missing;
    if (!this.#mayInherit || chunks[0] === undefined || chunks[0].start > start) chunks.length = 0;
    const comparedEnd = chunks.at(-1)?.end ?? 0;
    for (let compared = 0; compared < SMALL_BYTES && chunks.length > 0; ) compared += chunks.pop()!.bytes;
    this.#mayInherit = false;
    this.#comparedEnd = chunks.length === 0 ? 0 : comparedEnd;
    this.chunks = chunks;
    const from = chunks.at(-1)?.end ?? start;
    this.#pending = { pieces: [], bytes: 0, start: from, end: from };
    return from;
  }

  async append(batches: Buffer, isOriginal: boolean): Promise<boolean> {
    if (this.#comparedEnd > 0 && !isOriginal) return false;
    let from = 0;
    const cutAt = (position: number): Promise<boolean> => {
      this.#pending.pieces.push(batches.subarray(from, position));
      from = position;
      return this.#cut();
    };
    for (let position = 0; position < batches.length; ) {
      const size = batchSizeAt(batches, position);
      if (this.#pending.bytes + size > CHUNK_BYTES && !(await cutAt(position))) return false;
      const pending = this.#pending;
      pending.bytes += size;
      pending.end = lastOffsetAt(batches, position) + 1;
      position += size;
      const earlier = this.#earlier.get(pending.end);
      const isBoundary = earlier !== undefined && (pending.bytes === earlier.bytes || pending.bytes >= SMALL_BYTES);
      if (isBoundary && !(await cutAt(position))) return false;
    }
    this.#pending.pieces.push(batches.subarray(from));
    return true;
  }

  async sync(): Promise<boolean> {
    if (!(await this.#cut())) return false;
    invariant(this.#pending.end >= this.#comparedEnd, 'a backup inherits chunks without having compared the last ones');
    await this.#awaitUploads(0);
    return true;
  }

  pause(): Promise<void> {
    return this.#awaitUploads(0);
  }

  /** Chunks that were already uploaded stay until the next pruning. */
  async remove(): Promise<void> {
    this.chunks = [];
    await this.pause();
  }

  async #cut(): Promise<boolean> {
    const { pieces, bytes, start, end } = this.#pending;
    this.#pending = { pieces: [], bytes: 0, start: end, end };
    if (bytes === 0) return true;
    const content = Buffer.concat(pieces);
    invariant(content.length === bytes, 'a chunk has lost bytes');
    const chunk = {
      backup: this.#store.id,
      sha256: createHash('sha256').update(content).digest('hex'),
      start,
      end,
      bytes,
    };
    const earlier = this.#earlier.get(end);
    if (earlier?.sha256 === chunk.sha256 && this.#store.exists(earlier)) {
      this.chunks.push({ ...chunk, backup: earlier.backup });
      return true;
    }
    if (start < this.#comparedEnd) return false;
    const leftOver = this.#store.leftOver(chunk);
    this.chunks.push(leftOver ?? chunk);
    if (leftOver !== undefined || this.#store.exists(chunk)) return true;
    await this.#awaitUploads(PARALLEL_UPLOADS - 1);
    const upload = this.#store.upload(chunk, content);
    // The upload is awaited later, which reports its error.
    upload.catch(() => {});
    this.#uploads.push(upload);
    return true;
  }

  async #awaitUploads(left: number): Promise<void> {
    while (this.#uploads.length > left) await this.#uploads.shift();
  }
}
