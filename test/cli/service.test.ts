// A node as a service: what it tells systemd, and whose files root's commands leave.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, fstatSync, openSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../harness/free-ports.js';
import { judgeUnit } from '../../src/cli/setup/service-checks.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { PROGRAM, stop, varve } from './varve.js';

const NOBODY = 65_534;

test('a node tells systemd that it runs without having a majority, and gives its log lines their priorities', async () => {
  const folder = temporaryDirectory();
  writeFileSync(join(folder, 'systemd-notify'), `#!/bin/sh\necho "$NOTIFY_SOCKET $*" >${folder}/told\n`, {
    mode: 0o755,
  });
  const journal = openSync(join(folder, 'journal'), 'a');
  const { dev, ino } = fstatSync(journal, { bigint: true });
  const env = { ...process.env, PATH: folder, NOTIFY_SOCKET: '/run/notify', JOURNAL_STREAM: `${dev}:${ino}` };
  const [own, other] = await freePorts(2);
  const start = (...flags: string[]) =>
    spawn(process.execPath, [PROGRAM, 'node', ...flags], { env, stdio: ['ignore', 'ignore', journal] });
  const peers = `1@127.0.0.1:${own},2@127.0.0.1:${other}`;
  const flags = `--id 1 --cluster-id c --data ${folder}/d --listen 127.0.0.1:${own} --peers ${peers} --journal-file-bytes 1MiB`;
  const node = start(...flags.split(' '), '--format-if-missing', '--manual-founding');
  onTestFinished(async () => void (await stop(node, 'SIGKILL')));
  const read = (name: string) => readFileSync(join(folder, name), { encoding: 'utf8', flag: 'a+' });
  await expect.poll(() => read('told'), { timeout: 60_000 }).toBe('/run/notify --ready\n');
  await once(start('--id', '1'), 'exit');
  for (const line of [/^<4>\{"level":40.*"not-founded"/m, /^<6>\{"level":30.*"ready"/m, /^<3>varve: INVALID_CONFIG/m])
    expect(read('journal')).toMatch(line);
});

test("root's commands leave the data to the directory's owner, and doctor checks it as that user", async ({ skip }) => {
  skip(process.getuid?.() !== 0, 'needs root');
  const folder = temporaryDirectory();
  chownSync(folder, NOBODY, NOBODY);
  const [data, config] = [join(folder, 'new/node-1'), join(folder, 'node-1.yaml')];
  expect((await varve('format', '--data', data, '--id', '1', '--cluster-id', 'c')).code).toBe(0);
  const ofRoot = () =>
    readdirSync(folder, { recursive: true }).filter((name) => statSync(join(folder, name)).uid === 0);
  expect(ofRoot()).toEqual([]);

  writeFileSync(config, `{ id: 1, clusterId: c, data: ${data}, listen: "127.0.0.1:9101" }`, { mode: 0o644 });
  writeFileSync(join(data, 'notes'), '', { mode: 0o600 });
  const failures = async () => {
    const { host } = JSON.parse((await varve('doctor', '--config', config, '--no-cluster', '--json')).stdout);
    return host.filter(({ check, level }) => check === 'config' && level !== 'ok').map(({ message }) => message);
  };
  expect(await failures()).toEqual([]);
  chownSync(join(data, 'checkpoint'), 0, 0);
  expect(await failures()).toEqual([
    expect.stringMatching(/^as user 65534: .*cannot read and write .*checkpoint.*chown -R/),
  ]);
});

test("doctor reads a unit's state", () => {
  const unit = {
    Id: 'u',
    ActiveState: 'active',
    SubState: 'running',
    Result: 'success',
    NRestarts: '0',
    Type: 'notify',
  };
  const judged = (changes: object, cause?: string) =>
    judgeUnit({ ...unit, ...changes } as never, cause).map(({ level, message }) => `${level}: ${message}`);
  expect(judged({})).toEqual(['ok: u runs']);
  expect(judged({ UnitFileState: 'disabled' })).toContain('warning: u does not start at boot');
  expect(judged({ ActiveState: 'inactive' })).toEqual(['failure: u is stopped']);
  expect(judged({ ActiveState: 'failed' }, 'a typo')).toEqual(['failure: u has failed: a typo']);
  expect(judged({ ActiveState: 'activating', SubState: 'start' })).toEqual(['warning: u is starting']);
  expect(judged({ ActiveState: 'activating', SubState: 'start', NRestarts: '2' }, 'port')).toEqual([
    'failure: u keeps failing: port',
  ]);
  expect(judged({ ActiveState: 'activating', SubState: 'auto-restart', Result: 'oom-kill' })[0]).toContain(
    'lack of memory',
  );
});
