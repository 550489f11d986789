/**
 * `npm run test:clients -- PROTOCOL`: starts a broker, runs real clients against it, and compares what they print with
 * the reference broker's recorded answers. README.md describes a suite.
 * Exits with 1 if a client fails or differs, else with 3 if one was skipped.
 */
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { install, missingProgram } from '../../dist/bench/peers/install.js';
import { Cleanup } from '../../dist/harness/cleanup.js';
import { script } from '../../dist/harness/script.js';
import { inParallel } from '../../dist/src/concurrency/in-parallel.js';
import { compare, parseAnswers, parseDifferences } from './answers.mjs';

const CLIENT_LIMIT_MS = 600_000;
const CLIENTS_AT_ONCE = 3;
const LOG_TAIL_LINES = 25;

const suiteFile = (protocol) => join(import.meta.dirname, protocol, 'suite.mjs');
const protocols = readdirSync(import.meta.dirname).filter((name) => existsSync(suiteFile(name)));
const program = script('test:clients', 'run real clients against a broker and compare their results');
program
  .addArgument(program.createArgument('<protocol>').choices(protocols))
  .option('--all', 'also install and run the optional clients')
  .option('--only <clients>', 'comma-separated names of clients', (names) => names.split(','))
  .option('--reference', 'use the reference broker instead of Varve, installing it if needed')
  .option('--record', "with --reference: rewrite the clients' recorded answers")
  .option('--address <address>', 'use a running broker, whose data will be changed')
  .parse();
const [protocol] = program.args;
const flags = program.opts();
const { default: suite } = await import(suiteFile(protocol));
const folder = join(import.meta.dirname, protocol);
const read = (file) => (existsSync(file) ? readFileSync(file, 'utf8') : '');

const names = suite.clients.map(({ name }) => name);
const unknown = flags.only?.find((name) => !names.includes(name));
if (unknown !== undefined) program.error(`unknown client "${unknown}"; expected one of ${names.join(', ')}`);
if (flags.record && !flags.reference) program.error('--record needs --reference');

/** The client's command line, or undefined if it cannot run here. */
function prepare(client) {
  const toolchain = client.needs ?? client.package?.toolchain;
  const missing = toolchain && missingProgram(toolchain);
  if (missing !== undefined) {
    console.log(`skipped ${client.name}: ${missing} was not found; ${toolchain.install}`);
    return undefined;
  }
  return client.command(client.package && install(client.package, console.log));
}

/** Runs one client to its end. Its names start with a prefix that is unique to the run, and is removed from its output. */
async function execute(name, [command, ...args], address, cleanup) {
  const prefix = `${name}-${Date.now().toString(36)}-`;
  const child = cleanup.spawn(command, [...args, address, prefix], {
    cwd: folder,
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: true,
    timeout: CLIENT_LIMIT_MS,
    killSignal: 'SIGKILL',
  });
  const [output, log, [code, signal]] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    once(child, 'exit'),
  ]);
  const tail = log.trimEnd().split('\n').slice(-LOG_TAIL_LINES).join('\n');
  const last = output.trimEnd().split('\n').at(-1);
  const failure = code === 0 ? undefined : `exited with ${signal ?? code} after "${last}":\n${tail}`;
  return { output: output.replaceAll(prefix, ''), failure };
}

/** Prints the client's result, and returns whether it passed. */
function judge(name, { output, failure }, seconds) {
  const file = join(folder, 'answers', `${name}.txt`);
  const actual = parseAnswers(output);
  if (flags.record && failure === undefined) writeFileSync(file, output);
  const differences = flags.reference ? [] : parseDifferences(read(join(folder, 'differences.txt')));
  const listed = new Map(differences.filter(({ client }) => client === name).map(({ key, value }) => [key, value]));
  const { equal, different, problems } = compare(actual, parseAnswers(read(file)), listed, failure === undefined);
  if (failure !== undefined) problems.push(failure);
  const counts = `${equal} equal, ${different} listed as different`;
  console.log(
    `${problems.length === 0 ? 'ok     ' : 'FAILED '} ${name}: ${counts}, ${problems.length} wrong (${seconds} s)`,
  );
  for (const problem of problems) console.log(`  ✗ ${problem}`);
  return problems.length === 0;
}

const chosen = suite.clients.filter(({ name, isOptional }) => flags.only?.includes(name) ?? (flags.all || !isOptional));
const runnable = chosen.map((client) => [client.name, prepare(client)]).filter(([, command]) => command !== undefined);
const cleanup = new Cleanup();
const launcher = [];
let hasFailed = false;
try {
  const start = flags.reference ? suite.startReference : suite.startVarve;
  const address = flags.address ?? (await start({ folder: cleanup.folder(), cleanup, say: console.log, launcher }));
  await inParallel(runnable, CLIENTS_AT_ONCE, async ([name, command]) => {
    const started = performance.now();
    const result = await execute(name, [...launcher, ...command], address, cleanup);
    if (!judge(name, result, Math.round((performance.now() - started) / 1000))) hasFailed = true;
  });
} finally {
  await cleanup.finish();
}
if (hasFailed) process.exitCode = 1;
else if (runnable.length < chosen.length) process.exitCode = 3;
