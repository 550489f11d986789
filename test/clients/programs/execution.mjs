/**
 * Runs generated programs on one broker. A program's steps depend only on its seed, and each step gives one line: all that the client has
 * seen since the last one. Without expected lines, a step is over when its line has stopped changing. With them, it is over when the
 * line is the expected one, so that a slow machine causes no difference. Whatever comes too much then shows in a later line.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { Cleanup } from '../../../dist/harness/cleanup.js';
import { Prng } from '../../../dist/harness/prng.js';
import { inParallel } from '../../../dist/src/concurrency/in-parallel.js';

/**
 * `quietMs`: how long a line must stay the same. `waitMs`: how long a receive waits for a message that may not come. `patienceMs`: how
 * long an expected line may take, which covers an election and the session of a lost node.
 */
export const PACES = {
  fast: { quietMs: 60, waitMs: 500, patienceMs: 12_000 },
  slow: { quietMs: 250, waitMs: 1500, patienceMs: 40_000 },
};
/** A step that takes longer than any client's own timeout has no answer. */
const STEP_LIMIT_MS = 150_000;
const KILL_EVERY = 5;
/** The real brokers write their state in the background, and what they lose in a crash is not to be copied. */
const FLUSH_MS = 2500;

/** Generates a program, and takes out what would show a listed difference. */
export function programOf({ generate, differences }, seed) {
  const hasKill = seed % KILL_EVERY === 0;
  let steps = generate(new Prng(Math.imul(seed, 0x9e3779b1)), hasKill);
  for (const { avoid } of differences) steps = avoid?.(steps, hasKill) ?? steps;
  return { seed, hasKill, steps: JSON.parse(JSON.stringify(steps)) };
}

/** Calls one of the functions, each with a chance in proportion to its weight. @param choices pairs of a weight and a function */
export function pickWeighted(random, choices) {
  let at = random.next() * choices.reduce((sum, [weight]) => sum + Number(weight), 0);
  for (const [weight, choice] of choices) {
    at -= Number(weight);
    if (at < 0) return choice();
  }
}

export function describeStep({ op, ...fields }) {
  return `${op} ${JSON.stringify(fields).slice(1, -1).replaceAll('"', '')}`;
}

/**
 * Starts a broker, runs the programs and stops it. Programs with a kill run in groups, whose members wait for each other at that step.
 * @returns pairs of a program and its result
 */
export async function runPrograms(protocol, start, programs, pace, expectedOf = () => undefined) {
  const cleanup = new Cleanup();
  try {
    const context = { folder: cleanup.folder(), cleanup, say: console.log };
    const broker = await start(context);
    const open = await protocol.connect(broker, context);
    const results = new Map();
    const run = async (program, kill) => {
      const session = open(`p${program.seed}`);
      const isControl = start === protocol.startReference;
      const { differences, hasReferenceRecovered } = protocol;
      const hasRecovered = isControl ? hasReferenceRecovered : undefined;
      const options = { pace, kill, hasRecovered, isControl, expected: expectedOf(program), differences };
      results.set(program, await execute(program, session, options).finally(() => endsInTime(session.close())));
    };
    await inParallel(
      programs.filter(({ hasKill }) => !hasKill),
      pace.atOnce,
      (program) => run(program),
    );
    for (const rest = programs.filter(({ hasKill }) => hasKill); rest.length > 0; ) {
      await runAroundKill(broker, rest.splice(0, pace.atOnce), run);
      if (rest.length > 0) await broker.recover?.();
    }
    return programs.map((program) => [program, results.get(program)]);
  } finally {
    await cleanup.finish();
  }
}

async function runAroundKill(broker, programs, run) {
  const arrive = [];
  const arrivals = programs.map(() => new Promise((resolve) => arrive.push(resolve)));
  const killed = Promise.all(arrivals).then(async () => {
    await sleep(FLUSH_MS);
    await broker.kill();
  });
  const runs = programs.map((program, i) => {
    const kill = () => {
      arrive[i]();
      return killed;
    };
    return run(program, kill).finally(arrive[i]);
  });
  await Promise.all([killed, ...runs]);
}

async function execute({ steps }, session, { pace, kill, hasRecovered, isControl, expected, differences }) {
  const lines = [];
  for (const [at, step] of steps.entries()) {
    if (step.op === 'kill') await kill();
    if (!(await endsInTime(session.perform(step, pace, expected?.[at])))) {
      const difference = expected && { at, expected, seen: 'no answer' };
      return { lines: steps.map((_, i) => lines[i] ?? 'no answer'), difference };
    }
    if (step.op === 'kill' && hasRecovered !== undefined) await whenSeen(session, hasRecovered, pace);
    // A client that recovers does not wait for the broker to settle, and the next line covers these steps.
    if (step.isHurried) {
      lines.push('');
      continue;
    }
    if (at === steps.length - 1) await sleep(4 * pace.quietMs);
    const earlier = steps.slice(0, at);
    const place = {
      step,
      earlier,
      earlierLines: [...lines],
      earlierExpected: expected?.slice(0, at),
      laterLines: expected?.slice(at + 1),
      isAfterKill: earlier.some(({ op }) => op === 'kill'),
    };
    const masked = (line, isReference) =>
      differences.reduce(
        (text, { mask }) => mask?.(text, { ...place, isReference, expected: expected[at] }) ?? text,
        line,
      );
    const isExpected = (line) => masked(line, isControl) === masked(expected[at], true);
    const isExplained = (line) =>
      differences.some(({ explains }) => explains?.(masked(line, isControl), masked(expected[at], true), place));
    const isAllowed = (line) => isExpected(line) || isExplained(line);
    const line = await (expected === undefined ? whenSteady(session, pace) : whenSeen(session, isAllowed, pace));
    session.forget();
    lines.push(line);
    if (expected === undefined || isExpected(line)) continue;
    if (isExplained(line)) return { lines, isCutShort: true };
    return { lines, difference: { at, expected, seen: line } };
  }
  return { lines };
}

async function endsInTime(work) {
  const ended = new AbortController();
  const limit = sleep(STEP_LIMIT_MS, false, { signal: ended.signal });
  return Promise.race([Promise.resolve(work).then(() => true), limit]).finally(() => ended.abort());
}

async function whenSteady(session, { quietMs }) {
  for (let line = await session.look(); ; ) {
    if (session.isFinal) return line;
    await sleep(quietMs);
    const next = await session.look();
    if (next === line) return line;
    line = next;
  }
}

async function whenSeen(session, isExpected, { patienceMs }) {
  const deadline = performance.now() + patienceMs;
  for (let pauseMs = 5; ; pauseMs = Math.min(2 * pauseMs, 500)) {
    const line = await session.look();
    if (isExpected(line) || session.isFinal || performance.now() > deadline) return line;
    await sleep(pauseMs);
  }
}
