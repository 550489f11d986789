/** Starts `varve dev` for a suite. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ServerProcess, untilReady } from '../../dist/bench/peers/server-process.js';
import { freePorts } from '../../dist/harness/free-ports.js';
import { compiled } from '../../dist/harness/package-root.js';

const NODES = 3;

/**
 * Three nodes, with the listener that `flag` enables. Returns that listener's `host:port` on each node.
 * @param more further flags of `varve dev`
 */
export async function startDevCluster(flag, { folder, cleanup }, more = []) {
  const ports = await freePorts(2 * NODES, { consecutive: true });
  const args = [
    compiled('src/cli/main.js'),
    'dev',
    '--json',
    '--port',
    `${ports[0]}`,
    flag,
    `${ports[NODES]}`,
    ...more,
  ];
  const server = new ServerProcess({ name: 'varve', command: process.execPath, args, folder }, cleanup);
  await untilReady('varve dev', [server], async () => {
    if (!readFileSync(join(folder, 'varve.log'), 'utf8').includes('"ready"')) throw new Error('it is still starting');
  });
  return ports.slice(NODES).map((port) => `127.0.0.1:${port}`);
}
