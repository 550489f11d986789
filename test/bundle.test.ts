// Clients without the addon: in a program bundled with esbuild, on other systems, and in a package that was never built.
import { execFile } from 'node:child_process';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { Node } from '../src/main.js';
import { requireAddon } from './requirements.js';
import { sharedDirectory, temporaryDirectory } from './temporary-directory.js';

const root = fileURLToPath(new URL('..', import.meta.url));
const dataDirectory = sharedDirectory();
let node: Node;

beforeAll(async () => {
  const listen = { host: '127.0.0.1', port: 0 };
  const store = { journalFileBytes: 1 << 20, reserveBytes: 0 };
  node = await Node.start({ nodeId: 1, clusterId: 'c', dataDirectory, listen, store, formatIfMissing: true });
});
afterAll(() => node.close());

/** Creates a topic, then writes and reads a record with each codec in its arguments. */
const ROUND_TRIPS = `
  import { Admin, Consumer, Producer } from 'varve';
  (async () => {
    const client = { brokers: [process.env.BROKER] }, topic = 't' + process.pid;
    await new Admin(client).createTopic(topic);
    const consumer = new Consumer({ ...client, topic })[Symbol.asyncIterator]();
    for (const compression of process.argv.slice(2)) {
      try {
        await new Producer({ ...client, compression }).send({ topic, value: compression.repeat(500) });
        console.log(compression, String((await consumer.next()).value.value) === compression.repeat(500));
      } catch (error) {
        console.log(error.code, error.message);
      }
    }
    process.exit();
  })();`;

const OPENS_STORE = `
  import { openStore } from 'varve';
  openStore('data', { create: true }).then((store) => store.close()).then(
    () => console.log('opened'),
    (error) => console.log(error.code, error.message),
  );`;

const bundles = new Map<string, Uint8Array>();

/** Each program is bundled once for each format. It takes `process.platform` from its environment. */
async function bundled(contents: string, format: string): Promise<Uint8Array> {
  if (!bundles.has(format + contents)) {
    const { outputFiles } = await build({
      ...{ stdin: { contents, resolveDir: root }, alias: { varve: './src/main.ts' }, absWorkingDir: root },
      ...{ bundle: true, platform: 'node', format: format as 'esm', write: false, logLevel: 'error' },
      define: { 'process.platform': 'process.env.PLATFORM' },
    });
    bundles.set(format + contents, outputFiles![0]!.contents);
  }
  return bundles.get(format + contents)!;
}

async function runBundled(
  contents: string,
  { format = 'esm', platform = process.platform, folder = temporaryDirectory(), args = [] },
) {
  const file = join(folder, format === 'esm' ? 'program.mjs' : 'program.cjs');
  writeFileSync(file, await bundled(contents, format));
  const env = { ...process.env, PLATFORM: platform, BROKER: `127.0.0.1:${node.port}` };
  const { stdout } = await promisify(execFile)(process.execPath, [file, ...args], { cwd: folder, env });
  return stdout.trim().split('\n');
}

function projectWith(install: (path: string) => void): string {
  const folder = temporaryDirectory();
  mkdirSync(join(folder, 'node_modules'));
  install(join(folder, 'node_modules/varve'));
  return folder;
}

test.each(['esm', 'cjs'])(
  'clients work in a lone %s bundle, and a codec without its package says so',
  async (format) => {
    expect(await runBundled(ROUND_TRIPS, { format, args: ['none', 'gzip', 'lz4'] })).toEqual([
      'none true',
      'gzip true',
      expect.stringMatching(/^UNSUPPORTED_PLATFORM lz4 compression needs the native package lz4-napi/),
    ]);
  },
);

test.each(['darwin', 'win32'] as const)('on %s, clients without the addon support every codec', async (platform) => {
  const folder = projectWith((path) => symlinkSync(root, path));
  const codecs = ['snappy', 'lz4', 'zstd'];
  expect(await runBundled(ROUND_TRIPS, { platform, folder, args: codecs })).toEqual(
    codecs.map((codec) => `${codec} true`),
  );
});

test('on platforms other than Linux, a store opens without the addon, even in a bundle without the package', async () => {
  expect(await runBundled(OPENS_STORE, { platform: 'darwin' })).toEqual(['opened']);
});

test('a bundled store loads the addon from the installed package, or reports what is missing', async () => {
  requireAddon();
  const packageWith = (...files: string[]) =>
    projectWith((path) => {
      mkdirSync(join(path, 'scripts'), { recursive: true });
      for (const file of ['package.json', ...files]) writeFileSync(join(path, file), '{"name":"varve"}');
    });
  const unbuilt = packageWith('scripts/install.mjs');
  expect(await runBundled(OPENS_STORE, { folder: packageWith() })).toEqual([expect.stringContaining('file tracer')]);
  expect(await runBundled(OPENS_STORE, { folder: projectWith((path) => symlinkSync(root, path)) })).toEqual(['opened']);
  expect(await runBundled(OPENS_STORE, {})).toEqual([expect.stringContaining('cannot be bundled')]);
  expect(await runBundled(OPENS_STORE, { folder: unbuilt })).toEqual([
    expect.stringMatching(/is not built .* "node .*node_modules\/varve\/scripts\/install.mjs --force"/),
  ]);
});
