/**
 * `npm run release`: checks the commit and builds its release in out/release. It publishes nothing. It works in a fresh clone.
 * When a step fails, only those that run beside it go on.
 *
 *   npm run release                       all steps
 *   npm run release -- tarball install    some of them, to look into a failure; that makes no release
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');
const { name, version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const tarball = `${name}-${version}.tgz`;
const [CANDIDATE, RELEASE] = ['out/candidate', 'out/release'];

/** Shell commands, in the root of the clone. */
const STEPS = {
  version: ['node scripts/release-version.mjs'],
  build: ['npm ci'],
  source: ['npm run lint', 'npm run typecheck', 'npm run docs:api -- --check'],
  compatibility: ['npx vitest run test/compatibility/'],
  'full-size': ['FULL_SIZE=1 npx vitest run --testTimeout=1800000'],
  threads: ['npm run test:native -- tsan --require'],
  tarball: [
    `rm -rf ${CANDIDATE} && mkdir -p ${CANDIDATE}`,
    `cd ${CANDIDATE} && node ../../scripts/tarball.mjs --all-addons`,
    `cd ${CANDIDATE} && tar -xzOf ${tarball} package/dist/sbom.cdx.json >${name}-${version}.cdx.json`,
    `cd ${CANDIDATE} && sha256sum ${name}-* >SHA256SUMS`,
  ],
  install: [`PACKAGE=1 TARBALL=${CANDIDATE}/${tarball} npx vitest run test/package.test.ts`],
  upgrade: ['UPGRADE=1 npx vitest run test/compatibility/rolling-upgrade test/adapters/deploy'],
  procedures: [`node test/deploy/systemd/run.mjs ${CANDIDATE}/${tarball}`],
  'second-faults': ['STRIDE=1 nice -n 19 npx vitest run --testTimeout=0 test/cluster/second-faults'],
  mutants: ['node scripts/mutants.mjs --safety'],
};

function fail(message, code = 1) {
  console.error(`varve: ${message}`);
  process.exit(code);
}

const chosen = process.argv.slice(2);
const unknown = chosen.find((step) => !Object.hasOwn(STEPS, step));
if (unknown !== undefined) fail(`unknown step "${unknown}"; expected ${Object.keys(STEPS).join(', ')}`, 2);
const isWhole = chosen.length === 0;
if (isWhole) rmSync(join(root, RELEASE), { recursive: true, force: true });

/** Runs those of the steps that were chosen, one after another, until one fails. */
async function passes(...steps) {
  for (const step of steps.filter((each) => isWhole || chosen.includes(each))) {
    const startMs = performance.now();
    for (const command of STEPS[step]) {
      console.log(`\n[${step}] ${command}`);
      const [status] = await once(spawn(command, { cwd: root, shell: true, stdio: 'inherit' }), 'exit');
      if (status === 0) continue;
      failed.push(step);
      console.error(`[${step}] failed`);
      return false;
    }
    console.log(`[${step}] passed in ${Math.round((performance.now() - startMs) / 1000)} s`);
  }
  return true;
}

async function checkBuild() {
  if (!(await passes('source', 'compatibility', 'full-size', 'threads', 'tarball', 'install'))) return;
  // The upgrade and the procedures mostly wait for real clusters, and the mutants only compute.
  await Promise.all([passes('upgrade', 'procedures'), passes('mutants')]);
}

const failed = [];
// The second faults are simulated on one thread and depend on no clock, so they take the CPU time that is left over.
if (await passes('version', 'build')) await Promise.all([checkBuild(), passes('second-faults')]);
if (failed.length > 0) {
  fail(`no release: the step "${failed[0]}" failed. To repeat it alone: npm run release -- ${failed[0]}`);
}

if (isWhole) {
  renameSync(join(root, CANDIDATE), join(root, RELEASE));
  console.log(`\nThe release is ${RELEASE}/${tarball}. Nothing has been published.`);
}
