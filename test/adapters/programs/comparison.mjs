/**
 * Runs a generated program on a reference and on Varve, and compares what was observed after each step.
 *
 *   single    one host process on its in-memory adapter, and one on Varve
 *   spread    one on its in-memory adapter, and the same clients spread over several on Varve
 *   redis     several on Redis, and as many on Varve
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect, isDeepStrictEqual } from 'node:util';
import { Prng } from '../../../dist/harness/prng.js';

const PATIENCE_MS = 30_000;

export class Choices extends Prng {
  between(min, max) {
    return min + this.below(max - min + 1);
  }

  several(min, max, make) {
    return Array.from({ length: this.between(min, max) }, (_, i) => make(i));
  }

  /** Calls one of the `[weight, make]` pairs. A weight of `false` rules its pair out. */
  weighted(...pairs) {
    return this.pick(pairs.flatMap(([weight, make]) => Array(Number(weight)).fill(make)))();
  }
}

export async function until(what, isDone) {
  for (const start = performance.now(); !(await isDone()); await sleep(1)) {
    if (performance.now() - start > PATIENCE_MS) throw new Error(`gave up waiting until ${what}`);
  }
}

function observe(run, step) {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, 2 * PATIENCE_MS, { error: 'the step did not end' });
    run
      .take(step)
      .then(resolve, (error) => resolve({ error }))
      .finally(() => clearTimeout(timer));
  });
}

/** @returns the number of observations, and a description of the first difference if there is one */
export async function compare(host, { seed, layout, varve, redis }) {
  const program = host.generate(new Choices(seed), layout);
  const runs = [
    layout === 'redis' ? new host.Run(program, redis) : new host.Run({ ...program, servers: 1 }, host.inMemory),
    new host.Run(program, varve),
  ];
  let observations = 0;
  try {
    await Promise.all(runs.map((run) => run.start()));
    for (const [i, step] of program.steps.entries()) {
      const [expected, actual] = await Promise.all(runs.map((run) => observe(run, step)));
      observations += Object.values(expected).flat().length;
      if (!expected.error && isDeepStrictEqual(actual, expected)) continue;
      const report = { seed, layout, ...program, steps: program.steps.slice(0, i + 1), expected, actual };
      return { observations, difference: inspect(report, { depth: 9, breakLength: 200, compact: 6 }) };
    }
    return { observations };
  } finally {
    await Promise.all(runs.map((run) => run.close()));
  }
}
