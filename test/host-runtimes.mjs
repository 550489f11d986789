/** The programs of host-runtimes.test.ts, which each need a process of their own. They print their result as JSON. */
import cluster from 'node:cluster';
import { once } from 'node:events';
import { connect } from 'node:net';
import { addon } from '../dist/src/disk/addon.js';
import { startListener } from '../dist/src/exports/broker.js';
import { Node, openStore } from '../dist/src/main.js';

const [program, directory, sharedPort] = process.argv.slice(2);
const host = '127.0.0.1';
const store = { journalFileBytes: 2 ** 20, reserveBytes: 0 };

async function withoutExternalBuffers() {
  addon().segmentWindow = () => null;
  const log = await (await openStore(directory, { ...store, create: true })).openLog('events', 0);
  const value = Buffer.alloc(100_000, 'value');
  await log.append([{ value }]);
  const [{ records }, { views }] = [await log.read(0), await log.readViews(0)];
  return [records[0].value.equals(value), views[0].includes(value)];
}

/** Each worker runs a node on port 0. The first also shares a port, on which it greets each client. */
async function serveAsWorker() {
  const { id } = cluster.worker;
  const options = { nodeId: 1, clusterId: `c${id}`, dataDirectory: `${directory}/${id}`, formatIfMissing: true };
  const node = await Node.start({ ...options, listen: { host, port: 0 }, store });
  const accept = (connection) => {
    connection.write(Buffer.from('hello'));
    return { frameBytes: () => 0, onFrame() {}, onClose() {} };
  };
  const listen = { listen: { host, port: Number(sharedPort) }, sharePort: true };
  if (id === 1)
    await startListener(node, listen, { protocol: { name: 'greeter', maxFrameBytes: 1, idleMs: 0, accept } });
  process.send(node.port);
}

async function withWorkers() {
  const ports = await Promise.all([1, 2].map(async () => (await once(cluster.fork(), 'message'))[0]));
  for (let attempts = 0; attempts < 3000; attempts++) {
    const greeting = await once(connect(Number(sharedPort), host), 'data').catch(() => undefined);
    if (greeting !== undefined) return { distinctPorts: new Set(ports).size, greeting: `${greeting}` };
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

if (cluster.isWorker) {
  await serveAsWorker();
} else {
  console.log(JSON.stringify(await { withoutExternalBuffers, withWorkers }[program]()));
  const workers = Object.values(cluster.workers);
  await Promise.all(workers.map(({ process: child }) => child.kill('SIGKILL') && once(child, 'exit')));
  process.exit();
}
