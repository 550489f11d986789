/** Durations while the log's time is ahead of the wall clock, across changes of leader and restarts. */
import { describe, expect, onTestFinished, test } from 'vitest';
import { EmbeddedMachineLog } from '../../src/machine/embedded-machine.js';
import { RunningMachine } from '../../src/machine/running-machine.js';
import { openNodeStore } from '../../src/store/store.js';
import { systemEnvironment } from '../../src/system/environment.js';
import { SMALL_STORE } from '../store/small-store.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { Ledger } from './ledger.js';
import { ModelClock, ModelGroup } from './model-group.js';

const DAY = 86_400_000;
const ringsOf = ({ lines }: Ledger): number => lines.filter((line) => line.startsWith('ring')).length;

/** Three replicas whose log's time is a day ahead. The first leads. */
async function groupAhead() {
  const clock = new ModelClock();
  const group = new ModelGroup(3);
  let offMs = DAY;
  const environment = { ...clock.environment, now: () => clock.now + offMs };
  const start = (id: number) => new RunningMachine(group.members[id]!, new Ledger(), {}, environment);
  const machines = [0, 1, 2].map(start);
  const commit = async (learners = group.members): Promise<void> => {
    for (await clock.settle(); group.pending > 0; await clock.settle()) group.commit(group.pending);
    for (const member of learners) member.learn(group.committedEnd);
    await clock.settle();
  };
  group.elect(0, 0);
  void machines[0]!.submit({ id: 1 });
  await commit();
  offMs = 0;
  void machines[0]!.submit({ id: 2 });
  await commit();
  return {
    clock,
    group,
    machines,
    commit,
    restart(id: number): void {
      machines[id]!.close();
      machines[id] = start(id);
    },
    async lead(id: number): Promise<void> {
      group.elect(id, 0);
      await commit();
    },
    async ringsAfter(ms: number): Promise<number> {
      clock.pass(ms);
      await commit();
      return ringsOf(machines[2]!.machine);
    },
  };
}

describe('with the log a day ahead', () => {
  test('a new leader counts the time for which the log was idle, and check records do not disturb it', async () => {
    const { machines, commit, lead, ringsAfter } = await groupAhead();
    void machines[0]!.submit({ id: 3, ringAfterMs: 30_000 });
    await commit();
    await ringsAfter(20_000);
    void machines[0]!.check();
    await commit();
    await lead(1);
    expect([await ringsAfter(9999), await ringsAfter(1)]).toEqual([0, 1]);
  });

  test('a returning leader does not add the time that its successor has lost', async () => {
    const { machines, commit, restart, lead, ringsAfter } = await groupAhead();
    await ringsAfter(40_000);
    restart(1);
    await lead(1);
    void machines[1]!.submit({ id: 3, ringAfterMs: 30_000 });
    await commit();
    await lead(0);
    expect([await ringsAfter(29_999), await ringsAfter(1)]).toEqual([0, 1]);
  });

  test("nor does it if a command arrives before it has applied its successor's entries", async () => {
    const { clock, group, machines, commit, restart, ringsAfter } = await groupAhead();
    await ringsAfter(40_000);
    restart(1);
    group.elect(1, 0);
    void machines[1]!.submit({ id: 3, ringAfterMs: 30_000 });
    await commit([]);
    // The election is won, but nothing of the new term is committed.
    group.leader = 0;
    group.isTermCommitted = false;
    machines[0]!.submit({ id: 4 }).catch(() => {});
    await clock.settle();
    group.isTermCommitted = true;
    group.elect(0, group.pending);
    await commit();
    expect([await ringsAfter(29_999), await ringsAfter(1)]).toEqual([0, 1]);
  });

  test('replicas compare their states', async () => {
    const { machines, commit, ringsAfter } = await groupAhead();
    await ringsAfter(60_000);
    const digest = machines[0]!.check();
    await commit();
    expect((await digest).state).toBeTypeOf('number');
    expect(machines[1]!.digest).toEqual(await digest);
  });
});

/** @returns a function that runs a program for an instant after some downtime, and tells how many timers have fired */
function briefProgram() {
  const directory = temporaryDirectory();
  let trueTime = 1.7e12;
  return async (downMs: number, offMs: number, ringAfterMs?: number): Promise<number> => {
    trueTime += downMs;
    const environment = { ...systemEnvironment, now: () => trueTime + offMs, monotonic: () => 0 };
    const store = await openNodeStore(directory, { ...SMALL_STORE, create: true }, environment);
    onTestFinished(() => store.close());
    const log = new EmbeddedMachineLog(await store.openLog('machine', 0));
    const running = new RunningMachine(log, new Ledger(), {}, environment);
    await running.submit({ id: 1, ...(ringAfterMs && { ringAfterMs }) });
    running.close();
    await store.close();
    return ringsOf(running.machine);
  };
}

describe('a program that runs briefly', () => {
  test.each([1, 365])('sees time pass after its clock was %i days ahead', async (days) => {
    const run = briefProgram();
    await run(0, 0);
    await run(1000, days * DAY);
    await run(1000, 0, 30_000);
    expect([await run(20_000, 0), await run(9999, 0), await run(1, 0)]).toEqual([0, 0, 1]);
  });

  test('does not take the correction of a clock that was behind for downtime', async () => {
    const run = briefProgram();
    await run(0, 0, 30_000);
    await run(0, -DAY);
    expect(await run(0, -5000)).toBe(0);
  });
});
