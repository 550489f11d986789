/** A client has sent one-byte frames and closed its socket. The node's clock stands still unless the test moves it. */
import { connect } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import type { BrokerConnection } from '../../../src/listener/connection.js';
import { BrokerListener } from '../../../src/listener/listener.js';
import { systemEnvironment, turn } from '../../../src/system/environment.js';
import { startCluster, until } from '../../cluster/harness.js';

const FRAMES = 10;

/** Each frame pauses the connection, until `takeNext`. */
async function afterReset() {
  const sweeps: (() => void)[] = [];
  let stoppedAt: number | undefined;
  let aheadMs = 0;
  const environment = {
    ...systemEnvironment,
    monotonic: () => stoppedAt ?? performance.now() + aheadMs,
    every(ms: number, task: () => void) {
      sweeps.push(task);
      return systemEnvironment.every(ms, task);
    },
  };
  const cluster = await startCluster(1, { topics: [] }, () => ({ environment }));
  sweeps.length = 0;
  stoppedAt = performance.now();
  onTestFinished(() => {
    aheadMs = Math.max(0, stoppedAt - performance.now());
    stoppedAt = undefined;
  });
  const seen = { frames: 0 };
  let connection: BrokerConnection;
  const accept = (accepted: BrokerConnection) => {
    connection = accepted;
    const onFrame = () => {
      seen.frames++;
      connection.pause();
    };
    return { frameBytes: () => 1, onFrame, onClose() {} };
  };
  const listener = await BrokerListener.open(cluster.node(1), { name: 'toy', maxFrameBytes: 1, idleMs: 0, accept }, {});
  onTestFinished(() => listener.close());
  const socket = connect(listener.port, '127.0.0.1').on('error', () => {});
  socket.end(Buffer.alloc(FRAMES), () => socket.destroy());
  await until('the client has left', () => seen.frames > 0 && socket.destroyed);
  await until('a write has failed', () => {
    connection.write('receipt');
    return !connection.mayDeliver;
  });
  const pass = async (ms: number) => {
    stoppedAt += ms;
    for (const sweep of sweeps) sweep();
    await turn(systemEnvironment);
  };
  return { connection, seen, pass, takeNext: () => connection.resume() };
}

test.for([
  { node: 'slow', stepMs: 1000 },
  { node: 'frozen', stepMs: 10_000 },
])('a $node node handles all the frames of a client that has closed', async ({ stepMs }) => {
  const { seen, pass, takeNext } = await afterReset();
  for (let i = 1; i < FRAMES; i++) {
    await pass(stepMs);
    takeNext();
  }
  expect(seen.frames).toBe(FRAMES);
});

test('the connection of a client that has closed ends once its frames are stuck', async () => {
  const { connection, pass } = await afterReset();
  for (let i = 0; i < 4; i++) await pass(1000);
  expect(connection.closed).toBe(false);
  for (let i = 0; i < 2; i++) await pass(1000);
  expect(connection.closed).toBe(true);
});
