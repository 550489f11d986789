// A table's streams through one handle, and what the table's other calls and commands make of them.
import { expect, test } from 'vitest';
import { boundOf, parseStreamKey, streamKeyOf } from '../../../src/table-state/stream-keys.js';
import { varve, varveWithInput } from '../../cli/varve.js';
import { codeOf, keysOf, localTable, MIB, put } from '../tables.js';
import { folderWith, inFolder, newPath } from '../transfer/folders.js';
import { numbersOf, take, to } from './streams.js';

test('keys sort by number, and are valid text', () => {
  const numbers = [1, 2, 127, 128, 129, 16_383, 16_384, 2 ** 32, 2 ** 49, 2 ** 52 - 1];
  const keys = numbers.map((number) => streamKeyOf('s', { number, streamId: 2 ** 35 - 1, isMark: false }));
  expect(keys.toSorted()).toEqual(keys);
  expect(keys.map((key) => parseStreamKey(Buffer.from(key), 1).number)).toEqual(numbers);
  expect(keys.filter((key, i) => key <= boundOf('s', numbers[i]) || key >= boundOf('s', numbers[i] + 1))).toEqual([]);
});

test('records are numbered from 1 in each stream of each set, and read by range', async () => {
  const table = localTable();
  const streams = table.streams('events');
  const ends = await streams.append([to('a', 'x', 'y'), to('ab', 'other'), to('a', 'z'), to('none')]);
  expect(ends.map(({ last }) => last)).toEqual([2, 1, 3, 0]);
  await table.streams('event').append([to('a', 'elsewhere')]);
  const { streamId } = ends[0];
  expect(await streams.read('a')).toEqual(['x', 'y', 'z'].map((value, i) => ({ number: i + 1, value, streamId })));
  const read = (options) => streams.read('a', options).then(numbersOf);
  expect(await read({ after: 1, limit: 1 })).toEqual([2]);
  expect(await read({ reverse: true, limit: 2 })).toEqual([3, 2]);
  expect(await read({ reverse: true, before: 3 })).toEqual([2, 1]);
  expect([await read({ after: 3 }), await read({ limit: 0 }), await read({ after: 2, before: 1 })]).toEqual([
    [],
    [],
    [],
  ]);
  expect([await streams.read('none'), await streams.end('none')]).toEqual([[], { last: 0, streamId: 0 }]);
});

test('an append is atomic with its expectations, conditions and operations, which pass through level', async () => {
  const table = localTable();
  const streams = table.streams('events', { valueEncoding: 'json' });
  const sublevel = table.sublevel('totals');
  const written = [];
  table.on('write', (operations) => written.push(...operations.map(({ key }) => `${key}`)));
  const operations = [{ ...put('a', '1'), sublevel }];
  const [{ streamId }] = await streams.append([{ ...to('a', { n: 1 }), expectedLast: 0 }]);
  for (const expectation of [{ expectedLast: 0 }, { expectedLast: 2 }, { expectedStreamId: 0 }])
    expect(await streams.append([to('b', 1), { ...to('a', 2), ...expectation }], { operations })).toBe(false);
  expect(await streams.append([to('b', 1)], { conditions: [{ key: 'k', revision: 1 }], operations })).toBe(false);
  expect([await table.revision(), written]).toEqual([1, []]);
  const next = { ...to('a', [2]), expectedLast: 1, expectedStreamId: streamId };
  await streams.append([next], { conditions: [{ key: 'k', revision: 0 }], operations });
  expect((await streams.read('a')).map(({ value }) => value)).toEqual([{ n: 1 }, [2]]);
  expect([await table.revision(), await sublevel.get('a'), written]).toEqual([2, '1', ['!totals!a']]);
});

test('numbering goes on after all records are deleted, but a deleted stream starts over with another id', async () => {
  const table = localTable();
  const streams = table.streams('events');
  const [end] = await streams.append([to('a', ...keysOf(5000))]);
  await streams.deleteBefore('a', 3);
  expect(numbersOf(await streams.read('a', { limit: 1 }))).toEqual([3]);
  for (let i = 0; i < 2; i++) await streams.deleteBefore('a', 9999);
  expect([await streams.read('a', { reverse: true }), await streams.end('a')]).toEqual([[], end]);
  expect(await streams.append([{ ...to('a', 'next'), expectedLast: 5000 }])).toEqual([{ ...end, last: 5001 }]);
  expect(await table.keys().all()).toHaveLength(1);
  await Promise.all([streams.delete('a'), streams.deleteBefore('a', 7)]);
  expect(await table.keys().all()).toEqual([]);
  const [successor] = await streams.append([to('a', 'again')]);
  expect([successor.last, successor.streamId === end.streamId]).toEqual([1, false]);
  expect(await codeOf(streams.follow('a', { after: 1, streamId: end.streamId }).next())).toBe('STREAM_DELETED');
});

test('a read of several pages sees one revision, in its place among the calls', async () => {
  const streams = localTable().streams('events');
  const values = keysOf(9000);
  const [, forward, backward] = await Promise.all([
    streams.append([to('a', ...values)]),
    streams.read('a'),
    streams.read('a', { reverse: true, limit: 5000 }),
    streams.delete('a'),
  ]);
  expect(forward.map(({ value }) => value)).toEqual(values);
  expect(backward).toEqual(forward.slice(-5000).reverse());
});

