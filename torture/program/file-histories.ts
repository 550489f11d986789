/**
 * What one run of a program did to each path: the versions that it finished there, and whether it changed the file in a way that has no
 * versions. A version is a file's content at its last close, or at the rename or link that gave it the path.
 */
import { join } from 'node:path';
import { type Image, type Inode, isWithin } from '../trace/data-directory.js';
import type { FileContent } from '../trace/file-content.js';
import type { Change, TracedDisk } from '../trace/traced-disk.js';

export type Unversioned = 'appended to' | 'overwritten in place' | 'mapped';

export interface Version {
  readonly content: FileContent;
  /** False if it lacks the bytes of a write that failed. */
  readonly isWhole: boolean;
}

export interface FileHistory {
  readonly versions: Version[];
  /** The changes of the path's name, and of the content of a file while it had that name. */
  readonly changes: Change[];
  unversioned?: Unversioned;
  /** Whether a file went on from here to another name. */
  isSource?: boolean;
}

export function historiesOf(disk: TracedDisk, start: Image): Map<string, FileHistory> {
  return new Replay(disk, start).histories;
}

class Replay {
  readonly histories = new Map<string, FileHistory>();
  readonly #disk: TracedDisk;
  readonly #names: Map<string, Inode>;
  /** The files that were empty when the program began to write their next version. */
  readonly #fresh = new Set<Inode>();
  /** What failed writes have left. A copy of it is not whole either. */
  readonly #flawed: FileContent[] = [];

  constructor(disk: TracedDisk, start: Image) {
    this.#disk = disk;
    this.#names = new Map(start);
    const closes = disk.writers.map(({ inode, closedMs }) => ({ inode, atMs: closedMs }));
    for (const event of [...disk.changes, ...closes].sort((a, b) => a.atMs - b.atMs || 0)) {
      if ('inode' in event) this.#close(event.inode, event.atMs);
      else if (event.entries) this.#rename(event);
      else if (event.data) this.#write(event);
    }
    // A truncation by path has no close.
    for (const { call, inodes, atMs } of disk.changes)
      if (call?.name === 'truncate' && disk.changesOf(inodes[0]!).at(-1)!.atMs === atMs)
        this.#close(inodes[0]!, Infinity);
    for (const inode of disk.mapped.keys())
      for (const path of this.#pathsOf(inode)) this.#historyOf(path).unversioned = 'mapped';
  }

  #write(change: Change): void {
    const inode = change.inodes[0]!;
    if (change.sizeBefore === 0) this.#fresh.add(inode);
    const unversioned = this.#kindOf(change);
    for (const path of this.#pathsOf(inode)) {
      const history = this.#historyOf(path);
      history.changes.push(change);
      if (unversioned !== undefined) history.unversioned ??= unversioned;
    }
  }

  #kindOf({ data, inodes, atMs, sizeBefore, allocates, isAppend }: Change): Unversioned | undefined {
    const isFresh = this.#fresh.has(inodes[0]!);
    if (data!.do !== 'write') return data!.size === 0 || (isFresh && isAppend) ? undefined : 'overwritten in place';
    // A write into space that was only reserved replaces nothing.
    if (data!.position < sizeBefore! && !(isFresh && allocates)) return 'overwritten in place';
    return isFresh && !this.#writersOf(inodes[0]!, atMs).some(({ isAppending }) => isAppending)
      ? undefined
      : 'appended to';
  }

  #close(inode: Inode, atMs: number): void {
    if (this.#writersOf(inode, atMs).length > 0) return;
    const version = this.#finish(inode, atMs);
    for (const path of this.#pathsOf(inode)) this.histories.get(path)?.versions.push(version);
  }

  #rename(change: Change): void {
    const moves = change.entries!.map(({ directory, name, inode }) => ({
      path: join(this.#pathsOf(directory)[0] ?? '', name),
      tree: inode ? this.#treeOf(inode) : [],
    }));
    const sources = moves.flatMap(({ tree }) => tree.flatMap(([, inode]) => this.#pathsOf(inode)));
    for (const path of sources) this.#historyOf(path).isSource = true;
    for (const { path } of moves) {
      const isDirectory = this.#names.get(path)?.kind === 'directory';
      for (const gone of isDirectory ? [...this.#names.keys()].filter((one) => isWithin(one, path)) : [path])
        if (this.#names.delete(gone)) this.#historyOf(gone).changes.push(change);
    }
    for (const { path, tree } of moves) for (const [below, inode] of tree) this.#name(join(path, below), inode, change);
  }

  #name(path: string, inode: Inode, change: Change): void {
    this.#names.set(path, inode);
    const history = this.#historyOf(path);
    history.changes.push(change);
    // A file that is open and empty has just been created, or was renamed before its buffer was flushed.
    const isBegun = this.#writersOf(inode, change.atMs).length > 0;
    if (isBegun && this.#disk.contentOf(inode, change.atMs).size === 0) return;
    history.versions.push(this.#finish(inode, change.atMs));
  }

  #finish(inode: Inode, atMs: number): Version {
    const content = this.#disk.contentOf(inode, atMs);
    this.#fresh.delete(inode);
    const isEmptiedSince = (ms: number): boolean =>
      this.#disk
        .changesOf(inode)
        .some(({ data, atMs: at }) => at > ms && at < atMs && data?.do === 'truncate' && data.size === 0);
    const lacksBytes = this.#disk.refused.some(({ call, inode: file, position, bytes }) => {
      if (file !== inode || call.endMs > atMs) return false;
      const isRewritten = content.size > 0 && isEmptiedSince(call.endMs);
      return !isRewritten && !content.bytes(position, position + bytes.length).equals(bytes);
    });
    if (lacksBytes && content.size > 0) this.#flawed.push(content);
    return { content, isWhole: !lacksBytes && !this.#flawed.some((one) => one.equals(content)) };
  }

  #writersOf(inode: Inode, atMs: number): TracedDisk['writers'] {
    return this.#disk.writers.filter((one) => one.inode === inode && one.openedMs <= atMs && atMs < one.closedMs);
  }

  /** An inode under the path '', and for a directory all that is below it. */
  #treeOf(inode: Inode): [below: string, inode: Inode][] {
    const [top] = inode.kind === 'directory' ? this.#pathsOf(inode) : [];
    if (top === undefined) return [['', inode]];
    return [...this.#names].filter(([path]) => isWithin(path, top)).map(([path, one]) => [path.slice(top.length), one]);
  }

  #pathsOf(inode: Inode): string[] {
    const paths: string[] = [];
    for (const [path, one] of this.#names) if (one === inode) paths.push(path);
    return paths;
  }

  #historyOf(path: string): FileHistory {
    if (!this.histories.has(path)) this.histories.set(path, { versions: [], changes: [] });
    return this.histories.get(path)!;
  }
}
