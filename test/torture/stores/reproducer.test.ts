// A saved failure tests a fix: by its script without Varve, and by `--image`.
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { whyNoPowerCut } from '../../../harness/power/powered-disk.js';
import { findProgram } from '../../../harness/programs.js';
import { writeKeys } from '../../../harness/target/key-value.js';
import type { TargetOptions } from '../../../torture/main.js';
import { varve } from '../../cli/varve.js';
import { storeModules } from './modules.js';

const { out, verdictOf, moduleOf, logStore } = storeModules();

function edit(file: string, from: string, to: string): void {
  const text = readFileSync(file, 'utf8');
  expect(text).toContain(from);
  writeFileSync(file, text.replace(from, to));
}

const NO_FSYNC = "return void fs.writeFileSync(fd, JSON.stringify([key, value]) + '\\n');";
const TRUNCATION = 'fs.ftruncateSync(fd, size);';

function keepsTornTail(): string {
  const file = logStore({});
  edit(file, TRUNCATION, '/* bug */');
  edit(file, 'const lines = text', 'const lines = text.replace(/^[^\\n]+\\["probe[^]*/m, "")');
  return file;
}

interface Bug {
  readonly plant: () => string;
  /** What the fix replaces, and by what. */
  readonly fix: readonly [from: string, to: string];
  readonly options: TargetOptions;
  readonly needsRoot?: boolean;
}

const BUGS: Record<string, Bug> = {
  'a lost concurrent write': {
    plant: () => logStore({ before: 'if (isConcurrent) return;' }),
    fix: ['if (isConcurrent) return;', ''],
    options: {},
  },
  'an ignored error': {
    plant: () => logStore({ onError: '/* bug */' }),
    fix: ['/* bug */', 'process.exit(1);'],
    options: { only: ['fail-write'], states: 3 },
  },
  'a recovery that appends after a torn record': {
    plant: keepsTornTail,
    fix: ['/* bug */', TRUNCATION],
    options: { states: 6 },
  },
  'a missing fsync': {
    plant: () => logStore({ before: NO_FSYNC }),
    fix: [NO_FSYNC, ''],
    options: {},
    needsRoot: true,
  },
  "a missing fsync in a module's own workload": {
    plant: () =>
      moduleOf(`import fs from 'node:fs';
      export default {
        prepare: ({ data }) => fs.writeFileSync(data + '/log', ''),
        workload({ data, promise }) { fs.appendFileSync(data + '/log', 'a', { flush: false }); promise(1); },
        check: ({ data, promised }) => fs.statSync(data + '/log').size >= promised.length,
      };`),
    fix: ['flush: false', 'flush: true'],
    options: {},
    needsRoot: true,
  },
};

test.concurrent.for(Object.keys(BUGS))(
  'the script of %s fails before the fix and passes after it, also in another place',
  async (name, { skip, expect }) => {
    const { plant, fix, options, needsRoot } = BUGS[name]!;
    const reason = findProgram('python3') === undefined ? 'needs python3' : needsRoot && (await whyNoPowerCut());
    skip(Boolean(reason), reason || undefined);
    const file = plant();
    expect(await verdictOf(file, { ...options, out: join(dirname(file), 'out') })).toMatch(
      /^script .*\n.*\n +\| FAILED/m,
    );
    const moved = `${dirname(file)}-moved`;
    cpSync(dirname(file), moved, { recursive: true });
    rmSync(dirname(file), { recursive: true });
    const run = () =>
      spawnSync('python3', [join(moved, 'out/target-default-1/image/reproduce.py')], { encoding: 'utf8' });
    expect(run()).toMatchObject({ status: 1, stdout: expect.stringContaining('FAILED') });
    edit(join(moved, 'store.mjs'), ...fix);
    expect(run()).toMatchObject({ status: 0, stdout: expect.stringContaining('passed') });
  },
);

test('the script kills at the recorded call, says when a fix has removed that, and cannot tell without its control', async ({
  skip,
}) => {
  skip(findProgram('python3') === undefined, 'needs python3');
  const IN_PLACE = "fs.writeFileSync(data + '/a', '1');";
  const file = moduleOf(`import fs from 'node:fs';
    export default {
      settings: { default: { flush: 'none' } },
      prepare: ({ data }) => fs.writeFileSync(data + '/a', '0'),
      workload({ data, promise }) { ${IN_PLACE} promise(1); },
      check: ({ data, promised }) => fs.readFileSync(data + '/a', 'utf8') >= \`\${promised.length}\`,
    };`);
  const script = /^script +python3 (.*)\n.*tests any fix/m.exec(await verdictOf(file))![1]!;
  const run = () => spawnSync('python3', [script], { encoding: 'utf8' });
  expect(run()).toMatchObject({
    status: 1,
    stdout: expect.stringContaining('killed at the write of 1 bytes at 0 to a'),
  });
  edit(file, IN_PLACE, "fs.writeFileSync(data + '/new', '1'); fs.renameSync(data + '/new', data + '/a');");
  expect(run()).toMatchObject({ status: 0, stdout: expect.stringContaining('a fix has removed that call') });
  edit(file, "'node:fs'", "'not-installed'");
  expect(run()).toMatchObject({ status: 2, stderr: expect.stringContaining('cannot tell: the control fails') });
});

test('the image of a failure after two crashes fails before the fix and passes after it', async () => {
  const file = keepsTornTail();
  const image = /^image .*--image (.*)/m.exec(await verdictOf(file, { states: 6 }))![1]!;
  const replay = () => varve('torture', '--target', file, '--image', image, '--states', '6');
  expect(await replay()).toMatchObject({ code: 10, stdout: expect.stringContaining('after the first recovery') });
  edit(file, '/* bug */', TRUNCATION);
  expect(await replay()).toMatchObject({ code: 0 });
});

test('an image without a version is checked by the load of release 0.7.0, and one of a later release is refused', async () => {
  const image = join(out, 'released');
  mkdirSync(join(image, 'node-1'), { recursive: true });
  const sent: string[] = [];
  const put = (key: string, value: string) => writeFileSync(join(image, 'node-1', key), value);
  const load = { writes: 20, isConcurrent: false, seed: 1, version: 1 };
  await writeKeys(
    async () => ({ get() {}, put }),
    load,
    (one) => sent.push(`${sent.length} ${one}`),
    async () => {},
  );
  const debt = { sent, owed: sent.map((identity) => ({ identity, was: 'acknowledged' })), settled: [] };
  const file = moduleOf(`import fs from 'node:fs';
    export default { open: ({ data }) => ({
      put: (key, value) => fs.writeFileSync(data + '/' + key, value),
      get: (key) => (fs.existsSync(data + '/' + key) ? fs.readFileSync(data + '/' + key) : undefined) }) };`);
  const replay = (more: object) => {
    const manifest = { story: [], folder: `varve-released-${process.pid}`, ports: [[0, 0, 0, 0]], debt, ...more };
    writeFileSync(join(image, 'image.json'), JSON.stringify(manifest));
    return varve('torture', '--target', file, '--image', image);
  };
  expect(await replay({})).toMatchObject({ code: 0 });
  expect(await replay({ loadVersion: 2 })).toMatchObject({ code: 10 });
  expect(await replay({ loadVersion: 3 })).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('a later release'),
  });
});
