// `varve torture --target`, `varve bench --target` and `tortureTarget`, on a toy broker with planted bugs.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { Cleanup } from '../../../harness/cleanup.js';
import { whyNoPowerCut } from '../../../harness/power/powered-disk.js';
import { processStat } from '../../../harness/process-cost.js';
import { checkCommand, checkRecords, checkTarget } from '../../../harness/target/checks.js';
import { stillListens } from '../../../harness/target/proofs.js';
import { TargetModule } from '../../../harness/target/target-module.js';
import { tortureTarget } from '../../../torture/main.js';
import { isLive, strikesOf, TARGET_FAULTS } from '../../../torture/target/faults.js';
import { PROGRAM, stop, varve } from '../../cli/varve.js';
import toy from './toy-target.mjs';

const TOY = new URL('toy-target.mjs', import.meta.url);
const QUEUE = new URL('toy-queue.mjs', import.meta.url);
const out = mkdtempSync(join(tmpdir(), 'varve-target-'));
const SHORT = { seed: 1, only: ['kill'], outageMs: 1, records: 100, out } as const;
afterAll(() => rmSync(out, { recursive: true, force: true }));

/** Writes a variant of the toy broker's target, with some properties replaced. */
function variant(properties: string): string {
  const file = join(mkdtempSync(join(out, 'module-')), 'target.mjs');
  writeFileSync(file, `import toy from '${TOY}';\nexport default { ...toy, ${properties} };\n`);
  return file;
}

test.concurrent.each([
  ['swaps', /FAILED \(correctness\).*nonmonotonic-send/s],
  ['crashes', /FAILED \(crash\).*node 1 ended by itself.*cannot recover/s],
])('a torture run fails for a broker that %s', async (setting, message) => {
  await expect(tortureTarget(TOY, { ...SHORT, setting })).rejects.toThrow(message);
});

test.concurrent.each(['swaps-openly', 'doubles-openly'])(
  'a torture run passes for the broker setting %s, whose declared guarantees allow its anomalies',
  async (setting) => {
    expect(await tortureTarget(TOY, { ...SHORT, setting })).toMatchObject({ lost: 0, happened: { kills: 1 } });
  },
);

test.concurrent('a correct queue passes', async () => {
  expect(await tortureTarget(QUEUE, { ...SHORT, only: ['kill', 'pause'] })).toMatchObject({ lost: 0 });
});

test.concurrent.each([
  ['deletes-on-delivery', 'lost-write'],
  ['forgets-acks', 'resurrected'],
  ['hides-redelivery', 'unflagged-repeat'],
])('a queue that %s fails with %s', async (setting, anomaly) => {
  await expect(tortureTarget(QUEUE, { ...SHORT, setting, patienceMs: 30_000 })).rejects.toThrow(`\n${anomaly} × `);
});

test.concurrent.each(['settings: { drains: {} }', "settings: { 'ignores-sigterm': {} }, stopSignal: 'SIGINT'"])(
  'a server with %s is stopped gracefully',
  async (properties) => {
    const { happened } = await tortureTarget(variant(properties), { ...SHORT, only: ['rolling-restart'] });
    expect(happened).toEqual({ 'clean restarts': 1 });
  },
);

test.concurrent('a server that is slow to stop is killed with a warning, and may lose what a kill may', async () => {
  const file = variant(`settings: { 'ignores-sigterm': { killMs: 3600000 } },
    command: (at) => ['sh', '-c', 'rm -f $4; exec "$0" "$@"', ...toy.command(at)]`);
  const options = { ...SHORT, only: ['rolling-restart', 'pause'], patienceMs: 8000 } as const;
  const { happened, lost, warnings } = await tortureTarget(file, options);
  expect(warnings).toEqual(['node 1 did not stop within 8 s of SIGTERM, and was killed']);
  expect(happened).toEqual({ 'clean restarts': 0, kills: 1, pauses: 1 });
  expect(lost).toBeGreaterThan(0);
});

