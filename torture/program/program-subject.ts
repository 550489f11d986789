/** A command under test, as a store whose workload is that command. Its check is the user's, or the rule of old-or-new.ts. */
import { chmodSync, chownSync, mkdirSync, realpathSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Cleanup } from '../../harness/cleanup.js';
import type { Findings } from '../outcome/findings.js';
import { NO_DEBT } from '../states/ledger.js';
import { shapeOf } from '../states/sites.js';
import { StoreSubject } from '../states/store-subject.js';
import type { Recording, Scene, Script, Subject } from '../states/subject.js';
import type { Symptom } from '../states/verdict.js';
import { type Image, isWithin, readImage, whyNoImage } from '../trace/data-directory.js';
import type { Operation } from '../trace/traced-disk.js';
import { mountCommand, whyNoMount } from './folder-mount.js';
import { type HarmedFile, OldOrNew } from './old-or-new.js';
import { mistake, type ProgramPlan } from './program-plan.js';

const findingOf = ({ path, harm }: HarmedFile): string => `file:${shapeOf(path)}:${harm}`;

export class ProgramSubject implements Subject {
  readonly plan: ProgramPlan;
  readonly folder: string;
  readonly ports = [];
  readonly hasUserFiles = true;
  readonly store: StoreSubject;
  /** Whether the user's check passes on the old state although the command has exited with 0, and so cannot see an ignored error. */
  acceptsOldState = false;
  readonly #findings: Findings;
  #files: OldOrNew | undefined;

  /** @throws VarveError INVALID_CONFIG */
  constructor(plan: ProgramPlan, findings: Findings, cleanup: Cleanup) {
    this.plan = plan;
    this.folder = realpathSync(cleanup.folder());
    this.#findings = findings;
    const cwd = process.cwd();
    const root = plan.isInPlace ? plan.folder : this.#makeCopy();
    const start = readFolder(plan.folder);
    const prefix = plan.isInPlace ? [] : mountCommand(root, plan.folder, cwd);
    this.store = new StoreSubject(plan, this.folder, cleanup, plan.seed, { root, seenAs: plan.folder, cwd, prefix });
    this.store.prepared = start;
    if (plan.isInPlace) cleanup.atEnd(() => this.store.reset(start));
  }

  #makeCopy(): string {
    const copy = join(this.folder, 'data');
    const { mode, uid, gid } = statSync(this.plan.folder);
    mkdirSync(copy);
    chmodSync(copy, mode | 0o700);
    if (process.getuid!() === 0) chownSync(copy, uid, gid);
    const why = whyNoMount(copy, this.plan.folder);
    if (why === undefined) return copy;
    throw mistake(
      `cannot mount a copy over --dir, which needs user namespaces or root (${why}). If the folder is disposable, add --in-place`,
    );
  }

  /** The rule for files. It exists once the first recording has been made. */
  get files(): OldOrNew {
    return this.#files!;
  }

  get hasCheck(): boolean {
    return this.plan.store!.check !== undefined;
  }

  async record(script: Script): Promise<Recording> {
    const recording = await this.store.record(script);
    // strace exits with an error of its own if a process ends while one of its calls is held. The command's exit code is then unknown.
    const hasLostExit = script.injection !== undefined && /\| strace: /.test(recording.error?.message ?? '');
    return hasLostExit ? { ...recording, whyIncomplete: 'strace has failed' } : recording;
  }

  /** @throws VarveError INVALID_CONFIG if the command or the check fails without any fault */
  async whyBlind(first: Recording): Promise<string | undefined> {
    const { error, whyIncomplete, disks, ledger, endMs } = first;
    if (error) throw mistake([`without any fault, ${error.message}`, ...this.#crossingsOf(first)].join('\n'));
    if (whyIncomplete !== undefined) return whyIncomplete;
    if (disks[0]!.changes.length === 0) return `the command changed nothing in ${this.plan.folder}`;
    this.#files = new OldOrNew(this.store.prepared, first);
    if (!this.hasCheck) return this.files.judged.length === 0 ? 'no file was judged, so give a --check' : undefined;
    const after = await this.store.check({ images: [], debt: ledger.debtAt(endMs, 'kill') });
    if (after) throw mistake(`without any crash, ${after.message}`);
    const before = await this.store.check({ images: [this.store.prepared], debt: NO_DEBT });
    if (before === undefined) return undefined;
    throw mistake(`on the folder as it is before the command, which an early crash leaves too, ${before.message}`);
  }

  async check(scene: Scene): Promise<Symptom | undefined> {
    const { recording, cutMs } = scene.origin!;
    const isPromised = scene.debt.owed.length > 0;
    const harms = this.files.harmsIn(scene.images[0]!, recording, cutMs, isPromised);
    const isKnown = (one: HarmedFile): boolean =>
      this.#findings.has(findingOf(one)) || this.#findings.accepts(findingOf(one));
    // A known finding must not hide the harm to another file.
    const harmed = harms.find((one) => !isKnown(one)) ?? harms[0];
    const failed = this.hasCheck ? await this.store.check(scene) : undefined;
    const mayHaveIgnored = this.acceptsOldState && isPromised && recording.disks[0]!.refused.length > 0;
    if (failed === undefined && (harmed === undefined || (this.hasCheck && !mayHaveIgnored))) return undefined;
    const lines = [
      ...(failed ? [failed.message] : []),
      ...(harmed ? [harmed.message, `fix      ${harmed.fix}`] : []),
      ...this.#crossingsOf(recording, failed ? undefined : harmed!.path),
    ];
    const symptom = failed ?? { kind: 'correctness', isLoss: true, finding: findingOf(harmed!) };
    return { ...symptom, message: lines.join('\n'), cause: harmed?.cause };
  }

  /** Tells of the renames that failed only because the copy is a mount of its own. @param path the one destination that matters */
  #crossingsOf({ disks }: Recording, path?: string): string[] {
    const { folder, isInPlace } = this.plan;
    const isOfMount = (from: string): boolean =>
      !isInPlace && statSync(dirname(from), { throwIfNoEntry: false })?.dev === statSync(folder).dev;
    const crossing = disks[0]!.crossings.find(({ from, to }) => isOfMount(from) && isWithin(path ?? to, to));
    if (crossing === undefined) return [];
    return [
      `mount    this rests on a crossing of file systems: the rename of ${crossing.from} to ${crossing.to} failed with EXDEV, since the`,
      '         copy of the folder is a mount. Without Varve, that happens wherever the two are on different file systems, but not on',
      '         this machine. To test it without the crossing, add --in-place, with a disposable folder',
    ];
  }

  addStacks(recording: Recording, operations: readonly Operation[]): Promise<void> {
    return this.store.addStacks(recording, operations);
  }

  imageLine(path: string): string {
    return `files    ${path} has the folder as the fault left it`;
  }
}

/** @throws VarveError INVALID_CONFIG */
function readFolder(folder: string): Image {
  let why: string | undefined;
  try {
    why = whyNoImage(folder);
    if (why === undefined) return readImage(folder);
  } catch (error) {
    why = (error as Error).message;
  }
  throw mistake(`--dir: cannot copy ${folder}: ${why}; give only the folder in which the command saves its files`);
}
