/** One run of a program under strace. It follows the trace as it grows, to count injections and to read mapped files at each sync. */
import { closeSync, fstatSync, openSync, readdirSync, readFileSync, readSync, rmSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { signalProcess } from '../../harness/process-family.js';
import { RunError } from '../outcome/outcome.js';
import { IMAGE_BYTES_MAX, isVolatile, type Image, readImage, whyNoImage } from './data-directory.js';
import { Interpreter } from './interpreter.js';
import type { Reading } from './mapped-files.js';
import { whyNoReboot } from './reboot.js';
import { SizeLimit } from './size-limit.js';
import { type Injection, straceCommand } from './strace.js';
import { bytesOf, parseCalls, pathOf } from './system-calls.js';
import { TracedDisk } from './traced-disk.js';

const TRACE_BYTES_MAX = 1024 ** 3;
const POLL_MS = 4;
/** Between syncs, mapped files are read this often, as long as that takes at most a tenth of the time. */
const READ_MS = 50;
const CHUNK_BYTES = 64 * 1024;
/** Scans overlap by this much, since a mark may straddle two of them. */
const OVERLAP_BYTES = 16 * 1024;
const MARKS = new RegExp(
  [
    / (?<hit>\(DELAYED\)|= -1 (?:EIO|ENOSPC) )/,
    / (?<tooLarge>= -1 EFBIG )/,
    /^(?<thread>\d+) +[\d.]+ (?<write>p?write\w*|sendfile|fallocate|copy_file_range)\((?:(?<=range\()[^,\n]*,[^,\n]*, )?(?<file>\d+<[^>\n]*)>/,
    / (?<sync>\w*sync(?:fs)?)\(/,
    / mmap\([^\n<]*PROT_WRITE, MAP_SHARED[^\n<]* (?<mapped>\d+<[\\x\da-f]+)>/,
    / (?:rename|link)\w*\([^\n"]*(?<from>"[^\n"]*")[^\n"]*(?<to>"[^\n"]*")/,
  ]
    .map(({ source }) => source)
    .join('|'),
  'gm',
);

export interface TracePlace {
  readonly node: number;
  /** Where the trace is written. */
  readonly file: string;
  /** The real paths of the data directory and of the working directory. */
  readonly root: string;
  readonly cwd: string;
  /** The path at which the program sees the data directory, if that is another. */
  readonly seenAs?: string;
}

export class Tracer {
  /** The words that precede the program's command line. */
  readonly command: readonly string[];
  /** How many calls have been held or have failed. */
  hits = 0;
  /** When the limit on the size of files was set, if it was. */
  limitedMs: number | undefined;
  readonly #place: TracePlace;
  readonly #isFiltered: boolean;
  readonly #hasLimit: boolean;
  #limit: SizeLimit | undefined;
  #pidOf: () => number | undefined = () => undefined;
  readonly #fd: number;
  /** The names, without their directories, that mapped files have had. */
  readonly #names = new Set<string>();
  readonly #readings: Reading[] = [];
  #readBytes = 0;
  #readAgainMs = 0;
  #position = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(place: TracePlace, injection?: Injection, hasData = true) {
    this.#place = place;
    this.#isFiltered = injection?.paths !== undefined;
    this.#limit = injection?.limit && new SizeLimit(injection.limit);
    this.#hasLimit = this.#limit !== undefined;
    this.#fd = openSync(place.file, 'w+');
    this.command = straceCommand(place.file, injection, hasData && !this.#isFiltered);
  }

  get isTooLarge(): boolean {
    return this.#position > TRACE_BYTES_MAX || this.#readBytes > TRACE_BYTES_MAX;
  }

  /** @param pidOf gives the id of strace while it runs */
  follow(pidOf: () => number | undefined): void {
    this.#pidOf = pidOf;
    this.#timer = setInterval(() => {
      const hasSynced = this.#scan();
      if (this.#names.size > 0 && (hasSynced || Date.now() > this.#readAgainMs)) this.#whileHeld(() => this.#read());
    }, POLL_MS).unref();
  }

  /** A call stays held for as long as strace is stopped. */
  #whileHeld(work: () => void): void {
    const pid = this.#pidOf();
    if (pid === undefined) return;
    signalProcess(pid, 'SIGSTOP');
    work();
    signalProcess(pid, 'SIGCONT');
  }

  stop(): void {
    clearInterval(this.#timer);
    // From now on, the ids in the trace may belong to other processes.
    this.#limit = undefined;
  }

  /**
   * Call it once the program has ended. A trace of only some paths gives a disk with what the program left, and no changes.
   * @param base the data directory before the run, or the disk that a killed process left
   * @throws RunError of the kind `tool`
   */
  async finish(base: Image | TracedDisk): Promise<TracedDisk> {
    const { node, file, root, cwd, seenAs = root } = this.#place;
    this.stop();
    this.#scan();
    this.#read();
    closeSync(this.#fd);
    if (this.isTooLarge)
      throw new RunError('tool', 'the trace is larger than 1 GiB; make the target write and preallocate less');
    const calls = await parseCalls(readFileSync(file));
    rmSync(file);
    const why = whyNoImage(root);
    const left = why === undefined ? readImage(root) : new Map();
    const diskOn = (image: Image | TracedDisk): TracedDisk => {
      const disk = image instanceof TracedDisk ? image : new TracedDisk(node, image);
      return Object.assign(disk, { whyIncomplete: why, calls, root: seenAs });
    };
    if (this.#isFiltered) return diskOn(base instanceof TracedDisk ? base : left);
    let disk = diskOn(base);
    let interpreter = new Interpreter(disk, seenAs, cwd);
    await interpreter.run(calls, this.#readings);
    // Only its rename shows that a file outside the data directory matters, so a second pass follows it from its creation.
    if (interpreter.movedIn.size > 0 && !(base instanceof TracedDisk)) {
      disk = diskOn(base);
      interpreter = new Interpreter(disk, seenAs, cwd, interpreter.movedIn);
      await interpreter.run(calls, this.#readings);
    }
    if (disk.readsBootId) disk.whyIncomplete ??= whyNoReboot(dirname(file));
    if (disk.whyIncomplete === undefined) interpreter.compare(left);
    return disk;
  }

  /** @returns whether a sync has begun since the last scan */
  #scan(): boolean {
    let hasSynced = false;
    for (const { size } = fstatSync(this.#fd); this.#position < size; ) {
      const known = Math.min(this.#position, OVERLAP_BYTES);
      const bytes = Buffer.allocUnsafe(known + Math.min(size - this.#position, 16 * CHUNK_BYTES));
      readSync(this.#fd, bytes, 0, bytes.length, this.#position - known);
      this.#position += bytes.length - known;
      for (const { index, groups, 0: text } of bytes.toString('latin1').matchAll(MARKS)) {
        if (index + text.length <= known) continue;
        const { hit, sync, mapped, from, to, thread, write, file, tooLarge } = groups!;
        const path = pathOf(mapped);
        if (hit && !this.#hasLimit) this.hits++;
        const limit = this.#limit;
        if (write && limit?.count(Number(thread), write, file!)) {
          this.hits++;
          this.#whileHeld(() => {
            limit.impose(Number(thread), file!);
            this.limitedMs = Date.now();
          });
        }
        if (tooLarge && limit) this.#whileHeld(() => limit.lift());
        if (sync) hasSynced = true;
        if (!this.#isFiltered && path.startsWith(`${this.#place.seenAs ?? this.#place.root}/`) && !isVolatile(path))
          this.#names.add(basename(path));
        if (from && this.#names.has(basename(`${bytesOf([from])}`))) this.#names.add(basename(`${bytesOf([to!])}`));
      }
    }
    return hasSynced;
  }

  #read(): void {
    if (this.#names.size === 0 || this.isTooLarge) return;
    const { root } = this.#place;
    const [beganMs, beginAt] = [Date.now(), fstatSync(this.#fd).size];
    const files = new Map<string, Buffer[]>();
    try {
      let bytes = 0;
      for (const path of readdirSync(root, { recursive: true, encoding: 'utf8' })) {
        const stats = this.#names.has(basename(path)) ? statSync(join(root, path)) : undefined;
        bytes += stats?.size ?? 0;
        if (stats?.isFile() && bytes <= IMAGE_BYTES_MAX) files.set(path, this.#chunksOf(path));
      }
    } catch {
      // The program has moved or deleted a file meanwhile. Whatever was not read stays unseen.
    }
    // The reading ends at a whole millisecond, since this clock is coarser than that of strace.
    const endMs = Date.now() + 1;
    while (Date.now() === endMs - 1);
    this.#readings.push({ beginAt, endAt: fstatSync(this.#fd).size, endMs, files });
    this.#readAgainMs = endMs + Math.max(READ_MS, 10 * (endMs - beganMs));
  }

  #chunksOf(path: string): Buffer[] {
    const content = readFileSync(join(this.#place.root, path));
    const before = this.#readings.at(-1)?.files.get(path);
    return Array.from({ length: Math.ceil(content.length / CHUNK_BYTES) }, (_, i) => {
      const chunk = content.subarray(i * CHUNK_BYTES, (i + 1) * CHUNK_BYTES);
      if (before?.[i]?.equals(chunk)) return before[i];
      this.#readBytes += chunk.length;
      return Buffer.from(chunk);
    });
  }
}
