/** Allocation of ports for nodes that will be killed and restarted. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../harness/free-ports.js';
import { compiled } from '../../harness/package-root.js';

/** Returns the port that `freePorts` will try next, within its current block. */
async function nextPort(): Promise<number> {
  const [port] = (await freePorts(1)) as [number];
  return port % 100 === 99 ? nextPort() : port + 1;
}

test.skipIf(process.platform !== 'linux')(
  'the port of a node that is down is not free: its proxy still listens',
  async () => {
    const taken = await nextPort();
    const proxy = createServer().listen(taken, '127.0.0.2');
    onTestFinished(() => void proxy.close());
    await once(proxy, 'listening');
    expect(await freePorts(1)).not.toEqual([taken]);
  },
);

test('no port is allocated twice, and ports requested as consecutive have no gap', async () => {
  const lists = await Promise.all([60, 60, 60].map((count) => freePorts(count, { consecutive: true })));
  expect(new Set(lists.flat()).size).toBe(180);
  expect(lists.map((ports) => ports.at(-1)! - ports[0]!)).toEqual([59, 59, 59]);
});

test('a process that picks a port block in use by another process takes a different block', async () => {
  const block = Math.floor((await nextPort()) / 100);
  const script = `
    const { freePorts } = await import(${JSON.stringify(compiled('harness/free-ports.js'))});
    const { floor } = Math;
    // Force the block choice: the first call of Math.floor counts the port blocks, and the second picks one.
    let calls = 0;
    Math.floor = (value) => (++calls === 2 ? ${block - 100} : floor(value));
    console.log(String(await freePorts(1)));`;
  const port = Number(execFileSync(process.execPath, ['--input-type=module', '--eval', script]));
  expect(port).toBeGreaterThan(10_000);
  expect(Math.floor(port / 100)).not.toBe(block);
});
