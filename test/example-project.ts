/** Compiles a program of examples/ as a user would: in its own project, with the command given in the example. */
import { execFile } from 'node:child_process';
import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect } from 'vitest';
import { temporaryDirectory } from './temporary-directory.js';

const root = fileURLToPath(new URL('..', import.meta.url));
/** The native compiler, which `npx tsc` starts through one more Node.js process. */
const TSC = join(root, `node_modules/@typescript/typescript-${process.platform}-${process.arch}/lib/tsc`);

/** The compiler is a Go program. A short run takes a third less CPU on one thread and without garbage collection. */
export const COMPILER_ENV = { GOGC: 'off', GOMAXPROCS: '1' };

/** Makes the directory an ES module project that has Varve and the types of Node.js installed. */
export async function createProject(project: string): Promise<void> {
  await mkdir(join(project, 'node_modules', '@types'), { recursive: true });
  await symlink(root, join(project, 'node_modules', 'varve'));
  await symlink(join(root, 'node_modules/@types/node'), join(project, 'node_modules/@types/node'));
  await writeFile(join(project, 'package.json'), '{"type":"module"}');
}

export async function tsc(project: string, flags: string): Promise<void> {
  const options = { cwd: project, env: { ...process.env, ...COMPILER_ENV } };
  await promisify(execFile)(TSC, [...flags.split(' '), '--singleThreaded'], options).catch((error) => {
    throw new Error(`${error.message}${error.stdout}`);
  });
}

/** @returns the project's directory, where `<name>.js` can be run; it is removed when the test has ended */
export async function compileExample(name: string): Promise<string> {
  const project = temporaryDirectory();
  await createProject(project);
  // A clone has a tsconfig.json too, so the example's compile command must work beside one.
  await writeFile(join(project, 'tsconfig.json'), '{}');
  const source = await readFile(join(root, `examples/${name}.ts`), 'utf8');
  await writeFile(join(project, `${name}.ts`), source);
  const [, line] = /^ \* +npx tsc (.*)$/m.exec(source)!;
  // test/docs/readme.test.ts checks the declarations themselves.
  await tsc(project, `${line} --strict --noUncheckedIndexedAccess --exactOptionalPropertyTypes --skipLibCheck`);
  return project;
}

/** What a program says that it prints, in its comments `// prints: …`. */
export function documentedOutput(code: string): string {
  return Array.from(code.matchAll(/\/\/ prints: (.*\n)/g), ([, line]) => line).join('');
}

/**
 * Runs a program of the manual until it exits. One that waits for Ctrl-C gets that once it has printed its documented lines.
 * @returns what it has printed
 */
export async function runDocumented(file: string, cwd: string): Promise<string> {
  const code = await readFile(file, 'utf8');
  const running = promisify(execFile)(process.execPath, [file], { cwd, timeout: 120_000, killSignal: 'SIGKILL' });
  let output = '';
  running.child.stdout!.on('data', (text) => {
    output += text;
    if (code.includes('SIGINT') && output === documentedOutput(code)) running.child.kill('SIGINT');
  });
  expect((await running).stderr).toBe('');
  return output;
}
