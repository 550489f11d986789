/** An operator runs the `varve` command, or the plain tool that does the nearest job. Their files are in the page cache. */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePorts } from '../../../harness/free-ports.js';
import { packageRoot } from '../../../harness/package-root.js';
import { Admin } from '../../../src/client/admin/admin.js';
import { Table } from '../../../src/table/main.js';
import { startNode } from '../adapters/backends.js';
import { PEERS } from './peers.js';
import type { Row, Side, Sides, Stage } from './rounds.js';

const LINES = 500_000;
const KEYS = { count: 200_000, perBatch: 1000 };
const TEXT = randomBytes(50).toString('hex');

let bundled: readonly string[] | undefined;

/** The `varve` command, bundled as in the package. A clone's loads hundreds of single files. */
function varve(...args: string[]): string[] {
  if (bundled === undefined) {
    execFileSync(process.execPath, ['scripts/bundle.mjs', '--start'], { cwd: packageRoot() });
    bundled = [process.execPath, join(packageRoot(), 'dist/start/src/cli/main.js')];
  }
  return [...bundled, ...args];
}

/** Runs a program to its end, with its output going to a file. */
function program({ folder, cleanup }: Stage, [command, ...args]: readonly string[], input = '/dev/null'): Side {
  return {
    async run() {
      const files = [openSync(input, 'r'), openSync(join(folder, 'output'), 'w')];
      const child = cleanup.spawn(command!, args, { stdio: [...files, 'pipe'] });
      for (const file of files) closeSync(file);
      const [errors, [code]] = await Promise.all([child.stderr!.toArray(), once(child, 'exit')]);
      if (code !== 0) throw new Error(`${command} ${args.join(' ')} has ended with ${code}: ${errors.join('')}`);
    },
  };
}

function besideBareNode(flag: string): Row['start'] {
  return async (stage) => ({
    varve: program(stage, varve(flag)),
    peer: program(stage, [process.execPath, '--eval', '0']),
  });
}

/** Both programs write to the same node, kcat through its Kafka listener. */
async function startProducing(stage: Stage): Promise<Sides> {
  const kafka = `127.0.0.1:${(await freePorts(1))[0]}`;
  const { brokers } = await startNode(stage.cleanup, ['--kafka-listen', kafka]);
  const admin = new Admin({ brokers });
  stage.atEnd(() => admin.close());
  await admin.ensureTopic('lines', { partitions: 1 });
  const lines = join(stage.folder, 'lines');
  writeFileSync(lines, `${TEXT}\n`.repeat(LINES));
  return {
    varve: program(stage, varve('produce', 'lines', '--broker', brokers[0]!), lines),
    peer: program(stage, ['kcat', '-P', '-b', kafka, '-t', 'lines', '-p', '0'], lines),
  };
}

async function startDumping(stage: Stage): Promise<Sides> {
  const directory = join(stage.folder, 'table');
  const table = new Table({ directory });
  for (let first = 0; first < KEYS.count; first += KEYS.perBatch) {
    const keys = Array.from({ length: KEYS.perBatch }, (_, i) => `key/${first + i}`);
    await table.batch(keys.map((key) => ({ type: 'put', key, value: TEXT })));
  }
  await table.close();
  const database = join(stage.folder, 'sqlite');
  const fill = `CREATE TABLE entries (key TEXT PRIMARY KEY, value TEXT) WITHOUT ROWID;
    INSERT INTO entries SELECT 'key/' || value, '${TEXT}' FROM generate_series(0, ${KEYS.count - 1})`;
  await program(stage, ['sqlite3', database, fill]).run();
  return {
    varve: program(stage, varve('table', 'dump', directory)),
    peer: program(stage, ['sqlite3', database, '.dump']),
  };
}

const ROWS: readonly Row[] = [
  { name: 'version', operation: '`varve --version`', peer: PEERS.node, target: 2, start: besideBareNode('--version') },
  { name: 'help', operation: '`varve --help`', peer: PEERS.node, target: 2, start: besideBareNode('--help') },
  {
    name: 'produce',
    operation: '`varve produce` of 500,000 lines',
    peer: PEERS.kcat,
    target: 4,
    start: startProducing,
  },
  {
    name: 'dump',
    operation: '`varve table dump` of 200,000 keys',
    peer: PEERS.sqliteShell,
    target: 4,
    start: startDumping,
  },
];

export const COMMAND_ROWS: readonly Row[] = ROWS.map((row) => ({ ...row, isProcess: true }));
