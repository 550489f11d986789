// Writes the package's tarball to the current folder and prints its path. It packs a staged copy of the working tree, so programs and
// tests that run from dist/ are not disturbed. --no-addons leaves out the prebuilt addons. --all-addons fails unless it can
// build those of every platform, as a release has them.
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';

const root = join(import.meta.dirname, '..');
if (!existsSync(join(root, 'node_modules/typescript'))) {
  console.error('varve: the development dependencies are not installed; run "npm ci" first');
  process.exit(1);
}

const flags = process.argv.slice(2);
if (flags.length > 1 || !flags.every((flag) => ['--no-addons', '--all-addons'].includes(flag))) {
  console.error(`varve: unexpected "${flags.join(' ')}"; expected --no-addons, --all-addons or nothing`);
  process.exit(2);
}

// Ctrl-C ends the running command, and this process then removes the staging folder.
process.on('SIGINT', () => (process.exitCode = 130));
const staging = mkdtempSync(join(tmpdir(), 'varve-pack-'));
const output = (cwd, command, ...args) => execFileSync(command, args, { cwd, stdio: ['ignore', 'pipe', 2] }).toString();
const node = (...args) => execFileSync(process.execPath, args, { cwd: staging, stdio: ['ignore', 2, 2] });
try {
  for (const file of output(root, 'git', 'ls-files', '-z', '--cached', '--others', '--exclude-standard').split('\0')) {
    if (file !== '' && existsSync(join(root, file))) cpSync(join(root, file), join(staging, file));
  }
  symlinkSync(join(root, 'node_modules'), join(staging, 'node_modules'));
  if (flags[0] !== '--no-addons') node('scripts/prebuild.mjs', ...(flags[0] === '--all-addons' ? ['--all'] : []));
  // Reading the output waits for the compiler itself, which outlives its launcher after Ctrl-C.
  output(staging, process.execPath, 'node_modules/typescript/bin/tsc', '--noCheck', '--preserveSymlinks');
  node('scripts/bundle.mjs', '--pack');
  node('scripts/manifest.mjs', '--pack');
  const packed = output(staging, 'npm', 'pack', '--json', '--ignore-scripts', '--pack-destination', process.cwd());
  console.log(resolve(JSON.parse(packed)[0].filename));
} catch (error) {
  if (typeof error.status !== 'number' && error.signal !== 'SIGINT') throw error;
  process.stderr.write(error.stdout ?? '');
  process.exitCode = 1;
} finally {
  rmSync(staging, { recursive: true });
}
