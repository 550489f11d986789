// What every command does with paths, names and control characters.
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { withLegacyNames } from '../../src/cli/legacy-names.js';
import { openStore } from '../store/small-store.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { varve, workIn } from './varve.js';

test('~ is the home directory in flags and arguments', async () => {
  const home = temporaryDirectory();
  workIn(temporaryDirectory());
  vi.stubEnv('HOME', home);
  await (await openStore(join(home, 'd'), { create: true, nodeId: 1, clusterId: '007' })).close();
  expect((await varve('format', '--data=~/d', '--id', '1', '--cluster-id', 'c')).stderr).toContain(
    `${home}/d is already formatted`,
  );
  expect((await varve('inspect', '~/d')).stdout).toContain('node 1 of cluster 007');
});

test.each([
  [['inspect', '\u001b[2Jd'], '\\u001b[2Jd'],
  [['format', '--id', '\u001b[2J'], `option '--id <number>': invalid value "\\u001b[2J"`],
])('control characters in %j are escaped', async (args, shown) => {
  const { stderr } = await varve(...args);
  expect(stderr).toContain(shown);
  expect(stderr).not.toContain('\u001b');
});

test.each([
  ['~/d', '007', './~/d', '7'],
  ['2026.10', 'c', '2026.1', 'c'],
])(
  'a node configured with data %s and cluster %s keeps the directory and id that 0.1.0 derived from them',
  async (typed, clusterId, made, madeId) => {
    const home = temporaryDirectory();
    workIn(temporaryDirectory());
    vi.stubEnv('HOME', home);
    const options = { nodeId: 1, clusterId, dataDirectory: typed.replace('~', home), listen: { host: 'a', port: 1 } };
    const onFound = vi.fn();
    expect(await withLegacyNames(options, onFound)).toEqual(options);

    await (await openStore(made, { create: true, nodeId: 1, clusterId: madeId })).close();
    expect(await withLegacyNames({ ...options, nodeId: 2 }, onFound)).toEqual({ ...options, nodeId: 2 });
    expect(onFound).not.toHaveBeenCalled();
    expect(await withLegacyNames(options, onFound)).toEqual({ ...options, dataDirectory: made, clusterId: madeId });
    expect(onFound).toHaveBeenCalledWith({ setting: 'data', configured: options.dataDirectory, used: made });

    await (await openStore(options.dataDirectory, { create: true, nodeId: 1, clusterId })).close();
    expect(await withLegacyNames(options, onFound)).toEqual(options);
  },
);