test.concurrent('faults reach an orphaned worker in a session of its own', async () => {
  const file = variant(
    `command: (at) => ['sh', '-c', 'setsid --fork env -i "$@"; exec sleep 1000', 'sh', ...toy.command(at)]`,
  );
  expect(await tortureTarget(file, { ...SHORT, only: ['pause', 'kill'] })).toMatchObject({ lost: 0, inconclusive: [] });
});

test.concurrent('a run is inconclusive if the server survives the kill', async () => {
  const file = variant(`settings: { outside: {} }, async command(at) {
    const [program, ...args] = toy.command(at);
    (await import('node:child_process')).spawn(program, args);
    return ['sleep', 1000];
  }`);
  await expect(tortureTarget(file, SHORT)).rejects.toThrow(/kill: node 1 still accepts connections.*INCONCLUSIVE/s);
});

test.concurrent('killMs permits the loss, and the pass says what that leaves untested', async () => {
  const { lost, notTried } = await tortureTarget(variant('settings: { forgets: { killMs: 3600000 } }'), SHORT);
  expect(lost).toBeGreaterThan(0);
  expect(notTried).toContainEqual(expect.stringContaining('permits to lose the last 3600 s'));
});

test('a pause of the tool does not make a surviving server look dead', async () => {
  const server = createServer((socket) => socket.destroy());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const node = { host: '127.0.0.1', port: server.address().port };
  const timeout = vi.spyOn(AbortSignal, 'timeout').mockReturnValueOnce(AbortSignal.abort());
  onTestFinished(() => timeout.mockRestore());
  expect(await stillListens(node).finally(() => server.close())).toBe(true);
  expect(await stillListens(node)).toBe(false);
});

test('prepare runs as the user, who can write to the data directory', async ({ skip }) => {
  if (process.getuid?.() !== 0) skip('needs root');
  const file = variant(`user: 'nobody', prepare: ({ node }) => ['sh', '-c', 'id -un > $0/a', node.data],
    command: ({ node }) => ['sh', '-c', 'echo $(cat $0/a) then $(id -un); exit 1', node.data]`);
  await expect(tortureTarget(file, SHORT)).rejects.toThrow('nobody then nobody');
});

test.for([
  ['an fsync that is not awaited', "node.data + '/log'", 10, 'lost-write'],
  ['records outside node.data', "node.folder + '/log'", 13, 'node-1/log, which is outside node.data'],
] as const)('one power cut reveals %s', async ([, path, code, text], { skip }) => {
  const reason = await whyNoPowerCut();
  if (reason !== undefined) skip(reason);
  const file = variant(
    `command: ({ node, nodes }) => toy.command({ node, nodes, setting: 'syncs-late' }).with(4, ${path})`,
  );
  const ended = await varve('torture', '--target', file, '--only', 'power-all', '--records', '100', '--out', out);
  expect(ended).toMatchObject({ code, stdout: expect.stringContaining(text) });
});

test('other programs do not see the disks of a run, so their mount namespaces cannot hold them', async ({ skip }) => {
  const reason = await whyNoPowerCut();
  if (reason !== undefined) skip(reason);
  const started = join(out, 'started');
  const file = variant(`settings: { sound: { flush: 'none' } },
    command: (at) => ['sh', '-c', 'echo $4 >${started}.new; mv ${started}.new ${started}; exec "$0" "$@"', ...toy.command(at).with(4, at.node.data + '/log')]`);
  const run = tortureTarget(file, { ...SHORT, only: ['power-all'], strikes: 2 });
  await expect.poll(() => existsSync(started), { timeout: 120_000, interval: 10 }).toBe(true);
  // A new namespace gets a copy of exactly these mounts.
  const disk = /.*powered-disk/.exec(readFileSync(started, 'utf8'))![0];
  expect(readFileSync('/proc/self/mounts', 'utf8')).not.toContain(disk);
  expect(await run).toMatchObject({ happened: { 'power cuts': 2 } });
});