test('a follower waits for its stream, passes trims, and learns of a gap or a deletion', async () => {
  const table = localTable();
  const streams = table.streams('events');
  const follower = streams.follow('a');
  const first = take(follower, 2);
  await streams.append([to('a', '1', '2')]);
  expect(numbersOf(await first)).toEqual([1, 2]);
  await Promise.all([streams.deleteBefore('a', 9), streams.append([to('a', '3')])]);
  expect(numbersOf(await take(follower, 1))).toEqual([3]);
  await expect(streams.follow('a', { after: 1 }).next()).rejects.toThrow(/no longer has record 2, and goes on with 3/);
  expect(await codeOf(streams.follow('a', { after: 4 }).next())).toBe('OFFSET_OUT_OF_RANGE');
  expect(numbersOf(await take(streams.follow('a'), 1))).toEqual([3]);
  await Promise.all([streams.delete('a'), streams.append([to('a', '1', '2', '3', '4')])]);
  expect(await codeOf(follower.next())).toBe('STREAM_DELETED');

  const stop = new AbortController();
  const [aborted, closed] = [stop.signal, undefined].map((signal) => streams.follow('a', { after: 4, signal }).next());
  stop.abort('enough');
  await expect(aborted).rejects.toBe('enough');
  await table.close();
  expect((await closed).done).toBe(true);
});

test('a follower that has fallen behind the history goes on without a gap or a repeat', async () => {
  const table = localTable();
  const streams = table.streams('events');
  const follower = streams.follow('a');
  await Promise.all([follower.next(), table.get('wait').then(() => streams.append([to('a', '1')]))]);
  await Promise.all([follower.next(), table.get('wait').then(() => streams.append([to('a', '2')]))]);
  const after = await table.revision();
  await streams.append([to('a', ...keysOf(600))]);
  for (let i = 0; i < 4; i++) await table.put('filler', 'x'.repeat(MIB));
  expect(await codeOf(table.watch({ after }).next())).toBe('OFFSET_OUT_OF_RANGE');
  expect(numbersOf(await take(follower, 600))).toEqual(keysOf(600).map((_, i) => i + 3));
});

test('records are ordinary keys: watches see them, a malformed one is refused, and clear deletes them', async () => {
  const table = localTable();
  const streams = table.streams('events');
  const prefix = '\0~events\0a\0';
  const watch = table.watch({ prefix });
  await streams.append([to('a', '1', '2')]);
  const { changes } = (await watch.next()).value;
  expect(await table.getMany(changes.map(({ key }) => key))).toEqual(['1', '2']);
  await table.put(`${prefix}stray`, '');
  const calls = [
    streams.append([to('a', '3')]),
    streams.deleteBefore('a', 9),
    streams.follow('a').next(),
    streams.end('a'),
  ];
  expect(await Promise.all(calls.map(codeOf))).toEqual(calls.map(() => 'INVALID_ARGUMENT'));
  await table.del(`${prefix}stray`);
  expect((await streams.append([to('a', '3')]))[0].last).toBe(3);
  await table.clear();
  expect((await streams.end('a')).last).toBe(0);
});

test('streams keep their numbers and ids through a reopening, and through a dump and its load', async () => {
  const stateOf = (table) => {
    const streams = table.streams('events');
    return Promise.all(['ä', 'emptied'].flatMap((name) => [streams.read(name), streams.end(name)]));
  };
  let expected: unknown;
  const folder = await folderWith(async (table) => {
    await table.streams('events').append([to('ä', ...keysOf(200)), to('emptied', 'x')]);
    await table.streams('events').deleteBefore('emptied', 2);
    expected = await stateOf(table);
  });
  const copy = newPath();
  const { stdout } = await varve('table', 'dump', folder);
  expect(await varveWithInput(stdout, 'table', 'load', copy)).toMatchObject({ code: 0 });
  for (const each of [folder, copy]) expect(await inFolder(each, stateOf)).toEqual(expected);
});

test('bad arguments, too large an append and a full memory are refused, and write nothing', async () => {
  const table = localTable({ memoryLimitBytes: 100_000 });
  const streams = table.streams('events');
  for (const name of ['', 'a\0b', '\ud800', 'x'.repeat(1025), 7]) {
    expect(() => table.streams(name)).toThrow(/invalid name of streams/);
    expect(() => streams.follow(name)).toThrow(/invalid stream/);
    await expect(streams.append([to(name, '')])).rejects.toThrow(/invalid stream/);
  }
  const bad = [
    streams.append(to('a', '')),
    streams.append([{ stream: 'a', values: 'text' }]),
    streams.append([to('a', null)]),
    streams.append([{ ...to('a', ''), expectedLast: -1 }]),
    streams.append([{ ...to('a', ''), expected: 1 }]),
    streams.read('a', { after: 1.5 }),
    streams.deleteBefore('a'),
  ];
  expect(await Promise.all(bad.map(codeOf))).toEqual(bad.map(() => 'INVALID_ARGUMENT'));
  const many = (count: number, stream = 'a') => ({ stream, values: Array(count).fill('') });
  for (const append of [to('a', 'x'.repeat(4 * MIB)), many(65_537), many(5000, 'x'.repeat(1000))])
    expect(await codeOf(streams.append([append]))).toBe('BATCH_TOO_LARGE');
  expect(await codeOf(streams.append([many(10_000)]))).toBe('OVERLOADED');
  expect(await table.revision()).toBe(0);
});
