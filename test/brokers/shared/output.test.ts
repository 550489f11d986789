import { Writable } from 'node:stream';
import { expect, test } from 'vitest';
import { Budget } from '../../../src/listener/budget.js';
import { Output } from '../../../src/listener/output.js';
import { UnsentBodies } from '../../../src/listener/unsent-bodies.js';
import { systemEnvironment } from '../../../src/system/environment.js';

const KIB = 1024;

test('a few TLS readers of one batch each get it in one write, and a broadcast goes out in small ones', async () => {
  const budget = new Budget(2 ** 30);
  const bodies = new UnsentBodies(budget);
  const body = Buffer.alloc(256 * KIB);
  const sending = Array.from({ length: 10 }, () => {
    let writes = 0;
    const socket = Object.assign(new Writable({ writev: (_, done) => done(void writes++) }), { encrypted: true });
    const output = new Output(socket, budget, bodies, systemEnvironment, () => {});
    output.add(body);
    return new Promise((resolve) => output.afterSent(() => resolve(writes)));
  });
  expect(budget.usedBytes).toBe((8 * 256 + 2 * 64) * KIB);
  expect(await Promise.all(sending)).toEqual([1, 1, 1, 1, 1, 1, 1, 1, 4, 4]);
  expect(budget.usedBytes).toBe(0);
});

test.for([
  [10, [1, 4, 1]],
  [1000, [1, 1, 1, 1, 1, 1]],
])('a reader that takes %d ms for a slice gets slices of %j MiB', async ([ms, expected]) => {
  const [budget, slices] = [new Budget(2 ** 30), []];
  const environment = { ...systemEnvironment, monotonic: () => slices.length * ms };
  const socket = new Writable({ writev: (pieces, done) => done(void slices.push(pieces.length / 4)) });
  const output = new Output(socket, budget, new UnsentBodies(budget), environment, () => {});
  for (let i = 0; i < 24; i++) output.add(Buffer.alloc(256 * KIB));
  await new Promise((resolve) => output.afterSent(resolve));
  expect(slices).toEqual(expected);
});
