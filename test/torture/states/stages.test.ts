// The traced stages of `varve torture --target`, on the broker with planted bugs. test/torture/planted/run.mjs tries all of its bugs.
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { whyNoPackets } from '../../../harness/cluster/packet-network.js';
import { findProgram } from '../../../harness/programs.js';
import { tortureTarget } from '../../../torture/main.js';
import { Clients } from '../../../torture/states/clients.js';
import { targetText } from '../../../torture/target/report.js';
import { whyNoTrace } from '../../../torture/trace/strace.js';
import { varve } from '../../cli/varve.js';
import { BUGS, REPLICATION_BUGS } from '../planted/bugs.mjs';

const PLANTED = join(import.meta.dirname, '../planted');
const TARGET = join(PLANTED, 'target.mjs');
const reason = whyNoTrace();
const out = mkdtempSync(join(tmpdir(), 'varve-stages-'));
afterAll(() => rmSync(out, { recursive: true }));

const torture = (file: string, setting: string, ...flags: string[]) =>
  varve('torture', '--target', file, '--setting', setting, '--seed', '1', '--out', out, ...flags);

test('a failure names its fault, file and operation, and its image gives the same result again', async ({ skip }) => {
  skip(reason !== undefined, reason);
  const { code, stdout } = await torture(TARGET, 'no-fsync', '--only', 'hold-fsync');
  const finding =
    /^p\d+-0 was acknowledged and is lost\nfault +hold-fsync.*\ncut .*\nlost +the write of \d+ bytes at 8 to 0.log: no fsync.*\nsync +missing.*\nstate +possible on ext4\n/m;
  expect({ code, stdout }).toEqual({ code: 10, stdout: expect.stringMatching(finding) });
  const image = /--image (.*)/.exec(stdout)![1]!;
  expect(await torture(TARGET, 'no-fsync', '--image', image)).toMatchObject({
    code: 10,
    stdout: `FAILED (correctness)\n${finding.exec(stdout)![0]}`,
  });
  expect(readFileSync(join(image, 'node-1/0.log'), 'utf8')).toBe('segment\n');
  writeFileSync(join(image, 'image.json'), '{}');
  expect((await torture(TARGET, 'no-fsync', '--image', image)).stderr).toContain('is not one that varve torture wrote');
});

test('a broker that maps a file still gets crash states', async ({ skip }) => {
  skip(reason !== undefined || findProgram('python3') === undefined, reason ?? 'needs python3');
  const file = join(out, 'mapping.mjs');
  const script = `import mmap, os, sys
f = open(sys.argv[1], 'w+b'); f.truncate(1); mmap.mmap(f.fileno(), 1)
os.chdir(sys.argv[2]); os.execvp(sys.argv[3], sys.argv[3:])`;
  const [target, folder, python] = [TARGET, PLANTED, script].map((text) => JSON.stringify(text));
  writeFileSync(
    file,
    `import target from ${target};
    export default { ...target, command: (it) => ['python3', '-c', ${python}, it.node.data + '/index', ${folder}, ...target.command(it)] };`,
  );
  expect(await torture(file, 'no-fsync', '--only', 'crash-states')).toMatchObject({
    code: 10,
    stdout: expect.stringMatching(/is lost.*the write of .* no fsync/s),
  });
});

test.for([
  [1, { code: 10, stdout: expect.stringContaining('was acknowledged and is lost') }],
  [Infinity, { stdout: expect.stringContaining('clock was set during 3 traces in a row') }],
] as const)('a trace during which the clock is set is discarded (%d steps)', async ([steps, outcome], { skip }) => {
  skip(reason !== undefined, reason);
  // The tool compares the two clocks, so a step of the monotonic one looks the same.
  const { load } = Clients.prototype;
  const now = performance.now.bind(performance);
  let stepped = 0;
  const spies = [
    vi.spyOn(performance, 'now').mockImplementation(() => now() + 50 * stepped),
    vi.spyOn(Clients.prototype, 'load').mockImplementation(function (...args) {
      if (stepped < steps) stepped++;
      return load.apply(this, args);
    }),
  ];
  onTestFinished(() => void spies.map((spy) => spy.mockRestore()));
  expect(await torture(TARGET, 'no-fsync', '--only', 'hold-fsync')).toMatchObject(outcome);
  expect(stepped).toBe(Math.min(steps, 3));
});

