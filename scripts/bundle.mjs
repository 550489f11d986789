// Bundles what tsc has put into dist/. Run by prepare.mjs, in the root of the checkout.
//
// dist/commonjs is for loaders that cannot require an ES module, above all jest. Node.js itself takes the "module-sync" export,
// so a process that both imports and requires Varve has one copy of it.
//
// With --pack, the ES modules are replaced too. The package then loads a few chunks instead of hundreds of files, and carries its
// own copy of whatever it imports that is not among its `dependencies`. Exports and programs keep their paths.
// The console is bundled as well, so that the SBOM can list the packages of both.
//
// With --start, it only writes a bundled copy of the programs to dist/start, for `npm start`. That run starts some fifty nodes, and a node
// takes twice as long to start from single files.
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { posix, resolve } from 'node:path';
import { rolldown } from 'rolldown';
import { minifySync } from 'rolldown/utils';
import { writeLicenses } from './licenses.mjs';
import { writeSbom } from './sbom.mjs';

const manifest = JSON.parse(readFileSync('package.json', 'utf8'));
const EXPORTS = Object.values(manifest.exports).filter((target) => target.require !== undefined);
const DEPENDENCIES = Object.keys({
  ...manifest.dependencies,
  ...manifest.optionalDependencies,
  ...manifest.peerDependencies,
});
const IS_PACK = process.argv.includes('--pack');
const FOLDERS = ['src', 'harness', 'bench', 'torture'].map((name) => `dist/${name}`);

const read = (file) => readFileSync(file, 'utf8');
const pathOf = (id) => id.slice(process.cwd().length + 1).replaceAll('\\', '/');
const isDependency = (id) => DEPENDENCIES.some((name) => id === name || id.startsWith(`${name}/`));
const isOwn = (path) => FOLDERS.some((folder) => path.startsWith(`${folder}/`));

function compiledFiles() {
  return FOLDERS.flatMap((folder) =>
    readdirSync(folder, { recursive: true }).map((file) => `${folder}/${file.replaceAll('\\', '/')}`),
  ).filter((file) => /\.(js|js\.map|d\.ts)$/.test(file));
}

/** Files that run as a process or thread of their own: `compiled('bench/x.js')` or `new URL('./x.js', import.meta.url)`. */
function programs() {
  const named = (file) =>
    Array.from(
      read(file).matchAll(/\bcompiled\(['"]([^'"]+\.js)['"]\)|new URL\(['"]([^'"]+\.js)['"], import\.meta\.url\)/g),
      ([, fromDist, relative]) => (fromDist ? `dist/${fromDist}` : posix.join(posix.dirname(file), relative)),
    );
  return compiledFiles()
    .filter((file) => file.endsWith('.js'))
    .flatMap(named);
}

