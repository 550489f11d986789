#!/usr/bin/env node
// The `varve` command. It is plain JavaScript so that it exists in a fresh clone, which it sets up as `npm start` does.
// npx links a command only once, and keeps reporting "not found" if the file was missing at that time.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

const program = new URL('../dist/src/cli/main.js', import.meta.url);

if (!existsSync(program)) {
  if (!existsSync(new URL('../tsconfig.json', import.meta.url))) {
    console.error('varve: this copy was installed from git without running scripts, so it was never compiled.');
    console.error('Install it again without --ignore-scripts, or install the tarball that "npm pack" makes.');
    process.exit(1);
  }
  console.error('varve: this clone is not built yet; doing that first');
  const setUp = [fileURLToPath(new URL('prepare.mjs', import.meta.url)), '--addon'];
  // Send the setup's output to stderr, so that stdin and stdout are left to the actual command.
  const { status } = spawnSync(process.execPath, setUp, { stdio: ['ignore', process.stderr, process.stderr] });
  if (status !== 0) process.exit(1);
}
await import(program.href);
