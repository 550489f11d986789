/**
 * `npm run test:programs`: generates client programs from seeds, and compares what each sees on Varve and on the real broker.
 * ../README.md describes a protocol's part. Exits with 1 if a program differs, else with 3 if a protocol was skipped.
 */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { missingProgram } from '../../../dist/bench/peers/install.js';
import { script } from '../../../dist/harness/script.js';
import { describeStep, PACES, programOf, runPrograms } from './execution.mjs';
import { startVarve } from './varve.mjs';

/** How many programs of each protocol `--full` runs. */
const FULL_COUNTS = { amqp: 500, activemq: 500, mqtt: 100, rocketmq: 100, kafka: 100 };
const SHOWN_IN_FULL = 3;

function parseSeeds(text) {
  return text.split(',').flatMap((part) => {
    const [from, to = from] = part.split('-').map(Number);
    if (!(Number.isInteger(from) && Number.isInteger(to) && from <= to)) command.error(`invalid seeds "${part}"`);
    return Array.from({ length: to - from + 1 }, (_, i) => from + i);
  });
}

const command = script('test:programs', 'compare generated client programs on Varve and on the real brokers');
command
  .addArgument(command.createArgument('[protocols...]', 'default: all').choices(Object.keys(FULL_COUNTS)))
  .option('--seeds <seeds>', 'such as 1-100,250; default: those with recorded answers', parseSeeds)
  .option('--full', 'run hundreds of programs of each protocol')
  .option('--control', 'compare the real broker with itself')
  .option('--at-once <count>', 'how many programs run at the same time', Number, 25)
  .option('--once', 'do not run the programs that differ again at a slower pace')
  .option('--answers <file>', "the real broker's recorded answers; default: answers/programs.json of the protocol")
  .option('--record', 'add the answers of these seeds to that file')
  .option('--varve <file>', 'the main.js of another build of Varve')
  .parse();
const flags = command.opts();

const [FAST, SLOW] = [PACES.fast, PACES.slow].map((pace) => ({ ...pace, atOnce: flags.atOnce }));

const digestOf = ({ steps }) => createHash('sha256').update(JSON.stringify(steps)).digest('hex').slice(0, 12);

function report(program, { at, expected, seen }, showsSteps) {
  console.log(`  ✗ seed ${program.seed}, step ${at}: ${describeStep(program.steps[at])}`);
  for (const [i, step] of showsSteps ? program.steps.slice(0, at).entries() : [])
    console.log(`      ${describeStep(step)}  => ${expected[i]}`);
  console.log(`    expected ${expected[at]}\n    seen     ${seen}`);
}

/** @returns whether all programs agree */
async function compare(name, protocol) {
  const file = flags.answers ?? join(import.meta.dirname, '..', name, 'answers', 'programs.json');
  const recorded = existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : {};
  const chosen = flags.seeds ?? (flags.full ? parseSeeds(`1-${FULL_COUNTS[name]}`) : undefined);
  const programs = (chosen ?? Object.keys(recorded).map(Number)).map((seed) => programOf(protocol, seed));
  if (programs.length === 0) command.error(`${file} has no answers: give --seeds`);
  const mayAsk = chosen !== undefined || flags.record;

  const cutShort = new Set();

  async function ask(some, pace) {
    for (const [program, { lines }] of await runPrograms(protocol, protocol.startReference, some, pace))
      recorded[program.seed] = { digest: digestOf(program), lines };
    if (flags.record) writeFileSync(file, `${JSON.stringify(recorded, undefined, 2)}\n`);
  }

  async function check(some, pace) {
    const start = flags.control ? protocol.startReference : (context) => startVarve(protocol, context, flags.varve);
    const results = await runPrograms(protocol, start, some, pace, ({ seed }) => recorded[seed].lines);
    for (const [{ seed }, { isCutShort }] of results) if (isCutShort) cutShort.add(seed);
    return results.filter(([, { difference }]) => difference !== undefined);
  }

  const unknown = programs.filter((program) => recorded[program.seed]?.digest !== digestOf(program));
  if (unknown.length > 0 && !mayAsk) command.error(`the programs of ${name} have changed: run them with --record`);
  if (unknown.length > 0) await ask(unknown, FAST);
  const suspects = await check(programs, mayAsk ? FAST : SLOW);
  let differing = suspects;
  if (suspects.length > 0 && mayAsk && !flags.once) {
    // The real broker is given a fixed time to answer, which a busy machine can exceed. A difference counts if it stays with more time.
    const again = suspects.map(([program]) => program);
    console.log(`${name}: running seeds ${again.map(({ seed }) => seed)} again, more slowly`);
    await ask(again, SLOW);
    differing = await check(again, SLOW);
  }
  const kills = programs.filter(({ hasKill }) => hasKill).length;
  const steps = programs.reduce((sum, program) => sum + program.steps.length, 0);
  const counts = `${differing.length} of ${programs.length} programs differ (${kills} with a kill, ${steps} steps)`;
  console.log(`${differing.length === 0 ? 'ok     ' : 'FAILED '} ${name}: ${counts}`);
  if (cutShort.size > 0) console.log(`  compared only up to a listed difference: seeds ${[...cutShort]}`);
  for (const [i, [program, { difference }]] of differing.entries()) report(program, difference, i < SHOWN_IN_FULL);
  for (const [program, { difference }] of suspects.filter(([each]) => !differing.some(([other]) => other === each))) {
    const { at, expected, seen } = difference;
    console.log(`  only at the faster pace: seed ${program.seed}, step ${at}: expected ${expected[at]}; seen ${seen}`);
  }
  return differing.length === 0;
}

/**
 * Runs the protocol's written programs, whose steps come with the lines that the manual promises. No difference is allowed.
 * @returns whether all of them saw those lines
 */
async function checkWritten(name, protocol) {
  const programs = Object.entries(protocol.written).map(([seed, rows]) => ({
    seed,
    hasKill: rows.some(([{ op }]) => op === 'kill'),
    steps: rows.map(([step]) => step),
    lines: rows.map(([, line = 'ok']) => line),
  }));
  const start = (context) => startVarve(protocol, context, flags.varve);
  const results = await runPrograms({ ...protocol, differences: [] }, start, programs, SLOW, ({ lines }) => lines);
  const failed = results.filter(([, { difference }]) => difference !== undefined);
  const counts = `${failed.length} of ${programs.length} written programs differ`;
  console.log(`${failed.length === 0 ? 'ok     ' : 'FAILED '} ${name}: ${counts}`);
  for (const [program, { difference }] of failed) report(program, difference, true);
  return failed.length === 0;
}

for (const name of command.args.length > 0 ? command.args : Object.keys(FULL_COUNTS)) {
  const { default: protocol } = await import(`../${name}/programs.mjs`);
  const missing = protocol.needs && missingProgram(protocol.needs);
  if (missing !== undefined) {
    console.log(`skipped ${name}: ${missing} was not found; ${protocol.needs.install}`);
    process.exitCode ??= 3;
    continue;
  }
  if (!(await compare(name, protocol))) process.exitCode = 1;
  const runsWritten = protocol.written !== undefined && flags.seeds === undefined && !flags.control;
  if (runsWritten && !(await checkWritten(name, protocol))) process.exitCode = 1;
}
