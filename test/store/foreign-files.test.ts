// Files and folders that Varve did not create never stop a node and are never deleted.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { openNodeStore } from '../../src/store/store.js';
import { batchOf, startCluster } from '../cluster/harness.js';
import { crashImage } from '../log/crash-image.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { openStore } from './small-store.js';

const OPTIONS = { create: true, journalFileBytes: 2 ** 20 };
const TOPIC_ID = 'a'.repeat(32);
const FILES = ['notes.tmp', 'old.truncated', '00000000000000000000.log.bak', '.nfs0001', 'folder.tmp/inner'];

function litter(directory: string): void {
  mkdirSync(join(directory, 'folder.tmp'));
  for (const name of FILES) writeFileSync(join(directory, name), name);
  symlinkSync('nowhere', join(directory, 'link'));
}

function expectLitter(directory: string): void {
  expect(FILES.map((name) => readFileSync(join(directory, name), 'utf8'))).toEqual(FILES);
}

test.each(['lost+found', '.snapshot', '@eaDir'])('a volume that holds only %s counts as empty', async (name) => {
  const path = temporaryDirectory();
  mkdirSync(join(path, name));
  await (await openStore(path, OPTIONS)).close();
  expect(readdirSync(path)).toEqual(expect.arrayContaining([name, 'meta.json']));
});

test('a node starts for the first time among foreign files', async () => {
  const dataDirectory = temporaryDirectory();
  litter(dataDirectory);
  const cluster = await startCluster(1, () => ({ dataDirectory }));
  const client = await cluster.client(await cluster.leader());
  await client.produce(batchOf('a'));
  expect(await client.readAll()).toEqual(['a']);
  expectLitter(dataDirectory);
});

test('a node does not format a directory that has lost its meta.json', async () => {
  const path = temporaryDirectory();
  await (await openStore(path, OPTIONS)).close();
  rmSync(join(path, 'meta.json'));
  await expect(openNodeStore(path, OPTIONS)).rejects.toMatchObject({ code: 'DIRECTORY_MISMATCH' });
});

test('recovery keeps foreign files, and removes its own temporary ones', async () => {
  const path = temporaryDirectory();
  const store = await openStore(path, OPTIONS);
  await (await store.openLog('t', 0, { topicId: TOPIC_ID })).append([{ value: 'x' }]);
  const image = crashImage(path);
  await store.close();
  const places = ['', 'journal', `t-0.${TOPIC_ID}`].map((name) => join(image, name));
  const temporary = join(places[2]!, '00000000000000000000.index.tmp');
  places.forEach(litter);
  writeFileSync(temporary, '');
  const again = await openStore(image);
  expect((await again.openLog('t', 0)).end).toBe(1);
  await again.close();
  places.forEach(expectLitter);
  expect(existsSync(temporary)).toBe(false);
});

test('deleting a log keeps foreign files, and they do not hide a later replica', async () => {
  const path = temporaryDirectory();
  let store = await openStore(path, OPTIONS);
  const reopen = async () => {
    await store.close();
    store = await openStore(path, OPTIONS);
    return store.openLog('t', 0, { topicId: TOPIC_ID });
  };
  for (let round = 0; round < 2; round++) {
    await (await reopen()).append([{ value: 'x' }]);
    const log = await reopen();
    expect(log.end).toBe(1);
    litter(join(path, `t-0.${TOPIC_ID}`));
    await log.delete();
  }
  expect((await reopen()).end).toBe(0);
  await store.close();
  const kept = readdirSync(path).filter((name) => name.endsWith('.kept'));
  expect(kept).toHaveLength(2);
  for (const name of kept) {
    expectLitter(join(path, name));
    expect(readdirSync(join(path, name))).toHaveLength(FILES.length + 1);
  }
});
