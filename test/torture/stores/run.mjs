// Tortures the stores of examples/stores, whose libraries it installs, and a Varve that does not fsync its segments. It fails unless
// each gets the verdict that the guide states within three minutes. As root, it runs them as nobody, and confirms each failure by a real power cut.
//
//   node test/torture/stores/run.mjs [EXAMPLE|SETTING…]
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Cleanup } from '../../../dist/harness/cleanup.js';
import { loopDevices } from '../../../dist/harness/power/power-supply.js';
import { cutPower, whyNoPowerCut } from '../../../dist/harness/power/powered-disk.js';
import { SHORTEST_LOAD } from '../../../dist/harness/target/key-value.js';
import { timed } from './timed.mjs';

const LIBRARIES = ['@electric-sql/pglite@0.6.4', 'classic-level@3.0.0', 'lmdb@3.5.9', 'write-file-atomic@7.0.1'];
const BBOLT = 'go.etcd.io/bbolt@v1.4.3';
const RUN_MS_MAX = 180_000;
/** The example, its setting, the exit code, and more flags. */
const RUNS = [
  ['lmdb', 'sync', 0],
  ['lmdb', 'useWritemap', 0],
  ['lmdb', 'noMetaSync', 10],
  ['classic-level', 'sync', 0, '--file-system', 'ext4', '--accept', 'fail-write:loss'],
  ['write-file-atomic', 'plain', 10],
  ['write-file-atomic', 'directory-fsync', 0, '--accept', 'fail-write:loss'],
  ['pglite', 'default', 10],
  ['sqlite', 'EXTRA', 0],
  ['sqlite', 'FULL', 10],
  ['sqlite-wal', 'FULL', 0],
  ['sqlite-wal', 'NORMAL', 0],
  ['bbolt', 'default', 0],
  ['varve-log', 'default', 0],
  ['varve-table', 'default', 0],
  ['varve-table-batches', 'default', 0, '--states', '30'],
  ['mutant', 'default', 10],
];

const root = join(import.meta.dirname, '../../..');
const cleanup = new Cleanup();
const cwd = cleanup.folder();
const whyNoCut = await whyNoPowerCut();

/**
 * Installs a copy of the build, which any user can read. It is bundled as the package is, since each check is a new process, which would
 * spend most of its time on loading single files.
 */
function installVarve(name, mutate = () => {}) {
  const path = join(cwd, 'node_modules', name);
  fs.mkdirSync(path);
  execFileSync('cp', ['-RL', 'dist', 'build', 'package.json', path], { cwd: root });
  fs.symlinkSync(join(root, 'node_modules'), join(path, 'node_modules'));
  mutate(path);
  execFileSync(process.execPath, [join(root, 'scripts/bundle.mjs'), '--start'], { cwd: path });
  fs.cpSync(join(path, 'dist/start'), join(path, 'dist'), { recursive: true });
  return path;
}

function replace(from, to, right, wrong) {
  const text = fs.readFileSync(from, 'utf8');
  assert.match(text, right);
  fs.writeFileSync(to, text.replace(right, wrong));
}

