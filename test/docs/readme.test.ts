// The programs of the README and the manual print their documented output, and can be run again. Those in TypeScript compile against the
// published types.
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { openQueues, queueMachines } from '../../src/queue/main.js';
import { freePorts, TestCluster } from '../cluster/harness.js';
import { createProject, documentedOutput, runDocumented, tsc } from '../example-project.js';
import { sharedDirectory } from '../temporary-directory.js';
import { blocksOf, filesOf, read, root, withTasks } from './pages.js';

const project = sharedDirectory();
const reference = (page: string, language = 'ts') => blocksOf(`docs/reference/${page}.md`, language);
const [log, queue, table, replicated] = blocksOf('README.md', 'ts');
const [queueLine, tableLine] = blocksOf('README.md', 'js')[0].split('\n');
const queues = reference('queues');
const tables = reference('tables', 'js');
const lock = tables.findIndex((block) => block.includes('withLock'));

const TYPESCRIPT = {
  'readme-log': log,
  'readme-queue': queue,
  'readme-table': table,
  'readme-replicated-queue': queue.replace(/const queues = .*/, queueLine),
  'readme-replicated-table': table.replace(/const table = .*/, tableLine),
  'readme-replicated-log': replicated,
  'embedding-tour': reference('embedding').join('\n'),
  'table-streams': reference('table-streams')[0],
  calls: reference('calls')[0],
  machines: reference('machines')[0],
  'host-process': reference('host-process')[0],
  queues: queues[0],
  'queues-tasks': queues.slice(1).join('\n'),
  'queues-on-a-node': reference('queue-engine')[0],
  clients: withTasks(reference('clients')),
  ...Object.fromEntries(
    filesOf('examples/library', /\.mjs$/).map((file) => [`library-${basename(file, '.mjs')}`, read(file)]),
  ),
};
const JAVASCRIPT = {
  embedding: reference('embedding', 'js')[0],
  tables: withTasks(tables.slice(0, lock)),
  'tables-lock': tables[lock],
  testing: blocksOf('docs/guides/testing.md', 'js')[0],
  tuning: blocksOf('docs/guides/tuning.md', 'js')[0],
};
const PROGRAMS = { ...TYPESCRIPT, ...JAVASCRIPT };

let cluster: TestCluster;
afterAll(() => cluster.close());

beforeAll(async () => {
  cluster = await TestCluster.start(1, { machines: queueMachines() });
  await openQueues(cluster.node(1), { shards: 1 });
  const [port, ...ports] = await freePorts(4);
  const withFreePorts = (code: string) =>
    code.replace(
      /9101, 9102, 9103|9101|9301/g,
      (found) => ({ 9101: cluster.node(1).port, 9301: port })[found] ?? ports,
    );

  await createProject(project);
  symlinkSync(fileURLToPath(new URL('node_modules/amqplib', root)), join(project, 'node_modules/amqplib'));
  for (const [name, code] of Object.entries(TYPESCRIPT))
    writeFileSync(join(project, `${name}.ts`), withFreePorts(code));
  for (const [name, code] of Object.entries(JAVASCRIPT))
    writeFileSync(join(project, `${name}.js`), withFreePorts(code));
  // Without skipLibCheck, the published declarations are checked too.
  const compilerOptions = { target: 'ES2023', lib: ['ES2023'], module: 'NodeNext', strict: true, types: ['node'] };
  writeFileSync(join(project, 'tsconfig.json'), JSON.stringify({ compilerOptions }));
  await tsc(project, '--skipDefaultLibCheck');
});

test.each(Object.keys(PROGRAMS))(
  'the program "%s" prints its documented output, and can be run again',
  async (name) => {
    const documented = documentedOutput(PROGRAMS[name]);
    // The program of testing.md makes its own assertions.
    if (name !== 'testing') expect(documented).not.toBe('');
    const [file, folder] = [join(project, `${name}.js`), join(project, name)];
    mkdirSync(folder);
    expect(await runDocumented(file, folder)).toBe(documented);
    await runDocumented(file, folder);
  },
);

test('the examples of the README that need only a folder are at most 10 lines each', () => {
  for (const example of [log, queue, table]) expect(example.trim().split('\n').length).toBeLessThanOrEqual(10);
});

test('every block of docs/reference/embedding.md is part of a program', () => {
  expect(read('docs/reference/embedding.md').match(/```.*?```/gs)).toHaveLength(1 + reference('embedding').length);
});
