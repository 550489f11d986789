// The order of a set of streams, the listing of streams, and reading a stream with its end.
import { randomUUID } from 'node:crypto';
import { expect, test } from 'vitest';
import { temporaryDirectory } from '../../temporary-directory.js';
import { codeOf, keysOf, localTable, MIB } from '../tables.js';
import { namesOf, numbersOf, take, to } from './streams.js';

const orderedOf = (table, name = 'events') => table.streams(name, { ordered: true });
const brief = (records) => records.map(({ position, stream, number }) => `${position} ${stream}${number}`);

test('records are read in the order of their appends from any position, without the deleted ones', async () => {
  const events = orderedOf(localTable());
  expect(await events.readAll()).toEqual([]);
  await events.append([to('b', '', ''), to('a', ''), to('c'), to('b', '')]);
  expect(await events.append([{ ...to('a', ''), expectedLast: 7 }])).toBe(false);
  await events.append([to('a', '', '')]);
  const all = ['1 b1', '2 b2', '3 a1', '4 b3', '5 a2', '6 a3'];
  for (let after = 0; after <= all.length; after++)
    for (const limit of [0, 1, 2, 9])
      expect(brief(await events.readAll({ after, limit }))).toEqual(all.slice(after, after + limit));
  await events.deleteBefore('a', 3);
  await events.delete('b');
  await events.append([to('b', '')]);
  expect(brief(await events.readAll())).toEqual(['6 a3', '7 b1']);
  expect(brief(await events.readAll({ limit: 1 }))).toEqual(['6 a3']);
});

test('append and read give the positions that the order has, also after a purge and a reopening', async () => {
  const directory = temporaryDirectory();
  const table = localTable({ directory });
  await table.streams('events').append([to('a', 'before the order')]);
  const events = orderedOf(table);
  const ends = await events.append([to('b', '', ''), to('c', '', ''), to('d'), to('a', ''), to('b', '')]);
  expect(ends.map(({ position }) => position)).toEqual([2, 4, undefined, 5, 6]);
  const all = await events.readAll();
  expect(ends[0].orderId).toBe(all[0].orderId);
  await table.purge();
  await table.close();

  const reopened = localTable({ directory }).streams('events');
  const inOrder = (name) => all.filter(({ stream }) => stream === name).map(({ stream: _, ...record }) => record);
  expect(await reopened.read('b')).toStrictEqual(inOrder('b'));
  expect((await reopened.readWithEnd('c', { limit: 1, reverse: true })).records).toStrictEqual(inOrder('c').slice(1));
  expect((await reopened.read('a')).map(({ position }) => position)).toEqual([undefined, 5]);
  expect(await reopened.append([to('a', '')])).toMatchObject([{ last: 3, position: 7 }]);
});

test('a set that does not ask has only the keys of its records, and an order takes the appends of all handles from its start', async () => {
  const table = localTable();
  const plain = table.streams('events');
  await plain.append([to('a', 'before')]);
  await orderedOf(table, 'events2').append([to('a', '')]);
  await plain.append([to('a', 'before')]);
  expect(await table.keys().all()).toHaveLength(4);
  await expect(plain.readAll()).rejects.toThrow('give { ordered: true }');
  await orderedOf(table).append([to('a', '')]);
  await plain.append([to('a', '')]);
  expect(brief(await orderedOf(table).readAll())).toEqual(['1 a3', '2 a4']);
});

test('long appends and large values are read in pages', async () => {
  const events = orderedOf(localTable());
  await events.append([to('long', ...keysOf(3000))]);
  await events.append(keysOf(1500).map((name) => to(name, name)));
  for (let i = 0; i < 3; i++) await events.append([to('large', 'x'.repeat(MIB), 'y'.repeat(MIB))]);
  const records = await events.readAll();
  expect(records.map(({ position }) => position)).toEqual(keysOf(4506).map((_, i) => i + 1));
  expect(records.slice(0, 4500).map(({ value }) => value)).toEqual([...keysOf(3000), ...keysOf(1500)]);
  expect(brief(await take(events.followAll(), 4506))).toEqual(brief(records));
});

test('a position that the order does not have is refused, and so is one of an order that was cleared', async () => {
  const table = localTable();
  const events = orderedOf(table);
  await events.append([to('a', '', '')]);
  const follower = events.followAll();
  const [, { position: after, orderId }] = await take(follower, 2);
  expect(await codeOf(events.readAll({ after: 3 }))).toBe('OFFSET_OUT_OF_RANGE');
  await table.clear();
  expect(await codeOf(follower.next())).toBe('STREAM_DELETED');
  for (let i = 0; i < 3; i++) {
    await events.append([to('a', '')]);
    expect(await codeOf(events.readAll({ after, orderId }))).toBe('STREAM_DELETED');
  }
  for (const options of [{ after: -1 }, { orderId: 2 ** 35 }, { before: 1 }])
    expect(await codeOf(events.readAll(options))).toBe('INVALID_ARGUMENT');
  expect(() => table.streams('events', { ordered: 'yes' })).toThrow('ordered');
});

