/** Starts `varve dev` for a suite. */
import { readFileSync } from 'node:fs';
import { startServer } from '../../dist/bench/peers/server.js';
import { freePorts } from '../../dist/harness/free-ports.js';
import { compiled } from '../../dist/harness/package-root.js';

const NODES = 3;

/**
 * Three nodes, with the listener that `flag` enables. Returns that listener's `host:port` on each node.
 * The nodes' process ids are added to `pids`, if the context has it.
 * @param more further flags of `varve dev`
 */
export async function startDevCluster(flag, { folder, cleanup, pids }, more = []) {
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
  const server = startServer({ name: 'varve', command: process.execPath, args, folder }, cleanup);
  await server.logged('"ready"');
  pids?.push(...JSON.parse(/"pids":(\[.*?\])/.exec(readFileSync(server.logFile, 'utf8'))[1]));
  return ports.slice(NODES).map((port) => `127.0.0.1:${port}`);
}
