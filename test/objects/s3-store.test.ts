import { writeFileSync } from 'node:fs';
import { IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { inspect } from 'node:util';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { readObject } from '../../src/backup/stored-backups.js';
import { bodyOf } from '../../src/objects/object-store.js';
import { S3Store } from '../../src/objects/s3-store.js';
import { openObjectStore, parseS3Url } from '../../src/objects/store-url.js';
import { systemEnvironment } from '../../src/system/environment.js';
import { TimedStore } from '../../src/tier/timed-store.js';
import { sized } from '../size.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { MockS3, refuse, SECRET, TOKEN } from './mock-s3.js';
import { SLOW_LINK_BYTES_PER_MS } from './s3-conditions.js';
import { keysOf, testStoreContract, text } from './store-contract.js';

const TWO_PARTS = bodyOf(Buffer.alloc(8 * 2 ** 20 + 1));
const failure = (cause: string) => ({ code: 'OBJECT_STORE_UNAVAILABLE', message: expect.stringContaining(cause) });

async function start() {
  const mock = await MockS3.start();
  return { mock, store: openObjectStore(mock.url) };
}

describe('a store on S3', () => {
  testStoreContract(async () => (await start()).store);

  test("stays within its prefix, and does not list a console's folders", async () => {
    const { mock, store } = await start();
    for (const key of ['some/prefix-2/a', 'some/prefix/folder/']) mock.objects.set(key, Buffer.alloc(0));
    await store.put('a', text('1'));
    expect(mock.objects.has('some/prefix/a')).toBe(true);
    expect(await keysOf(store)).toEqual(['a']);
  });

  test('reads a large object in small pieces, and lets the event loop run between them', async () => {
    const { mock, store } = await start();
    const size = sized(8, 32) * 2 ** 20;
    mock.objects.set('some/prefix/a', Buffer.alloc(size));
    const pushes = vi.spyOn(IncomingMessage.prototype, 'push');
    onTestFinished(() => pushes.mockRestore());
    let [bytes, mostPerTurn] = [0, 0];
    const read = store.get('a').then(({ length }) => (bytes = length));
    for (; bytes === 0; pushes.mockClear()) {
      await Promise.race([nextTurn(), read]);
      const arrived = pushes.mock.calls.reduce((sum, [piece]) => sum + (piece?.length ?? 0), 0);
      mostPerTurn = Math.max(mostPerTurn, arrived);
    }
    expect(bytes).toBe(size);
    expect(mostPerTurn).toBeLessThanOrEqual(512 * 1024);
  });

  test('repeats a request that was throttled, or whose reply was lost', async () => {
    const { mock, store } = await start();
    const faults = [(response) => refuse(response, 503, 'SlowDown'), (response) => response.destroy()];
    mock.intercept = (_, response) => faults.shift()?.(response);
    await store.put('a', text('1'));
    expect([faults.length, String(await store.get('a'))]).toEqual([0, '1']);
  });

  /** Lets each request take this long by the clock, without waiting. */
  function takeMs(mock: MockS3, ms: number) {
    const now = performance.now.bind(performance);
    let requests = 0;
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + requests * ms);
    onTestFinished(() => clock.mockRestore());
    const { intercept } = mock;
    mock.intercept = (...all) => ++requests && intercept(...all);
    return () => requests;
  }

  test.each([
    [403, 'AccessDenied', 1],
    [503, 'SlowDown', 3],
  ])('a backup sends a request that gets %i %s %i times, if each takes 25 s', async (status, code, count) => {
    const { mock, store } = await start();
    mock.intercept = (_, response) => refuse(response, status, code);
    const requests = takeMs(mock, 25_000);
    await expect(readObject(store, 'a')).rejects.toMatchObject(failure(code));
    expect(requests()).toBe(count);
  });

  test('keys that were never accepted get three attempts, and others the whole minute', async () => {
    const { mock, store } = await start();
    let isAccepted = false;
    mock.intercept = (_, response) => !isAccepted && refuse(response, 403, 'InvalidAccessKeyId');
    const requests = takeMs(mock, 13_000);
    await expect(store.get('a')).rejects.toMatchObject(failure('InvalidAccessKeyId'));
    expect(requests()).toBe(3);
    isAccepted = true;
    await store.put('a', text('1'));
    isAccepted = false;
    await expect(store.get('a')).rejects.toMatchObject(failure('InvalidAccessKeyId'));
    expect(requests()).toBeGreaterThan(3 + 1 + 3);
  });

  test('the time in which bytes arrived does not count as an outage', async () => {
    const { mock, store } = await start();
    await store.put('a', text('whole'));
    let cut = () => {};
    mock.intercept = (_, response) => {
      if (requests() > 2) return false;
      cut = () => response.destroy();
      response.writeHead(200, { 'content-length': 5 }).write('who');
      return true;
    };
    const requests = takeMs(mock, 70_000);
    expect(String(await store.get('a', { onProgress: () => cut() }))).toBe('whole');
  });

  test('a node that gives up names what the store has answered', async () => {
    const { mock, store } = await start();
    let expire = () => {};
    const after = (_, task) => {
      expire = task;
    };
    const timed = new TimedStore(store, { ...systemEnvironment, after });
    let requests = 0;
    mock.intercept = (_, response) => (++requests === 2 ? (expire() ?? true) : refuse(response, 503, 'SlowDown'));
    await expect(timed.get('a', 0, 1)).rejects.toMatchObject({ ...failure('SlowDown'), reason: 503 });
  });

  test('four segments get through 5 Mbit/s, by a clock that follows the bytes', async () => {
    const { mock, store } = await start();
    const timers = new Set<{ at: number; task: () => void }>();
    let now = 0;
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => now);
    onTestFinished(() => clock.mockRestore());
    mock.carry = (bytes) => {
      now += bytes / SLOW_LINK_BYTES_PER_MS;
      for (const timer of timers) if (timer.at <= now && timers.delete(timer)) timer.task();
      return nextTurn();
    };
    const after = (ms, task) => [...timers.add({ at: now + ms, task })].at(-1);
    const timed = new TimedStore(store, { ...systemEnvironment, after, cancel: (timer) => timers.delete(timer) });
    const segment = bodyOf(Buffer.alloc(24 * 2 ** 20));
    await Promise.all(['a', 'b', 'c', 'd'].map((key) => timed.put(key, segment)));
    expect([...mock.objects.values()].map(({ length }) => length)).toEqual(Array(4).fill(segment.size));
  });

  test('aborts a multipart upload whose completion reports an error with status 200', async () => {
    const { mock, store } = await start();
    mock.intercept = ({ method, url }, response) =>
      method === 'POST' && url.includes('uploadId') && refuse(response, 200, 'InvalidPart');
    await expect(store.put('a', TWO_PARTS)).rejects.toMatchObject(failure('InvalidPart'));
    await expect.poll(() => mock.uploads.size).toBe(0);
    expect(mock.objects.size).toBe(0);
  });

  test('deletes more keys than fit one request, and reports a key that could not be deleted', async () => {
    const { mock, store } = await start();
    const keys = Array.from({ length: 1002 }, (_, i) => `k${i}`);
    for (const key of keys) mock.objects.set(`some/prefix/${key}`, Buffer.alloc(0));
    mock.undeletable.add('some/prefix/k1001');
    await expect(store.delete(keys)).rejects.toMatchObject(failure('AccessDenied for some/prefix/k1001'));
    expect(await keysOf(store)).toEqual(['k1001']);
  });

  test('adds an MD5 to objects and parts once a bucket with Object Lock has asked for it', async () => {
    const { mock, store } = await start();
    const sums: unknown[] = [];
    mock.intercept = ({ method, headers }, response) => {
      if (method !== 'PUT' || sums[sums.push(headers['content-md5']) - 1] !== undefined) return false;
      return refuse(response, 400, 'InvalidRequest', 'Content-MD5 OR x-amz-checksum- HTTP header is required');
    };
    await store.put('a', text('1'));
    await store.put('b', TWO_PARTS);
    expect(sums).toEqual([undefined, 'xMpCOKC5I4INzFCab3WEmw==', expect.any(String), expect.any(String)]);
    expect(await keysOf(store)).toEqual(['a', 'b']);
  });

  test.each([
    ['refuses CRC32 headers', ({ headers }) => /checksum/.test(Object.keys(headers).join()), ['POST', 'POST']],
    ['lacks DeleteObjects', ({ method }) => method === 'POST', ['POST', 'DELETE', 'DELETE', 'DELETE']],
  ])('deletes on a server that %s', async (_, isRefused, expected) => {
    const { mock, store } = await start();
    for (const key of ['a', 'b', 'c']) mock.objects.set(`some/prefix/${key}`, Buffer.alloc(0));
    const methods: unknown[] = [];
    mock.intercept = (request, response) =>
      methods.push(request.method) && isRefused(request) && refuse(response, 400, 'NotImplemented');
    await store.delete(['a', 'missing']);
    await store.delete(['b']);
    expect(methods).toEqual(expected);
    expect([...mock.objects.keys()]).toEqual(['some/prefix/c']);
  });

  test('reports the progress of a download', async () => {
    const { mock, store } = await start();
    mock.objects.set('some/prefix/a', Buffer.alloc(2 ** 20));
    const onProgress = vi.fn();
    await store.get('a', { position: 1, onProgress });
    expect(onProgress.mock.calls.length).toBeGreaterThan(1);
  });

  test.each([
    ['stalls', 'TimeoutError', (response) => response.writeHead(200, { 'content-length': 9 }).write('part')],
    ['does not implement it', 'HTTP 501', (response) => refuse(response, 501, 'NotImplemented')],
    ['ignores the range', 'ignored the requested range', (response) => response.end('whole')],
    ['has no such bucket', 'NoSuchBucket', (response) => refuse(response, 404, 'NoSuchBucket')],
  ])('a read fails if the server %s', async (name, cause, answer) => {
    const mock = await MockS3.start();
    const store = new S3Store(parseS3Url(mock.url), name === 'stalls' ? 100 : undefined);
    mock.intercept = (_, response) => answer(response) || true;
    await expect(store.get('a', { position: name === 'stalls' ? 0 : 1 })).rejects.toMatchObject(failure(cause));
  });

  test('a web page is not taken for an empty listing', async () => {
    const { mock, store } = await start();
    mock.intercept = (_, response) => response.end('<html><body>Welcome</body></html>');
    await expect(keysOf(store)).rejects.toMatchObject(failure('not a listing'));
  });

  test('an abort signal ends a request that hangs', async () => {
    const { mock, store } = await start();
    const abort = new AbortController();
    mock.intercept = () => abort.abort(new Error('closing')) ?? true;
    await expect(store.get('a', abort)).rejects.toThrow(/^closing$/);
  });

  test('an error shows no secret, even if the server repeats it', async () => {
    const { mock, store } = await start();
    mock.intercept = (_, response) => refuse(response, 403, 'InvalidToken', `${TOKEN} is\nwrong`);
    const error = await store.put('a', text('1')).catch((error) => error);
    expect(error.message).toBe(`cannot write a in the object store ${mock.url}: InvalidToken: *** is wrong (HTTP 403)`);
    expect(inspect([error, store], { depth: null, showHidden: true })).not.toMatch(new RegExp(`${SECRET}|${TOKEN}`));
  });

  test('lists the sources of credentials if it finds none', async () => {
    const { store } = await start();
    vi.stubEnv('AWS_ACCESS_KEY_ID', undefined);
    await expect(store.get('a')).rejects.toMatchObject(failure('set AWS_ACCESS_KEY_ID'));
  });
});

