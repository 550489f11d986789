/** Tests run the compiled code (vitest.config.ts says why), so compile the source files that have changed first. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buildRelease } from './compatibility/release.mjs';

const root = join(import.meta.dirname, '..');
export const SOURCE_FOLDERS = JSON.parse(readFileSync(join(root, 'tsconfig.json'), 'utf8')).include;

/** A test that imports one of these modules reads the declaration files in dist/. */
const READS_DECLARATIONS = /\/(example-project\.js|surface\.mjs)'/;

const modifiedMs = (...path) => statSync(join(root, ...path), { throwIfNoEntry: false })?.mtimeMs ?? 0;

/** The source files that are newer than their output with this extension. */
function staleSources(extension) {
  return SOURCE_FOLDERS.flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true })
      .filter((file) => file.endsWith('.ts'))
      .map((file) => join(folder, file))
      .filter((file) => modifiedMs(file) > modifiedMs('dist', file.replace(/\.ts$/, extension))),
  );
}

function tsc(project) {
  const args = ['node_modules/typescript/bin/tsc', '--noCheck', '-p', project];
  execFileSync(process.execPath, args, { cwd: root, stdio: 'inherit' });
}

/** Under `isolatedModules` a file's JavaScript depends on no other file, so tsc need not read its imports. */
function compileAlone(files) {
  const project = join(root, 'dist', `tsconfig.${process.pid}.json`);
  const config = {
    extends: '../tsconfig.json',
    compilerOptions: { noResolve: true, declaration: false, types: [] },
    include: [],
    files: files.map((file) => join(root, file)),
  };
  mkdirSync(join(root, 'dist'), { recursive: true });
  writeFileSync(project, JSON.stringify(config));
  try {
    tsc(project);
  } finally {
    rmSync(project);
  }
}

/** Declarations depend on a file's imports and take the whole program, so they are written only for tests that read them. */
function compileFor(testFiles) {
  const needsDeclarations = testFiles.some((file) => READS_DECLARATIONS.test(readFileSync(file, 'utf8')));
  if (needsDeclarations && staleSources('.d.ts').length > 0) return tsc('tsconfig.json');
  const stale = staleSources('.js');
  if (stale.length > 0) compileAlone(stale);
}

export function setup(project) {
  compileFor(project.vitest.state.getPaths());
  // Test files run side by side, and would each build the release into the same folder. A build would also take the CPU
  // from the clusters of the other tests.
  if (process.env.UPGRADE) buildRelease();
  project.onTestsRerun((specifications) => compileFor(specifications.map(({ moduleId }) => moduleId)));
}
