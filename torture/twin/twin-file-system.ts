/**
 * The simulated file system: directories and files in memory, used by one simulated machine's successive processes. It
 * survives `kill -9` unchanged; a power cut replaces it with a new one.
 *
 * Each directory change (creation, rename, removal) is pending until a sync of one of its directories has returned. A
 * power cut keeps or loses each pending change independently. Kept changes apply in order, and a rename is atomic.
 *
 * Errors are those of the system calls: `code` and `syscall`, as node:fs throws them.
 */
import type { FreeSpace, VolatileFile } from '../../src/disk/disk.js';
import { type Choose, PAGE_BYTES, TwinFile } from './twin-file.js';

/**
 * XFS demands this much free space to create a file or directory, and sometimes to give one a new name, although it seldom uses any of it.
 */
const XFS_CREATION_BYTES = 192 * 1024;
/** On XFS, a directory with so few entries has room for another name in its inode, and needs no free space for it. */
const XFS_FEW_ENTRIES = 4;

export class TwinDirectory {
  readonly entries = new Map<string, TwinNode>();
  /** The entries that remain if a power cut loses all pending changes. */
  readonly durable = new Map<string, TwinNode>();
}

export type TwinNode = TwinDirectory | TwinFile;

interface EntryChange {
  readonly directory: TwinDirectory;
  readonly name: string;
  readonly path: string;
  readonly node: TwinNode | undefined;
}

/** The directory changes of one system call, which survive a power cut together or not at all. */
interface PendingChange {
  readonly sequence: number;
  readonly changes: readonly EntryChange[];
}

const TEXTS: Readonly<Record<string, string>> = {
  EEXIST: 'file already exists',
  EINVAL: 'invalid argument',
  EIO: 'i/o error',
  EISDIR: 'illegal operation on a directory',
  ENOENT: 'no such file or directory',
  ENOSPC: 'no space left on device',
  ENOTDIR: 'not a directory',
  ENOTEMPTY: 'directory not empty',
};

export class TwinSystemError extends Error {
  readonly code: string;
  readonly syscall: string;

  constructor(code: string, syscall: string) {
    super(`${code}: ${TEXTS[code] ?? 'unknown error'}, ${syscall}`);
    this.code = code;
    this.syscall = syscall;
  }
}

class TwinVolatileFile implements VolatileFile {
  #bytes: Buffer | undefined;

  read(): Buffer | undefined {
    return this.#bytes && Buffer.from(this.#bytes);
  }

  write(position: number, bytes: Uint8Array): void {
    const end = position + bytes.length;
    if (this.#bytes === undefined || this.#bytes.length < end)
      this.#bytes = Buffer.concat([this.#bytes ?? bytes.subarray(0, 0)], end);
    this.#bytes.set(bytes, position);
  }

  remove(): void {
    this.#bytes = undefined;
  }
}

export class TwinFileSystem {
  /**
   * Whether a segment reserves address space for its full size, which takes two of a Linux process's 65,530 mappings.
   * If false, the segment is copied as it grows, so older views do not see later corruption.
   */
  reservesAddresses = true;
  readonly #root: TwinDirectory;
  #pending: PendingChange[] = [];
  #sequence = 0;
  /** The process that has the data directory open. */
  lockedBy: object | undefined;
  /** The real file system whose behaviour on a full disk is imitated. */
  type: 'ext4' | 'xfs' = 'ext4';
  totalBytes = 2 ** 40;
  /** Bytes used by files outside of the data directory. */
  foreignBytes = 0;
  /** How many files and directories the data directory can hold, since other programs have the remaining inodes. */
  maxInodes = Number.POSITIVE_INFINITY;
  /** The last free bytes, which ext4 reports as unavailable and gives only to root. */
  rootBytes = 0;
  isRoot = false;
  /** The share of its bytes that a write stores before an injected error. */
  failedWriteShare = 0;
  /** The data directories of other nodes on the same disk, which take from the same free space. */
  neighbours: () => readonly TwinFileSystem[] = () => [];
  /** The machine's shared memory, which a power cut does not keep. */
  volatileFile = new TwinVolatileFile();

