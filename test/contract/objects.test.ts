/** A key or value that would become "[object Object]" is refused, and any other object is stored as it was at the call. */
import { expect, onTestFinished, test } from 'vitest';
import { Table } from '../../src/table/main.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { HANDLES, withHandle } from './handles.js';

const REFUSED = { code: 'INVALID_ARGUMENT' };

function openTable(options = {}) {
  const table = new Table({ directory: temporaryDirectory(), ...options });
  onTestFinished(() => table.close());
  return table;
}

// A machine's command is plain data, so an object is valid there.
test.each(HANDLES.filter(({ name }) => !name.includes('machine')).map((row) => [row.name, row]))(
  '%s refuses an object',
  (_, row) =>
    withHandle(row, async (handle) => {
      await expect(handle.write({ visits: 1 })).rejects.toMatchObject(REFUSED);
      await handle.write(Buffer.from('bytes'));
      await expect(handle.write({ visits: 1 })).rejects.toMatchObject(REFUSED);
      await handle.close?.();
      expect(await handle.read()).toEqual(['bytes']);
    }),
);

test.each(['utf8', 'buffer', 'view', 'hex', 'base64'])(
  'every call of a table refuses it with the encoding %s',
  async (encoding) => {
    const table = openTable({ keyEncoding: encoding, valueEncoding: encoding });
    await table.open();
    const bytes = Buffer.of(1);
    for (const object of [{}, [{}], [1, {}], new Map(), Promise.resolve(), new ArrayBuffer(1), Object.create(null)]) {
      const calls = [
        () => table.put(object, bytes),
        () => table.put(bytes, object),
        () => table.del(object),
        () => table.get(object),
        () => table.batch([{ type: 'put', key: bytes, value: object }]),
        () => table.batchIf([{ key: object, revision: 0 }], []),
        () => table.clear({ gte: object }),
        () => table.sublevel('part').put('key', object),
      ];
      for (const call of calls) await expect(call(), `${call}`).rejects.toMatchObject(REFUSED);
      const chained = table.batch();
      expect(() => chained.put(bytes, object)).toThrow('set the encoding to "json"');
      await chained.close();
    }
    expect(await table.keys().all()).toEqual([]);
  },
);

test('what has a text of its own is stored, and so are the words themselves', async () => {
  const table = openTable();
  const values = [7, true, [1, 'a'], new URL('http://localhost/'), '[object Object]'];
  await Promise.all(values.map((value, i) => table.put(`${i}`, value)));
  expect(await table.values().all()).toEqual(values.map(String));
});

class Counter {
  #count = 0;
  add() {
    this.#count++;
    return this;
  }
  toJSON() {
    return { count: this.#count };
  }
}

test('an object that changes while the table opens is stored as it was, by every call', async () => {
  const table = openTable({ valueEncoding: 'json' });
  const counter = new Counter();
  const put = (key) => [{ type: 'put', key, value: counter.add() }];
  await Promise.all([
    table.put('1', counter.add()),
    table.batch(put('2')),
    table.batchIf([], put('3')),
    table.streams('set').append([{ stream: 'one', values: [counter.add()] }], {
      operations: [{ type: 'put', key: '4', value: counter }],
    }),
    counter.add(),
  ]);
  expect(await table.getMany(['1', '2', '3', '4'])).toEqual([1, 2, 3, 4].map((count) => ({ count })));
  expect(await table.streams('set').read('one')).toMatchObject([{ value: { count: 4 } }]);
});

test('a hook and a listener get the values of such calls, not their bytes', async () => {
  const table = openTable({ valueEncoding: 'json' });
  const seen = [];
  table.hooks.prewrite.add(({ value }) => seen.push(value.at.getTime()));
  table.on('write', ([{ value }]) => seen.push(value.at.getTime()));
  const value = { at: new Date(1) };
  const put = table.put('key', value);
  value.at.setTime(2);
  await put;
  expect(seen).toEqual([1, 1]);
});

test('a close that waits for the opening refuses later writes, and a later open follows it', async () => {
  const table = new Table({ directory: temporaryDirectory() });
  const calls = [table.put('early', 'x'), table.close(), table.put('late', 'x'), table.open(), table.put('again', 'x')];
  const results = await Promise.allSettled(calls);
  expect(results.map(({ reason }) => reason?.code)).toEqual([
    ...[undefined, undefined, 'LEVEL_DATABASE_NOT_OPEN'],
    ...[undefined, undefined],
  ]);
  expect(await table.keys().all()).toEqual(['again', 'early']);
  await table.close();
});
