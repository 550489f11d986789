import { readdirSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { systemEnvironment } from '../../src/system/environment.js';
import { FileStore } from '../../src/objects/file-store.js';
import { TwinObjectStore } from '../../torture/twin/twin-object-store.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { keysOf, testStoreContract, text } from './store-contract.js';

describe('a store in a folder', () => {
  testStoreContract(() => new FileStore(join(temporaryDirectory(), 'new', 'objects')));

  test('leaves no empty folders, and no uploads of a process that died', async () => {
    const root = temporaryDirectory();
    const store = new FileStore(root);
    await store.put('a/b/c', text('1'));
    for (const name of ['abandoned', 'running']) writeFileSync(join(root, '.uploads', name), '');
    utimesSync(join(root, '.uploads/abandoned'), 0, 0);
    await store.put('a/d', text('2'));
    await store.delete(['a/b/c', 'a/d']);
    expect(readdirSync(root, { recursive: true }).sort()).toEqual(['.uploads', join('.uploads', 'running')]);
  });

  test('writes and deletions in one folder do not disturb each other', async () => {
    const store = new FileStore(temporaryDirectory());
    const churn = async (key: string) => {
      for (let i = 0; i < 10; i++) await store.put(key, text('1')).then(() => store.delete([key]));
    };
    await Promise.all(['a/b/1', 'a/b/2', 'a/c/3'].map(churn));
    expect(await keysOf(store)).toEqual([]);
  });

  test('a file system error is retriable, and names its cause', async () => {
    const root = join(temporaryDirectory(), 'file');
    writeFileSync(root, '');
    const failure = { code: 'OBJECT_STORE_UNAVAILABLE', retriable: true, message: expect.stringContaining('ENOTDIR') };
    await expect(new FileStore(root).put('a', text('1'))).rejects.toMatchObject(failure);
    await expect(new FileStore(root).get('a')).rejects.toMatchObject(failure);
  });
});

describe("the simulator's store", () => {
  testStoreContract(() => new TwinObjectStore(systemEnvironment));

  test('a call whose reply is lost, or that is aborted while it hangs, still takes effect', async () => {
    const store = new TwinObjectStore(systemEnvironment);
    store.faultOf = (_, key) => ({ a: 'lost-reply', b: 'hang', c: 'refused' })[key];
    for (const key of ['a', 'c']) await expect(store.put(key, text('1'))).rejects.toMatchObject({ retriable: true });
    const abort = new AbortController();
    const late = store.put('b', text('2'), abort);
    await expect.poll(() => store.hangingCalls).toBe(1);
    abort.abort();
    await expect(late).rejects.toThrow('aborted');
    expect([...store.objects.keys()]).toEqual(['a']);
    store.release();
    await expect.poll(() => [...store.objects.keys()]).toEqual(['a', 'b']);
  });
});
