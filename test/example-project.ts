/** Compiles a program of examples/ as a user would: in its own project, with the command given in the example. */
import { execFile } from 'node:child_process';
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { onTestFinished } from 'vitest';

const run = promisify(execFile);
const root = fileURLToPath(new URL('..', import.meta.url));

/** @returns the project's directory, where `<name>.js` can be run; it is removed when the test has ended */
export async function compileExample(name: string): Promise<string> {
  const project = await mkdtemp(join(tmpdir(), 'varve-example-'));
  onTestFinished(() => rm(project, { recursive: true, force: true }));
  await mkdir(join(project, 'node_modules', '@types'), { recursive: true });
  await symlink(root, join(project, 'node_modules', 'varve'));
  await symlink(join(root, 'node_modules/@types/node'), join(project, 'node_modules/@types/node'));
  await writeFile(join(project, 'package.json'), '{"type":"module"}');
  // A clone has a tsconfig.json too, so the example's compile command must work beside one.
  await writeFile(join(project, 'tsconfig.json'), '{}');
  const source = await readFile(join(root, `examples/${name}.ts`), 'utf8');
  await writeFile(join(project, `${name}.ts`), source);
  const [, line] = /^ \* +npx tsc (.*)$/m.exec(source)!;
  // test/docs/readme.test.ts checks the declarations themselves.
  const args = `${line} --strict --noUncheckedIndexedAccess --exactOptionalPropertyTypes --skipLibCheck`.split(' ');
  await run(process.execPath, [join(root, 'node_modules/typescript/bin/tsc'), ...args], { cwd: project });
  return project;
}
