// deploy/systemd/install.sh, when the number of a host's nodes changes.
import { appendFileSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { readConfigFile } from '../../src/cli/config-file.js';
import { varve } from '../cli/varve.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { folderHost } from './folder-host.js';

/** A `varve` whose cluster has these members. Without any, the cluster does not answer. */
const withMembers = (...ids: number[]) =>
  `if [ "$1" = node ]; then echo --amqp-share-port; else echo '${ids.length > 0 ? JSON.stringify({ nodes: ids.map((id) => ({ id })) }) : ''}'; fi`;

async function installed(...flags: string[]) {
  const [out, data] = [temporaryDirectory(), temporaryDirectory()];
  const init = (...args: string[]) => varve('cluster', 'init', '--out', out, ...args);
  await init('a', '--amqp', '--data', data, ...flags);
  const source = join(out, 'hosts/a');
  const { install, etc } = folderHost(source);
  expect(await install(withMembers())).toMatchObject({ code: 0 });
  return { init, install, source, data, config: (id: number) => join(etc, `varve/node-${id}.yaml`) };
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
