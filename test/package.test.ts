/**
 * Every usual way to install Varve, each from a fresh clone of the working tree into an empty project. It installs from the npm
 * registry, so it runs only with PACKAGE=1. With ccache on the PATH the addon is compiled once instead of four times.
 * TARBALL names a release's tarball, to be tested in place of the one that `npm pack` makes.
 */
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { problemsOfAddons } from '../scripts/addon-targets.mjs';
import { installManager, MANAGERS } from './package/managers.mjs';
import { commitWorkingTree, copyProject, pathWithoutCompiler, RUNNERS, root, run } from './package/workspace.mjs';
import { sharedDirectory } from './temporary-directory.js';
import { blocksOf } from './docs/pages.js';
import { documentedOutput, runDocumented } from './example-project.js';
import { onRequest } from './requirements.js';

/** Needs the addon, each codec and the table. Prints "b". */
const NATIVE_PROGRAM = `import { mkdtempSync } from 'node:fs';
  import { openStore } from 'varve';
  import { Table } from 'varve/table';
  const store = await openStore(mkdtempSync('store-'), { create: true });
  const log = await store.openLog('events', 0);
  for (const compression of ['lz4', 'snappy', 'zstd']) await log.append([{ value: 'x'.repeat(999) }], { compression });
  await store.close();
  const table = new Table({ directory: mkdtempSync('table-') });
  await table.put('a', 'b');
  console.log(await table.get('a'));
  await table.close();`;

/** The log, the job queue and the table. */
async function expectReadmeExample(project: string): Promise<void> {
  for (const example of blocksOf('README.md', 'ts').slice(0, 3)) {
    writeFileSync(join(project, 'example.js'), example);
    expect(await runDocumented(join(project, 'example.js'), project)).toBe(documentedOutput(example));
  }
}

async function expectBenchReport(project: string): Promise<void> {
  const events = Array.from({ length: 500 }, (_, id) =>
    JSON.stringify({ id, city: 'Zürich', total: (id * 7919) % 1000 }),
  );
  writeFileSync(join(project, 'orders.jsonl'), events.join('\n'));
  const cell = '--acks all --flush sync --batch 16KiB --compression zstd --size 1k';
  const short = '--rounds 1 --seconds 200ms --warmup 0 --survival none --no-curves';
  const files = '--payload orders.jsonl --json result.json --html report.html';
  await run(project, 'npx', `varve bench --preset quick ${cell} ${short} ${files}`.split(' '));
  const { plan, cells } = JSON.parse(readFileSync(join(project, 'result.json'), 'utf8'));
  expect(plan.payloadFile).toMatch(/orders\.jsonl$/);
  expect(cells).toHaveLength(1);
  expect(readFileSync(join(project, 'report.html'), 'utf8')).toContain('orders.jsonl');
}

