// The TypeScript examples of the README and docs/reference compile against the published types and print their documented output.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { freePorts } from '../cluster/harness.js';
import { createProject, tsc } from '../example-project.js';
import { sharedDirectory } from '../temporary-directory.js';
import { blocksOf, read } from './pages.js';
import { documentedOutput, runPrograms } from './programs.js';

const project = sharedDirectory();
const reference = (page: string) => blocksOf(`docs/reference/${page}.md`, 'ts');
const [embedded, replicated] = blocksOf('README.md', 'ts');
let programs: Record<string, string>;
let outputs: Record<string, string>;

beforeAll(async () => {
  const [port, ...ports] = await freePorts(4);
  programs = {
    embedded,
    replicated: replicated.replace('9101, 9102, 9103', ports.join()),
    embedding: reference('embedding').join('\n'),
    machines: reference('machines')[0].replace('9301', String(port)),
    queues: reference('queues').join('\n'),
  };
  // These examples need a cluster, so they are only compiled.
  const clients = [
    'const brokers: string[] = [];',
    'async function bill(_key: Buffer | null, _value: Buffer | null): Promise<void> {}',
    ...reference('clients'),
  ].join('\n');
  await createProject(project);
  for (const [name, code] of Object.entries({ ...programs, clients })) writeFileSync(join(project, `${name}.ts`), code);
  // Without skipLibCheck, the published declarations are checked too.
  const compilerOptions = { target: 'ES2023', module: 'NodeNext', strict: true, types: ['node'] };
  writeFileSync(join(project, 'tsconfig.json'), JSON.stringify({ compilerOptions }));
  await tsc(project, '--skipDefaultLibCheck');
  outputs = await runPrograms(project, Object.keys(programs));
});

test.each([
  ['the embedded example of the README', 'embedded'],
  ['the replicated example of the README', 'replicated'],
  ['the program in the blocks of docs/reference/embedding.md', 'embedding'],
  ['the example of docs/reference/machines.md', 'machines'],
  ['the idempotent consumer of docs/reference/queues.md', 'queues'],
])('%s compiles, prints its documented output, and exits', (_, name) => {
  expect(outputs[name]).not.toBe('');
  expect(outputs[name]).toBe(documentedOutput(programs[name]));
});

test('the embedded example of the README is at most 15 lines', () => {
  expect(embedded.trim().split('\n').length).toBeLessThanOrEqual(15);
});

test('every block of docs/reference/embedding.md is part of its program', () => {
  expect(read('docs/reference/embedding.md').match(/```.*?```/gs)).toHaveLength(reference('embedding').length);
});
