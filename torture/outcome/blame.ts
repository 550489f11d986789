/** Decides whether a failure is the engine's, or that of the torture tool and the machine it runs on. */
import { statfsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { VarveError } from '../../src/errors/errors.js';
import { type FailureKind, RunError } from './outcome.js';

export interface Failure {
  readonly kind: FailureKind;
  readonly message: string;
}

/** With less free space than this, a store that cannot write is not at fault. */
const FREE_BYTES_MIN = 32 * 1024 * 1024;

/** Classifies an error that ended a run: by its own kind, or else by the code that threw it. */
export function failureOf(error: unknown): Failure {
  if (error instanceof RunError) return { kind: error.kind, message: error.message };
  const isEngine = error instanceof VarveError ? !isThrownIn(error, 'torture', 'harness') : isThrownIn(error, 'src');
  const kind = isEngine ? 'crash' : 'tool';
  if (error instanceof VarveError) return { kind, message: `${error.code}: ${error.message}` };
  return { kind, message: error instanceof Error ? (error.stack ?? error.message) : String(error) };
}

/** The simulator reports violations as plain errors and failed assertions; these types are bugs in its own code. */
export function isSimulatorBug(error: unknown): boolean {
  const isBug = error instanceof TypeError || error instanceof RangeError || error instanceof ReferenceError;
  return isBug && isThrownIn(error, 'torture', 'harness');
}

/** If `reason` is given, attributes the failure to the machine instead of the engine, keeping the message. */
export function causedBy(reason: string | undefined, failure: Failure): Failure {
  return reason === undefined ? failure : { kind: 'tool', message: `${reason}\nObserved: ${failure.message}` };
}

export function whyOutOfSpace(folder: string): string | undefined {
  const { bavail, bsize } = statfsSync(folder);
  return bavail * bsize < FREE_BYTES_MIN ? `the file system of ${folder} is full: free some space` : undefined;
}

/** Whether the innermost stack frame outside Node.js itself lies in one of these folders of the package. */
function isThrownIn(error: unknown, ...folders: readonly string[]): boolean {
  const frames = error instanceof Error ? (error.stack?.split('\n') ?? []) : [];
  const frame = frames.find((line) => /^\s+at .*:\d+:\d+\)?$/.test(line) && !/[( ]node:/.test(line)) ?? '';
  return folders
    .map((folder) => new URL(`../../${folder}/`, import.meta.url))
    .some((url) => frame.includes(url.href) || frame.includes(fileURLToPath(url)));
}
