/**
 * Turns system calls into the changes of a `TracedDisk`.
 *
 * It need not know every way to change a file: `compare` holds its result against the real directory, and any difference marks the trace as
 * incomplete.
 */
import { lstatSync, readlinkSync, statSync } from 'node:fs';
import { basename, dirname, isAbsolute, join } from 'node:path';
import { PAGE_BYTES } from '../images/disk-model.js';
import { withBreaks } from './breaks.js';
import { IMAGE_BYTES_MAX, type Image, type Inode, isVolatile, isWithin } from './data-directory.js';
import { FileContent } from './file-content.js';
import { MappedFiles, type Reading } from './mapped-files.js';
import { type OpenFile, Processes } from './processes.js';
import { BOOT_ID } from './reboot.js';
import { destinationOf } from './size-limit.js';
import { DENIED_CALLS, SYNC_CALLS } from './strace.js';
import { bytesOf, numberOf, pathOf, type SystemCall, TICK_MS } from './system-calls.js';
import type { Operation, TracedDisk, Writer } from './traced-disk.js';

/** Calls that count from their start: before they return, other threads can see their effect, or close their descriptor. */
const EARLY = /^(clone3?|v?fork|close|exit)$|sync/;
const WRITES = /^(p?write|copy_file_range|sendfile)/;
const NO_SPACE = /ENOSPC|EFBIG/;
const NAMES = /^(mkdir|rmdir|unlink|rename|link|symlink)/;
/** As in Linux, a path may lead through this many symbolic links. */
const LINKS_MAX = 40;

interface Mapping {
  readonly process: number;
  readonly start: number;
  readonly end: number;
  readonly path: string;
  /** Undefined unless it is a shared mapping of a data file. */
  readonly inode: Inode | undefined;
}

const timeOf = (event: SystemCall | Reading): number =>
  'name' in event && (EARLY.test(event.name) || event.endMs === Infinity) ? event.beginMs : event.endMs;

const operationOf = (call: SystemCall, path: string, text: string): Operation => ({
  call,
  path,
  text,
  atMs: call.endMs,
});

const flagsOf = ({ name, args }: SystemCall): string => (name === 'pwritev2' ? args.at(-1)! : '');

/** The position that a write names; negative or NaN if it uses that of its descriptor. */
function offsetOf({ name, args }: SystemCall): number {
  const offsetAt = { pwrite64: -1, pwritev: -1, pwritev2: -2, copy_file_range: 3 }[name];
  return offsetAt === undefined ? -1 : numberOf(args.at(offsetAt));
}

const modeOf = ({ args }: SystemCall): number =>
  Number.parseInt(/(?:, |mode=)(0[0-7]{2,})/.exec(args.join(', '))?.[1] ?? '0', 8) & 0o7777;

export class Interpreter {
  readonly #disk: TracedDisk;
  readonly #root: string;
  readonly #processes: Processes;
  readonly #mappings: Mapping[] = [];
  readonly #mapped: MappedFiles;
  /** The paths of calls that a kill interrupted, which may or may not have taken effect. */
  readonly #uncertain: string[] = [];
  /** The descriptions through which a data file can still be written. */
  readonly #writers = new Map<OpenFile, Writer>();
  /** The paths that were created exclusively and for their owner alone, as mkstemp and its like do it. */
  readonly #exclusive = new Set<string>();

  /** The files outside the data directory that are followed, once they have been created. */
  readonly #followed = new Map<string, Inode | undefined>();
  /** The paths outside the data directory from which a file was moved or copied in that was not followed. */
  readonly movedIn = new Set<string>();

  /**
   * @param root the real path of the data directory
   * @param followed the `movedIn` of an earlier pass over the same calls
   */
  constructor(disk: TracedDisk, root: string, cwd: string, followed: Iterable<string> = []) {
    for (const path of followed) this.#followed.set(path, undefined);
    this.#disk = disk;
    this.#root = root;
    this.#processes = new Processes(cwd);
    this.#mapped = new MappedFiles(disk);
  }

