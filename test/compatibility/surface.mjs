/** Describes what programs, scripts and dashboards can rely on in a built checkout, as lines of `<section> <fact>`. */
import { rejects } from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { declaredTypes } from './declared-types.mjs';
import { loadPackage } from './release.mjs';

/** A topic spec with every setting that the release's `--topic` accepts. */
const TOPIC =
  'events:partitions=1,flush=sync,segmentBytes=1MiB,segmentMs=600000,segmentJitterMs=0,retentionMs=-1,retentionBytes=1GiB,' +
  'indexIntervalBytes=4KiB,maxBatchBytes=64KiB,producerIdExpirationMs=60000,cleanup=compact+delete,' +
  'minCleanableDirtyRatio=0.5,minCompactionLagMs=0,deleteRetentionMs=1000';

const node = async (...args) => (await promisify(execFile)(process.execPath, args)).stdout;

const labelled = (section, facts) => [...new Set(facts)].sort().map((fact) => `${section} ${fact}`);

/** Pairs of a specifier, such as `varve/kafka`, and its declaration file. */
function entryPoints(root) {
  return Object.entries(loadPackage(root, 'varve/package.json').exports)
    .filter(([, { types }]) => types !== undefined)
    .map(([path, { types }]) => [path.replace('.', 'varve'), join(root, types)]);
}

/**
 * Describes every section of the public surface except the types.
 * @param settings the checkout's table of configuration file settings
 * @param run runs a command of the checkout and returns its output; by default in a new process
 */
export async function describeSurface(root, settings, scratch, run) {
  const program = join(root, loadPackage(root, 'varve/package.json').bin.varve);
  const sections = {
    export: entryPoints(root).flatMap(([specifier]) => runtimeExports(specifier, loadPackage(root, specifier))),
    command: commandFacts(await commandLine(root), 'varve'),
    setting: settings.map(({ key }) => key),
    ...(await describeNode(root, program, join(scratch, 'data'), run)),
  };
  return Object.fromEntries(Object.entries(sections).map(([section, facts]) => [section, labelled(section, facts)]));
}

/**
 * The package's types, and the routes and fields of the JSON API.
 * @param pinned the facts of the release to compare with; omitted when a release itself is described
 */
export function describeTypes(root, scratch, pinned) {
  const files = [...entryPoints(root), ['varve/http', join(root, 'dist/src/http/api/contract.d.ts')]];
  const isPinned = (name) => pinned?.has(`type ${name}`) ?? (!name.startsWith('http:') || name === 'http:Routes');
  return labelled('type', declaredTypes(root, Object.fromEntries(files), scratch, isPinned));
}

/** The pinned facts that no longer hold. Requiring less than the release did is compatible. */
export function brokenFacts(pinned, current) {
  const requirement = (fact) => /^(.* requires) \{(.*)\}$/.exec(fact)?.slice(1) ?? [];
  const [holding, requirements] = [new Set(current), current.map(requirement)];
  return pinned.filter((fact) => {
    if (holding.has(fact)) return false;
    const [path, before] = requirement(fact);
    const isMet = (names) => names.split(',').every((name) => name === '' || before.split(',').includes(name));
    return path === undefined || !requirements.some(([each, names]) => each === path && isMet(names));
  });
}

/** The command that the checkout's `varve` would parse its arguments with. */
async function commandLine(root) {
  const program = await programFor(root, []);
  // A subcommand is loaded only if the arguments name it.
  for (const [i, listed] of program.commands.entries())
    program.commands[i] = (await programFor(root, [listed.name()])).commands.find(
      (each) => each.name() === listed.name(),
    );
  return program;
}

async function programFor(root, args) {
  const { prototype } = loadPackage(root, 'commander').Command;
  const { parseAsync } = prototype;
  let program;
  prototype.parseAsync = function () {
    program = this;
  };
  await loadPackage(root, './dist/src/cli/program.js').runProgram(args);
  prototype.parseAsync = parseAsync;
  return program;
}

function commandFacts({ registeredArguments, options, commands }, path) {
  const needed = registeredArguments.filter(({ required }) => required).map((_, i) => i + 1);
  const mandatory = options.filter((option) => option.mandatory && option.defaultValue === undefined);
  const facts = [`${path} requires {${[...needed, ...mandatory.map(({ long }) => long)]}}`];
  for (const [i, { variadic }] of registeredArguments.entries()) {
    facts.push(`${path} argument ${i + 1}`);
    if (variadic) facts.push(`${path} argument ${i + 1} repeats`);
  }
  for (const { long, short, required, optional, envVar, argChoices = [] } of options) {
    if (required || optional) facts.push(`${path} ${long} <value>`);
    if (!required) facts.push(`${path} ${long}`);
    for (const each of [short, envVar, ...argChoices]) if (each) facts.push(`${path} ${long} ${each}`);
  }
  for (const child of commands) {
    for (const name of [child.name(), ...child.aliases()]) facts.push(...commandFacts(child, `${path} ${name}`));
  }
  return facts;
}

