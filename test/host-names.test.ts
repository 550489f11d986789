import dns from 'node:dns';
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { systemEnvironment } from '../src/system/environment.js';
import { HostNames } from '../src/system/host-names.js';
import { dial } from '../src/rpc/dial.js';
import { tcpTransport } from '../src/rpc/transport.js';

const at = (address) => [{ address, family: 4 }];
const failure = (code) => Object.assign(new Error(code), { code });

afterEach(() => void vi.useRealTimers().restoreAllMocks());

/** `zone` gives the answer and the delay of each name. */
function resolver(zone, hasChildren = true) {
  vi.useFakeTimers();
  const calls = { here: [], apart: [] };
  const ask = (where) => (host) => {
    calls[where].push(host);
    const [answer, ms = 1] = zone[host];
    return new Promise((resolve) => ms < Infinity && setTimeout(resolve, ms, answer));
  };
  const clock = {
    ...systemEnvironment,
    monotonic: Date.now,
    after: (ms, run) => setTimeout(run, ms),
    cancel: clearTimeout,
  };
  const names = new HostNames({ here: ask('here'), apart: hasChildren ? ask('apart') : async () => undefined }, clock);
  const within = (ms, host) => {
    const answer = names.resolve(host);
    return vi.advanceTimersByTimeAsync(ms).then(() => Promise.race([answer, 'no answer']));
  };
  return { names, calls, within };
}

test('hanging names take one thread and one lookup each, and another name is answered', async () => {
  const hanging = [[], Infinity];
  const { names, calls, within } = resolver({ a: hanging, b: hanging, c: hanging, good: [at('127.0.0.2')] });
  for (const host of 'abc'.repeat(100)) void names.resolve(host);
  expect(await within(1010, 'good')).toEqual(at('127.0.0.2'));
  expect(calls).toEqual({ here: ['a'], apart: ['a', 'b', 'c', 'good'] });
  expect(names.problem('a')).toContain('the lookup of a has no answer after 1010 ms');
  expect(names.problem('good')).toBe('');
});

test.each([true, false])('a late answer serves the next connection (child processes: %s)', async (hasChildren) => {
  const zone = { a: [at('127.0.0.2'), 5020] };
  const { within, calls } = resolver(zone, hasChildren);
  expect(await within(5000, 'a')).toBe('no answer');
  expect(await within(20, 'a')).toEqual(at('127.0.0.2'));
  zone.a[0] = at('127.0.0.3');
  expect(await within(6000, 'a')).toEqual(at('127.0.0.2'));
  expect(await within(250, 'a')).toEqual(at('127.0.0.3'));
  expect(calls.here).toHaveLength(hasChildren ? 1 : 3);
});

test('a changed address is used at once, and prompt answers need no child process', async () => {
  const zone = { a: [at('127.0.0.2')] };
  const { within, calls } = resolver(zone);
  await within(2000, 'a');
  zone.a = [at('127.0.0.3')];
  expect(await within(1, 'a')).toEqual(at('127.0.0.3'));
  expect(calls.apart).toEqual([]);
});

test.each([
  ['a failing name server', 'EAI_AGAIN', at('127.0.0.2')],
  ['a deleted name for five minutes', 'ENOTFOUND', failure('ENOTFOUND')],
])('the last good address outlasts %s', async (_, code, later) => {
  const zone = { a: [at('127.0.0.2')] };
  const { names, within } = resolver(zone);
  await within(1, 'a');
  zone.a = [failure(code)];
  expect(await within(300_000, 'a')).toEqual(at('127.0.0.2'));
  expect(names.problem('a')).toBe(`; the lookup failed (${code}), so its last address 127.0.0.2 was used`);
  expect(await within(1, 'a')).toEqual(later);
});

describe('while the lookups of this process hang', () => {
  function hang() {
    const held = [];
    vi.spyOn(dns, 'lookup').mockImplementation((_, __, callback) => held.push(callback));
    onTestFinished(() => held.forEach((callback) => void callback(failure('EAI_AGAIN'))));
  }

  // The resolver takes these short forms of a loopback address without a query, and Node.js takes them for names.
  test('a socket connects through a child process', async () => {
    const server = await tcpTransport.listen({ host: '127.0.0.1', port: 0, onStream: (stream) => stream.destroy() });
    onTestFinished(() => server.close());
    hang();
    const address = await new Promise((resolve, reject) => {
      const socket = tcpTransport.connect('127.1', server.port, () => {
        resolve(socket.remoteAddress);
        socket.destroy();
      });
      socket.on('error', reject);
    });
    expect(address).toBe('127.0.0.1');
  });

  test('a connection that times out names the lookup', async () => {
    hang();
    const dialled = dial({ host: '127.0.1', port: 1, handshake: {}, timeoutMs: 400 });
    await expect(dialled).rejects.toThrow('the lookup of 127.0.1 has no answer');
  });
});
