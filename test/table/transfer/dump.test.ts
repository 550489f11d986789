// `varve table` get, dump, load and purge.
import { randomBytes } from 'node:crypto';
import { existsSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { gzipSync } from 'node:zlib';
import { expect, test, vi } from 'vitest';
import { livePages } from '../../../src/table/transfer/entries.js';
import { smallCluster } from '../../backup/small-cluster.js';
import { varve, varveWithInput, workIn } from '../../cli/varve.js';
import { filesWith } from '../../files-with.js';
import { clientTable, del, keysOf, localTable, MIB, put, simulateTable } from '../tables.js';
import { contentOf, fingerprint, folderWith, inFolder, newPath } from './folders.js';

const RAW = { keyEncoding: 'buffer', valueEncoding: 'buffer' };
const HEAD = '{"dump":"varve-table","version":1,"revision":1}\n';
const LINE = '{"key":"é","value":"1"}\n';
const DUMP = `${HEAD}${LINE}{"keys":1}\n`;

function fileWith(content) {
  const path = newPath('dump.jsonl');
  writeFileSync(path, content);
  return path;
}

test('bytes and expiry times survive the way from a folder through a cluster into another folder', async () => {
  const texts = ['', '\ufeffmark', 'a\r\nb ', '\0\x1b[2J\x9b\u2028\u202e', '😀', '{"base64":"AA=="}', '\ufffd'];
  const odd = [...texts, [0xff], [0xed, 0xa0, 0x80], [0xc0, 0x80]].map((each) => Buffer.from(each));
  const source = await folderWith(async (table) => {
    await table.batch([...odd.map((bytes) => put(bytes)), put('large', randomBytes(5 * MIB))], RAW);
    await table.batch(keysOf(5000).map((key) => put(key)));
    await table.put('lease', 'held', { ttlMs: 3_600_000 });
  });
  const broker = ['--broker', (await smallCluster(1)).brokers[0]];
  const before = fingerprint(source);
  const dump = (await varve('table', 'dump', source)).stdout;
  expect(fingerprint(source)).toEqual(before);
  expect(/[^\P{Cc}\n]|\u202e/u.test(dump)).toBe(false);
  expect(await varveWithInput(dump, 'table', 'load', 'kv', ...broker)).toEqual({
    code: 0,
    stdout: 'loaded 5012 keys into kv\n',
    stderr: '',
  });
  expect(await varve('table', 'get', 'kv', 'lease', ...broker)).toEqual({ code: 0, stdout: 'held', stderr: '' });
  expect((await varve('table', 'dump', 'typo', ...broker)).stderr).toContain('UNKNOWN_TOPIC');
  const copy = newPath();
  await varve('table', 'load', copy, fileWith((await varve('table', 'dump', 'kv', ...broker)).stdout));
  expect(await inFolder(copy, contentOf)).toEqual(await inFolder(source, contentOf));
  const expiry = async (folder) =>
    JSON.parse((await varve('table', 'get', folder, 'lease', '--json')).stdout).expiresAt;
  expect(await expiry(copy)).toBeCloseTo(await expiry(source), -5);
});

test("a cluster's dump shows one revision while the table changes", async () => {
  const { cluster, table } = await simulateTable(1);
  const keys = keysOf(9000);
  await table.batch(keys.map((key) => put(key, 'old')));
  const seen = [];
  for await (const { revision, entries } of livePages(clientTable(cluster, RAW), {})) {
    seen.push(...entries.map(({ key, value }) => `${revision} ${key} ${value}`));
    await table.batch([put(keys.at(-1), 'new'), del(keys.at(-2)), put('z')]);
  }
  expect(seen).toEqual(keys.map((key) => `1 ${key} old`));
});

test('keys and ranges are given as text, hex or base64', async () => {
  const hex = ['61', '61ff', '61ff00', '62', 'ff', 'ffff'];
  const folder = await folderWith((table) =>
    table.batch(
      hex.map((key) => put(key)),
      { keyEncoding: 'hex' },
    ),
  );
  const values = async (...flags) =>
    (await varve('table', 'dump', folder, ...flags)).stdout.match(/(?<="value":")\w+/g);
  expect(await values('--prefix', 'a')).toEqual(hex.slice(0, 3));
  expect(await values('--prefix', '61FF', '--key-encoding', 'hex')).toEqual(['61ff', '61ff00']);
  expect(await values('--prefix', '/w==', '--key-encoding', 'base64')).toEqual(['ff', 'ffff']);
  expect(await values('--gte', 'aa', '--lt', 'b')).toEqual(['61ff', '61ff00']);
  expect((await varve('table', 'dump', folder, '--lt', '')).stdout).toBe(`${HEAD}{"keys":0}\n`);
  expect(await varve('table', 'get', folder, 'c')).toMatchObject({ code: 3, stdout: '' });
  expect(await varve('table', 'get', folder, '61f', '--key-encoding', 'hex')).toMatchObject({ code: 2, stdout: '' });
});

test.each([
  ['with CRLF, a byte order mark and blank lines', `\ufeff${DUMP.replaceAll('\n', '\r\n\r\n')}`],
  ['in UTF-16', Buffer.from(`\ufeff${DUMP}`, 'utf16le')],
  ['joined to another', DUMP.replace('"1"', '"0"') + DUMP],
  ['of keys alone, one of them expired', `${LINE}{"key":"b","value":"","expiresAt":1000000000000}`],
])('a dump %s loads', async (_, content) => {
  const folder = newPath();
  expect(await varve('table', 'load', folder, fileWith(content))).toMatchObject({ code: 0 });
  expect(await inFolder(folder, (table) => table.iterator().all())).toEqual([['é', '1']]);
});

test.each([
  ['line 1: there is no dump', ''],
  ['line 2: the dump ends here', HEAD + LINE],
  ['line 1: the dump ends here', HEAD + DUMP],
  ['line 2: the dump has 0 keys, but this line counts 1', DUMP.replace(LINE, '')],
  ['line 1: the dump has version 2', DUMP.replace('"version":1', '"version":2')],
  ['line 1: the dump is compressed', gzipSync(DUMP)],
  ['line 2: not UTF-8', Buffer.from(DUMP, 'latin1')],
  ['line 2: the value must be a string', `${LINE}{"key":"a","value":{"base64":"AA==","name":"x"}}`],
  ['line 2: the value is not valid base64', `${LINE}{"key":"a","value":{"base64":"A*"}}`],
  ['line 2: unknown field "ttl"', `${LINE}{"key":"a","value":"","ttl":5}`],
  ['line 2: "expiresAt" must be', `${LINE}{"key":"a","value":"","expiresAt":1900000000}`],
  ['line 2: the key exceeds', `${LINE}{"key":"${'k'.repeat(65_537)}","value":""}`],
])('a bad file creates no table: %s', async (message, content) => {
  const folder = newPath();
  expect(await varve('table', 'load', folder, fileWith(content))).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(message),
  });
  expect(existsSync(folder)).toBe(false);
});

test('a load changes existing keys only when told to, and says how far a broken pipe got', async () => {
  const folder = await folderWith((table) => table.batch([put('a'), put('é')]));
  const values = () => inFolder(folder, (table) => table.values().all());
  expect((await varveWithInput(DUMP, 'table', 'load', folder)).stderr).toContain('add --overwrite');
  expect((await varveWithInput(HEAD + LINE, 'table', 'load', folder, '--overwrite')).stderr).toContain(
    'stopped after 0 keys',
  );
  expect(await values()).toEqual(['a', 'é']);
  await varveWithInput(DUMP, 'table', 'load', folder, '--overwrite');
  expect(await values()).toEqual(['a', '1']);
});

test('a folder that is open, missing or named like a table of a cluster is refused', async () => {
  const directory = newPath('sessions');
  expect((await varve('table', 'dump', directory)).stderr).toContain('DIRECTORY_MISSING');
  await localTable({ directory }).open();
  expect((await varve('table', 'dump', directory)).stderr).toContain('DIRECTORY_LOCKED');
  workIn(dirname(directory));
  vi.stubEnv('VARVE_BROKERS', (await smallCluster(1)).brokers[0]);
  expect((await varveWithInput(DUMP, 'table', 'load', 'sessions')).stderr).toContain('write ./sessions');
});

test('purge erases a folder, shows its progress, and creates no table', async () => {
  const folder = await folderWith(async (table) => {
    await table.batch([put('SECRET'), put('kept')]);
    await table.del('SECRET');
  });
  expect(await varve('table', 'purge', folder)).toEqual({
    code: 0,
    stdout: `purged ${folder}: no replica's files have what was deleted before\n`,
    stderr: expect.stringMatching(/^preparing\n/),
  });
  expect([filesWith(folder, 'SECRET'), (await varve('table', 'get', folder, 'kept')).stdout]).toEqual([[], 'kept']);
  const missing = newPath();
  expect([(await varve('table', 'purge', missing)).code > 0, existsSync(missing)]).toEqual([true, false]);
});
