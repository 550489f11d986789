/**
 * The check of a program that has none: each file must be old or new (docs/guides/torture-a-program.md).
 *
 * A file is compared only with its start, and with the versions of the run that left it, since two runs may write other bytes. The
 * undisturbed run tells only which files last, and which of them a run is to change.
 */
import { whole } from '../../harness/report/format.js';
import { shapeOf } from '../states/sites.js';
import type { Recording } from '../states/subject.js';
import type { Image, Inode } from '../trace/data-directory.js';
import type { FileContent } from '../trace/file-content.js';
import type { Change, TracedDisk } from '../trace/traced-disk.js';
import { type FileHistory, historiesOf } from './file-histories.js';

/** `torn` and `missing` break atomicity. The others break the promise of a clean exit. */
export type Harm = 'torn' | 'missing' | 'unsaved' | 'not-durable';

export interface HarmedFile {
  readonly path: string;
  readonly harm: Harm;
  readonly message: string;
  /** The calls that would prevent the harm. */
  readonly fix: string;
  /** The first change of the file, if that is to blame. */
  readonly cause: Change | undefined;
}

interface Run {
  readonly disk: TracedDisk;
  readonly histories: ReadonlyMap<string, FileHistory>;
  readonly end: Image;
}

const FIXES = {
  inPlace: (path: string) =>
    `write to a temporary file in the same folder, fsync and close it, and rename it to ${path}`,
  unsynced: (path: string) => `fsync the temporary file before it is renamed to ${path}`,
  deleted: (path: string) => `rename the new file over ${path}, without deleting or moving ${path} first`,
  unchecked: () =>
    'check the result of each write and close, repeat a short write for its rest, and after an error exit with a code other than 0, without the rename',
  undurable: (path: string) =>
    `before the exit, fsync the new ${path}, and after its last change of name, fsync its folder`,
};

/** git rewrites these in place, and before each use. */
const SCRATCH = /(^|\/)(COMMIT_EDITMSG|FETCH_HEAD)$/;

const fileIn = (image: Image, path: string): Inode | undefined =>
  image.get(path)?.kind === 'directory' ? undefined : image.get(path);

const isSame = (a: Inode | undefined, b: Inode | undefined): boolean =>
  a === undefined || b === undefined ? a === b : a.content.equals(b.content);

function sizeOf(content: FileContent): string {
  if (content.size === 0) return 'is empty';
  return `has ${whole(content.size)} bytes${content.bytes().some(Boolean) ? '' : ' of zeros'}`;
}

export class OldOrNew {
  /** The lasting files that the undisturbed run changed, and that this rule can judge. */
  readonly judged: readonly string[];
  /** The others, each with the reason. */
  readonly unjudged = new Map<string, string>();
  readonly #start: Image;
  readonly #first: Run;
  readonly #runs = new WeakMap<TracedDisk, Run>();
  /** Whether the program has a recovery of its own, which may make up for a new file that is incomplete. */
  readonly #hasRecovery: boolean;