/** Stops the workload right after a promise, cuts the power of its ext4 disk, and runs the check. @returns its complaint, if any */
async function cutAfter(promises, file, setting) {
  const target = (await import(file)).default;
  const folder = cleanup.folder();
  const [disk] = (await loopDevices(folder, 1, cleanup)).disks;
  const [data, said] = [join(disk.path, 'data'), join(folder, 'said')];
  const linesOf = () => fs.readFileSync(said, 'utf8').split('\n').slice(0, -1);
  const start = (role, lines = [], wrapper = []) => {
    const isCommand = Array.isArray(target[role]);
    const command = isCommand
      ? [...target[role], data, setting]
      : [process.execPath, join(root, 'dist/harness/target/store-host.js')];
    const made = isCommand ? [] : lines.map((line) => JSON.parse(line));
    const task = { file, role, data, setting, seed: 1, idleMs: 0, load: SHORTEST_LOAD, made, owed: made };
    fs.writeFileSync(join(folder, 'input'), isCommand ? lines.join('\n') : JSON.stringify(task));
    const fd = fs.openSync(said, 'w');
    const stdio = [
      fs.openSync(join(folder, 'input')),
      fd,
      role === 'check' ? fd : 'ignore',
      fd,
      fd,
      fs.openSync('/dev/null', 'w'),
    ];
    return cleanup.spawn(...disk.command('env', [...wrapper, ...command]), { cwd, stdio, detached: true });
  };
  fs.mkdirSync(data);
  if (target.prepare) await once(start('prepare'), 'exit');
  await disk.sync();
  const hold = ['-P', said, '-e', 'trace=write', '-e', `inject=write:delay_exit=600s:when=${promises}`];
  const workload = start('workload', [], ['-u', 'PYTHONUNBUFFERED', 'strace', '-o', '/dev/null', ...hold]);
  while (linesOf().length < promises) await delay(20).then(() => assert.equal(workload.exitCode, null));
  const kill = () => {
    const ended = workload.signalCode ?? once(workload, 'exit');
    if (!workload.signalCode) process.kill(-workload.pid, 'SIGKILL');
    return ended;
  };
  await cutPower([{ disk, machine: { kill, pause() {} } }]);
  const [code] = await once(start('check', linesOf()), 'exit');
  return code === 0 ? undefined : fs.readFileSync(said, 'utf8').trim().split('\n').at(-1);
}

fs.chmodSync(cwd, 0o777);
fs.cpSync(join(root, 'examples/stores'), cwd, { recursive: true });
execFileSync(
  'npm',
  ['install', '--silent', '--no-audit', '--prefer-offline', '--ignore-scripts', '--prefix', cwd, ...LIBRARIES],
  { stdio: 'inherit' },
);
// Only npm needs further certificates. Reading them takes a tenth of a second at each start of Node.js.
delete process.env.NODE_EXTRA_CA_CERTS;
const program = join(installVarve('varve'), 'dist/src/cli/main.js');
installVarve('mutant', (path) => {
  const writeback = join(path, 'dist/src/log/segments/segment-writeback.js');
  replace(writeback, writeback, /await segment\.file\.sync\(\w*\);/, ';');
});
replace(join(cwd, 'varve-log.mjs'), join(cwd, 'mutant.mjs'), /'varve'/, "'mutant'");
const asNobody = { uid: 65534, gid: 65534, cwd };
const user = spawnSync(process.execPath, [program, 'torture', '--help'], asNobody).status === 0 ? asNobody : { cwd };
console.log(`running as user ${user.uid ?? process.getuid()}`);

for (const [name, setting, expected, ...flags] of RUNS) {
  if (process.argv.length > 2 && ![name, setting].some((word) => process.argv.includes(word))) continue;
  if (name === 'bbolt')
    execFileSync('sh', ['-c', `go mod init store && go get ${BBOLT} && go build bbolt.go`], { cwd });
  const file = join(cwd, `${name}.mjs`);
  const args = [program, 'torture', '--target', file, '--setting', setting, '--seed', '1', ...flags];
  const { result, tookMs, text } = await timed(() => spawnSync(process.execPath, args, { ...user, encoding: 'utf8' }));
  // A signal is handled only when the event loop turns. Without this, the next store would start, and the disks stay mounted.
  await delay(10);
  const { status, stdout, stderr } = result;
  const isSlow = tookMs > RUN_MS_MAX;
  console.log(`${name} ${setting}: exit code ${status}, expected ${expected}, in ${text}${isSlow ? ', SLOW' : ''}`);
  console.log(
    status === expected
      ? stdout
          .match(/^(in \d|call sites|finding|accepted|warning).*/gm)
          .join('\n')
          .replace(/^/gm, '  ')
      : stdout + stderr,
  );
  if (status !== expected || isSlow) process.exitCode = 1;
  if (expected === 0) continue;
  const complaint = whyNoCut ? `skipped: ${whyNoCut}` : await cutAfter(name === 'sqlite' ? 15 : 39, file, setting);
  console.log(`  real power cut: ${complaint ?? 'NOT CONFIRMED'}`);
  if (complaint === undefined) process.exitCode = 1;
}
await cleanup.finish();
