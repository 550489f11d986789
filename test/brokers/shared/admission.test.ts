/** The order and the rate of handshakes and hashes. listener.test.ts has the same with real sockets. */
import { createHash } from 'node:crypto';
import type { Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { setImmediate as turn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { Admission, hashThreads, MAX_WAITING_HASHES } from '../../../src/listener/admission.js';

function create(threads = 1) {
  let draws = 0;
  const admission = new Admission(
    threads,
    () => createHash('sha256').update(`${draws++}`).digest().readUInt32BE() / 2 ** 32,
  );
  const running: (() => void)[] = [];
  const hash = (from: string, user: string) =>
    admission.hash({ from }, user, () => new Promise<void>((end) => running.push(end)));
  const connect = (remoteAddress: string, begin: () => void, hello = Buffer.of(22)) => {
    const socket = Object.assign(new PassThrough(), { remoteAddress });
    admission.handshake(socket as unknown as Socket, () => {}, begin);
    socket.write(hello);
    return socket;
  };
  return { admission, running, hash, connect };
}

test('hashing leaves a core to the event loop and half of the thread pool to the store', () => {
  expect([1, 2, 4, 64].map((cores) => hashThreads(cores, undefined))).toEqual([1, 1, 2, 2]);
  expect(['1', 'x', '8', '64'].map((pool) => hashThreads(8, pool))).toEqual([1, 1, 4, 7]);
});

test('as many hashes run as there are threads, and the waiting ones are limited', async () => {
  const { hash, running } = create(3);
  for (let i = 0; i < 3 + MAX_WAITING_HASHES; i++) void hash('a', 'alice');
  await expect(hash('a', 'alice')).rejects.toMatchObject({ code: 'OVERLOADED' });
  expect(running).toHaveLength(3);
});

test.each([
  ['another address', (i: number) => ['b', `user-${i}`]],
  ['another user at its address', () => ['a', 'bob']],
])('a login does not wait for 2,000 wrong passwords of %s', async (_, otherOf) => {
  const { admission } = create();
  let wrong = 0;
  const fail = (i: number) => admission.hash({ from: otherOf(i)[0] }, otherOf(i)[1], () => Promise.reject(wrong++));
  const others = Promise.allSettled(Array.from({ length: 2000 }, (_, i) => fail(i)));
  expect(await admission.hash({ from: 'a' }, 'alice', async () => wrong)).toBeLessThan(10);
  await others;
  expect(wrong).toBe(2000);
});

test.each([1, 10, 500])('handshakes of 500 users at %i addresses stay just ahead of the hashes', async (addresses) => {
  const { connect, hash, running } = create();
  let begun = 0;
  for (let i = 0; i < 500; i++) connect(`${i % addresses}`, () => hash(`${i % addresses}`, `user-${begun++}`));
  for (let hashed = 0; hashed < 500; hashed++) {
    for (let i = 0; i < 4; i++) await turn();
    expect(begun - hashed).toBeLessThan(100);
    running.pop()!();
  }
  expect(begun).toBe(500);
});

test('handshakes go on at half the rate of hashes while their address has too many passwords waiting', async () => {
  const { connect, hash, running } = create();
  let begun = 0;
  for (let i = 0; i < 200; i++) void hash('a', `user-${i}`);
  for (let i = 0; i < 50; i++) connect('a', () => begun++);
  for (let hashed = 0; hashed < 20; hashed++) {
    running.pop()!();
    for (let i = 0; i < 4; i++) await turn();
  }
  expect(begun).toBe(10);
});

test('a turn begins at most four handshakes, and none for an oversized hello', async () => {
  const { connect } = create();
  let begun = 0;
  const oversized = connect('a', () => begun++, Buffer.alloc(20_000, 22));
  for (let i = 0; i < 40; i++) connect('a', () => begun++);
  for (let i = 0, before = 0; i < 40; i++, before = begun) {
    await turn();
    expect(begun - before).toBeLessThanOrEqual(4);
  }
  expect([begun, oversized.destroyed]).toEqual([40, true]);
});
