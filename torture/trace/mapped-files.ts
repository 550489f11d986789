/**
 * Adds stores through shared mappings, which no trace shows, to a `TracedDisk`. They are the difference between a reading of a file and
 * what the traced calls had left in it.
 *
 * The kernel may write a dirty page at any time, and need not before a sync. So every content that a page was read with can be on the
 * disk, and stays possible until a later sync returns. If the file was not read between the start and the end of that sync, nobody knows
 * what it wrote: until the next reading the disk is `unseen`, and gets no crash state.
 */
import { changed, PAGE_BYTES } from '../images/disk-model.js';
import { IMAGE_BYTES_MAX, type Inode } from './data-directory.js';
import type { SystemCall } from './system-calls.js';
import type { Change, TracedDisk } from './traced-disk.js';

/** The content of the mapped files at one moment. */
export interface Reading {
  /** The size of the trace before and after the files were read. */
  readonly beginAt: number;
  readonly endAt: number;
  readonly endMs: number;
  /** By path. A chunk that has not changed is shared with the previous reading. */
  readonly files: ReadonlyMap<string, readonly Buffer[]>;
}

interface Mapped {
  /** The content at the last reading, and how many changes led to it. */
  content: Buffer;
  changes: number;
  /** The calls that brought stores to the disk, and after whose start the file has not been read. */
  syncs: SystemCall[];
  removal?: Change | undefined;
}

export class MappedFiles {
  readonly #disk: TracedDisk;
  readonly #files = new Map<Inode | undefined, Mapped>();

  constructor(disk: TracedDisk) {
    this.#disk = disk;
  }

  add(file: Inode, path: string): void {
    if (this.#files.has(file)) return;
    const disk = this.#disk;
    disk.mapped.set(file, path);
    if (disk.sizeOf(file) > IMAGE_BYTES_MAX)
      disk.whyIncomplete ??= `the mapped ${path} is too large to read at each sync`;
    else
      this.#files.set(file, { content: disk.contentOf(file).bytes(), changes: disk.changesOf(file).length, syncs: [] });
  }

  /** Notes a call that writes back one file, or all. */
  synced(call: SystemCall, inode?: Inode): void {
    for (const mapped of inode ? [this.#files.get(inode)] : this.#files.values()) mapped?.syncs.push(call);
  }

  /** Notes that the latest change took the file's name. */
  removed(inode: Inode | undefined): void {
    const mapped = this.#files.get(inode);
    if (mapped) mapped.removal = this.#disk.changes.at(-1);
  }

  /** Takes a file's content from a reading during which no call changed it. */
  read(path: string, { beginAt, endMs, files }: Reading): void {
    const disk = this.#disk;
    const file = disk.find(path)!;
    const mapped = this.#files.get(file);
    const content = Buffer.concat(files.get(path)!);
    if (mapped === undefined || content.length !== disk.sizeOf(file)) return;
    const calls = disk.changesOf(file).slice(mapped.changes);
    const runs = changedPages(
      changed(
        mapped.content,
        calls.flatMap(({ data }) => data ?? []),
      ),
      content,
    );
    for (const [position, end] of runs) {
      const data = {
        do: 'write',
        position,
        length: end - position,
        bytes: Buffer.from(content.subarray(position, end)),
      } as const;
      disk.changeData(
        { atMs: endMs, path, text: `store of ${data.length} mapped bytes at ${position} to ${path}` },
        file,
        data,
      );
    }
    // The order of a write and a store in the same page is unknown, so only their joint result may be on the disk.
    const mixed = calls.find(({ data }) =>
      runs.some(([start, end]) => data?.do === 'write' && data.position < end && data.position + data.length > start),
    );
    const syncedMs = Math.min(mixed?.atMs ?? Infinity, ...mapped.syncs.map((call) => call.endMs));
    if (syncedMs < endMs) disk.unseen.push([syncedMs, endMs]);
    for (const change of disk.changesOf(file)) change.durableMs = Math.min(change.durableMs, Math.max(syncedMs, endMs));
    this.#files.set(file, {
      content,
      changes: disk.changesOf(file).length,
      syncs: mapped.syncs.filter((call) => call.beginAt >= beginAt),
    });
  }

  finish(): void {
    for (const { syncs, removal } of this.#files.values()) {
      for (const { endMs } of syncs) this.#disk.unseen.push([endMs, removal?.durableMs ?? Infinity]);
    }
  }
}

function changedPages(before: Buffer, after: Buffer): [start: number, end: number][] {
  const runs: [number, number][] = [];
  if (before.equals(after)) return runs;
  for (let start = 0; start < after.length; start += PAGE_BYTES) {
    const end = Math.min(start + PAGE_BYTES, after.length);
    if (before.compare(after, start, end, start, end) === 0) continue;
    if (runs.at(-1)?.[1] === start) runs.at(-1)![1] = end;
    else runs.push([start, end]);
  }
  return runs;
}
