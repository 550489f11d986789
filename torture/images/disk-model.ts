/**
 * Tracks the durable and the pending state of a disk along a trace, without knowledge of the store.
 *
 * The fault model is that of src/disk/disk.ts. Each write, store, allocation and truncation of a file may be lost or
 * kept independently, page by page, until a sync of the file that began after it has returned. A creation, rename or
 * deletion may be lost until its directory is synced; an ordered prefix of each directory's changes survives. After a
 * failed sync, the changes that it covered may be lost permanently, since the kernel marks those pages clean.
 *
 * The model can continue with the trace of a later open of the same files; unsynced changes stay pending.
 */
import type { TraceEvent } from '../../src/disk/trace.js';

export const PAGE_BYTES = 4096;

/** A change of a file's bytes or size. */
export type DataChange =
  | { readonly do: 'write'; readonly position: number; readonly length: number; readonly bytes: Buffer | undefined }
  | { readonly do: 'extend'; readonly size: number }
  | { readonly do: 'truncate'; readonly size: number };

/** An inode. */
export class ModelFile {
  durable: Buffer;
  /** Unsynced changes, in order. */
  changes: DataChange[] = [];

  constructor(durable: Buffer) {
    this.durable = durable;
  }

  /** The content if only the changes selected by `happens` reached the disk. */
  content(happens: (change: DataChange, index: number) => boolean): Buffer {
    return changed(this.durable, this.changes.filter(happens));
  }
}

/**
 * The pending changes that a sync of a range covers: those before the first write beyond the range, except for writes that begin
 * before it. Length 0 means the whole file.
 */
function coveredChanges({ changes }: ModelFile, position: number, length: number): DataChange[] {
  if (length === 0) return changes;
  const beyond = changes.findIndex(
    (change) => change.do === 'write' && change.position + change.length > position + length,
  );
  const earlier = beyond < 0 ? changes : changes.slice(0, beyond);
  // A write that stayed pending would be applied after a truncation that followed it.
  const lastTruncation = earlier.findLastIndex((change) => change.do === 'truncate');
  return earlier.filter((change, i) => change.do !== 'write' || change.position >= position || i < lastTruncation);
}

export function sizeAfter(size: number, change: DataChange): number {
  if (change.do === 'truncate') return change.size;
  return Math.max(size, change.do === 'extend' ? change.size : change.position + change.length);
}

/** A file's content after the changes. `bytes` is not modified. */
export function changed(bytes: Buffer, changes: readonly DataChange[]): Buffer {
  if (changes.length === 0) return bytes;
  const result = Buffer.alloc(changes.reduce((most, change) => Math.max(most, sizeAfter(0, change)), bytes.length));
  let size = bytes.copy(result);
  for (const change of changes) {
    if (change.do === 'write') result.fill(change.bytes ?? 0, change.position, change.position + change.length);
    else if (change.do === 'truncate' && change.size < size) result.fill(0, change.size, size);
    size = sizeAfter(size, change);
  }
  return result.subarray(0, size);
}

export type NameChange =
  | { readonly do: 'add'; readonly name: string; readonly node: ModelNode }
  | { readonly do: 'remove'; readonly name: string }
  | { readonly do: 'rename'; readonly name: string; readonly to: string };

export type ModelNode = ModelFile | ModelDirectory;

export class ModelDirectory {
  durable = new Map<string, ModelNode>();
  changes: { readonly change: NameChange; readonly order: number }[] = [];

  /** The entries if only the first `count` changes happened. */
  entries(count: number): Map<string, ModelNode> {
    const entries = new Map(this.durable);
    for (const { change } of this.changes.slice(0, count)) applyName(entries, change);
    return entries;
  }
}

function applyName(entries: Map<string, ModelNode>, change: NameChange): void {
  if (change.do === 'add') {
    entries.set(change.name, change.node);
    return;
  }
  const node = entries.get(change.name);
  entries.delete(change.name);
  if (change.do === 'rename' && node !== undefined) entries.set(change.to, node);
}

/** A sync in flight, and the changes of its file or directory that it makes durable. */
interface Sync {
  readonly node: ModelNode;
  readonly covered: ReadonlySet<object>;
}

export class DiskModel {
  readonly root = new ModelDirectory();
  /** The number of name changes that a journalling file system has committed. Each completed sync commits all earlier ones. */
  committedNames = 0;
  #order = 0;
  #files = new Map<number, ModelFile>();
  #syncs = new Map<number, Sync>();

  /** @param base the files on disk before the trace, as bytes by path; directory paths end with '/' */
  constructor(base: ReadonlyMap<string, Buffer>) {
    for (const path of [...base.keys()].sort()) {
      const { directory, name } = this.#parent(path.replace(/\/$/, ''));
      directory.durable.set(name, path.endsWith('/') ? new ModelDirectory() : new ModelFile(base.get(path)!));
    }
  }

