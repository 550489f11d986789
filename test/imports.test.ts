// The linter's rules for imports and determinism (biome.json, scripts/imports.grit), run on a small project with known mistakes.
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { temporaryDirectory } from './temporary-directory.js';

const root = fileURLToPath(new URL('..', import.meta.url));

const ALLOWED = {
  'src/store/ok.ts': "export * from '../log/partition/a.js';",
  'src/queue/engine/ok.ts': "export * from '../../main.js';",
  'src/queue/engine/names.ts': "export * from '../../access/queue-names.js';",
  'src/listener/ok.ts': "export * from '../queue/engine/a.js';",
  'src/brokers/amqp/ok.ts': "import './server/a.js';\nimport '../../listener/a.js';\nimport '../../exchange/a.js';",
  'src/log/hash.ts': "export { createHash } from 'node:crypto';",
  'src/rpc/transport.ts': "import 'node:net';",
};

const REFUSED = {
  'src/log/partition/upward.ts': "export type { A } from '../../store/a.js';",
  'src/cluster/replica/sibling.ts': "await import('../node/a.js');",
  'src/log/child.ts': "export * from './partition/a.js';",
  'src/raft/outside.ts': "export * from '../errors/errors.js';",
  'src/client/storage.ts': "export * from '../store/a.js';",
  'src/queue/engine/internal.ts': "export * from '../../log/a.js';",
  'src/queue/engine/access.ts': "export * from '../../access/a.js';",
  'src/queue/engine/broker.ts': "export * from '../../brokers/a.js';",
  'src/listener/internal.ts': "export * from '../errors/errors.js';",
  'src/brokers/kafka/main.ts': "export * from '../../testing/a.js';",
  'src/brokers/activemq/other.ts': "export * from '../amqp/server/a.js';",
  'src/exchange/listener.ts': "export * from '../brokers/amqp/protocol/a.js';",
  'src/exchange/internal.ts': "export * from '../cluster/a.js';",
  'src/http/listener.ts': "export * from '../brokers/amqp/server/a.js';",
  'src/access/node.ts': "export * from '../cluster/a.js';",
  'src/unlisted/a.ts': "export * from '../errors/errors.js';",
  'src/cli/harness.ts': "export * from '../../harness/a.js';",
  'harness/torture.ts': "export * from '../torture/a.js';",
  'torture/bench.ts': "export * from '../bench/a.js';",
  'torture/test.ts': "export * from '../test/a.js';",
  'bench/torture.ts': "export * from '../torture/checker/a.js';",
  'src/disk/cycle-a.ts': "import './cycle-b.js';",
  'src/disk/cycle-b.ts': "import './cycle-a.js';",
  'src/raft/clock.ts': 'Date.now();',
  'src/cluster/clock.ts': 'performance.now();',
  'src/client/timer.ts': 'setImmediate(() => {});',
  'src/queue/engine/random.ts': 'Math.random();',
  'src/listener/random.ts': "export { randomUUID } from 'node:crypto';",
  'src/brokers/socket.ts': "export { connect } from 'node:net';",
  'src/rpc/socket.ts': "export { connect } from 'node:tls';",
  'src/http/origin.ts': 'export const purge = (node) => node.cluster.deleteTopic("orders");',
  'src/store/timer.ts': "export { setTimeout } from 'node:timers/promises';",
};

test('the linter refuses imports that point the wrong way or form a cycle, and real I/O or time in simulated code', () => {
  const project = temporaryDirectory();
  for (const file of ['biome.json', 'scripts/imports.grit', 'scripts/origins.grit', '.gitignore'])
    cpSync(join(root, file), join(project, file));
  for (const [file, code] of Object.entries({ ...ALLOWED, ...REFUSED })) {
    mkdirSync(dirname(join(project, file)), { recursive: true });
    writeFileSync(join(project, file), `${code}\n`);
  }
  const { stdout } = spawnSync(join(root, 'node_modules/.bin/biome'), ['lint', '--reporter=github'], {
    cwd: project,
    encoding: 'utf8',
  });
  const files = [...stdout.matchAll(/^::error .*?file=([^,]+)/gm)].map(([, file]) => file!.replace(`${project}/`, ''));
  expect(files.sort()).toEqual(Object.keys(REFUSED).sort());
});
