/** Scrapes a node that runs every listener. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { BROKERS } from '../../dist/src/cli/brokers/table.js';
import { Node } from '../../dist/src/main.js';
import { NodeMetrics } from '../../dist/src/metrics/node-metrics.js';

const listen = { host: '127.0.0.1', port: 0 };
const ATTEMPTS = 1000;

/** A metric's family. Within one, the node's order is kept, since a help text may refer to the previous metric. */
const family = ({ name }) => name.split('_', 2).join('_');

/** Scrapes until every metric name or prefix found in `source` appears, since brokers register metrics as they open. */
export async function scrapeMetrics(source) {
  const expected = Array.from(source.matchAll(/(?:name(?::| =) )['`](varve_\w+)/g), ([, name]) => name);
  const brokers = await Promise.all(BROKERS.map(({ load }) => load()));
  const dataDirectory = await mkdtemp(join(tmpdir(), 'varve-reference-'));
  const node = await Node.start({
    nodeId: 1,
    clusterId: 'reference',
    dataDirectory,
    listen,
    formatIfMissing: true,
    store: { temporary: true },
    machines: Object.assign({}, ...brokers.map(({ machines }) => machines)),
  });
  const metrics = new NodeMetrics(node);
  const listeners = [];
  try {
    for (const broker of brokers) listeners.push(await broker.listen(node, { listen, allowAnonymous: true }));
    await Promise.all(listeners.map(({ ready }) => ready));
    for (let attempt = 1; ; attempt++) {
      const lines = (await metrics.text()).matchAll(/^# HELP (\S+) (.*)\n# TYPE \S+ (\w+)$/gm);
      const found = Array.from(lines, ([, name, help, type]) => ({ name, type, help }));
      const missing = expected.filter((start) => !found.some(({ name }) => name.startsWith(start)));
      if (missing.length === 0) return found.sort((a, b) => (family(a) > family(b)) - (family(a) < family(b)));
      if (attempt === ATTEMPTS) throw new Error(`the node does not report ${missing.join(', ')}`);
      await sleep(50);
    }
  } finally {
    metrics.close();
    await Promise.all(listeners.map((listener) => listener.close()));
    await node.close();
    await rm(dataDirectory, { recursive: true });
  }
}
