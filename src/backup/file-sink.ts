/**
 * Writes one log to its file in a backup directory. If an interrupted backup has left that file, its intact batches are kept by the rule
 * of chunk-sink.ts: the last MiB is read again and must be the same, and a compacted log keeps nothing.
 */
import { createHash } from 'node:crypto';
import { constants, type FileHandle, open, rm } from 'node:fs/promises';
import { invariant } from '../errors/errors.js';
import { batchesOf } from '../journal/configuration-history.js';
import { findCorruption } from '../log/repair/corruption.js';
import { baseOffsetAt, batchSizeAt, lastOffsetAt } from '../record/record-batch.js';
import type { LogSink } from './backup-target.js';
import { onFiles } from './files.js';
import { bodyOfFile, readWholeBatches } from './verify-backup.js';

const COMPARED_BYTES = 2 ** 20;
const NOTHING: Buffer = Buffer.alloc(0);

export class FileSink implements LogSink {
  readonly #path: string;
  readonly #isCompacted: boolean;
  #file: FileHandle | undefined;
  #hash = createHash('sha256');
  #bytes = 0;
  /** The bytes with which the next batches must begin, or those that were kept are of another history. */
  #expected = NOTHING;
  #hasKept = false;

  constructor(path: string, isCompacted: boolean) {
    this.#path = path;
    this.#isCompacted = isCompacted;
  }

  get summary(): LogSink['summary'] {
    return { bytes: this.#bytes, sha256: this.#hash.copy().digest('hex') };
  }

  begin(start: number, end: number): Promise<number> {
    this.#hash = createHash('sha256');
    this.#bytes = 0;
    return this.#withFile(async (file) => {
      const last = this.#isCompacted ? NOTHING : await this.#keep(file, start, end);
      await file.truncate(this.#bytes);
      this.#hasKept = this.#bytes > 0;
      this.#expected = this.#hasKept ? last : NOTHING;
      return this.#hasKept ? baseOffsetAt(last, 0) : start;
    });
  }

  async append(batches: Buffer, isOriginal: boolean): Promise<boolean> {
    const compared = this.#expected.subarray(0, batches.length);
    if ((this.#hasKept && !isOriginal) || !compared.equals(batches.subarray(0, compared.length))) return false;
    this.#expected = compared.length < this.#expected.length ? this.#expected.subarray(compared.length) : NOTHING;
    await this.#withFile((file) => this.#write(file, batches));
    return true;
  }

  async sync(): Promise<boolean> {
    invariant(this.#expected.length === 0, 'a backup keeps batches without having compared the last ones');
    await this.#withFile((file) => file.sync());
    return true;
  }

  async pause(): Promise<void> {
    const file = this.#file;
    this.#file = undefined;
    await onFiles(this.#path, async () => file?.close());
  }

  async remove(): Promise<void> {
    await this.pause();
    await onFiles(this.#path, () => rm(this.#path, { force: true }));
  }

  /** Keeps the file's batches from `start` on, which move to its beginning if retention has advanced. @returns the last ones, not kept */
  async #keep(file: FileHandle, start: number, end: number): Promise<Buffer> {
    const last: { readonly position: number; readonly batches: Buffer }[] = [];
    let bytes = 0;
    for await (const run of intactRuns(file, start, end)) {
      last.push(run);
      bytes += run.batches.length;
      while (bytes - last[0]!.batches.length >= COMPARED_BYTES) {
        const { position, batches } = last.shift()!;
        bytes -= batches.length;
        if (position === this.#bytes) this.#count(batches);
        else await this.#write(file, batches);
      }
    }
    return Buffer.concat(last.map(({ batches }) => batches));
  }

  async #write(file: FileHandle, batches: Buffer): Promise<void> {
    for (let at = 0; at < batches.length; )
      at += (await file.write(batches, at, batches.length - at, this.#bytes + at)).bytesWritten;
    this.#count(batches);
  }

  #count(batches: Buffer): void {
    this.#hash.update(batches);
    this.#bytes += batches.length;
  }

  #withFile<T>(action: (file: FileHandle) => Promise<T>): Promise<T> {
    return onFiles(this.#path, async () => {
      this.#file ??= await open(this.#path, constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW, 0o600);
      return action(this.#file);
    });
  }
}

/** The file's batches from the one that holds `start`, until one is torn, leaves a gap, or reaches beyond `end`. */
async function* intactRuns(file: FileHandle, start: number, end: number) {
  const body = await bodyOfFile(file);
  for (let [position, next] = [0, -1]; position < body.size; ) {
    const batches = await readWholeBatches(body, position);
    let [from, to] = [0, 0];
    for (const at of batchesOf(batches, 0, batches.length)) {
      const batch = batches.subarray(at, at + batchSizeAt(batches, at));
      if (findCorruption([batch], 0) !== undefined || lastOffsetAt(batch, 0) >= end) break;
      if (next < 0 ? baseOffsetAt(batch, 0) > start : baseOffsetAt(batch, 0) !== next) break;
      [next, to] = [lastOffsetAt(batch, 0) + 1, at + batch.length];
      if (next <= start) from = to;
    }
    if (from < to) yield { position: position + from, batches: batches.subarray(from, to) };
    if (to === 0 || to < batches.length) return;
    position += to;
  }
}
