/** Runs the child command of `varve dev -- COMMAND`, which shares the terminal. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:os';
import { VarveError } from '../errors/errors.js';
import { quoted } from '../input/terminal-text.js';
import { ExitError } from './exit.js';

export interface RunningCommand {
  readonly child: ChildProcess;
  readonly exitCode: Promise<number>;
}

/** The exit code that a shell reports for a signal. */
export function exitCodeFor(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}

/** @throws ExitError with a shell's codes: 127 if there is no such program, 126 if it cannot be run */
export async function runCommand(
  words: readonly string[],
  variables: Readonly<Record<string, string>>,
): Promise<RunningCommand> {
  const [program = '', ...args] = words;
  const options = { stdio: 'inherit', env: { ...process.env, ...variables } } as const;
  try {
    return await started(() => spawn(program, args, options)).catch((error: unknown) => {
      if (process.platform !== 'win32') throw error;
      // npm, mvn and their like are batch files on Windows, which only the shell runs.
      return started(() => spawn(words.map(cmdWord).join(' '), { ...options, shell: true }));
    });
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    const hint = /\s/.test(program) ? '. Give its arguments as separate words, or use sh -c' : '';
    const message = `cannot run ${quoted(program)}: ${code === 'ENOENT' ? 'command not found' : code}${hint}`;
    throw new ExitError(new VarveError('INVALID_ARGUMENT', message, { cause }), code === 'ENOENT' ? 127 : 126);
  }
}

async function started(start: () => ChildProcess): Promise<RunningCommand> {
  const child = start();
  const exitCode = new Promise<number>((resolve) =>
    child.once('exit', (code, signal) => resolve(code ?? exitCodeFor(signal!))),
  );
  await once(child, 'spawn');
  return { child, exitCode };
}

function cmdWord(word: string): string {
  return /^[\w@+=:,./\\-]+$/.test(word) ? word : `"${word.replace(/(\\*)("|$)/g, '$1$1$2$2')}"`;
}
