/** Ports for nodes that will be killed and come back. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { expect, onTestFinished, test, vi } from 'vitest';
import { freePorts } from '../../harness/free-ports.js';

test.skipIf(process.platform !== 'linux')(
  'the port of a node that is down is not free: its proxy still listens',
  async () => {
    const [taken] = (await freePorts(1)) as [number];
    const proxy = createServer().listen(taken, '127.0.0.2');
    onTestFinished(() => void proxy.close());
    await once(proxy, 'listening');
    // It is drawn first: ports begin at 10,000.
    const drawn = vi.spyOn(Math, 'floor').mockReturnValueOnce(taken - 10_000);
    onTestFinished(() => drawn.mockRestore());
    expect(await freePorts(1)).not.toEqual([taken]);
  },
);