  constructor(start: Image, undisturbed: Recording) {
    this.#start = start;
    this.#first = this.#runOf(undisturbed);
    const { histories } = this.#first;
    this.#hasRecovery = [...histories.values()].some(({ unversioned, isSource }) => unversioned && !isSource);
    const lasting = [...histories.keys()].filter((path) => this.#lasts(path));
    for (const path of lasting) {
      const why = this.#whyUnjudged(path, this.#first);
      if (why !== undefined) this.unjudged.set(path, why);
    }
    this.judged = lasting.filter((path) => !this.unjudged.has(path));
  }

  /**
   * @param image what a fault at `cutMs` has left of the recording
   * @param isPromised whether the program had exited with 0, and the new state is to survive the fault
   */
  harmsIn(image: Image, recording: Recording, cutMs: number, isPromised: boolean): HarmedFile[] {
    const run = this.#runOf(recording);
    const paths = new Set([...this.judged, ...run.histories.keys()]);
    return [...paths]
      .filter((path) => this.#lasts(path) || (isPromised && this.#replacesNewName(path, run)))
      .filter((path) => this.#whyUnjudged(path, run) === undefined)
      .flatMap((path) => {
        const found = fileIn(image, path);
        return (
          this.#tear(path, found, run, cutMs) ?? (isPromised ? this.#brokenPromise(path, found, run) : undefined) ?? []
        );
      });
  }

  #tear(path: string, found: Inode | undefined, run: Run, cutMs: number): HarmedFile | undefined {
    const old = fileIn(this.#start, path);
    const { versions = [], changes: all = [] } = run.histories.get(path) ?? {};
    const changes = all.filter(({ atMs }) => atMs <= cutMs);
    if (found === undefined) {
      if (old === undefined || fileIn(this.#first.end, path) === undefined) return undefined;
      return { path, harm: 'missing', message: `${path} is missing`, fix: FIXES.deleted(path), cause: changes[0] };
    }
    const matches = versions.filter(({ content }) => content.equals(found.content));
    if (isSame(found, old) || matches.some(({ isWhole }) => isWhole)) return undefined;
    const isInPlace = all.some(({ data }) => data);
    const sizes = [old, fileIn(this.#first.end, path)].map((one) => (one ? sizeOf(one.content) : 'does not exist'));
    const flaw = matches.length > 0 ? ', and lacks the bytes of a failed write' : '';
    return {
      path,
      harm: 'torn',
      message: `${path} is neither old nor new: it ${sizeOf(found.content)}${flaw}. The old file ${sizes[0]}, and the new one ${sizes[1]}`,
      fix: FIXES[isInPlace ? 'inPlace' : matches.length > 0 ? 'unchecked' : 'unsynced'](path),
      cause: isInPlace ? changes[0] : undefined,
    };
  }

  #brokenPromise(path: string, found: Inode | undefined, run: Run): HarmedFile | undefined {
    if (!isSame(found, fileIn(run.end, path))) {
      const message = `the command exited with 0, but after a power cut ${path} is ${found ? 'not the new file' : 'missing'}`;
      return { path, harm: 'not-durable', message, fix: FIXES.undurable(path), cause: undefined };
    }
    const old = fileIn(this.#start, path);
    const isSaved = run.histories.get(path)?.versions.some(({ isWhole }) => isWhole);
    const isDue = !isSame(old, fileIn(this.#first.end, path));
    if (run.disk.refused.length === 0 || !isDue || isSaved || !isSame(found, old)) return undefined;
    // A new file may have another name in each run.
    if (old === undefined && this.#countNew(run) >= this.#countNew(this.#first)) return undefined;
    const message = `the command exited with 0 after a failed write, but did not save ${path}`;
    return { path, harm: 'unsaved', message, fix: FIXES.unchecked(), cause: undefined };
  }

  #lasts(path: string): boolean {
    return (fileIn(this.#start, path) ?? fileIn(this.#first.end, path)) !== undefined;
  }

  /** Whether a run has left this file in place of a new one whose name differs only by a number, such as a time. */
  #replacesNewName(path: string, { end }: Run): boolean {
    const isAlike = (other: string): boolean =>
      !this.#start.has(other) && !end.has(other) && shapeOf(other) === shapeOf(path);
    return fileIn(end, path) !== undefined && this.judged.some(isAlike);
  }

  #countNew({ histories, end }: Run): number {
    return [...histories.keys()].filter((path) => !this.#start.has(path) && fileIn(end, path)).length;
  }

  #whyUnjudged(path: string, run: Run): string | undefined {
    if (SCRATCH.test(path)) return 'a scratch file';
    const unversioned = this.#first.histories.get(path)?.unversioned ?? run.histories.get(path)?.unversioned;
    return unversioned ?? (this.#hasRecovery && !this.#start.has(path) ? 'new' : undefined);
  }

  #runOf({ disks }: Recording): Run {
    const disk = disks[0]!;
    if (!this.#runs.has(disk))
      this.#runs.set(disk, { disk, histories: historiesOf(disk, this.#start), end: disk.image() });
    return this.#runs.get(disk)!;
  }
}
