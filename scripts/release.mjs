/**
 * `npm run release`: checks the commit and builds its release in out/release. It publishes nothing. It works in a fresh clone, and
 * stops at the first step that fails.
 *
 *   npm run release                       all steps
 *   npm run release -- tarball install    some of them, to look into a failure; that makes no release
 */
import { spawnSync } from 'node:child_process';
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
  tarball: [
    `rm -rf ${CANDIDATE} && mkdir -p ${CANDIDATE}`,
    `cd ${CANDIDATE} && node ../../scripts/tarball.mjs --all-addons`,
    `cd ${CANDIDATE} && tar -xzOf ${tarball} package/dist/sbom.cdx.json >${name}-${version}.cdx.json`,
    `cd ${CANDIDATE} && sha256sum ${name}-* >SHA256SUMS`,
  ],
  source: ['npm run lint', 'npm run typecheck', 'npm run docs:api -- --check'],
  install: [`PACKAGE=1 TARBALL=${CANDIDATE}/${tarball} npx vitest run test/package.test.ts`],
  compatibility: ['npx vitest run test/compatibility/'],
  upgrade: ['UPGRADE=1 npx vitest run test/compatibility/rolling-upgrade test/adapters/deploy'],
  procedures: [`node test/deploy/systemd/run.mjs ${CANDIDATE}/${tarball}`],
  'full-size': ['FULL_SIZE=1 npx vitest run --testTimeout=1800000'],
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

for (const [step, commands] of Object.entries(STEPS)) {
  if (!isWhole && !chosen.includes(step)) continue;
  const startMs = performance.now();
  for (const command of commands) {
    console.log(`\n[${step}] ${command}`);
    const { status } = spawnSync(command, { cwd: root, shell: true, stdio: 'inherit' });
    if (status !== 0) fail(`no release: the step "${step}" failed. To repeat it alone: npm run release -- ${step}`);
  }
  console.log(`[${step}] passed in ${Math.round((performance.now() - startMs) / 1000)} s`);
}

if (isWhole) {
  renameSync(join(root, CANDIDATE), join(root, RELEASE));
  console.log(`\nThe release is ${RELEASE}/${tarball}. Nothing has been published.`);
}