test('a loss is saved with its timeline, and the replay command fails again', async () => {
  const { report } = await tortureTarget(TOY, { ...SHORT, setting: 'forgets' }).catch((error) => error);
  expect(report.lost).toBeGreaterThan(0);
  expect(report.failure.message).toMatch(
    /^lost-write × .* before fault 1 \(kill\), and was missing after it .*\n\nfaults/,
  );
  expect(readFileSync(join(report.folder, 'timeline.html'), 'utf8')).toMatch(/<title>[^<]*lost-write[^<]* at /);
  expect(await varve('check', join(report.folder, 'history.jsonl'))).toMatchObject({ code: 1 });
  expect(await varve(...report.replay.split(' ').slice(2), '--out', out)).toMatchObject({ code: 10 });
});

test('without root, a run whose faults have no substitute is inconclusive, and the command refuses them in --only', async () => {
  const uid = vi.spyOn(process, 'getuid').mockReturnValue(1000);
  onTestFinished(() => uid.mockRestore());
  const file = variant('nodes: 2');
  const reason = expect.stringContaining('only root');
  const { report } = await tortureTarget(file, { ...SHORT, only: ['pause', 'split', 'power'] }).catch((error) => error);
  expect(report).toMatchObject({
    inconclusive: [{ fault: 'split' }, { fault: 'power' }],
    lost: 0,
    happened: { pauses: 1 },
    skipped: ['split', 'power'].map((fault) => ({ fault, reason })),
  });
  expect(await varve('torture', '--target', file, '--only', 'power')).toMatchObject({ code: 1, stderr: reason });
});

test('an anomaly ends a run early', async () => {
  await expect(tortureTarget(TOY, { ...SHORT, setting: 'doubles', strikes: 1000 })).rejects.toThrow(
    /FAILED \(correctness\).*duplicate.*skipped kill: an anomaly ended the run before its remaining strikes/s,
  );
});

test('the faults after an accepted finding still strike, and their findings fail the run', async () => {
  const options = { ...SHORT, setting: 'forgets', only: ['kill', 'kill-all'] } as const;
  const [first, second] = strikesOf(1, options.only, 1, 2).map(({ fault }) => `${fault}:lost-write`);
  const { report } = await tortureTarget(TOY, { ...options, accept: [first!] }).catch((error) => error);
  expect(report.findings).toMatchObject([
    { name: first, isAccepted: true },
    { name: second, isAccepted: false },
  ]);
});

test('offsets that are reused after a permitted loss do not end the run', async () => {
  const planted = new URL('../planted/', import.meta.url);
  const file = variant(`...(await import('${planted}target.mjs')).default, settings: { log: { killMs: 3600000 } },
    command: ({ node }) => ['sh', '-c', 'rm -f $4/*; exec "$0" "$@"', process.execPath, '${planted.pathname}broker.mjs', node.host, node.port, node.data, 'log']`);
  expect(await tortureTarget(file, { ...SHORT, strikes: 2 })).toMatchObject({ happened: { kills: 2 } });
});

test('a plan has every fault once before it repeats one', () => {
  const faults = TARGET_FAULTS.filter(isLive);
  const names = strikesOf(7, faults, 3, faults.length).map(({ fault }) => fault);
  expect(names.toSorted()).toEqual(faults.toSorted());
});

test.each([
  [() => checkTarget(undefined), 'the default export is undefined'],
  [() => checkTarget({ ...toy, nodes: '3' }), "nodes is '3'"],
  [() => checkTarget({ ...toy, setings: {} }), 'unknown key "setings"'],
  [() => checkTarget({ ...toy, settings: { '../a': {} } }), 'the name of a setting'],
  [() => checkTarget({ ...toy, settings: { a: { flush: 'async' } } }), 'settings.a.flushMs is undefined'],
  [() => checkTarget({ ...toy, settings: { a: { killMs: -1 } } }), 'settings.a.killMs is -1'],
  [() => checkTarget({ ...toy, stopSignal: 'INT' }), "stopSignal is 'INT'"],
  [() => checkCommand(['server', undefined]), 'item 1 of command() is undefined'],
  [() => checkRecords([{ offset: '1-0', value: 'a' }]), 'a record from read()'],
])('a target module that breaches its contract gets an error that says how (%#)', (check, message) => {
  expect(check).toThrow(message);
});

