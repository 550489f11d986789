// deploy/systemd/install.sh, and the script that prepares each start.
import { spawnSync } from 'node:child_process';
import {
  appendFileSync,
  chmodSync,
  cpSync,
  existsSync,
  lchownSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { readConfigFile } from '../../src/cli/config-file.js';
import { varve } from '../cli/varve.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { folderHost } from './folder-host.js';

/** A `varve` whose cluster has these members. Without any, the cluster does not answer. */
const withMembers = (...ids: number[]) =>
  `if [ "$1" = node ]; then echo --amqp-share-port; elif [ "$2" = init ]; then echo --from; else echo '${ids.length > 0 ? JSON.stringify({ nodes: ids.map((id) => ({ id })) }) : ''}'; fi`;

async function installed(...flags: string[]) {
  const [out, data] = [temporaryDirectory(), temporaryDirectory()];
  const init = (...args: string[]) => varve('cluster', 'init', '--out', out, ...args);
  await init('a', '--amqp', '--data', data, ...flags);
  const source = join(out, 'hosts/a');
  const { install, etc } = folderHost(source, { relocatesConfigs: false });
  expect(await install(withMembers())).toMatchObject({ code: 0 });
  return { out, etc, init, install, source, data, config: (id: number) => join(etc, `varve/node-${id}.yaml`) };
}

test('added nodes wait for the restart of a node that holds its port alone, whose edited file is kept', async () => {
  const { init, install, config } = await installed();
  appendFileSync(config(1), 'logLevel: warn');
  await init('--cores', '2');
  expect(await install('echo an earlier release')).toMatchObject({
    code: 1,
    output: expect.stringContaining('too old'),
  });
  expect(readConfigFile(config(1)).has('amqp.sharePort')).toBe(false);

  const output = expect.stringMatching(/inherit none.*restart varve.target/s);
  expect(await install(withMembers())).toMatchObject({ code: 0, enabled: [1, 2], started: [], output });
  await init('--cores', '3');
  expect(await install(withMembers())).toMatchObject({ code: 0, started: [1, 2, 3] });
  expect(Object.fromEntries(readConfigFile(config(1)))).toMatchObject({ logLevel: 'warn', 'amqp.sharePort': true });
});

test('a retired node is stopped only once the cluster has removed it, keeps its data, and can return', async () => {
  const { init, install, source, data, config } = await installed('--cores', '3');
  appendFileSync(config(2), 'logLevel: warn\n');
  await init('--cores', '1');
  const refusal = (text: string) => ({ code: 1, stopped: [], output: expect.stringContaining(text) });
  expect(await install(withMembers(1, 3))).toMatchObject(refusal('varve node remove 2,3'));
  expect(await install(withMembers())).toMatchObject(refusal('cannot ask node 1'));
  expect(await install(withMembers(1, 23))).toMatchObject({ code: 0, stopped: [2, 3], started: [1] });
  expect([config(2), join(data, 'node-2')].map(existsSync)).toEqual([false, true]);
  // Neither a second run nor a reinstalled host needs the cluster, or starts a retired node.
  for (const run of [install, folderHost(source).install])
    expect(await run(withMembers())).toMatchObject({ code: 0, stopped: [], started: [1] });

  await init('--cores', '2');
  expect(await install(withMembers())).toMatchObject({ code: 0, started: [1, 2] });
  expect(readConfigFile(config(2)).get('logLevel')).toBe('warn');
});

test("a file is updated unless it was edited on the host, or is newer than the folder's", async () => {
  const { etc, init, install, source, config } = await installed('--cores', '2');
  const outdated = temporaryDirectory();
  cpSync(source, outdated, { recursive: true });
  appendFileSync(config(2), 'logLevel: warn\n');
  await init('--set', 'scrubIntervalMs=1d', '--new-password');
  expect((await install(withMembers())).output).toMatch(
    /updated \S+node-1.yaml.*kept \S+node-2.yaml.*updated \S+users.yaml/s,
  );
  await folderHost(outdated, { etc, relocatesConfigs: false }).install(withMembers());
  expect([1, 2].map((id) => readConfigFile(config(id)).has('scrubIntervalMs'))).toEqual([true, false]);
  expect(readFileSync(join(etc, 'varve/users.yaml'), 'utf8')).toBe(readFileSync(join(source, 'users.yaml'), 'utf8'));
});

test("an earlier release's unit gets the settings of this one, and waits only for a varve that notifies", async () => {
  const { etc, install, source } = await installed();
  const dropIn = () => readFileSync(join(etc, 'systemd/system/varve@.service.d/host.conf'), 'utf8');
  const settings = dropIn().split('[Service]\n')[1]!.trim().split('\n');
  expect(settings).toContain('Type=notify');
  expect(readFileSync(join(source, 'varve@.service'), 'utf8').split('\n')).toEqual(expect.arrayContaining(settings));
  await install('echo an earlier release');
  expect(dropIn()).toContain('Type=exec');
});

test('a restore moves the former cluster aside once the backup is verified, and is not repeated', async () => {
  const { out, etc, data, config } = await installed('--cluster-id', 'old');
  const meta = join(data, 'node-1/meta.json');
  writeFileSync(meta, '{"clusterId":"old"}');
  const restored = temporaryDirectory();
  await varve('cluster', 'init', '--from', out, '--out', restored, '--cluster-id', 'new');
  const { install } = folderHost(join(restored, 'hosts/a'), { etc });
  const restore = (varve: string) => install(varve, '--restore', '/backup');
  expect(await install(':')).toMatchObject({ code: 1, output: expect.stringContaining('add --restore') });
  expect(await restore('[ "$2" != verify ]')).toMatchObject({
    code: 1,
    output: expect.stringContaining('Nothing was changed'),
  });
  expect([readdirSync(data), readConfigFile(config(1)).get('clusterId')]).toEqual([['node-1'], 'old']);

  const restoring = `[ "$2" != restore ] || { echo '{"clusterId":"new"}' >${meta}; : >"$5/founding.json"; }`;
  expect(await restore(restoring)).toMatchObject({ code: 0, started: [1] });
  expect(await restore('[ "$1" != backup ]')).toMatchObject({ code: 0 });
  const [, aside, ...others] = readdirSync(data).sort();
  expect([readFileSync(join(data, aside!, 'meta.json'), 'utf8'), others]).toEqual(['{"clusterId":"old"}', []]);
  expect(readConfigFile(config(1)).get('clusterId')).toBe('new');

  rmSync(join(data, 'node-1'), { recursive: true });
  expect(await restore(restoring)).toMatchObject({ code: 1, output: expect.stringContaining('restored before') });
  expect(existsSync(meta)).toBe(false);
});

test('a start creates a missing data directory, unless its volume is absent or it could found a cluster', () => {
  const folder = temporaryDirectory();
  const [config, data] = [join(folder, 'node-1.yaml'), join(folder, 'disk/node-1')];
  const script = join(import.meta.dirname, '../../deploy/systemd/prepare-data.sh');
  const prepare = (text: string, volume: string) => {
    writeFileSync(config, text);
    const { stderr } = spawnSync('sh', ['-c', 'chown() { :; }; . "$0"', script, config, data, volume]);
    return [existsSync(data), `${stderr}`];
  };
  mkdirSync(join(folder, 'disk'));
  expect(prepare('manualFounding: true', join(folder, 'disk'))).toEqual([
    false,
    expect.stringContaining('nothing is mounted'),
  ]);
  expect(prepare('# manualFounding: true', '/')).toEqual([false, expect.stringContaining('second cluster')]);
  expect(prepare('manualFounding: true', '/')).toEqual([true, '']);
});

test('a start gives the service only a data directory or an empty one, and nothing behind a link', () => {
  const folder = temporaryDirectory();
  const script = join(import.meta.dirname, '../../deploy/systemd/prepare-data.sh');
  const chownOf = (name: string) =>
    `${spawnSync('sh', ['-c', 'chown() { echo "$1"; }; . "$0"', script, 'node-1.yaml', `${folder}/${name}`, '/']).stdout}`.trim();
  for (const path of ['empty/lost+found', 'node/meta.json', 'other/postgresql'])
    mkdirSync(join(folder, path), { recursive: true });
  symlinkSync('node', join(folder, 'link'));
  expect(['empty', 'node', 'other', 'link', 'link/'].map(chownOf)).toEqual(['-h', '-hR', '', '', '']);
});

test("an install does not follow the service's link in the place of a data directory", async ({ skip }) => {
  skip(process.getuid?.() !== 0, 'needs root');
  const { init, install, data } = await installed();
  const target = temporaryDirectory();
  chmodSync(target, 0o755);
  symlinkSync(target, join(data, 'node-2'));
  lchownSync(join(data, 'node-2'), 65_534, 65_534);
  await init('--cores', '2');
  expect(await install(withMembers())).toMatchObject({ code: 1, output: expect.stringContaining('symbolic link') });
  expect(statSync(target).mode & 0o777).toBe(0o755);
});

test("a restore keeps root's link to another disk", async ({ skip }) => {
  skip(process.getuid?.() !== 0, 'needs root');
  const { out, etc, data } = await installed('--cluster-id', 'old');
  const [disk, restored] = [temporaryDirectory(), temporaryDirectory()];
  rmdirSync(join(data, 'node-1'));
  symlinkSync(disk, join(data, 'node-1'));
  writeFileSync(join(disk, 'meta.json'), '{"clusterId":"old"}');
  await varve('cluster', 'init', '--from', out, '--out', restored, '--cluster-id', 'new');
  const { install } = folderHost(join(restored, 'hosts/a'), { etc });
  expect(await install('[ "$2" != restore ] || : >"$5/restored"', '--restore', '/backup')).toMatchObject({ code: 0 });
  expect(readdirSync(disk).sort()).toEqual([expect.stringMatching(/^before-/), 'restored']);
});
