import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { expect, test } from 'vitest';
import type { Clock } from '../../harness/emulation/alarm-clock.js';
import { ENVIRONMENTS, emulatedMachine, parseLimits } from '../../harness/emulation/limits.js';
import { Link } from '../../harness/emulation/link.js';
import { compiled } from '../../harness/package-root.js';

/** Simulated time, in which every timer is `lateMs` late. */
function simulation(lateMs = 0) {
  const timers: [number, () => void][] = [];
  let nowMs = 0;
  const clock: Clock = { now: () => nowMs, at: (timeMs, callback) => void timers.push([timeMs, callback]) };
  const flow = (delayMs: number) => ({
    delayMs,
    lastAtMs: Number.NaN,
    deliver() {
      this.lastAtMs = nowMs;
    },
  });
  const run = (): void => {
    while (timers.length > 0) {
      const [timeMs, callback] = timers.sort(([a], [b]) => a - b).shift()!;
      if (timeMs > nowMs) nowMs = timeMs + lateMs;
      callback();
    }
  };
  return { clock, flow, run };
}

test.each([0, 5])('emulated connections share the bandwidth, with timers %i ms late', (lateMs) => {
  const { clock, flow, run } = simulation(lateMs);
  const link = new Link(100, clock);
  const flows = [flow(0.5), flow(0)];
  for (const one of flows) link.send(one, Buffer.alloc(12.5e6));
  run();
  for (const { lastAtMs } of flows) expect(lastAtMs / 2000).toBeCloseTo(1, 1);
});

test("a small message takes the delay, and does not wait for another connection's backlog", () => {
  const { clock, flow, run } = simulation();
  const link = new Link(1000, clock);
  const [alone, behind] = [flow(15), flow(15)];
  link.send(alone, Buffer.alloc(100));
  link.send(flow(15), Buffer.alloc(10e6));
  link.send(behind, Buffer.alloc(100));
  run();
  expect(alone.lastAtMs).toBe(15);
  expect(behind.lastAtMs).toBeLessThan(17);
});

test('an emulated process echoes more than its buffers hold, then the end of the stream, and exits', async () => {
  const echo = `const server = require('net').createServer({ allowHalfOpen: true }, (socket) => { socket.pipe(socket); server.close() })
    .listen(0, '127.0.0.1', () => console.log(server.address().port))`;
  const server = spawn(...emulatedMachine(ENVIRONMENTS.cloud)!.command(process.execPath, ['-e', echo]));
  const [exit, notice] = [once(server, 'exit'), buffer(server.stderr)];
  const sent = randomBytes(20e6);
  const socket = connect(Number(`${await once(server.stdout, 'data')}`), '127.0.0.1').end(sent);
  expect((await buffer(socket)).equals(sent)).toBe(true);
  expect(await exit).toEqual([0, null]);
  expect(`${await notice}`).toContain('emulated: fsync 1.5 ms, 3,000 IOPS, 125 MiB/s, round trip 1 ms, 1 Gbit/s');
});

test('every byte that a socket reads in place passes through the emulated link', async () => {
  const sink = `const { Link } = require(${JSON.stringify(compiled('harness/emulation/link.js'))});
    const { readInPlace } = require(${JSON.stringify(compiled('src/rpc/in-place-socket.js'))});
    const { send } = Link.prototype;
    let [carried, read] = [0, 0];
    Link.prototype.send = function (flow, bytes) { carried += bytes?.length ?? 0; send.call(this, flow, bytes) };
    const server = require('net').createServer({ pauseOnConnect: true, allowHalfOpen: true }, (accepted) => {
      const socket = readInPlace(accepted);
      socket.on('data', ({ length }) => (read += length)).on('end', () => socket.end([carried, read].join()));
      server.close();
    }).listen(0, '127.0.0.1', () => console.log(server.address().port))`;
  const server = spawn(...emulatedMachine({ linkMbps: 100 })!.command(process.execPath, ['-e', sink]));
  const exit = once(server, 'exit');
  const socket = connect(Number(`${await once(server.stdout, 'data')}`), '127.0.0.1').end(Buffer.alloc(2e6));
  expect(`${await buffer(socket)}`).toBe('2000000,2000000');
  expect(await exit).toEqual([0, null]);
});

test('explicit limits override those of a named environment, and unknown ones are refused', () => {
  expect(parseLimits('cloud,fsyncMs=150')).toEqual({ ...ENVIRONMENTS.cloud, fsyncMs: 150 });
  expect(() => parseLimits('fsync=2')).toThrow('one of fsyncMs');
});