/** Keeps `new URL(path, import.meta.url)` relative to the module's own file, whichever chunk the module is put in. */
const moduleUrls = {
  name: 'module-urls',
  transform: {
    filter: { code: ', import.meta.url)' },
    handler: (code, id) =>
      isOwn(pathOf(id))
        ? code.replaceAll(', import.meta.url)', `, new URL('varve-module:${pathOf(id)}', import.meta.url))`)
        : null,
  },
  renderChunk: (code, chunk) =>
    code.replaceAll(/varve-module:([^'"]+)/g, (_, path) => posix.relative(posix.dirname(chunk.fileName), path)),
};

/**
 * Turns a bundled package's `require` of a Node.js module into an import. The bundler's way, a `createRequire` at
 * the top of a shared chunk, would fail for users who bundle Varve again, as CommonJS.
 */
const requireAsImport = {
  name: 'require-as-import',
  resolveId: (id, _, { kind }) =>
    kind === 'require-call' && process.getBuiltinModule(id) !== undefined ? `\0builtin:${id}` : null,
  load: {
    filter: { id: /^\0builtin:/ },
    handler: (id) => `export { default as 'module.exports' } from 'node:${id.replace(/^\0builtin:(node:)?/, '')}';`,
  },
};

/** `runBroker` takes over its process, which is of no use inside a test runner. Its code would add a tenth to the CommonJS bundle. */
const withoutCommandLine = {
  name: 'without-command-line',
  load: {
    filter: { id: /cli[\\/]own-broker\.js$/ },
    handler: () =>
      `import { VarveError } from '../errors/errors.js';
      throw new VarveError('UNSUPPORTED_PLATFORM', 'runBroker needs a process of its own. In a test, call startListener');`,
  },
};

/** jose has only ES modules, which jest's `require` cannot load. That of Node.js can, and is reached from outside jest's sandbox. */
const joseThroughNode = {
  name: 'jose-through-node',
  resolveId: (id) => (id === 'jose' ? '\0jose' : null),
  load: {
    filter: { id: /^\0jose$/ },
    handler: () =>
      `const { createRequire } = require('node:vm').runInThisContext('process').getBuiltinModule('module');
      module.exports = createRequire(__filename)('jose');`,
  },
};

/** Replaces msgpackr's `require` of its addon: see `requireStringExtractor`. */
const stringExtractor = {
  name: 'string-extractor',
  transform: {
    filter: { id: /msgpackr[\\/]node-index\.js$/ },
    handler(code) {
      const call = /(?:require|createRequire\(import\.meta\.url\))\('msgpackr-extract'\)/g;
      const replaced = code.replaceAll(call, 'requireStringExtractor()');
      if (replaced === code || replaced.includes('msgpackr-extract'))
        throw new Error('msgpackr loads its addon in a new way');
      return `import { requireStringExtractor } from ${JSON.stringify(resolve('dist/src/system/package-files.js'))};\n${replaced}`;
    },
  },
};

/** Gives Node.js the installed abstract-level, and bundlers the copy of `bundleAbstractLevel`, through `imports` in package.json. */
const abstractLevelByCondition = {
  name: 'abstract-level-by-condition',
  renderChunk: (code) => code.replaceAll(/^(import .*)"abstract-level";$/gm, '$1"#abstract-level";'),
};

/** `entries` maps each output file to its entry module. */
async function bundle(format, entries, chunkFileNames, codeSplitting = true) {
  const build = await rolldown({
    input: entries,
    platform: 'node',
    external: (id) => isDependency(id) && !(format === 'cjs' && id === 'jose'),
    plugins: [
      moduleUrls,
      stringExtractor,
      ...(format === 'esm' ? [requireAsImport, abstractLevelByCondition] : [withoutCommandLine, joseThroughNode]),
    ],
    // "sideEffects": false in package.json holds for the exports but not for the executables, so override it.
    treeshake: { moduleSideEffects: (id) => (isOwn(pathOf(id)) ? true : undefined) },
    // hdr-histogram-js tries `eval('require("zlib")')`, and uses pako if that fails.
    checks: { eval: false },
    onLog(level, log, print) {
      const isOwnFault = log.code === 'UNRESOLVED_IMPORT' && isOwn(pathOf(log.id));
      print(isOwnFault ? 'error' : level, log);
    },
  });
  const { output } = await build.generate({
    format,
    entryFileNames: '[name]',
    chunkFileNames,
    codeSplitting,
    keepNames: true,
    strict: true,
    // Use the real queueMicrotask: jest's fake timers replace the global one, which would stall a node inside a test.
    intro: format === 'cjs' ? "const queueMicrotask = require('node:vm').runInThisContext('queueMicrotask');" : '',
    polyfillRequire: false,
    dynamicImportInCjs: false,
    comments: { legal: true, annotation: true, jsdoc: false },
  });
  return output;
}

/** One character outside Latin-1 makes V8 keep and parse a whole file at two bytes for each. This is the only one in the store's strings. */
const withoutEllipses = (code) => code.replaceAll('…', '\\u2026');

/** The product's own ES modules keep their lines, for stack traces. The rest is minified to keep the package small. */
function finalCode({ fileName, code, modules }) {
  const ownBytes = Object.entries(modules).reduce(
    (sum, [id, { renderedLength }]) => sum + (isOwn(pathOf(id)) ? renderedLength : 0),
    0,
  );
  const isReadable = fileName.startsWith('dist/src/') && 4 * ownBytes > code.length;
  if (!IS_PACK || isReadable || /^dist\/src\/(?!chunks)/.test(fileName)) return withoutEllipses(code);
  const minified = minifySync(fileName, code, {
    module: fileName.endsWith('.js'),
    compress: { keepNames: { function: true, class: true }, target: 'node20' },
    mangle: { keepNames: true, toplevel: true },
  });
  if (minified.errors.length > 0) throw new Error(`cannot minify ${fileName}: ${minified.errors[0].message}`);
  return minified.code;
}

/** Leads file tracers to traced-files.cjs. It is added after bundling, which would drop a function that nothing calls. */
function tracerHint({ fileName, moduleIds }) {
  if (!fileName.endsWith('.js') || !moduleIds.some((id) => pathOf(id) === 'dist/src/system/package-files.js'))
    return '';
  return `
export function tracedFiles() {
  const require = createRequire(import.meta.url);
  return require('#traced-files');
}
`;
}

function write(chunks) {
  for (const chunk of chunks) {
    mkdirSync(posix.dirname(chunk.fileName), { recursive: true });
    writeFileSync(chunk.fileName, finalCode(chunk) + tracerHint(chunk));
  }
}

async function bundleCommonJs() {
  const entries = Object.fromEntries(
    EXPORTS.map((target) => [posix.normalize(target.require.default), target.default]),
  );
  const chunks = await bundle('cjs', entries, 'dist/commonjs/chunks/[name]-[hash].cjs');
  rmSync('dist/commonjs', { recursive: true, force: true });
  write(chunks);
  for (const target of EXPORTS) {
    const excuse = "// @ts-ignore TypeScript's node16 mode predates require() of ES modules, but resolves their types.";
    writeFileSync(
      target.require.types,
      `${excuse}\nexport * from '${posix.relative('dist/commonjs', target.default)}';\n`,
    );
  }
  return chunks;
}

/** The declaration files that the exports need. */
function publicDeclarations() {
  const files = new Set(EXPORTS.map(({ types }) => posix.normalize(types)));
  // The manuals of earlier releases refer to this file for the fields of each HTTP route.
  files.add('dist/src/http/api/contract.d.ts');
  for (const file of files) {
    const code = read(file).replaceAll(/\/\*\*.*?\*\//gs, '');
    for (const [, id] of code.matchAll(/(?:\bfrom |\bimport[ (])['"]([^'"]+)['"]/g)) {
      if (id.startsWith('.')) files.add(posix.join(posix.dirname(file), id.replace(/\.js$/, '.d.ts')));
      else if (!id.startsWith('node:') && !isDependency(id)) {
        throw new Error(`${file} is part of the public types and imports ${id}, which users do not have`);
      }
    }
  }
  return files;
}

/**
 * Node.js takes about a millisecond for each file, and the bundler would make a chunk for each combination of importers. So what `varve`
 * and `varve/table` load at their start is one chunk that both share, and one for each. The few of those files that `varve --help` needs
 * have a small chunk of their own.
 */
function startChunks() {
  const importsOf = (entry) => {
    const files = new Set([entry]);
    for (const file of files) {
      for (const [, id] of read(file).matchAll(/^(?:import|export) [^;(]*'(\.[^']+)';/gm))
        files.add(posix.join(posix.dirname(file), id));
    }
    files.delete(entry);
    return (id) => files.has(pathOf(id));
  };
  const [inMain, inTable, inCommand] = ['main', 'table/main', 'cli/main'].map((name) =>
    importsOf(`dist/src/${name}.js`),
  );
  return {
    groups: [
      { name: 'base', test: (id) => inCommand(id) && (inMain(id) || inTable(id)) },
      { name: 'store', test: (id) => inMain(id) && inTable(id) },
      { name: 'clients', test: inMain },
      { name: 'table', test: inTable },
    ],
  };
}

/** The exports and programs as ES modules, at the same paths below `folder` as they have below dist/. */
function moduleChunks(folder) {
  const files = [...EXPORTS.map((target) => posix.normalize(target.default)), ...programs()];
  // Keep product and tool code in separate folders: torture runs use stack trace paths to decide which is at fault.
  const isProduct = ({ moduleIds }) => !moduleIds.some((id) => /^dist\/(harness|bench|torture)\//.test(pathOf(id)));
  return bundle(
    'esm',
    Object.fromEntries(files.map((file) => [file.replace(/^dist/, folder), `./${file}`])),
    (chunk) => `${folder}/${isProduct(chunk) ? 'src' : 'harness'}/chunks/[name]-[hash].js`,
    startChunks(),
  );
}

async function bundleModules() {
  const chunks = await moduleChunks('dist');
  const kept = publicDeclarations();
  for (const file of compiledFiles()) if (!kept.has(file)) rmSync(file);
  write(chunks);
  return chunks;
}

/** abstract-level as an ES module. The original calls `require('events')`, which fails in a user's ES module bundle. */
async function bundleAbstractLevel() {
  const names = Object.keys(createRequire(import.meta.url)('abstract-level'));
  const entry = {
    name: 'entry',
    resolveId: (id) => (id === '\0entry' ? id : null),
    load: (id) => (id === '\0entry' ? `export { ${names} } from 'abstract-level';` : null),
  };
  const build = await rolldown({ input: '\0entry', platform: 'node', plugins: [entry, requireAsImport] });
  const file = manifest.imports['#abstract-level'].module;
  const { output } = await build.write({ file, format: 'esm', polyfillRequire: false, keepNames: true, minify: true });
  return output;
}

/** Copies the Node-API headers and binding.gyp, which install.mjs needs to build the addon if no prebuild loads. */
function copyHeaders() {
  const headers = ['node_modules/node-addon-api', 'node_modules/node-api-headers/include'].flatMap((folder) =>
    readdirSync(folder)
      .filter((name) => name.endsWith('.h'))
      .map((name) => `${folder}/${name}`),
  );
  for (const header of headers) cpSync(header, `dist/include/${posix.basename(header)}`);
  cpSync('binding.gyp', 'dist/binding.gyp');
  return headers;
}

/** Re-exports each broker and `varve/broker` at the path of earlier releases, since scripts that load a build by path rely on it. */
function forwardReleasedPaths() {
  for (const name of ['activemq', 'amqp', 'kafka', 'mqtt', 'rocketmq']) {
    writeFileSync(`dist/src/brokers/${name}/main.js`, `export * from '../../exports/${name}.js';\n`);
  }
  writeFileSync('dist/src/cli/broker-kit.js', "export * from '../exports/broker.js';\n");
}

async function bundleExports() {
  const chunks = await bundleCommonJs();
  if (IS_PACK) {
    chunks.push(...(await bundleModules()), ...(await bundleAbstractLevel()));
    const inputs = [...chunks.flatMap(({ moduleIds }) => moduleIds), ...copyHeaders()];
    writeLicenses('dist/THIRD-PARTY-LICENSES.txt', inputs);
    writeSbom('dist/sbom.cdx.json', '.', [...inputs, ...(await import('./console.mjs')).inputs]);
  }
  forwardReleasedPaths();
}

// An earlier copy would be stale, and must not be packed.
rmSync('dist/start', { recursive: true, force: true });
if (process.argv.includes('--start')) write(await moduleChunks('dist/start'));
else await bundleExports();
