// Only a refused connection to a peer's port starts an election at once; other probe results do not.
import { EventEmitter } from 'node:events';
import { expect, test } from 'vitest';
import { isRefused } from '../../../src/cluster/wire/port-probe.js';
import { systemEnvironment } from '../../../src/system/environment.js';
import type { ByteStream } from '../../../src/rpc/transport.js';

const NEVER_MS = 2 ** 30;

type Event = (stream: EventEmitter, onConnect: () => void, aborter: AbortController) => void;

const fails =
  (code: string): Event =>
  (stream) =>
    stream.emit('error', Object.assign(new Error(code), { code }));

test.each<[string, boolean, Event, number]>([
  ['a refusal', true, fails('ECONNREFUSED'), NEVER_MS],
  ['no route', false, fails('EHOSTUNREACH'), NEVER_MS],
  ['an unknown name', false, fails('ENOTFOUND'), NEVER_MS],
  ['a listener', false, (_, onConnect) => onConnect(), NEVER_MS],
  ['silence', false, () => {}, 1],
  ['an abort', false, (_, __, aborter) => aborter.abort(), NEVER_MS],
])('after %s, the probe reports refused as %s, and closes the stream', async (_, refused, event, timeoutMs) => {
  let isDestroyed = false;
  const stream = Object.assign(new EventEmitter(), {
    destroy: () => {
      isDestroyed = true;
    },
  });
  const aborter = new AbortController();
  const connect = (_host: string, _port: number, onConnect: () => void): ByteStream => {
    queueMicrotask(() => event(stream, onConnect, aborter));
    return stream as unknown as ByteStream;
  };
  const address = { host: '127.0.0.1', port: 1 };
  expect(await isRefused({ connect }, address, systemEnvironment, timeoutMs, aborter.signal)).toBe(refused);
  expect(isDestroyed).toBe(true);
});