test('a follower notices that its last position was given to another record', async () => {
  const table = localTable();
  const events = orderedOf(table);
  await events.append([to('a', '')]);
  await events.append([to('a', 'lost')]);
  const follower = events.followAll();
  await take(follower, 2);
  // This is what an accepted loss leaves: the last append is gone, with its link.
  const [, record, , link] = await table.keys().all();
  await table.batch([record, link].map((key) => ({ type: 'del', key })));
  await events.append([to('a', 'other', 'next')]);
  expect(await codeOf(follower.next())).toBe('OFFSET_OUT_OF_RANGE');
});

test('a purge deletes the links of deleted records, and positions go on even if none is left', async () => {
  const table = localTable();
  const events = orderedOf(table);
  await events.append(keysOf(2500).map((name) => to(name, '')));
  const follower = events.followAll();
  await take(follower, 2500);
  await Promise.all(keysOf(2500).map((name) => events.delete(name)));
  await table.purge();
  expect(await table.values().all()).toEqual(['0']);
  await events.append([to('a', '')]);
  expect(brief([...(await take(follower, 1)), ...(await events.readAll({ after: 17 }))])).toEqual([
    '2501 a1',
    '2501 a1',
  ]);
  await table.close();
  expect((await follower.next()).done).toBe(true);
});

test('a foreign key in an order stops its appends and readers, which name it', async () => {
  const table = localTable();
  const events = orderedOf(table);
  await events.append([to('a', '')]);
  await table.put('\0\x7fevents\0z', '');
  expect(await codeOf(events.append([to('a', '')]))).toBe('INVALID_ARGUMENT');
  await expect(events.readAll()).rejects.toThrow(Buffer.from('\0\x7fevents\0z').toString('hex'));
});

test('streams are listed by prefix and after a name, whether they are long, short or emptied', async () => {
  const table = localTable();
  const streams = orderedOf(table);
  const names = ['a', 'a\x01', 'ab', ...keysOf(5000), 'é', 'é😀'];
  await streams.append(names.map((name) => to(name, ...Array(name.startsWith('a') ? 5000 : 1).fill(''))));
  await table.streams('events2').append([to('foreign', '')]);
  await streams.deleteBefore('ab', 9999);
  expect(await namesOf(streams)).toEqual(names);
  expect(await namesOf(streams, { prefix: 'é' })).toEqual(['é', 'é😀']);
  expect(await namesOf(streams, { prefix: 'a', after: 'a' })).toEqual(['a\x01', 'ab']);
  expect(await namesOf(streams, { prefix: 'k00499', after: 'b' })).toEqual(keysOf(5000).slice(4990));
  expect(await namesOf(streams, { prefix: 'a', after: 'b' })).toEqual([]);
  expect(() => streams.list({ prefix: 'a\0' })).toThrow('prefix');
});

test('readWithEnd gives the end whatever records it selects', async () => {
  const streams = localTable().streams('events');
  expect(await streams.readWithEnd('a')).toEqual({ records: [], last: 0, streamId: 0 });
  const [end] = await streams.append([to('a', ...keysOf(5000))]);
  for (const options of [
    {},
    { reverse: true },
    { after: 2 },
    { after: 9999 },
    { before: 3 },
    { limit: 1 },
    { limit: 0 },
  ]) {
    const { records, ...rest } = await streams.readWithEnd('a', options);
    expect([numbersOf(records), rest]).toEqual([numbersOf(await streams.read('a', options)), end]);
  }
  await streams.deleteBefore('a', 9999);
  expect(await streams.readWithEnd('a')).toEqual({ records: [], ...end });
});

test.each([
  [false, 8],
  [true, 4.6],
])(
  'with ordered: %s, a GiB holds the documented %d million records of streams that are named by UUIDs',
  async (ordered, millions) => {
    const memoryLimitBytes = 4 * MIB;
    const streams = localTable({ memoryLimitBytes }).streams('events', { ordered });
    const append = () => streams.append(keysOf(100).map(() => to(randomUUID(), '')));
    let records = 0;
    while ((await codeOf(append())) === 'ok') records += 100;
    expect((records * 2 ** 30) / memoryLimitBytes / (millions * 1e6)).toBeCloseTo(1, 1);
  },
);
