// Runs published packages on classic-level, on a local table and on a table of three nodes, and fails unless the results are the same.
// It installs the packages into a temporary folder.
//
//   node test/table/packages/run.mjs [PACKAGE…]
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { ClassicLevel } from 'classic-level';
import { Cleanup } from '../../../dist/harness/cleanup.js';
import { freePorts } from '../../../dist/harness/free-ports.js';
import { Node } from '../../../dist/src/main.js';
import { Table } from '../../../dist/src/table/main.js';

const PACKAGES = [
  ...['y-leveldb@0.2.0', 'yjs@13.6.33', 'search-index@6.0.1', 'quadstore@15.4.1', 'rdf-data-factory@2.1.0'],
  ...['datastore-level@13.0.1', 'interface-datastore@10.0.1', 'dynalite@4.0.0'],
];

const cleanup = new Cleanup();
const folder = cleanup.folder();
execFileSync('npm', ['install', '--prefix', folder, '--no-audit', '--no-fund', '--ignore-scripts', ...PACKAGES]);
copyFileSync(join(import.meta.dirname, 'workloads.mjs'), join(folder, 'workloads.mjs'));
const { WORKLOADS } = await import(pathToFileURL(join(folder, 'workloads.mjs')));
const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(WORKLOADS);
for (const name of names) assert(name in WORKLOADS, `expected one of ${Object.keys(WORKLOADS).join(', ')}`);

const peers = (await freePorts(3)).map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
const start = ({ id, ...listen }) =>
  Node.start({ clusterId: 'level', peers, nodeId: id, listen, dataDirectory: cleanup.folder(), formatIfMissing: true });
await Promise.all(peers.map(start));
const brokers = peers.map(({ host, port }) => `${host}:${port}`);

/** The databases, as classes with the constructor that packages expect. The first is the reference. */
const PLACES = {
  'classic-level': class extends ClassicLevel {
    constructor(name, options) {
      super(join(folder, 'level', name), options);
    }
  },
  'local table': class extends Table {
    constructor(name, options) {
      super({ ...options, directory: join(folder, 'table', name) });
    }
  },
  'three nodes': class extends Table {
    constructor(name, options) {
      // The replicas share this thread, and a call waits until all three have applied the large batch before it.
      super({ ...options, brokers, name, replicas: 3, requestTimeoutMs: 180_000 });
    }
  },
};

for (const name of names) {
  let expected;
  for (const [place, Level] of Object.entries(PLACES)) {
    const began = performance.now();
    try {
      const result = await WORKLOADS[name](Level);
      expected ??= result;
      assert.deepEqual(result, expected);
      console.log(`ok      ${name}, ${place}: ${((performance.now() - began) / 1000).toFixed(1)} s`);
    } catch (error) {
      console.log(`FAILED  ${name}, ${place}:`, error);
      process.exitCode = 1;
    }
  }
}
process.exit();