test.each([
  ['nodes: process.exit(3)', 'its process ended (code 3)'],
  ["command: () => ['no-such-program']", 'no-such-program'],
  ["command: () => ['setsid', '--fork', 'sleep', 1000]", 'If it has daemonized'],
  ["prepare: () => ['sh', '-c', 'echo no room; exit 3']", 'from prepare(), failed (code 3)'],
  ['connect: () => missing', 'connect() failed: ReferenceError: missing is not defined (line 2)'],
  ["connect: () => new Promise(() => Promise.reject(new Error('stray')))", 'uncaught Error: stray'],
  ["connect: () => ({ send: () => 'OK', read: () => [], close() {} })", "the result of send() is 'OK'"],
])('a target module with "%s" is refused', async (properties, message) => {
  const ended = await varve('torture', '--target', variant(properties), '--only', 'kill', '--out', out);
  expect(ended).toMatchObject({ code: 2, stderr: expect.stringContaining(message) });
});

test('a call times out although the module blocks its event loop', async () => {
  const cleanup = new Cleanup();
  onTestFinished(() => cleanup.finish());
  const module = new TargetModule(variant('connect() { for (;;); }'), cleanup.folder(), cleanup);
  await module.call(100_000, 'import');
  await expect(module.call(50, 'connect', 1, {})).rejects.toThrow('waiting for connect()');
});

test.each([
  ['torture --strikes 3', '--strikes needs --target'],
  ['torture --target missing.mjs', 'cannot read missing.mjs'],
  ['bench --target missing.mjs --acks 1', '--acks does not apply to --target'],
])('varve %s is refused', async (line, message) => {
  expect(await varve(...line.split(' '))).toMatchObject({ code: 2, stderr: expect.stringContaining(message) });
});

test('Ctrl-C leaves no process, mount, namespace or file', async () => {
  const [TMPDIR, pidFile] = [join(out, 'interrupted'), join(out, 'pids')];
  mkdirSync(TMPDIR);
  writeFileSync(pidFile, '');
  const script = `setsid sleep 1000 & echo $$ $! $0 >> ${pidFile}; wait`;
  const file = variant(
    `nodes: 2, command: () => ['sh', '-c', '${script}', process.pid], connect: () => new Promise(() => {})`,
  );
  const args = [PROGRAM, 'torture', '--target', file, '--patience', '1h'];
  const child = spawn(process.execPath, args, { env: { ...process.env, TMPDIR }, stdio: 'ignore' });
  onTestFinished(async () => void (await stop(child, 'SIGINT')));
  const pids = (): number[] => Array.from(readFileSync(pidFile, 'utf8').matchAll(/\d+/g), Number);
  await expect.poll(pids, { timeout: 240_000 }).toHaveLength(6);
  child.kill('SIGINT');
  expect(await once(child, 'exit')).toEqual([130, null]);
  await expect.poll(() => pids().filter((pid) => processStat(pid)?.hasExited === false)).toEqual([]);
  expect(readFileSync('/proc/mounts', 'utf8')).not.toContain(TMPDIR);
  expect(existsSync('/run/netns') ? readdirSync('/run/netns').join() : '').not.toContain(`varve-${child.pid}-`);
  expect(readdirSync(TMPDIR)).toEqual([]);
}, 300_000);

test('the benchmark compares settings by speed and loss', async () => {
  const file = variant('settings: { sound: {}, forgets: {} }');
  const flags = '--rounds 1 --seconds 0.1 --warmup 0 --faults kill-all --strikes 1'.split(' ');
  const { code, stdout, stderr } = await varve('bench', '--target', file, ...flags);
  expect(code, stderr).toBe(10);
  expect(stdout).toMatch(/^forgets, kill-all: FAILED \(correctness\): \d+ lost against/m);
  expect(stdout).toMatch(/^sound +\d.* {2}0 of [1-9].*\nforgets +\d.* {2}[1-9][\d\u202f]* of /m);
});
