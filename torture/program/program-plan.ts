/** Resolves the flags of `varve torture run` against each other, the folder and this machine. */
import { randomBytes } from 'node:crypto';
import { existsSync, realpathSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { LOAD_VERSION } from '../../harness/identified-value.js';
import { outputPath } from '../../harness/output-paths.js';
import { findProgram } from '../../harness/programs.js';
import { TARGET_PATIENCE_MS } from '../../harness/target/target-cluster.js';
import { VarveError } from '../../src/errors/errors.js';
import { quoted, shellWord } from '../../src/input/terminal-text.js';
import { named, parsePath } from '../../src/input/values.js';
import { STATES } from '../states/stages.js';
import type { SubjectPlan } from '../states/subject.js';
import { isWithin } from '../trace/data-directory.js';
import { whyNoTrace } from '../trace/strace.js';

export const PROGRAM_FAULTS = {
  kill: 'kill -9 after each change of a file',
  'fail-write': 'writes that fail or store only a part, as on a full disk',
  'crash-states': 'power cuts',
  'fail-fsync': 'fsyncs that fail with EIO (with --durable)',
} as const;

export type ProgramFault = keyof typeof PROGRAM_FAULTS;

export interface ProgramFlags {
  readonly dir: string;
  readonly check?: string;
  readonly durable?: boolean;
  readonly only?: readonly ProgramFault[];
  readonly inPlace?: boolean;
  readonly states?: number;
  readonly fileSystem: 'ext4' | 'posix';
  readonly patience?: number;
  readonly accept?: readonly string[];
  readonly keepGoing?: boolean;
  readonly seed: number;
  readonly out?: string;
}

export interface ProgramPlan extends SubjectPlan {
  /** The real path of the user's folder. */
  readonly folder: string;
  readonly isInPlace: boolean;
  readonly isDurable: boolean;
  readonly faults: readonly ProgramFault[];
  readonly accept: readonly string[];
  readonly keepGoing: boolean;
  readonly seed: number;
  /** Where a failure is saved. */
  readonly savedIn: string;
}

export const mistake = (message: string): VarveError => new VarveError('INVALID_CONFIG', message);

/** @throws VarveError INVALID_CONFIG */
export function planProgram(command: string[], flags: ProgramFlags): ProgramPlan {
  const { check, durable = false, fileSystem, seed } = flags;
  const faults = faultsOf(flags);
  const folder = folderOf(flags.dir);
  if (check?.trim() === '') throw mistake('--check: expected a command');
  const why = process.platform === 'linux' ? whyNoTrace() : 'needs Linux';
  if (why !== undefined) throw mistake(`cannot trace the command: ${why}`);
  if (faults.includes('fail-write') && findProgram('prlimit') === undefined)
    throw mistake('fail-write needs prlimit, of util-linux, on the PATH');
  return {
    file: command.map(shellWord).join(' '),
    setting: 'default',
    nodes: 1,
    promises: durable ? {} : { flush: 'none' },
    patienceMs: flags.patience ?? TARGET_PATIENCE_MS,
    store: { workload: command, ...(check !== undefined && { check: ['sh', '-c', check] }) },
    states: flags.states ?? STATES,
    fileSystem,
    loadVersion: LOAD_VERSION,
    folder,
    isInPlace: flags.inPlace ?? false,
    isDurable: durable,
    faults,
    accept: flags.accept ?? [],
    keepGoing: flags.keepGoing ?? false,
    seed,
    savedIn: savedInOf(flags.out, folder),
  };
}

function faultsOf({ only, durable }: ProgramFlags): readonly ProgramFault[] {
  if (only === undefined)
    return (Object.keys(PROGRAM_FAULTS) as ProgramFault[]).filter((fault) => durable || fault !== 'fail-fsync');
  if (only.length === 0) throw mistake('--only: expected at least one fault');
  if (!durable && only.includes('fail-fsync')) throw mistake('--only: fail-fsync tests durability, so add --durable');
  if (durable && !only.includes('crash-states'))
    throw mistake('--durable needs power cuts: add crash-states to --only');
  return only;
}

function folderOf(dir: string): string {
  const path = resolve(named('--dir', () => parsePath(dir)));
  if (!statSync(path, { throwIfNoEntry: false })?.isDirectory())
    throw mistake(`--dir: ${quoted(dir)} is not a folder; give the one in which the command saves its files`);
  const folder = realpathSync(path);
  if (isWithin(realpathSync(tmpdir()), folder))
    throw mistake(
      `--dir: ${quoted(dir)} contains ${tmpdir()}, where the run keeps its own files; set TMPDIR elsewhere`,
    );
  return folder;
}

/** The default is not the working directory, since that is often the user's folder. */
function savedInOf(out: string | undefined, folder: string): string {
  const name = `varve-torture-${randomBytes(4).toString('hex')}`;
  if (out === undefined) return join(tmpdir(), name);
  let existing = resolve(named('--out', () => parsePath(out)));
  while (!existsSync(existing)) existing = dirname(existing);
  if (isWithin(realpathSync(existing), folder))
    throw mistake(`--out: ${quoted(out)} is inside --dir, which the run does not change; give a folder elsewhere`);
  return join(outputPath('--out', out, 'folder'), name);
}
