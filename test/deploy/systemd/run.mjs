// Runs the manual's operating procedures, with its own commands, on hosts with real systemd. After each, every acknowledged record must
// be there. It needs what hosts.sh needs, and exits with 3 without that.
//
//   node test/deploy/systemd/run.mjs TARBALL [PROCEDURE…]
//
// PREVIOUS names the tarball to upgrade from; by default, the last release is built. With LAB, the hosts stay up in that folder, and a later
// run goes on with them: "set-up" alone leaves the guide's cluster for hosts.sh. BASE is the folder of the base system.
import { existsSync, mkdtempSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { buildRelease } from '../../compatibility/release.mjs';
import { need, run, skip } from '../tools.mjs';
import { checkRecords, hosts, untilHealthy, write } from './lab.mjs';
import { PROCEDURES } from './procedures.mjs';

const [given, ...only] = process.argv.slice(2);
if (given === undefined || only.some((name) => !Object.hasOwn(PROCEDURES, name))) {
  console.error(`usage: run.mjs TARBALL [${Object.keys(PROCEDURES).join('] [')}]`);
  process.exit(2);
}
need('debootstrap', 'systemd-nspawn', 'ip');
if (process.getuid() !== 0) skip('needs root');

function previousTarball() {
  if (process.env.PREVIOUS) return resolve(process.env.PREVIOUS);
  return run(process.execPath, ['scripts/tarball.mjs'], { cwd: buildRelease() }).trim();
}

const names = only.length > 0 ? only : Object.keys(PROCEDURES);
const tarballs = { current: resolve(given), ...(names.includes('upgrade') && { previous: previousTarball() }) };
if (process.env.LAB === undefined) {
  process.env.LAB = mkdtempSync(join(tmpdir(), 'varve-hosts-'));
  process.on('exit', () => hosts('down'));
  process.on('SIGINT', () => process.exit(130));
}
process.env.BASE ??= join(homedir(), '.cache/varve/deploy/systemd');
if (!existsSync(join(process.env.LAB, 'net.pid'))) hosts('up', ...Object.values(tarballs));

for (const name of names) {
  await PROCEDURES[name](tarballs);
  await untilHealthy();
  write();
  console.log(`passed: ${name}, with all ${await checkRecords()} records`);
}