  /**
   * Starts another trace of the same files; file numbers restart.
   * @param left what the killed process left, as bytes by path. A call may have completed without being recorded, such as the rename
   *   of a spare journal file. A path that the trace lacks is added with its content, and neither is durable
   */
  nextTrace(left: ReadonlyMap<string, Buffer> = new Map()): void {
    this.#files = new Map();
    this.#syncs = new Map();
    const known = new Set([...this.walk()].map(({ path }) => path));
    for (const path of [...left.keys()].sort()) {
      const plain = path.replace(/\/$/, '');
      if (known.has(plain)) continue;
      const { directory, name } = this.#parent(plain);
      const node = path === plain ? new ModelFile(Buffer.alloc(0)) : new ModelDirectory();
      const bytes = left.get(path)!;
      if (node instanceof ModelFile) node.changes.push({ do: 'write', position: 0, length: bytes.length, bytes });
      this.#change(directory, { do: 'add', name, node });
    }
  }

  apply(event: TraceEvent): void {
    const { kind, path, position, length, bytes } = event;
    switch (kind) {
      case 'create':
      case 'mkdir': {
        const { directory, name } = this.#parent(path);
        const linked = event.text === '' ? undefined : directory.entries(directory.changes.length).get(event.text);
        const node = linked ?? (kind === 'mkdir' ? new ModelDirectory() : new ModelFile(Buffer.alloc(0)));
        if (node instanceof ModelFile) this.#files.set(event.file, node);
        this.#change(directory, { do: 'add', name, node });
        return;
      }
      case 'unlink': {
        const { directory, name } = this.#parent(path);
        this.#change(directory, { do: 'remove', name });
        return;
      }
      case 'rename': {
        const { directory, name } = this.#parent(path);
        const target = this.#parent(event.text);
        if (target.directory !== directory) throw new Error(`rename of ${path} to ${event.text}: to another directory`);
        this.#change(directory, { do: 'rename', name, to: target.name });
        return;
      }
      case 'write':
      case 'store':
        this.#file(event).changes.push({ do: 'write', position, length, bytes });
        return;
      case 'allocate':
        this.#file(event).changes.push({ do: 'extend', size: position + length });
        return;
      case 'truncate':
        this.#file(event).changes.push({ do: 'truncate', size: position });
        return;
      case 'sync-begin': {
        const node = event.directory ? this.#directory(path) : this.#file(event);
        const covered = node instanceof ModelFile ? coveredChanges(node, position, length) : node.changes;
        this.#syncs.set(event.sync, { node, covered: new Set<object>(covered) });
        return;
      }
      case 'sync-end':
        this.#endSync(event);
        return;
      default:
        return;
    }
  }

  /** Yields every file and directory with its path, as running processes see them after the last event. */
  *walk(): Generator<{ readonly path: string; readonly node: ModelNode }> {
    yield* walkDirectory(this.root, '', (directory) => directory.changes.length);
  }

  /** Every directory that may exist after a crash. */
  directories(): ModelDirectory[] {
    const found = new Set<ModelDirectory>([this.root]);
    for (const directory of found) {
      for (const node of directory.durable.values()) if (node instanceof ModelDirectory) found.add(node);
      for (const { change } of directory.changes) {
        if (change.do === 'add' && change.node instanceof ModelDirectory) found.add(change.node);
      }
    }
    return [...found];
  }

  #endSync({ sync, error }: TraceEvent): void {
    const found = this.#syncs.get(sync);
    this.#syncs.delete(sync);
    // An interrupted sync has no effect.
    if (found === undefined || error === 'EINTR') return;
    const { node, covered } = found;
    if (node instanceof ModelDirectory) {
      if (error !== undefined) return;
      for (const entry of node.changes) if (covered.has(entry)) applyName(node.durable, entry.change);
      node.changes = node.changes.filter((entry) => !covered.has(entry));
    } else {
      // After a failed sync, in the worst case the pages are lost for good, though every process still sees them.
      if (error === undefined) node.durable = node.content((change) => covered.has(change));
      node.changes = node.changes.filter((change) => !covered.has(change));
    }
    if (error === undefined) this.committedNames = this.#order;
  }

  #change(directory: ModelDirectory, change: NameChange): void {
    directory.changes.push({ change, order: ++this.#order });
  }

  #file(event: TraceEvent): ModelFile {
    const known = this.#files.get(event.file);
    if (known !== undefined) return known;
    const { directory, name } = this.#parent(event.path);
    const node = directory.entries(directory.changes.length).get(name);
    if (!(node instanceof ModelFile)) throw new Error(`${event.kind} of ${event.path}: the model has no such file`);
    this.#files.set(event.file, node);
    return node;
  }

  #directory(path: string): ModelDirectory {
    let directory = this.root;
    for (const part of path.split('/').filter((name) => name !== '')) {
      const node = directory.entries(directory.changes.length).get(part);
      if (!(node instanceof ModelDirectory)) throw new Error(`the model has no directory ${path}`);
      directory = node;
    }
    return directory;
  }

  #parent(path: string): { readonly directory: ModelDirectory; readonly name: string } {
    const slash = path.lastIndexOf('/');
    return { directory: this.#directory(path.slice(0, Math.max(slash, 0))), name: path.slice(slash + 1) };
  }
}

/** @param kept returns how many of a directory's pending changes survive */
export function* walkDirectory(
  directory: ModelDirectory,
  prefix: string,
  kept: (directory: ModelDirectory) => number,
): Generator<{ readonly path: string; readonly node: ModelNode }> {
  for (const [name, node] of directory.entries(kept(directory))) {
    const path = prefix === '' ? name : `${prefix}/${name}`;
    yield { path, node };
    if (node instanceof ModelDirectory) yield* walkDirectory(node, path, kept);
  }
}
