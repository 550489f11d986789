// The programs of the README and the manual print their documented output. Those in TypeScript compile against the published types.
import { execFile } from 'node:child_process';
import { symlinkSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { beforeAll, expect, test } from 'vitest';
import { freePorts, TestCluster } from '../cluster/harness.js';
import { createProject, tsc } from '../example-project.js';
import { sharedDirectory } from '../temporary-directory.js';
import { blocksOf, filesOf, read, root } from './pages.js';

const project = sharedDirectory();
const reference = (page: string) => blocksOf(`docs/reference/${page}.md`, 'ts');
const [embedded, replicated] = blocksOf('README.md', 'ts');
const library = filesOf('examples/library', /\.mjs$/).map((file) => [file, `library-${basename(file, '.mjs')}`]);
let programs: Record<string, string>;
let outputs: Record<string, string>;

const RUNNER = `
  import { mkdirSync, rmSync } from 'node:fs';
  for (const name of process.argv.slice(1)) {
    mkdirSync(name);
    process.chdir(name);
    await import('./' + name + '.js');
    process.chdir('..');
    rmSync(name, { recursive: true });
    process.stdout.write('\\0');
  }`;

/**
 * Runs each `<name>.js` of the project in an empty directory. They share one process, which loads Varve once, and which exits only
 * if none of them has left anything open.
 * @returns the output of each, by name
 */
async function runPrograms(names: string[]): Promise<Record<string, string>> {
  const args = ['--input-type=module', '--eval', RUNNER, ...names];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: project });
  const outputs = stdout.split('\0');
  const late = outputs.pop();
  if (late !== '') throw new Error(`printed after the last program had ended: ${late}`);
  return Object.fromEntries(names.map((name, i) => [name, outputs[i]]));
}

beforeAll(async () => {
  const [port, ...ports] = await freePorts(4);
  programs = {
    embedded,
    replicated: replicated.replace('9101, 9102, 9103', ports.join()),
    embedding: reference('embedding').join('\n'),
    tables: reference('tables')[0],
    'table-streams': reference('table-streams')[0],
    machines: reference('machines')[0].replace('9301', String(port)),
    host: reference('host-process')[0].replace('9301', String(port)),
    queues: reference('queues').join('\n'),
  };
  for (const [file, name] of library) programs[name] = read(file).replace('9101, 9102, 9103', ports.join());
  // These examples need a cluster, so they are only compiled.
  const clients = [
    'const brokers: string[] = [];',
    'async function bill(_key: Buffer | null, _value: Buffer | null): Promise<void> {}',
    ...reference('clients'),
  ].join('\n');
  await createProject(project);
  for (const [name, code] of Object.entries({ ...programs, clients })) writeFileSync(join(project, `${name}.ts`), code);
  // Without skipLibCheck, the published declarations are checked too.
  const compilerOptions = { target: 'ES2023', lib: ['ES2023'], module: 'NodeNext', strict: true, types: ['node'] };
  writeFileSync(join(project, 'tsconfig.json'), JSON.stringify({ compilerOptions }));
  await tsc(project, '--skipDefaultLibCheck');

  symlinkSync(fileURLToPath(new URL('node_modules/amqplib', root)), join(project, 'node_modules/amqplib'));
  const cluster = await TestCluster.start(1);
  for (const guide of ['testing', 'tuning']) {
    programs[guide] = blocksOf(`docs/guides/${guide}.md`, 'js')[0].replace('9101', `${cluster.node(1).port}`);
    writeFileSync(join(project, `${guide}.js`), programs[guide]);
  }
  outputs = await runPrograms(Object.keys(programs)).finally(() => cluster.close());
});

test.each([
  ['the embedded example of the README', 'embedded'],
  ['the replicated example of the README', 'replicated'],
  ['the program in the blocks of docs/reference/embedding.md', 'embedding'],
  ['the example of docs/reference/machines.md', 'machines'],
  ['the example of docs/reference/host-process.md', 'host'],
  ['the example of docs/reference/tables.md', 'tables'],
  ['the example of docs/reference/table-streams.md', 'table-streams'],
  ['the example of docs/reference/queues.md', 'queues'],
  ['the program of docs/guides/testing.md', 'testing'],
  ['the program of docs/guides/tuning.md', 'tuning'],
  ...library,
])('%s prints its documented output, and exits', (_, name) => {
  const documented = Array.from(programs[name].matchAll(/\/\/ prints: (.*\n)/g), ([, line]) => line).join('');
  // The program of testing.md makes its own assertions.
  if (name !== 'testing') expect(documented).not.toBe('');
  expect(outputs[name]).toBe(documented);
});

test('the embedded example of the README is at most 15 lines', () => {
  expect(embedded.trim().split('\n').length).toBeLessThanOrEqual(15);
});

test('every block of docs/reference/embedding.md is part of its program', () => {
  expect(read('docs/reference/embedding.md').match(/```.*?```/gs)).toHaveLength(reference('embedding').length);
});