describe("a store's URL", () => {
  test('object store URLs are parsed in the forms that people type', () => {
    expect(parseS3Url('S3://bucket//a b/c@d/?region=auto&endpoint=http%3A%2F%2F127.0.0.1:9000/')).toEqual({
      location: 's3://bucket/a b/c@d?endpoint=http://127.0.0.1:9000',
      bucket: 'bucket',
      prefix: 'a b/c@d/',
      endpoint: 'http://127.0.0.1:9000',
      region: 'auto',
    });
    expect(parseS3Url('s3://bucket')).toMatchObject({ location: 's3://bucket', prefix: '' });
    expect(openObjectStore(' file:///mnt/my objects/\n').location).toBe('file:///mnt/my%20objects');
  });

  test.each([
    ['s3://key:hunter2@bucket/a', 'takes no credentials'],
    ['s3://key:a/hunter2@bucket/a', 'takes no credentials'],
    ['s3://bucket?endpoint=http://key:hunter2@127.0.0.1', 'takes no credentials'],
    ['s3://bucket?secretKey=hunter2', 'the parameters are endpoint and region'],
    ['s3://bucket?endpoint=127.0.0.1:9000', 'expected an endpoint such as'],
    ['s3://bucket?endpoint=http://127.0.0.1?region=a', '"&" before the next parameter'],
    ['s3://127.0.0.1:9000/bucket', 'a server goes into ?endpoint='],
    ['s3://bucket/../a', 'the prefix has'],
    ['file://./objects', 'an absolute path'],
    ['file://', 'an absolute path'],
    ['/mnt/objects', 'file:///path'],
    ['gs://bucket', 'expected s3://'],
    [{}, 'expected a URL'],
  ])('%s is refused without being quoted', (url, advice) => {
    expect(() => openObjectStore(url)).toThrow(advice);
    expect(() => openObjectStore(url)).not.toThrow('hunter2');
  });
});

test('keys that are replaced again and again do not pass for wrong keys, even before the first success', async () => {
  const mock = await MockS3.start();
  const file = join(temporaryDirectory(), 'credentials');
  for (const name of ['ACCESS_KEY_ID', 'SECRET_ACCESS_KEY', 'SESSION_TOKEN']) vi.stubEnv(`AWS_${name}`, undefined);
  vi.stubEnv('AWS_SHARED_CREDENTIALS_FILE', file);
  let generation = 0;
  const renew = () =>
    writeFileSync(file, `[default]\naws_access_key_id = KEY${++generation}\naws_secret_access_key = secret\n`);
  renew();
  // Nine attempts and their pauses outlast the first contact. In each, the keys expire on the way, and again during the pause.
  let attempts = 0;
  mock.intercept = ({ headers }, response) => {
    if (++attempts <= 9) renew();
    return !headers.authorization!.includes(`=KEY${generation}/`) && refuse(response, 400, 'ExpiredToken');
  };
  await openObjectStore(mock.url).put('a', text('1'), { onRepeat: renew });
  expect([attempts, mock.objects.size]).toEqual([10, 1]);
});
