// A program that only opens a log or a table loads nothing of what servers and compression need.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { requireAddon } from './requirements.js';
import { temporaryDirectory } from './temporary-directory.js';

const USES = {
  'main.js': `const db = await varve.openStore(directory, { create: true });
    await (await db.openLog('a', 0)).append([{ value: 'x' }]);`,
  'table/main.js': `const db = new varve.Table({ directory });
    await db.put('a', 'x');`,
};

test.each(Object.entries(USES))('a write through %s loads no network, YAML or codec', (entry, use) => {
  requireAddon();
  const program = `const [url, directory] = process.argv.slice(1);
    const varve = await import(url);
    ${use}
    await db.close();
    const { createRequire } = await import('node:module');
    console.log([...process.moduleLoadList, ...Object.keys(createRequire(url).cache)].join('\\n'));`;
  const url = new URL(`../dist/src/${entry}`, import.meta.url).href;
  const args = ['--input-type=module', '--eval', program, url, temporaryDirectory()];
  const loaded = execFileSync(process.execPath, args, { encoding: 'utf8' }).split('\n');
  expect(loaded).toContain('NativeModule fs');
  const unwanted =
    /^NativeModule (tls|https?|zlib|net|dns|cluster)$|node_modules.*(yaml|lz4|snappy|zstd|msgpackr-extract)/;
  expect(loaded.filter((name) => unwanted.test(name))).toEqual([]);
});

test.each(Object.keys(USES))('%s imports neither the parts of a node nor backups', (entry) => {
  const urls = new Set([new URL(`../dist/src/${entry}`, import.meta.url).href]);
  for (const url of urls) {
    for (const [, id] of readFileSync(new URL(url), 'utf8').matchAll(/^(?:import|export) [^;(]*'(\.[^']+)';/gm))
      urls.add(new URL(id, url).href);
  }
  expect(urls).toContain(new URL('../dist/src/store/store.js', import.meta.url).href);
  const unwanted = /\/(node-core|control-plane|replica|raft|create-backup|offline-node)\.js$/;
  expect([...urls].filter((url) => unwanted.test(url))).toEqual([]);
});
