// The TypeScript examples of the README, docs/reference/embedding.md and docs/reference/machines.md compile against the
// published types and print their documented output.
import { execFile } from 'node:child_process';
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { freePorts } from '../cluster/harness.js';
import { blocksOf } from './pages.js';

const run = promisify(execFile);
const root = fileURLToPath(new URL('../..', import.meta.url));

let project: string;
beforeEach(async () => {
  project = await mkdtemp(join(tmpdir(), 'varve-readme-'));
  await mkdir(join(project, 'node_modules', '@types'), { recursive: true });
  await symlink(root, join(project, 'node_modules', 'varve'));
  await symlink(join(root, 'node_modules/@types/node'), join(project, 'node_modules/@types/node'));
  await writeFile(join(project, 'package.json'), '{"type":"module"}');
  await writeFile(
    join(project, 'tsconfig.json'),
    JSON.stringify({ compilerOptions: { target: 'ES2023', module: 'NodeNext', strict: true, types: ['node'] } }),
  );
});
afterEach(() => rm(project, { recursive: true, force: true }));

test('the embedded example of the README is at most 15 lines, compiles and prints its documented output', async () => {
  const readme = await readFile(join(root, 'README.md'), 'utf8');
  const example = /```ts\n([\s\S]*?)```/.exec(readme)?.[1];
  expect(example, 'README.md has a ```ts block').toBeDefined();
  expect(example!.trim().split('\n').length).toBeLessThanOrEqual(15);
  await expectToPrintWhatItSays(example!);
});

test('the replicated example of the README prints its documented output, and exits', async () => {
  const [, example] = blocksOf('README.md', 'ts');
  await expectToPrintWhatItSays(example!.replace('9101, 9102, 9103', (await freePorts(3)).join()));
});

test('the blocks of docs/reference/embedding.md, concatenated, are a program that prints its documented output', async () => {
  const page = await readFile(join(root, 'docs/reference/embedding.md'), 'utf8');
  const blocks = [...page.matchAll(/```(\w*)\n([\s\S]*?)```/g)];
  expect(blocks.map(([, language]) => language)).toEqual(blocks.map(() => 'ts'));
  await expectToPrintWhatItSays(blocks.map(([, , code]) => code).join('\n'));
});

test('the example of docs/reference/machines.md prints its documented output, and exits', async () => {
  const page = await readFile(join(root, 'docs/reference/machines.md'), 'utf8');
  const example = /```ts\n([\s\S]*?)```/.exec(page)![1]!;
  const [port] = await freePorts(1);
  await expectToPrintWhatItSays(example.replace('9301', String(port)));
});

test('the blocks of docs/reference/queues.md are a program whose consumer is idempotent', async () => {
  const page = await readFile(join(root, 'docs/reference/queues.md'), 'utf8');
  await expectToPrintWhatItSays([...page.matchAll(/```ts\n([\s\S]*?)```/g)].map(([, code]) => code).join('\n'));
});

test('the examples of docs/reference/clients.md compile, and so do the published declarations', async () => {
  const page = await readFile(join(root, 'docs/reference/clients.md'), 'utf8');
  const blocks = [...page.matchAll(/```ts\n([\s\S]*?)```/g)].map(([, code]) => code!);
  const surroundings = [
    'const brokers: string[] = [];',
    'async function bill(_key: Buffer | null, _value: Buffer | null): Promise<void> {}',
  ];
  await compile(["import 'varve/queue';", ...surroundings, ...blocks].join('\n'));
});

async function compile(program: string, ...flags: string[]): Promise<void> {
  await writeFile(join(project, 'example.ts'), program);
  await run(process.execPath, [join(root, 'node_modules/typescript/bin/tsc'), '-p', project, ...flags], {
    cwd: project,
  });
}

async function expectToPrintWhatItSays(program: string): Promise<void> {
  await compile(program, '--skipLibCheck');
  const { stdout } = await run(process.execPath, ['example.js'], { cwd: project });
  const promised = [...program.matchAll(/\/\/ prints: (.*)$/gm)].map((match) => match[1]);
  expect(promised.length).toBeGreaterThan(0);
  expect(stdout.trim().split('\n')).toEqual(promised);
}
