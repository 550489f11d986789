/** The contract tests that every kind of object store must pass. */
import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { bodyOf, type ObjectStore } from '../../src/objects/object-store.js';
import { sized } from '../size.js';

/** S3 takes an object in parts of 8 MiB. */
const LARGE_MIB = sized(9, 17);

export const text = (content: string) => bodyOf(Buffer.from(content));

export async function keysOf(store: ObjectStore, prefix = ''): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of store.list(prefix)) keys.push(key);
  return keys.sort();
}

export function testStoreContract(open: () => ObjectStore | Promise<ObjectStore>): void {
  test('reads an object whole and in ranges, which end with the object', async () => {
    const store = await open();
    await store.put('a/b', text('old'));
    await store.put('a/b', text('0123456789'));
    await store.put('empty', text(''));
    const read = async (range: object) => String(await store.get('a/b', range));
    expect(await read({})).toBe('0123456789');
    expect(await read({ position: 2, length: 3 })).toBe('234');
    expect(await read({ position: 7 })).toBe('789');
    expect(await read({ length: 2 })).toBe('01');
    expect(await read({ position: 8, length: 100 })).toBe('89');
    expect(await read({ position: 10, length: 1 })).toBe('');
    expect(await read({ position: 3, length: 0 })).toBe('');
    expect(await store.get('empty')).toHaveLength(0);
    await expect(store.get('a/c')).rejects.toMatchObject({ code: 'OBJECT_NOT_FOUND', retriable: false });
  });

  test('stores an object of several parts', async () => {
    const store = await open();
    const bytes = randomBytes(LARGE_MIB * 2 ** 20);
    await store.put('large', bodyOf(bytes));
    expect(await store.get('large')).toEqual(bytes);
  });

  test('lists by prefix, and deletes keys whether or not they exist', async () => {
    const store = await open();
    expect(await keysOf(store)).toEqual([]);
    for (const key of ['a/1/x', 'a/10/x', 'a/2 &+ä', 'ab']) await store.put(key, text('abc'));
    expect(await keysOf(store, 'a/')).toEqual(['a/1/x', 'a/10/x', 'a/2 &+ä']);
    expect(await keysOf(store, 'a/1')).toEqual(['a/1/x', 'a/10/x']);
    expect(await keysOf(store, 'ab/')).toEqual([]);
    for await (const object of store.list('ab'))
      expect(object).toEqual({ key: 'ab', size: 3, modifiedMs: expect.any(Number) });
    await store.delete([]);
    await store.delete(['a/1/x', 'missing/key', 'a/2 &+ä']);
    expect(await keysOf(store)).toEqual(['a/10/x', 'ab']);
  });

  test('an upload whose body fails leaves the old object', async () => {
    const store = await open();
    await store.put('key', text('old'));
    const failure = new Error('the segment was deleted');
    const read = async (position: number, length: number) => {
      if (position + length > (LARGE_MIB - 1) * 2 ** 20) throw failure;
      return Buffer.alloc(length);
    };
    await expect(store.put('key', { size: LARGE_MIB * 2 ** 20, read })).rejects.toBe(failure);
    expect(String(await store.get('key'))).toBe('old');
    expect(await keysOf(store)).toEqual(['key']);
  });

  test('an aborted call rejects with the reason', async () => {
    const store = await open();
    const signal = AbortSignal.abort(new Error('closing'));
    await expect(store.put('key', text('a'), { signal })).rejects.toBe(signal.reason);
    await expect(store.get('key', { signal })).rejects.toBe(signal.reason);
    await expect(store.delete(['key'], { signal })).rejects.toBe(signal.reason);
    await expect(store.list('', { signal })[Symbol.asyncIterator]().next()).rejects.toBe(signal.reason);
  });

  test.each(['../a', 'a//b', '/a', 'a/', '.uploads/a', ''])('refuses the key "%s"', async (key) => {
    await expect((await open()).put(key, text('a'))).rejects.toThrow('invalid object key');
  });
}
