/**
 * Runs random commands, crashes, leader changes, disk replacements, clock advances and snapshots on a model of the
 * replicated log. Every replica must end in the state that results from applying the whole log.
 *
 *   MACHINE_SEEDS=5000 npx vitest run test/machine/replicas.test.ts    runs more seeds
 *   MACHINE_SEED=17 npx vitest run test/machine/replicas.test.ts       replays one seed
 */
import assert from 'node:assert/strict';
import { expect, test } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { MachineState } from '../../src/machine/machine-state.js';
import { RunningMachine } from '../../src/machine/running-machine.js';
import { forEachRecord } from '../../src/record/decode.js';
import { isControlAt } from '../../src/record/record-batch.js';
import { Ledger } from './ledger.js';
import { ModelClock, ModelGroup } from './model-group.js';
import { seedsOf } from '../size.js';

const SIZE = 3;
const STEPS = 120;

class Run {
  readonly random: Prng;
  readonly clock = new ModelClock();
  readonly group = new ModelGroup(SIZE);
  readonly machines: RunningMachine<Ledger>[] = [];
  readonly acknowledged = new Map<number, number>();
  readonly happened = { elections: 0, restarts: 0, resets: 0, snapshots: 0, trimmed: 0 };
  #lastId = 0;

  constructor(seed: number) {
    this.random = new Prng(seed);
    for (let member = 0; member < SIZE; member++) this.start(member);
    this.group.elect(0, 0);
  }

  start(member: number): void {
    const options = { snapshotBytes: 500 };
    this.machines[member] = new RunningMachine(
      this.group.members[member]!,
      new Ledger(),
      options,
      this.clock.environment,
    );
  }

  get leader(): RunningMachine<Ledger> {
    return this.machines[this.group.leader]!;
  }

  submit(): void {
    const { random } = this;
    const id = ++this.#lastId;
    const command = {
      id,
      ...(random.chance(0.2) ? { ringAfterMs: random.below(500) } : {}),
      ...(random.chance(0.05) ? { keep: true } : {}),
      ...(random.chance(0.3) ? { padding: 'x'.repeat(random.below(200)) } : {}),
    };
    this.leader.submit(command).then(
      (line) => this.acknowledged.set(id, line),
      // A command may fail if its leader was replaced or crashed.
      (error: { code: string }) => assert.match(error.code, /^(OUTCOME_UNKNOWN|NOT_LEADER|CLOSED)$/),
    );
  }

  async step(): Promise<void> {
    const { random, group, happened } = this;
    const member = random.below(SIZE);
    const kind = random.next();
    if (kind < 0.45) for (let i = random.below(8); i >= 0; i--) this.submit();
    else if (kind < 0.65) group.commit(random.below(group.pending + 1));
    else if (kind < 0.75) this.clock.pass(random.below(300));
    else if (kind < 0.85) group.members[member]!.learn(group.committed[random.below(group.committed.length)]!.end);
    else if (kind < 0.9) {
      happened.elections++;
      // The next leader's clock may be behind.
      this.clock.now -= random.below(200);
      group.elect(member, random.below(group.pending + 1));
    } else if (kind < 0.95) {
      happened.restarts++;
      this.machines[member]!.close();
      this.start(member);
    } else if (kind < 0.97) {
      this.leader.snapshot().then(
        () => happened.snapshots++,
        () => {},
      );
    } else if (member !== group.leader) {
      const { start } = group.members[group.leader]!;
      happened.resets++;
      // A replica that only fell behind the log start keeps its machine; one whose disk was replaced starts a new one.
      const isBehind = group.members[member]!.highWatermark < start;
      if (!isBehind) this.machines[member]!.close();
      group.members[member]!.reset(start);
      if (!isBehind) this.start(member);
    }
    // Sometimes skip settling, to test steps that follow each other immediately.
    if (random.chance(0.7)) await this.clock.settle();
  }

  async finish(): Promise<void> {
    const { group } = this;
    await this.clock.settle();
    // Snapshots and timers go on until there is nothing left to write.
    while (group.pending > 0) {
      group.commit(group.pending);
      await this.clock.settle();
    }
    for (const member of group.members) member.learn(group.committedEnd);
    await this.clock.settle();
    this.happened.trimmed = group.members[group.leader]!.start;
  }

  /** Applies the whole log from its beginning, without snapshots. */
  fold(): Ledger {
    const state = new MachineState(
      'fold',
      new Ledger(),
      () => {},
      () => {},
    );
    for (const { bytes } of this.group.committed) {
      if (isControlAt(bytes, 0)) continue;
      forEachRecord(bytes, 0, bytes.length, (offset, timestamp, buffer, _key, _keyLength, start, length) => {
        state.apply(offset, timestamp, buffer.subarray(start, start + length));
      });
    }
    return state.machine;
  }
}

async function check(seed: number): Promise<Run['happened']> {
  const run = new Run(seed);
  for (let step = 0; step < STEPS; step++) await run.step();
  await run.finish();
  const expected = run.fold().snapshot();
  for (const [member, { machine, next }] of run.machines.entries()) {
    expect(next, `seed ${seed}: member ${member} has applied everything`).toBe(run.group.committedEnd);
    assert.deepEqual({ seed, member, ...machine.snapshot() }, { seed, member, ...expected });
  }
  const wrong = [...run.acknowledged].filter(([id, line]) => !expected.lines[line - 1]?.startsWith(`${id} `));
  expect(wrong, `seed ${seed}: commands with a wrong answer`).toEqual([]);
  const ids = expected.lines.filter((line) => !line.startsWith('ring')).map((line) => line.split(' ')[0]);
  expect(new Set(ids).size, `seed ${seed}: no command is applied twice`).toBe(ids.length);
  return run.happened;
}

const one = process.env['MACHINE_SEED'];
const seeds = one === undefined ? Number(process.env['MACHINE_SEEDS'] ?? 40) : 1;

test(`all replicas reach the state that the log implies, over ${seeds} random histories`, async () => {
  const total = { elections: 0, restarts: 0, resets: 0, snapshots: 0, trimmed: 0 };
  for (const seed of one === undefined ? seedsOf(seeds) : [Number(one)]) {
    const happened = await check(seed);
    for (const what of Object.keys(total) as (keyof typeof total)[]) total[what] += happened[what];
  }
  // Every kind of event must have occurred, or the runs prove little.
  if (one === undefined) for (const [what, count] of Object.entries(total)) expect(count, what).toBeGreaterThan(0);
});