  constructor(root = new TwinDirectory()) {
    this.#root = root;
  }

  /** Looks up a path; undefined if it does not exist. Throws ENOTDIR when a file stands where a directory should. */
  find(path: string, syscall: string): TwinNode | undefined {
    let node: TwinNode | undefined = this.#root;
    for (const name of partsOf(path)) {
      if (node instanceof TwinFile) throw new TwinSystemError('ENOTDIR', syscall);
      node = node?.entries.get(name);
      if (node === undefined) return undefined;
    }
    return node;
  }

  /** Looks up a file. Throws ENOENT, ENOTDIR, EISDIR. */
  file(path: string, syscall: string): TwinFile {
    const node = this.find(path, syscall);
    if (node === undefined) throw new TwinSystemError('ENOENT', syscall);
    if (node instanceof TwinDirectory) throw new TwinSystemError('EISDIR', syscall);
    return node;
  }

  directory(path: string, syscall: string): TwinDirectory {
    const node = this.find(path, syscall);
    if (node === undefined) throw new TwinSystemError('ENOENT', syscall);
    if (node instanceof TwinFile) throw new TwinSystemError('ENOTDIR', syscall);
    return node;
  }

  /** Creates a file. Throws EEXIST if the path exists. */
  createFile(path: string): TwinFile {
    return this.#add(path, new TwinFile(), 'open');
  }

  createDirectory(path: string): void {
    this.#add(path, new TwinDirectory(), 'mkdir');
  }

