/** Tests run the compiled code (vitest.config.ts says why), so compile it first if any source file has changed. */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { buildRelease } from './compatibility/release.mjs';

const root = join(import.meta.dirname, '..');
export const SOURCE_FOLDERS = JSON.parse(readFileSync(join(root, 'tsconfig.json'), 'utf8')).include;

const modifiedMs = (...path) => statSync(join(root, ...path), { throwIfNoEntry: false })?.mtimeMs ?? 0;

function compileIfStale() {
  const isStale = SOURCE_FOLDERS.some((folder) =>
    readdirSync(join(root, folder), { recursive: true })
      .filter((file) => file.endsWith('.ts'))
      .some((file) => modifiedMs(folder, file) > modifiedMs('dist', folder, file.replace(/ts$/, 'js'))),
  );
  if (isStale) execFileSync('npx', ['tsc', '--noCheck'], { cwd: root, stdio: 'inherit' });
}

export function setup(project) {
  compileIfStale();
  // Test files run side by side, and would each build the release into the same folder.
  if (process.env.UPGRADE) buildRelease();
  project.onTestsRerun(compileIfStale);
}