/** Lists a module's exports, with the values of constants, such as the error codes. The types cover the members of classes. */
function runtimeExports(specifier, module) {
  return Object.entries(module).flatMap(([name, value]) => {
    const path = `${specifier} ${name}`;
    if (typeof value === 'function') return `${path}()`;
    if (typeof value !== 'object') return path;
    if (Array.isArray(value)) return value.map((item) => `${path} ${JSON.stringify(item)}`);
    return Object.entries(value).map(([key, item]) => `${path}.${key}${name === 'ControlKind' ? ` ${item}` : ''}`);
  });
}

function jsonFields(path, value) {
  if (Array.isArray(value)) return [`${path}[]`, ...value.flatMap((item) => jsonFields(`${path}[]`, item))];
  if (value === null) return [path];
  if (typeof value !== 'object') return [path, `${path}: ${typeof value}`];
  return [path, ...Object.entries(value).flatMap(([key, item]) => jsonFields(`${path}.${key}`, item))];
}

/** A metric's name and type, and each label of its series. */
function metrics(text) {
  return text.split('\n').flatMap((line) => {
    if (line.startsWith('# TYPE ')) return line.slice('# TYPE '.length);
    const [, name, labels = ''] = /^(\w+)\{(.*)\}/.exec(line) ?? [];
    return [...labels.matchAll(/(\w+)="/g)].map(([, label]) => `${name}{${label}}`);
  });
}

/** Routes, metrics and JSON output of a running one-node cluster. */
async function describeNode(root, program, data, run = (...args) => node(program, ...args)) {
  const flags = `--id 1 --cluster-id surface --listen 127.0.0.1:0 --metrics-listen 127.0.0.1:0 --topic ${TOPIC}
    --format-if-missing --journal-file-bytes 1MiB --heartbeat-ms 20 --election-ms 200 --log-level error`.split(/\s+/);
  const child = spawn(process.execPath, [program, 'node', '--data', data, ...flags], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const exited = once(child, 'exit');
  try {
    const { value: line } = await createInterface({ input: child.stdout })[Symbol.asyncIterator]().next();
    if (line === undefined) throw new Error(`"varve node" refused the release's flags: ${flags.join(' ')}`);
    const ready = JSON.parse(line);
    const broker = `127.0.0.1:${ready.port}`;
    const { Admin, Producer } = loadPackage(root);
    const [admin, producer] = [Admin, Producer].map((Client) => new Client({ brokers: [broker] }));
    await admin.createTopic('created', { segmentBytes: 1 << 20 });
    await producer.send({ topic: 'created', key: 'k', value: 'v', headers: [{ key: 'h', value: Buffer.from('v') }] });
    // The node is ready once all its logs have a leader, that of the committed offsets included.
    await Promise.all([admin.waitForLeader('events', 0), admin.consumerNames()]);
    // The counter of refused requests has no sample before the first refusal.
    await rejects(admin.createTopic('created'), { code: 'TOPIC_EXISTS' });
    await Promise.all([admin.close(), producer.close()]);

    const found = { route: [], metric: [], json: jsonFields('node', ready) };
    const queries = ['status', 'cluster describe', 'topic list', 'topic describe created', 'partition list'];
    for (const query of [...queries, 'partition describe created-0', 'consume created --count 1']) {
      const output = await run(...query.split(' '), '--json', '--broker', broker);
      found.json.push(...jsonFields(query, JSON.parse(output)));
    }
    for (const route of ['/metrics', '/healthz', '/readyz']) {
      for (const method of ['HEAD', 'GET']) {
        const response = await fetch(`http://127.0.0.1:${ready.metricsPort}${route}`, { method });
        found.route.push(`${method} ${route} ${response.status} ${response.headers.get('content-type')}`);
        if (method === 'HEAD') continue;
        if (route === '/metrics') found.metric = metrics(await response.text());
        else found.json.push(...jsonFields(route, await response.json()));
      }
    }
    child.kill('SIGTERM');
    await exited;
    found.json.push(...jsonFields('inspect', JSON.parse(await run('inspect', data, '--json'))));
    return found;
  } finally {
    child.kill('SIGKILL');
    await exited;
  }
}