  async run(calls: readonly SystemCall[], readings: readonly Reading[] = []): Promise<void> {
    const changing = calls.filter(
      ({ name }) => WRITES.test(name) || NAMES.test(name) || /^open|creat|trunc|alloc/.test(name),
    );
    for await (const call of withBreaks([...calls, ...readings].sort((a, b) => timeOf(a) - timeOf(b)))) {
      if ('files' in call) {
        this.#read(call, changing);
        continue;
      }
      const { name, args, result } = call;
      const { process } = this.#processes.threadOf(call);
      this.#processes.matchMark(call);
      if (process.id !== call.thread) this.#disk.hasThreads = true;
      if (name === 'exit' && process.id === call.thread) process.endMs = call.beginMs;
      else if (DENIED_CALLS.includes(name)) this.#disk.wasDenied = true;
      else if (SYNC_CALLS.includes(name)) this.#sync(call);
      else if (result >= 0) this.#apply(call);
      else if (NO_SPACE.test(call.resultText) && (WRITES.test(name) || name === 'fallocate')) this.#refuse(call);
      else if (/EXDEV/.test(call.resultText) && NAMES.test(name)) this.#noteCrossing(call);
      else if (Number.isNaN(result)) {
        const paths = [
          ...args.map((arg) => this.#inside(pathOf(arg))),
          ...(WRITES.test(name) ? [] : this.#paths(call)),
        ];
        this.#uncertain.push(...paths.filter((path) => path !== undefined));
      }
      if (/^(close|dup|exit)/.test(name)) this.#noteCloses(call);
    }
    this.#mapped.finish();
  }

  #noteCloses({ beginMs }: SystemCall): void {
    for (const [file, writer] of this.#writers) {
      if (this.#processes.isOpen(file)) continue;
      writer.closedMs = beginMs;
      this.#writers.delete(file);
    }
  }

  #noteCrossing(call: SystemCall): void {
    const [from, full] = this.#fullPaths(call);
    const to = this.#inside(full!);
    if (to !== undefined) this.#disk.crossings.push({ from: from!, to });
  }

  /** Takes those files of a reading that no call may have changed or moved meanwhile. */
  #read(reading: Reading, changing: readonly SystemCall[]): void {
    const { beginAt, endAt, endMs, files } = reading;
    const running = changing.filter((call) => (timeOf(call) <= endMs ? call.endAt > beginAt : call.beginAt < endAt));
    const names = running.flatMap(({ name, args }) =>
      args.map((arg) => basename(WRITES.test(name) || !arg.startsWith('"') ? pathOf(arg) : `${bytesOf([arg])}`)),
    );
    for (const path of files.keys()) {
      if (!path.split('/').some((name) => names.includes(name))) this.#mapped.read(path, reading);
      else if (running.some((call) => call.endMs === Infinity)) this.#uncertain.push(path);
    }
  }

  /** Marks the trace as incomplete unless it explains every byte that the program left. */
  compare(real: Image): void {
    const disk = this.#disk;
    const built = disk.image();
    for (const path of new Set([...real.keys(), ...built.keys()])) {
      const [left, expected] = [real.get(path), built.get(path)];
      const isSame = left && left.kind === expected?.kind && left.content.equals(expected.content);
      if (!isSame && !this.#uncertain.some((one) => isWithin(path, one))) {
        disk.whyIncomplete ??= `the traced calls do not explain the content of ${path}`;
      }
      const target = left?.kind === 'symlink' && this.#resolve(this.#root, path, true);
      if (target && [...disk.writtenOutside].some((one) => isWithin(one, target))) {
        disk.whyIncomplete ??= `it writes through ${path}, a symbolic link that leaves the data directory`;
      }
    }
  }

