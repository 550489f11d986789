/** `simulateMachine` of varve/torture: it runs a user's state machine under faults, and detects mistakes in it. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { buggify } from '../../../src/diagnostics/buggify.js';
import { type StateMachine, VarveError } from '../../../src/main.js';
import { type MachineTrial, type SimulationError, simulateMachine } from '../../../torture/main.js';
import { compileExample } from '../../example-project.js';

const SHORT = { simulatedMs: 10_000, faultEveryMs: 2000, nodes: 3 };

class Sum implements StateMachine<number, number, number> {
  value = 0;

  apply(add: number): number {
    this.value += add;
    return this.value;
  }

  snapshot(): number {
    return this.value;
  }

  restore(value: number): void {
    this.value = value;
  }
}

function trialOf(create: () => Sum, more: Partial<MachineTrial<Sum>> = {}): MachineTrial<Sum> {
  return {
    create,
    clients: 2,
    async client({ isStopped, random, sleep, submit }) {
      while (!isStopped()) {
        const isLate = buggify('late');
        await sleep(isLate ? 500 : random.below(100));
        await submit(1 + random.below(9)).catch((error: unknown) => {
          if (!(error instanceof VarveError)) throw error;
        });
      }
    },
    ...more,
  };
}

async function failureOf(seeds: number, create: () => Sum, more?: Partial<MachineTrial<Sum>>) {
  for (let seed = 1; seed <= seeds; seed++) {
    try {
      await simulateMachine(seed, trialOf(create, more), SHORT);
    } catch (error) {
      return (error as SimulationError).run;
    }
  }
  return undefined;
}

test('a machine that keeps the contract passes, its states are checked, and equal seeds give equal runs', async () => {
  let looks = 0;
  const trial = trialOf(() => new Sum(), {
    check: ({ value }) => {
      looks++;
      if (value < 0) throw new Error('below nothing');
    },
  });
  const first = await simulateMachine(1, trial, SHORT);
  expect(first.happened['commands answered']).toBeGreaterThan(50);
  expect(first.struck.length).toBeGreaterThan(2);
  expect(looks).toBeGreaterThan(100);
  expect(await simulateMachine(1, trial, SHORT)).toEqual(first);
  const reports = [first, await simulateMachine(2, trial, SHORT), await simulateMachine(3, trial, SHORT)];
  expect(reports.some(({ failpoints }) => failpoints['late']! > 0)).toBe(true);
  // Outside a simulation, `buggify` never fires.
  expect(Array.from({ length: 100 }, () => buggify('late'))).not.toContain(true);
});

test('a machine whose state depends on more than its log is detected', async () => {
  let machines = 0;
  const create = (): Sum => {
    const machine = new Sum();
    machine.value = machines++;
    return machine;
  };
  expect(await failureOf(3, create)).toMatchObject({
    kind: 'correctness',
    message: expect.stringContaining('have applied the same log, and differ'),
  });
});

class RestoresNothing extends Sum {
  override restore(): void {}
}

class SavesTooLittle extends Sum {
  #last = 0;

  override apply(add: number): number {
    const before = this.#last;
    this.#last = add;
    return super.apply(before);
  }
}

class ForgetsItsIds extends Sum {
  #id = 0;

  override apply(): number {
    return ++this.#id;
  }
}

class ForgetsItsTimer extends Sum {
  #deadline: number | undefined;

  override apply(add: number): number {
    this.#deadline = Date.UTC(3000);
    return super.apply(add);
  }

  wakeAt(): number | undefined {
    return this.#deadline;
  }
}

test.each([RestoresNothing, SavesTooLittle, ForgetsItsIds, ForgetsItsTimer])(
  'a faulty machine is detected even if no node restarts: %o',
  async (Machine) => {
    const run = simulateMachine(
      1,
      trialOf(() => new Machine()),
      { simulatedMs: 3000, faultEveryMs: 0, nodes: 3 },
    );
    await expect(run).rejects.toMatchObject({
      message: expect.stringContaining('snapshot() or restore() leaves something out'),
      run: { kind: 'correctness', failpoints: expect.any(Object) },
    });
  },
);

test('a machine that throws is detected, and a failed check reports its message', async () => {
  class Fragile extends Sum {
    override apply(add: number): number {
      if (this.value > 100) throw new Error('too much');
      return super.apply(add);
    }
  }
  expect(await failureOf(1, () => new Fragile())).toMatchObject({
    kind: 'crash',
    message: expect.stringMatching(/the machine of node \d has ended: .*too much/),
  });
  const check = ({ value }: Sum): void => {
    if (value > 50) throw new Error(`${value} is above 50`);
  };
  const found = await failureOf(1, () => new Sum(), { check });
  expect(found).toMatchObject({ kind: 'correctness', message: expect.stringContaining('is above 50') });
});

test('the simulation accepts bytes as plain data, and an answer of any type', async () => {
  class Bytes implements StateMachine<Uint8Array, () => void, Uint8Array> {
    #last: Uint8Array = new Uint8Array();
    apply(bytes: Uint8Array): () => void {
      this.#last = Uint8Array.from(bytes);
      return () => {};
    }
    snapshot(): Uint8Array {
      return this.#last;
    }
    restore(bytes: Uint8Array): void {
      this.#last = bytes;
    }
  }
  const trial: MachineTrial<Bytes> = {
    create: () => new Bytes(),
    async client({ isStopped, random, sleep, submit }) {
      while (!isStopped()) await Promise.allSettled([submit(Uint8Array.of(random.below(256))), sleep(100)]);
    },
  };
  const { happened } = await simulateMachine(1, trial, { simulatedMs: 6000, faultEveryMs: 0, nodes: 3 });
  expect(happened['commands answered']).toBeGreaterThan(10);
});

test('the example simulates its machine, and prints the result', async () => {
  const project = await compileExample('torture');
  const { stdout } = await promisify(execFile)(process.execPath, ['torture.js', '1', '1'], { cwd: project });
  expect(stdout).toMatch(/^seed 1: \d+ seats given out, \d+ faults, \d+ answers lost: all is well\n$/);
});
