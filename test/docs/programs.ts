/** Runs the manual's programs. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

const RUNNER = `
  import { mkdirSync, rmSync } from 'node:fs';
  for (const name of process.argv.slice(1)) {
    mkdirSync(name);
    process.chdir(name);
    await import('./' + name + '.js');
    process.chdir('..');
    rmSync(name, { recursive: true });
    process.stdout.write('\\0');
  }`;

/**
 * Runs each `<name>.js` of the project in an empty directory. They share one process, which loads Varve once, and which exits only
 * if none of them has left anything open.
 * @returns the output of each, by name
 */
export async function runPrograms(project: string, names: string[]): Promise<Record<string, string>> {
  const args = ['--input-type=module', '--eval', RUNNER, ...names];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: project });
  const outputs = stdout.split('\0');
  const late = outputs.pop();
  if (late !== '') throw new Error(`printed after the last program had ended: ${late}`);
  return Object.fromEntries(names.map((name, i) => [name, outputs[i]]));
}

/** The output that a program's `// prints:` comments promise. */
export function documentedOutput(program: string): string {
  return Array.from(program.matchAll(/\/\/ prints: (.*\n)/g), ([, line]) => line).join('');
}