  rename(from: string, to: string): void {
    const source = this.#place(from, 'rename');
    const node = source.directory.entries.get(source.name);
    if (node === undefined) throw new TwinSystemError('ENOENT', 'rename');
    const target = this.#place(to, 'rename');
    const replaced = target.directory.entries.get(target.name);
    if (replaced === node) return;
    const isCrowded = target.directory.entries.size > XFS_FEW_ENTRIES;
    if (this.type === 'xfs' && replaced === undefined && isCrowded) this.takeSpace(XFS_CREATION_BYTES, 'rename');
    if (node instanceof TwinDirectory) {
      if (`${to}/`.startsWith(`${from}/`)) throw new TwinSystemError('EINVAL', 'rename');
      if (replaced instanceof TwinFile) throw new TwinSystemError('ENOTDIR', 'rename');
      if (replaced !== undefined && replaced.entries.size > 0) throw new TwinSystemError('ENOTEMPTY', 'rename');
    } else if (replaced instanceof TwinDirectory) {
      throw new TwinSystemError('EISDIR', 'rename');
    }
    this.#change([
      { ...source, node: undefined },
      { ...target, node },
    ]);
  }

  link(existing: string, path: string): void {
    this.#add(path, this.file(existing, 'link'), 'link');
  }

  unlink(path: string): void {
    const place = this.#place(path, 'unlink');
    const node = place.directory.entries.get(place.name);
    if (node === undefined) throw new TwinSystemError('ENOENT', 'unlink');
    if (node instanceof TwinDirectory) throw new TwinSystemError('EISDIR', 'unlink');
    this.#change([{ ...place, node: undefined }]);
  }

  removeDirectory(path: string): void {
    const place = this.#place(path, 'rmdir');
    const node = place.directory.entries.get(place.name);
    if (node === undefined) throw new TwinSystemError('ENOENT', 'rmdir');
    if (node instanceof TwinFile) throw new TwinSystemError('ENOTDIR', 'rmdir');
    if (node.entries.size > 0) throw new TwinSystemError('ENOTEMPTY', 'rmdir');
    this.#change([{ ...place, node: undefined }]);
  }

  beginDirectorySync(): number {
    return this.#sequence;
  }

  finishDirectorySync(directory: TwinDirectory, mark: number): void {
    if (this.#pending.length === 0) return;
    const covered = (pending: PendingChange): boolean =>
      pending.sequence <= mark && pending.changes.some((change) => change.directory === directory);
    for (const pending of this.#pending) if (covered(pending)) applyDurably(pending);
    this.#pending = this.#pending.filter((pending) => !covered(pending));
  }

  /** Returns the file system as a power cut could leave it. This one is unchanged, so many outcomes can be sampled. */
  afterPowerCut(choose: Choose, options: { readonly torn?: boolean } = {}): TwinFileSystem {
    const survivors = this.#pending.filter(({ changes }) => {
      return choose(2, { kind: 'entry', path: changes.at(-1)!.path }) === 1;
    });
    const copies = new Map<TwinNode, TwinNode>();
    const copy = (directory: TwinDirectory, path: string): TwinDirectory => {
      const known = copies.get(directory);
      if (known !== undefined) return known as TwinDirectory;
      const left = new TwinDirectory();
      copies.set(directory, left);
      const entries = new Map(directory.durable);
      for (const { changes } of survivors) {
        for (const change of changes) if (change.directory === directory) set(entries, change);
      }
      for (const [name, node] of [...entries].sort(([a], [b]) => (a < b ? -1 : 1))) {
        const place = path === '' ? name : `${path}/${name}`;
        const survivor =
          node instanceof TwinDirectory
            ? copy(node, place)
            : (copies.get(node) ?? node.afterPowerCut(place, choose, options.torn ?? false));
        copies.set(node, survivor);
        left.entries.set(name, survivor);
        left.durable.set(name, survivor);
      }
      return left;
    };
    const left = new TwinFileSystem(copy(this.#root, ''));
    left.type = this.type;
    left.totalBytes = this.totalBytes;
    left.foreignBytes = this.foreignBytes;
    // Inodes that a power cut brings back are taken from other programs, like the bytes below.
    left.maxInodes = Math.max(this.maxInodes, left.usedInodes);
    left.rootBytes = this.rootBytes;
    left.isRoot = this.isRoot;
    if (this.foreignBytes > 0) {
      // A power cut that undoes a deletion brings its bytes back. Other programs' later writes into that space are undone too, or the disk
      // would hold more than its size.
      const overdraftBytes = usedBytes(left.#root) - usedBytes(this.#root) - this.allocatableBytes;
      left.foreignBytes = Math.max(1, this.foreignBytes - Math.max(0, overdraftBytes));
    }
    left.neighbours = this.neighbours;
    return left;
  }

  /** Content of every file, as a process sees it, by path; directories are paths that end in '/'. */
  files(): Map<string, Buffer> {
    return this.#list(Buffer.alloc(0), ({ bytes, size }) => Buffer.from(bytes.subarray(0, size)));
  }

  /** Size of every file by path; −1 for directories. */
  sizes(): Map<string, number> {
    return this.#list(-1, ({ size }) => size);
  }

  #list<T>(ofDirectory: T, ofFile: (file: TwinFile) => T): Map<string, T> {
    const found = new Map<string, T>();
    const visit = (directory: TwinDirectory, prefix: string): void => {
      for (const [name, node] of [...directory.entries].sort(([a], [b]) => (a < b ? -1 : 1))) {
        const path = prefix + name;
        if (node instanceof TwinDirectory) {
          found.set(`${path}/`, ofDirectory);
          visit(node, `${path}/`);
        } else {
          found.set(path, ofFile(node));
        }
      }
    };
    visit(this.#root, '');
    return found;
  }

  freeSpace(): FreeSpace {
    const used = [this, ...this.neighbours()].reduce((sum, each) => sum + usedBytes(each.#root), 0);
    const unusedBytes = Math.max(0, this.totalBytes - used - this.foreignBytes);
    const privilegedBytes = Math.min(unusedBytes, this.rootBytes);
    return {
      freeBytes: unusedBytes - privilegedBytes,
      privilegedBytes,
      totalBytes: this.totalBytes,
      blockBytes: PAGE_BYTES,
    };
  }

  /** What the process can really have. */
  get allocatableBytes(): number {
    const { freeBytes, privilegedBytes } = this.freeSpace();
    return freeBytes + (this.isRoot ? privilegedBytes : 0);
  }

  get usedInodes(): number {
    return usedInodes(this.#root);
  }

  get lacksInodes(): boolean {
    return this.maxInodes < Number.POSITIVE_INFINITY && this.usedInodes >= this.maxInodes;
  }

  /** Copies the data directory as `cp -a` does on XFS: the copy shares the blocks of every file that was written, not only allocated. */
  copyWithSharedBlocks(): void {
    const before = usedBytes(this.#root);
    for (const [path, size] of this.sizes()) {
      const file = size > 0 ? this.file(path, 'open') : undefined;
      if (file?.hasBytes(0, size) || path.endsWith('.wal')) file?.share();
    }
    this.foreignBytes += before - usedBytes(this.#root);
  }

  /** Throws ENOSPC unless [from, to) of the file can be written. */
  takeWrite(file: TwinFile, from: number, to: number): void {
    this.takeSpace(Math.max(0, to - file.size) + file.sharedBytes(from, to), 'write');
  }

  /** Truncates a file. That zeroes the rest of its last block, which takes space if the block is shared. */
  truncate(file: TwinFile, size: number): void {
    if (size < file.size && size % PAGE_BYTES > 0) this.takeSpace(file.sharedBytes(size, size + 1), 'ftruncate');
    file.truncate(size);
  }

  /** Throws ENOSPC unless `bytes` more fit. */
  takeSpace(bytes: number, syscall: string): void {
    if (bytes <= 0 || this.foreignBytes === 0) return;
    if (bytes > this.allocatableBytes) throw new TwinSystemError('ENOSPC', syscall);
  }

  /** Throws ENOSPC unless fallocate would succeed. XFS wants free space for the whole range, even for blocks that the file has. */
  takeRange(file: TwinFile, from: number, to: number): void {
    const start = this.type === 'xfs' ? from : Math.max(from, file.heldBytes);
    this.takeSpace(to - start, 'fallocate');
  }

  flipBits(path: string, position: number, mask: number): void {
    const file = this.file(path, 'rot');
    if (position < file.size) file.rot(position, Uint8Array.of(file.bytes[position]! ^ mask));
  }

  /** Durably truncates a file, even if it is mapped. */
  shorten(path: string, size: number): void {
    this.file(path, 'shorten').shorten(size);
  }

  #add<T extends TwinNode>(path: string, node: T, syscall: string): T {
    const place = this.#place(path, syscall);
    if (place.directory.entries.has(place.name)) throw new TwinSystemError('EEXIST', syscall);
    if (syscall !== 'link' && this.lacksInodes) throw new TwinSystemError('ENOSPC', syscall);
    if (this.type === 'xfs' && syscall !== 'link') this.takeSpace(XFS_CREATION_BYTES, syscall);
    this.#change([{ ...place, node }]);
    return node;
  }

  #place(path: string, syscall: string): { directory: TwinDirectory; name: string; path: string } {
    const parts = partsOf(path);
    const name = parts.pop();
    // The root can be neither created nor removed.
    if (name === undefined) throw new TwinSystemError(syscall === 'unlink' ? 'EISDIR' : 'EEXIST', syscall);
    return { directory: this.directory(parts.join('/'), syscall), name, path };
  }

  #change(changes: readonly EntryChange[]): void {
    for (const change of changes) set(change.directory.entries, change);
    this.#pending.push({ sequence: ++this.#sequence, changes });
  }
}

function usedBytes(directory: TwinDirectory): number {
  let used = 0;
  for (const node of new Set(directory.entries.values())) {
    used +=
      node instanceof TwinFile
        ? Math.ceil(node.heldBytes / PAGE_BYTES) * PAGE_BYTES - node.sharedBytes()
        : usedBytes(node);
  }
  return used;
}

function usedInodes(directory: TwinDirectory): number {
  let used = 0;
  for (const node of new Set(directory.entries.values())) used += node instanceof TwinFile ? 1 : 1 + usedInodes(node);
  return used;
}

function applyDurably({ changes }: PendingChange): void {
  for (const change of changes) set(change.directory.durable, change);
}

function set(entries: Map<string, TwinNode>, { name, node }: EntryChange): void {
  if (node === undefined) entries.delete(name);
  else entries.set(name, node);
}

function partsOf(path: string): string[] {
  return path.split('/').filter((part) => part !== '' && part !== '.');
}