test('without strace, a run is inconclusive', async () => {
  writeFileSync(join(out, 'strace'), '#!/bin/sh\necho not permitted >&2; exit 1', { mode: 0o755 });
  vi.stubEnv('PATH', `${out}:${process.env['PATH']}`);
  const uid = vi.spyOn(process, 'getuid').mockReturnValue(1000);
  onTestFinished(() => void [vi.unstubAllEnvs(), uid.mockRestore()]);
  expect(await torture(TARGET, 'no-fsync', '--strikes', '1', '--outage', '1ms')).toMatchObject({
    code: 13,
    stdout: expect.stringMatching(/inconclusive .*crash-states.*: strace does not work here/),
  });
});

test.concurrent.for([
  ['truncates-to-commit', ['majorities'], /^FAILED.*is lost.*nodes \d, \d start first/s],
  [
    'leader-commits-alone',
    ['crash-states', 'lone-leader'],
    /^FAILED.* on nodes? \d.*schedule of lone-leader(?=.* \d+\. kill node).*> \S+ is acknowledged .*by node \d.*finding +lone-leader:lost-write.*skipped crash-states/s,
  ],
  ['raft', ['lone-leader'], /, 0 lost.*passed/s],
  ['raft', ['stale-node'], /, 0 lost.*passed/s],
  ['raft', ['deposed-leader'], /, 0 lost.*partitions \d.*passed/s],
] as const)('the replicated broker "%s" under %s', { timeout: 600_000 }, async ([setting, only, text], { skip }) => {
  skip(reason !== undefined, reason);
  const whyNoPartition = only[0] === 'deposed-leader' ? whyNoPackets() : undefined;
  skip(whyNoPartition !== undefined, whyNoPartition);
  const options = { setting, only, seed: 1, outageMs: 1, records: 100, out };
  const report = await tortureTarget(join(PLANTED, 'raft-target.mjs'), options).catch((error) => error.report);
  expect(targetText(report)).toMatch(text);
});

test('a stall in a failover is reported at once, and then shrunk, with the log of each node', {
  timeout: 600_000,
}, async () => {
  const file = join(out, 'stalling.mjs');
  // The last of the three nodes to restart only complains. The elections decide which node that is, but not its round: it is the third,
  // so that there is something to shrink. Each shorter schedule stalls too, since it restarts all nodes by its end.
  const script = [
    'test -e $0/started && touch $0/restarted; touch $0/started',
    'test -e $1/restarted -a -e $2/restarted -a -e $3/restarted && { echo stuck; exec sleep 1000; }',
    'cd $4; shift 4; exec "$@"',
  ].join('; ');
  writeFileSync(
    file,
    `import target from ${JSON.stringify(join(PLANTED, 'raft-target.mjs'))};
    export default { ...target, command: (it) => ['sh', '-c', '${script}', it.node.data, ...it.nodes.map((node) => node.data), ${JSON.stringify(PLANTED)}, ...target.command(it)] };`,
  );
  const { code, stdout, stderr } = await torture(
    file,
    'raft',
    '--only',
    'stop-all',
    '--outage',
    '1ms',
    '--patience',
    '15s',
  );
  expect(stderr).toMatch(/found stop-all:liveness, and shrinking.*log of node \d\n +\| stuck/s);
  expect(stdout).toMatch(/log of node \d\n +\| stuck/);
  expect(stdout).toMatch(/log of node 1.*log of node 2.*log of node 3.*shrunk from \d+ steps/s);
  expect(code).toBe(11);
});

test('the guide has the numbers of planted bugs', () => {
  const guide = readFileSync(join(import.meta.dirname, '../../../docs/guides/crash-states.md'), 'utf8');
  for (const bugs of [BUGS, REPLICATION_BUGS]) expect(guide).toContain(` ${Object.keys(bugs).length} bugs `);
});