describe('installing', { ...onRequest('PACKAGE'), timeout: 10 * 60_000 }, () => {
  const folder = sharedDirectory();
  const origin = join(folder, 'origin');
  const release = process.env['TARBALL'];

  beforeAll(() => commitWorkingTree(origin));

  async function freshClone(name: string): Promise<string> {
    await run(folder, 'git', ['clone', '-q', origin, name]);
    return join(folder, name);
  }

  function emptyProject(name: string): string {
    mkdirSync(join(folder, name));
    writeFileSync(join(folder, name, 'package.json'), '{"type":"module"}');
    return join(folder, name);
  }

  test('from a git URL', async () => {
    const project = emptyProject('git-project');
    await run(project, 'npm', ['install', `git+file://${origin}`]);
    // The addon came compiled from npm's temporary clone.
    expect(readdirSync(join(project, 'node_modules/varve/prebuilds'))).toEqual([`linux-${process.arch}`]);
    await expectReadmeExample(project);
    await expectBenchReport(project);
  });

  describe('from the tarball, where there is no compiler', () => {
    const alone = join(folder, 'tarball-project');
    const withTools = join(folder, 'tests-project');
    const packed = join(alone, 'node_modules/varve');
    let tarball: string;
    let bare: { PATH: string };

    async function pack(): Promise<string> {
      const clone = await freshClone('packed');
      const { stdout } = await run(clone, 'npm', ['pack', '--json']);
      expect((await run(clone, 'git', ['status', '--porcelain'])).stdout).toBe('');
      return join(clone, JSON.parse(stdout)[0].filename);
    }

    beforeAll(async () => {
      tarball = release === undefined ? await pack() : resolve(release);
      bare = { PATH: await pathWithoutCompiler(join(folder, 'bin')) };
      await run(emptyProject('tarball-project'), 'npm', ['install', tarball], bare);
      copyProject(withTools);
      await run(withTools, 'npm', ['install', '--ignore-scripts', tarball, `node-linux-${process.arch}@26`], bare);
    }, 10 * 60_000);

    test('the install has at most 40 packages and 35 MB, counting the addons of other platforms', async () => {
      const { packages } = JSON.parse(readFileSync(join(alone, 'node_modules/.package-lock.json'), 'utf8'));
      expect(Object.keys(packages).length).toBeLessThanOrEqual(40);
      const bytes = async (path: string) => Number.parseInt((await run(alone, 'du', ['-sB1', path])).stdout, 10);
      const allAddons = 3e6;
      expect((await bytes('node_modules')) - (await bytes(`${packed}/prebuilds`)) + allAddons).toBeLessThan(35e6);
    });

    test.runIf(release)('a release has the addons of every platform', () => {
      expect(problemsOfAddons(join(packed, 'prebuilds'))).toEqual([]);
    });

    test('the addons export their entry point and nothing else', async () => {
      const files = readdirSync(join(packed, 'prebuilds'), { recursive: true }).filter((file) => /\.node$/.test(file));
      expect(files).not.toEqual([]);
      for (const file of files) {
        const { stdout } = await run(packed, 'nm', ['-Dj', '--defined-only', `prebuilds/${file}`]);
        expect(stdout.trim().split('\n')).toEqual(['napi_register_module_v1', 'node_api_module_get_api_version_v1']);
      }
    });

    test('the package has the licenses of the code that it bundles', () => {
      const licenses = readFileSync(join(packed, 'dist/THIRD-PARTY-LICENSES.txt'), 'utf8');
      for (const name of ['pino', 'msgpackr', 'kafkajs', 'd3-scale', 'node-addon-api']) {
        expect(licenses).toMatch(new RegExp(`^${name} \\d.*\n\n[^=]*Copyright`, 'm'));
      }
    });

    test("the SBOM lists every package that has a license notice, the console's too", () => {
      const read = (file: string) => readFileSync(join(packed, 'dist', file), 'utf8');
      const notices = read('THIRD-PARTY-LICENSES.txt') + read('console/licenses.txt');
      const noticed = new Set(notices.match(/(?<=^={80}\n)\S+ \d\S*/gm));
      const { components } = JSON.parse(read('sbom.cdx.json'));
      expect(new Set(components.map(({ name, version }) => `${name} ${version}`))).toEqual(noticed);
      expect(components.map(({ name }) => name)).toEqual(expect.arrayContaining(['pino', 'preact']));
    });

    test.each(['jose', 'ws', 'hono', '@hono/node-server'])(
      '%s is installed, and the package has no copy of it',
      (name) => {
        expect(existsSync(join(alone, 'node_modules', name))).toBe(true);
        const { components } = JSON.parse(readFileSync(join(packed, 'dist/sbom.cdx.json'), 'utf8'));
        expect(components.map((each) => each.name)).not.toContain(name);
      },
    );

    test.concurrent('publint and arethetypeswrong report no problem', async () => {
      await run(withTools, 'npx', ['publint', '--strict', tarball]);
      await run(withTools, 'npx', ['attw', tarball]);
    });

    test.concurrent('the types work for ES modules and CommonJS', async () => {
      const tsc = [join(root, 'node_modules/typescript/bin/tsc'), '--noEmit', '--strict', '--module', 'node16'];
      const types = ['--types', 'node', '--typeRoots', join(root, 'node_modules/@types')];
      await run(withTools, process.execPath, [...tsc, ...types, 'types.mts', 'types.cts']);
    });

    test.concurrent.each(Object.keys(RUNNERS))(
      'the fixture works under %s, on this and the newest Node.js',
      async (name) => {
        await run(withTools, process.execPath, RUNNERS[name], bare);
        await run(withTools, join(withTools, `node_modules/node-linux-${process.arch}/bin/node`), RUNNERS[name], bare);
      },
    );

    test.concurrent('a program can be bundled with the package, as CommonJS', async () => {
      const program =
        "const { openStore } = require('varve'); openStore('d', { create: true }).then((s) => s.close());";
      writeFileSync(join(alone, 'program.cjs'), program);
      const flags = ['--bundle', '--platform=node', '--outfile=bundled.cjs'];
      await run(alone, join(root, 'node_modules/.bin/esbuild'), ['program.cjs', ...flags]);
      await run(alone, process.execPath, ['bundled.cjs']);
    });

    test.concurrent('a program with a table can be bundled with the package, as an ES module', async () => {
      writeFileSync(join(alone, 'to-bundle.mjs'), NATIVE_PROGRAM);
      const flags = ['--bundle', '--platform=node', '--format=esm', '--outfile=bundled.mjs'];
      await run(alone, join(root, 'node_modules/.bin/esbuild'), ['to-bundle.mjs', ...flags]);
      expect((await run(alone, process.execPath, ['bundled.mjs'])).stdout).toBe('b\n');
    });

    test.concurrent('without a bundler, a table extends the installed abstract-level', async () => {
      const program = `const [{ Table }, { AbstractLevel }] = [require('varve/table'), require('abstract-level')];
        Table.prototype instanceof AbstractLevel`;
      expect((await run(alone, process.execPath, ['-p', program])).stdout).toBe('true\n');
    });

    test.concurrent("a node loads msgpackr's addon", async () => {
      const program = `const listen = { host: '127.0.0.1', port: 0 };
        require('varve').Node.start({ nodeId: 1, clusterId: 'c', dataDirectory: 'node', listen, formatIfMissing: true })
          .then((node) => node.close()).then(() => console.log(require('fs').readFileSync('/proc/self/maps', 'utf8')));`;
      expect((await run(alone, process.execPath, ['-e', program])).stdout).toContain('msgpackr-extract-linux');
    });

    test.concurrent('a program runs from the files that a tracer finds', async () => {
      writeFileSync(join(withTools, 'traced.mjs'), NATIVE_PROGRAM);
      const trace = `require('@vercel/nft').nodeFileTrace(['traced.mjs'])
        .then(({ fileList }) => console.log(JSON.stringify([...fileList])))`;
      const { stdout } = await run(withTools, process.execPath, ['-e', trace]);
      const deployed = join(folder, 'traced');
      for (const file of JSON.parse(stdout)) cpSync(join(withTools, file), join(deployed, file));
      expect((await run(deployed, process.execPath, ['traced.mjs'], bare)).stdout).toBe('b\n');
    });

    test.concurrent.each(Object.keys(MANAGERS))('%s installs it without a word about scripts', async (name) => {
      const manager = await installManager(name, join(folder, `${name}-tool`));
      const project = emptyProject(`${name}-project`);
      const { stdout, stderr } = await manager.add(project, tarball, bare);
      expect(stdout + stderr).not.toMatch(/\bscripts?\b|must be built|gyp/i);
      writeFileSync(join(project, 'program.mjs'), NATIVE_PROGRAM);
      expect((await manager.node(project, 'program.mjs', bare)).stdout).toBe('b\n');
    });

    test.concurrent('the torture run works with nothing else installed', async () => {
      const varve = (args: string) => run(alone, 'npx', ['varve', ...args.split(' ')]);
      expect((await varve('torture sim --seeds 1..1')).stdout).toContain('passed');
      const short = '--seed 1 --strikes 1 --records 20 --only kill --patience 5m';
      for (const broker of ['kafka', 'amqp'])
        expect((await varve(`torture ${broker} ${short}`)).stdout).toContain('passed');
    });

    test('the README example and the benchmark work with nothing else installed', async () => {
      await expectReadmeExample(alone);
      await expectBenchReport(alone);
    });

    test('without an addon that loads, the fixture still works', async () => {
      rmSync(join(withTools, 'node_modules/varve/prebuilds'), { recursive: true });
      await run(withTools, process.execPath, ['--test', '--test-name-pattern=fixture', 'node.test.mjs'], bare);
    });
  });

  test.concurrent('from the folder of a fresh clone, without development dependencies, gives a working package', async () => {
    const project = emptyProject('folder-project');
    await run(project, 'npm', ['install', '--omit=dev', await freshClone('linked')]);
    await expectReadmeExample(project);
  });

  test.concurrent('npx varve sets a fresh clone up, once, and leaves standard output to the command', async () => {
    const clone = await freshClone('npx');
    const format = (data: string) => run(clone, 'npx', `varve format --data ${data} --id 1 --cluster-id c`.split(' '));
    const first = await format('a');
    expect(first.stderr).toContain('not built yet');
    expect(JSON.parse(first.stdout)).toMatchObject({ event: 'formatted' });
    expect((await format('b')).stderr).not.toContain('not built yet');
  });
});