  #apply(call: SystemCall): void {
    const { name, args } = call;
    if (/^(open|creat)/.test(name)) this.#open(call);
    else if (WRITES.test(name)) this.#write(call);
    else if (/^(mkdir|symlink)/.test(name)) this.#make(call);
    else if (NAMES.test(name)) this.#name(call);
    else if (/truncate|fallocate/.test(name)) this.#resize(call);
    else if (/chmod|utimensat/.test(name)) this.#setAttribute(call);
    else if (name === 'mmap' || name === 'mremap') this.#map(call);
    else if (name === 'ioctl' && args[1]!.endsWith('FICLONE')) this.#reflink(call);
    else if (name === 'sync_file_range') this.#writeBack(call);
    else this.#processes.apply(call);
  }

  #newInode(call: SystemCall, kind: Inode['kind'], content = FileContent.EMPTY): Inode {
    const mode = kind === 'symlink' ? 0o777 : modeOf(call) & ~this.#processes.threadOf(call).place.umask;
    return { kind, mode, mtimeMs: call.endMs, content };
  }

  #open(call: SystemCall): void {
    const flags = call.name === 'creat' ? 'O_WRONLY|O_CREAT|O_TRUNC' : call.args.join();
    const full = pathOf(call.resultText);
    const path = this.#inside(full);
    if (full === BOOT_ID) this.#disk.readsBootId = true;
    let inode = path === undefined ? this.#followed.get(full) : this.#disk.find(path);
    if (this.#followed.has(full)) {
      if (inode === undefined && flags.includes('O_CREAT')) {
        inode = this.#newInode(call, 'file');
        this.#followed.set(full, inode);
        if (flags.includes('O_EXCL')) this.#disk.temporaries.add(full);
      } else if (inode && flags.includes('O_TRUNC')) this.#truncate(call, full, inode, 0);
    } else if (path === undefined) {
      if (/O_WRONLY|O_RDWR/.test(flags) && !isVolatile(full)) this.#disk.writtenOutside.add(full);
    } else if (flags.includes('O_TMPFILE')) inode = this.#newInode(call, 'file');
    else if (inode === undefined && flags.includes('O_CREAT')) {
      inode = this.#newInode(call, 'file');
      if (flags.includes('O_EXCL') && modeOf(call) === 0o600) this.#exclusive.add(path);
      this.#disk.changeNames(operationOf(call, path, `creation of ${path}`), [path, inode]);
    } else if (inode?.kind === 'file' && flags.includes('O_TRUNC')) this.#truncate(call, path, inode, 0);
    const [isSynchronous, isAppending] = [/O_D?SYNC/.test(flags), flags.includes('O_APPEND')];
    const file = { opening: call, inode, isSynchronous, isAppending, position: 0 };
    this.#processes.threadOf(call).files.set(call.result, file);
    if (inode?.kind !== 'file' || !/O_WRONLY|O_RDWR|O_CREAT/.test(flags)) return;
    const writer = { inode, isAppending, openedMs: call.endMs, closedMs: Infinity };
    this.#writers.set(file, writer);
    this.#disk.writers.push(writer);
  }

  #write(call: SystemCall): void {
    const { name, args, result: length } = call;
    const disk = this.#disk;
    const descriptor = destinationOf(call);
    const file = this.#processes.fileOf(call, descriptor);
    const copied = name.includes('write') ? undefined : this.#copied(call);
    const [path, inode] = this.#inode(call, descriptor);
    const isSynchronous = file?.isSynchronous || /RWF_D?SYNC/.test(flagsOf(call));
    if (isSynchronous) this.#noteSync(call, pathOf(descriptor), inode);
    if (file === undefined || path === undefined || inode?.kind !== 'file') return;
    // strace counts an empty write too, on its way to the one that gets an error.
    disk.writes.push({ call, path });
    if (length === 0) return;
    const position = this.#positionOf(call, file, inode);
    if (!(offsetOf(call) >= 0)) file.position = position + length;
    const offered = copied?.() ?? bytesOf(args);
    if (offered.length > length) disk.refused.push({ call, inode, position, bytes: offered });
    const bytes = offered.subarray(0, length);
    const operation = operationOf(call, path, `write of ${length} bytes at ${position} to ${path}`);
    const data = { do: 'write', position, length, bytes } as const;
    if (bytes.length < length) disk.whyIncomplete ??= `the trace lacks the data of the ${operation.text}`;
    else if (!isSynchronous) disk.changeData(operation, inode, data);
    else {
      // Until the call returns, it can be torn like any other write.
      disk.changeData({ ...operation, atMs: call.endMs - TICK_MS / 2 }, inode, disk.withDirtyNeighbors(inode, data));
      disk.sync(
        call,
        inode,
        (change) => change.call === call || (change.data !== undefined && change.data.do !== 'write'),
      );
    }
  }

  #positionOf(call: SystemCall, file: OpenFile, inode: Inode): number {
    // On Linux, O_APPEND overrides the offset of pwrite.
    if (file.isAppending || flagsOf(call).includes('RWF_APPEND')) return this.#disk.sizeOf(inode);
    return offsetOf(call) >= 0 ? offsetOf(call) : file.position;
  }

  #refuse(call: SystemCall): void {
    const file = this.#processes.fileOf(call, destinationOf(call));
    if (file?.inode === undefined) return;
    const { inode } = file;
    const bytes = /sendfile|copy/.test(call.name) ? this.#copied(call)() : bytesOf(call.args);
    this.#disk.refused.push({ call, inode, position: this.#positionOf(call, file, inode), bytes });
  }

  /** Advances the source of a copy between descriptors. @returns a function that builds the bytes that it was to copy */
  #copied(call: SystemCall): () => Buffer {
    const [descriptor, offset] = call.args.slice(call.name === 'sendfile' ? 1 : 0);
    const source = this.#processes.fileOf(call, descriptor);
    if (source === undefined) return () => Buffer.alloc(0);
    const start = offset === 'NULL' ? source.position : numberOf(offset);
    if (offset === 'NULL') source.position += Math.max(0, call.result);
    const length = numberOf(call.args[call.name === 'sendfile' ? 3 : 4]);
    return () => this.#sourceOf(call, source)?.bytes(start, start + length) ?? Buffer.alloc(0);
  }

  /** The content that a call copied from. A file outside the data directory still has it, unless it has changed since. */
  #sourceOf(call: SystemCall, { inode, opening }: OpenFile): FileContent | undefined {
    if (inode) return this.#disk.contentOf(inode);
    const path = pathOf(opening.resultText);
    const stats = statSync(path, { throwIfNoEntry: false });
    if (stats?.isFile() && stats.ctimeMs <= call.beginMs && stats.size <= IMAGE_BYTES_MAX)
      return FileContent.load(path);
    this.movedIn.add(path);
    return undefined;
  }

  /** On XFS and Btrfs, cp shares the blocks of its source. */
  #reflink(call: SystemCall): void {
    const [path, inode] = this.#inode(call, call.args[0]);
    if (path === undefined || inode === undefined) return;
    const source = this.#processes.fileOf(call, call.args[2]);
    const content = source && this.#sourceOf(call, source);
    if (content === undefined || content.size > IMAGE_BYTES_MAX) {
      this.#disk.whyIncomplete ??= `the trace lacks the data of the copy to ${path}`;
      return;
    }
    const data = { do: 'write', position: 0, length: content.size, bytes: content.bytes() } as const;
    this.#disk.changeData(operationOf(call, path, `write of ${data.length} bytes at 0 to ${path}`), inode, data);
  }

  #resize(call: SystemCall): void {
    const [path, inode] = this.#operand(call);
    if (path === undefined || inode?.kind !== 'file') return;
    if (call.name === 'fallocate') this.#allocate(call, path, inode);
    else this.#truncate(call, path, inode, Number(call.args[1]));
  }

  #truncate(call: SystemCall, path: string, file: Inode, size: number): void {
    this.#disk.changeData(operationOf(call, path, `truncation of ${path} to ${size} bytes`), file, {
      do: 'truncate',
      size,
    });
  }

  #allocate(call: SystemCall, path: string, file: Inode): void {
    const disk = this.#disk;
    const flags = call.args[1]!;
    const position = Number(call.args[2]);
    const size = position + Number(call.args[3]);
    if (!/^(0|(\|?FALLOC_FL_(KEEP_SIZE|PUNCH_HOLE|ZERO_RANGE))+)$/.test(flags))
      disk.whyIncomplete ??= `it uses ${flags} on ${path}`;
    if (!flags.includes('PUNCH_HOLE')) disk.writes.push({ call, path });
    if (/PUNCH_HOLE|ZERO_RANGE/.test(flags) && position < disk.sizeOf(file)) {
      const old = disk.contentOf(file);
      const hole = { do: 'write', position, length: Math.min(size, old.size) - position, bytes: undefined } as const;
      const text = `write of a hole of ${hole.length} bytes at ${position} to ${path}`;
      if (!old.after([hole]).equals(old)) disk.changeData(operationOf(call, path, text), file, hole);
    }
    if (flags.includes('KEEP_SIZE')) return;
    disk.changeData(operationOf(call, path, `allocation of ${size} bytes for ${path}`), file, { do: 'extend', size });
  }

  #setAttribute(call: SystemCall): void {
    const [path, inode] = this.#operand(call);
    if (path === undefined || inode === undefined) return;
    if (call.name.includes('chmod')) {
      this.#disk.changeAttributes(operationOf(call, path, `chmod of ${path}`), inode, { mode: modeOf(call) });
      return;
    }
    const [, mtime] = call.args.join().matchAll(/UTIME_\w+|tv_sec=(-?\d+),tv_nsec=(\d+)/g);
    if (mtime?.[0] === 'UTIME_OMIT') return;
    const mtimeMs = mtime?.[1] ? Number(mtime[1]) * 1000 + Number(mtime[2]) / 1e6 : call.endMs;
    this.#disk.changeAttributes(operationOf(call, path, `touch of ${path}`), inode, { mtimeMs });
  }

  #make(call: SystemCall): void {
    const path = this.#paths(call).at(-1);
    if (path === undefined) return;
    const inode = call.name.startsWith('mkdir')
      ? this.#newInode(call, 'directory')
      : this.#newInode(call, 'symlink', FileContent.of(bytesOf(call.args.slice(0, 1))));
    this.#disk.changeNames(operationOf(call, path, `${call.name.replace(/at$/, '')} of ${path}`), [path, inode]);
  }

  #name(call: SystemCall): void {
    const { name, args } = call;
    const disk = this.#disk;
    const [path, inode] = this.#operand(call, args.at(-1)!.includes('AT_SYMLINK_FOLLOW'));
    const [, to] = this.#paths(call);
    const [, destination] = this.#fullPaths(call);
    if (destination !== undefined && !isWithin(destination, this.#root)) disk.writtenOutside.add(destination);
    if (to !== undefined && this.#exclusive.has(path!)) disk.temporaries.add(path!);
    if (path === undefined || inode === undefined) {
      if (to === undefined) return;
      disk.whyIncomplete ??= `${to} comes from outside the data directory, and the trace does not show its creation`;
      if (path === undefined) this.movedIn.add(this.#fullPaths(call)[0]!);
    } else if (this.#followed.has(path)) {
      const kind = name.startsWith('link') ? 'link' : 'rename';
      if (to !== undefined) disk.changeNames(operationOf(call, to, `${kind} of ${path} to ${to}`), [to, inode]);
      if (kind !== 'link') this.#followed.set(path, undefined);
    } else if (name.startsWith('link')) {
      if (to !== undefined) disk.changeNames(operationOf(call, to, `link of ${path} to ${to}`), [to, inode]);
    } else if (to === undefined) {
      disk.changeNames(operationOf(call, path, `deletion of ${path}`), [path]);
      this.#mapped.removed(inode);
    } else if (disk.find(to) !== inode) {
      const old = disk.find(to);
      const other = args[4]?.includes('RENAME_EXCHANGE') ? old : undefined;
      disk.changeNames(operationOf(call, to, `rename of ${path} to ${to}`), [path, other], [to, inode]);
      if (!other) this.#mapped.removed(old);
      // ext4 writes back a file that replaces another.
      if (old) this.#mapped.synced(call, inode);
    }
  }

  #map(call: SystemCall): void {
    const { name, args, result: start } = call;
    const process = this.#processes.threadOf(call).process.id;
    if (name === 'mremap') {
      const old = this.#mappingOf(call);
      if (old) this.#mappings.push({ ...old, start, end: start + Number(args[2]) });
      return;
    }
    const [path, inode] = args[3]!.includes('MAP_SHARED') ? this.#inode(call, args[4]) : [];
    this.#mappings.push({ process, start, end: start + Number(args[1]), path: pathOf(args[4]), inode });
    if (inode?.kind === 'file' && args[2]!.includes('PROT_WRITE')) this.#mapped.add(inode, path!);
  }

  /** The latest mapping that overlaps the call's range, provided that it contains all of it. */
  #mappingOf(call: SystemCall): Mapping | undefined {
    const { id } = this.#processes.threadOf(call).process;
    const [from, to] = [Number(call.args[0]), Number(call.args[0]) + Math.max(1, Number(call.args[1]))];
    const found = this.#mappings.findLast(({ process, start, end }) => process === id && start < to && end > from);
    return found && found.start <= from && to < found.end + PAGE_BYTES ? found : undefined;
  }

  #sync(call: SystemCall): void {
    const { name, args, beginMs, endMs, result } = call;
    if (name === 'msync' && !args[2]?.includes('MS_SYNC')) return;
    const mapping = name === 'msync' ? this.#mappingOf(call) : undefined;
    // An msync counts for its whole file, and for all files if its mapping is unknown, as after a fork.
    const isOfAll = !name.startsWith('f') && mapping === undefined;
    const inode = name.startsWith('f') ? this.#inode(call, args[0])[1] : mapping?.inode;
    this.#noteSync(call, mapping?.path ?? pathOf(args[0]), inode);
    if (endMs === Infinity || (inode === undefined && !isOfAll)) return;
    const isOfDataOnly = name === 'fdatasync' || name === 'msync';
    this.#disk.sync(call, inode, ({ atMs, attributes }) => atMs <= beginMs && !(attributes && isOfDataOnly));
    if (result >= 0) this.#mapped.synced(call, inode);
  }

  #writeBack(call: SystemCall): void {
    const inode = this.#processes.fileOf(call, call.args[0])?.inode;
    if (inode) this.#disk.writeBackFrom(inode, Number(call.args[1]));
  }

  #noteSync(call: SystemCall, full: string, inode: Inode | undefined): void {
    const path = this.#inside(full) ?? full;
    const text = path === '' ? call.name : `${call.name} of ${path === '.' ? 'the data directory' : path}`;
    this.#disk.syncs.push({
      ...operationOf(call, path, text),
      call,
      inode,
      process: this.#processes.threadOf(call).process,
    });
  }

  /** What a call acts on, whether it names that by a path, by a descriptor, or by a descriptor's link in /proc. */
  #operand(
    call: SystemCall,
    follows = !call.args.at(-1)!.includes('NOFOLLOW'),
  ): [path?: string | undefined, inode?: Inode | undefined] {
    const name = `${bytesOf(call.args.filter((arg) => arg.startsWith('"')).slice(0, 1))}`;
    if (name === '') return this.#inode(call, call.args[0]);
    const file = this.#processes.fileOf(call, /^\/(?:proc\/[\w-]+|dev)\/fd\/(\d+)$/.exec(name)?.[1]);
    if (file) return [this.#inside(pathOf(file.opening.resultText)), file.inode];
    const [full] = this.#fullPaths(call, follows);
    if (this.#followed.has(full!)) return [full, this.#followed.get(full!)];
    const path = this.#inside(full!);
    return path === undefined ? [] : [path, this.#disk.find(path)];
  }

  /** What a descriptor refers to, if that is in the data directory. */
  #inode(call: SystemCall, descriptor: string | undefined): [path?: string, inode?: Inode | undefined] {
    const full = pathOf(descriptor);
    const path = this.#followed.get(full) ? full : this.#inside(full);
    if (path === undefined) return [];
    // A sync needs no file position, so its path suffices.
    const inode =
      this.#processes.fileOf(call, descriptor)?.inode ??
      (call.name.endsWith('sync') ? this.#disk.find(path) : undefined);
    if (inode === undefined) this.#disk.whyIncomplete ??= `the trace does not show how ${path} was opened`;
    return [path, inode];
  }

  #paths(call: SystemCall): (string | undefined)[] {
    return this.#fullPaths(call).map((full) => this.#inside(full));
  }

  /** The call's path arguments, each resolved against the directory descriptor before it. */
  #fullPaths(call: SystemCall, followsLast = false): string[] {
    return call.args.flatMap((arg, i) => {
      if (!arg.startsWith('"')) return [];
      const directory = pathOf(call.args[i - 1]) || this.#processes.threadOf(call).place.cwd;
      return [this.#resolve(directory, `${bytesOf([arg])}`, followsLast)];
    });
  }

  /** Makes a path absolute, through its symbolic links. */
  #resolve(directory: string, path: string, followsLast: boolean): string {
    const names = (isAbsolute(path) ? path : `${directory}/${path}`).split('/').filter(Boolean);
    let full = '/';
    for (let links = 0; names.length > 0; ) {
      full = join(full, names.shift()!);
      const target = names.length > 0 || followsLast ? this.#targetOf(full) : undefined;
      if (target === undefined || ++links > LINKS_MAX) continue;
      names.unshift(...target.split('/'));
      full = isAbsolute(target) ? '/' : dirname(full);
    }
    return full;
  }

  /** Where a symbolic link leads: in the data directory at this point of the trace, and elsewhere now. */
  #targetOf(full: string): string | undefined {
    if (isWithin(full, this.#root)) {
      const inode = this.#disk.find(this.#inside(full) ?? '.');
      return inode?.kind === 'symlink' ? `${inode.content.bytes()}` : undefined;
    }
    // The links in these two depend on the process that reads them.
    if (isWithin(full, '/proc') || isWithin(full, '/dev')) return undefined;
    try {
      return lstatSync(full).isSymbolicLink() ? readlinkSync(full) : undefined;
    } catch {
      return undefined;
    }
  }

  /** The path relative to the data directory; undefined if images do not include it. */
  #inside(path: string): string | undefined {
    if (path === this.#root) return '.';
    return path.startsWith(`${this.#root}/`) && !isVolatile(path) ? path.slice(this.#root.length + 1) : undefined;
  }
}
