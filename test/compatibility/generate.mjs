/**
 * Writes the fixtures with the last release: `node test/compatibility/generate.mjs [name…]`. Run it to cover more of
 * the release, never to make a failing test pass. Each archive holds data directories and `expected.json`, which is
 * what the release read back before it was closed or killed. `FIXTURES_OF` names an earlier release to write them with.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { readCluster, startCluster, writeCluster } from './cluster-data.mjs';
import { openEmbedded, readEmbedded, writeEmbedded } from './embedded-data.mjs';
import { interruptRecovery, startHealing } from './recovery-data.mjs';
import { buildRelease, FIXTURES, loadPackage, RELEASE, ROOT } from './release.mjs';
import { replicatedShapes } from './replicated-shapes.mjs';
import { readSixNodes, startSixNodes, writeSixNodes } from './six-node-data.mjs';
import { describeSurface, describeTypes } from './surface.mjs';
import { openTables, readTables, writeTables } from './table-data.mjs';
import { readTiered, startTiered, writeTiered } from './tiered-data.mjs';

const NAMES = [
  'embedded-clean',
  'embedded-killed',
  'cluster-clean',
  'cluster-killed',
  'placement-clean',
  'tiered-killed',
  'tables-clean',
  'tables-killed',
  'recovery-fenced-killed',
  'recovery-refilling-killed',
  'surface',
  'replicated-shapes',
];
const commit = process.env.FIXTURES_OF ?? RELEASE;
const release = buildRelease(commit);
const { freePorts } = loadPackage(ROOT, './dist/harness/free-ports.js');

/** Writes one fixture. Runs in a child process, which closes cleanly or is killed according to the fixture's name. */
async function writeData(name, folder) {
  const varve = { ...loadPackage(release), ...loadPackage(release, 'varve/table') };
  const ports = await freePorts(3);
  const [open, write, read] = {
    embedded: [() => openEmbedded(varve, join(folder, 'store'), true), writeEmbedded, readEmbedded],
    cluster: [() => startCluster(varve, folder, ports, true), writeCluster, readCluster],
    placement: [async () => startSixNodes(varve, folder, await freePorts(6), true), writeSixNodes, readSixNodes],
    recovery: [
      () => startHealing(varve, folder, ports, [1, 2, 3], { repairBytesPerSecond: 2 ** 20 }),
      (cluster) => interruptRecovery(cluster, name.split('-')[1]),
    ],
    tables: [() => openTables(varve, folder, ports, true), writeTables, readTables],
    tiered: [() => startTiered(varve, folder, ports[0], { formatIfMissing: true }), writeTiered, readTiered],
  }[name.split('-')[0]];
  const opened = await open();
  // A partition without a leader cannot be read back, so its writer says what it holds.
  const written = await write(opened);
  writeFileSync(join(folder, 'expected.json'), JSON.stringify(read ? await read(opened) : written, null, 1));
  if (name.endsWith('killed')) process.kill(process.pid, 'SIGKILL');
  await opened.close();
}

async function generate(name, folder) {
  if (name === 'surface') {
    const { SETTINGS } = loadPackage(release, './dist/src/cli/settings.js');
    const facts = { ...(await describeSurface(release, SETTINGS, folder)), type: describeTypes(release, folder) };
    writeFileSync(join(FIXTURES, commit, 'surface.txt.gz'), gzipSync(Object.values(facts).flat().join('\n')));
    return;
  }
  if (name === 'replicated-shapes') {
    writeFileSync(join(FIXTURES, commit, `${name}.txt.gz`), gzipSync(replicatedShapes(release, folder).join('\n')));
    return;
  }
  const args = [fileURLToPath(import.meta.url), '--child', name, folder];
  const { status, signal } = spawnSync(process.execPath, args, { stdio: 'inherit' });
  assert.equal(signal ?? status, name.endsWith('killed') ? 'SIGKILL' : 0);
  const archive = join(FIXTURES, commit, `${name}.tar.gz`);
  execFileSync('tar', ['--owner=0', '--group=0', '--numeric-owner', '--sort=name', '-czf', archive, '-C', folder, '.']);
}

const args = process.argv.slice(2);
if (args[0] === '--child') {
  await writeData(args[1], args[2]);
} else {
  mkdirSync(join(FIXTURES, commit), { recursive: true });
  for (const name of args.length > 0 ? args : NAMES) {
    assert(NAMES.includes(name), `unknown fixture "${name}"; expected one of ${NAMES.join(', ')}`);
    const folder = mkdtempSync(join(tmpdir(), 'varve-fixture-'));
    await generate(name, folder).finally(() => rmSync(folder, { recursive: true }));
    console.log(`wrote ${name}`);
  }
}
