/** One test for each guarantee that a state machine may rely on, on a model of the replicated log and on an embedded log. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { logTime } from '../../src/conventions/log-time.js';
import { VarveError } from '../../src/errors/errors.js';
import { LeaderClock } from '../../src/machine/leader-clock.js';
import { type MachineOptions, RunningMachine } from '../../src/machine/running-machine.js';
import { openStore, runMachine, type StateMachine } from '../../src/main.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { Ledger } from './ledger.js';
import { ModelClock, ModelGroup } from './model-group.js';

/** Starts three replicas of one machine, with the first as leader. */
function startGroup<Machine extends StateMachine>(create: () => Machine, options: MachineOptions = {}) {
  const clock = new ModelClock();
  const group = new ModelGroup(3);
  const machines = group.members.map((member) => new RunningMachine(member, create(), options, clock.environment));
  group.elect(0, 0);
  return {
    clock,
    group,
    machines,
    /** Commits pending batches on all members, until no new ones are appended. */
    async commit(): Promise<void> {
      await clock.settle();
      while (group.pending > 0) {
        group.commit(group.pending);
        await clock.settle();
      }
      for (const member of group.members) member.learn(group.committedEnd);
      await clock.settle();
    },
  };
}

describe('a replicated state machine', () => {
  test('runs effects only on the leader, after the commit; the next leader resumes unfinished ones', async () => {
    const { group, machines, commit, clock } = startGroup(() => new Ledger());
    await commit();
    const answer = machines[0]!.submit({ id: 1 });
    await clock.settle();
    expect(machines[0]!.machine.effects).toEqual(['leads with 0 lines']);
    await commit();
    expect(await answer).toBe(1);
    expect(machines.map(({ machine }) => machine.effects)).toEqual([['leads with 0 lines', 'did 1'], [], []]);
    group.elect(2, 0);
    await commit();
    expect(machines[2]!.machine.effects).toEqual(['leads with 1 lines']);
    const next = machines[2]!.submit({ id: 2 });
    await commit();
    await next;
    expect(machines.map(({ machine }) => machine.effects.length)).toEqual([2, 0, 2]);
    expect(machines.map(({ machine }) => machine.lines.length)).toEqual([2, 2, 2]);
  });

  test('runs the effect of a command that arrives between an election and its first commit', async () => {
    const { group, machines, commit, clock } = startGroup(() => new Ledger());
    await commit();
    group.isTermCommitted = false;
    group.elect(2, 0);
    const answer = machines[2]!.submit({ id: 1 });
    await clock.settle();
    group.isTermCommitted = true;
    group.commit(group.pending);
    await commit();
    expect(await answer).toBe(1);
    expect(machines[2]!.machine.effects).toEqual(['leads with 0 lines', 'did 1']);
  });

  test('refuses such a command if its leader is deposed first', async () => {
    const { group, machines, commit, clock } = startGroup(() => new Ledger());
    await commit();
    group.isTermCommitted = false;
    group.elect(2, 0);
    const refused = expect(machines[2]!.submit({ id: 1 })).rejects.toMatchObject({ code: 'NOT_LEADER' });
    await clock.settle();
    group.isTermCommitted = true;
    group.elect(1, group.pending);
    await commit();
    await refused;
    expect(machines[1]!.machine.lines).toEqual([]);
  });

  test("a replica that starts from a snapshot knows the log's time, although later entries have earlier stamps", async () => {
    const create = (): StateMachine<string, number, number> => ({
      apply: (_, { time }) => time,
      snapshot: () => 0,
      restore() {},
    });
    const { group, machines, commit, clock } = startGroup(create);
    const first = machines[0]!.submit('first');
    await commit();
    // A new leader of an earlier release could write such stamps.
    const stamp = vi.spyOn(LeaderClock.prototype, 'stamp').mockReturnValue(logTime(clock.now - 60_000));
    onTestFinished(() => stamp.mockRestore());
    const snapshot = machines[0]!.snapshot();
    await commit();
    await snapshot;
    for (const machine of machines) machine.close();
    const restarted = new RunningMachine(group.members[1]!, create(), {}, clock.environment);
    group.elect(1, 0);
    const second = restarted.submit('second');
    await commit();
    expect(await second).toBe(await first);
  });

  test('notifies waiters when it becomes leader, and when it has stopped', async () => {
    const { group, machines, commit } = startGroup(() => new Ledger());
    const told: string[] = [];
    for (const [i, machine] of machines.entries()) {
      machine.whenLeading().then(
        () => told.push(`${i} leads: ${machine.isLeading}`),
        ({ code }) => told.push(`${i}: ${code}`),
      );
    }
    await commit();
    expect(told).toEqual(['0 leads: true']);
    group.elect(2, 0);
    machines[1]!.close();
    await commit();
    expect(told.sort()).toEqual(['0 leads: true', '1: CLOSED', '2 leads: true']);
    await machines[2]!.whenLeading();
    await expect(machines[1]!.whenLeading()).rejects.toMatchObject({ code: 'CLOSED' });
  });

  test('fires a timer on every replica at the same entry, also when another node leads by then', async () => {
    const { clock, group, machines, commit } = startGroup(() => new Ledger());
    const answer = machines[0]!.submit({ id: 1, ringAfterMs: 1000 });
    await commit();
    await answer;
    const due = clock.now + 1000;
    group.elect(1, 0);
    await commit();
    clock.pass(999);
    await commit();
    expect(machines[1]!.machine.lines).toHaveLength(1);
    clock.pass(1);
    await commit();
    for (const { machine } of machines) expect(machine.lines[1]).toBe(`ring 1 of ${due}`);
    expect(machines.map(({ machine }) => machine.effects.includes('rang 1'))).toEqual([false, true, false]);
  });

  test('retries an overdue timer soon after the log refused its entry, even if the clock is behind', async () => {
    const { clock, group, machines, commit } = startGroup(() => new Ledger());
    void machines[0]!.submit({ id: 1, ringAfterMs: 0 });
    await commit();
    clock.now -= 60_000;
    group.elect(1, 0);
    await commit();
    const append = vi.spyOn(group.members[1]!, 'append').mockImplementationOnce(() => {
      throw new VarveError('DISK_FULL', 'no space');
    });
    clock.pass(0);
    await commit();
    expect(append).toHaveBeenCalledTimes(1);
    clock.pass(1000);
    await commit();
    expect(machines[2]!.machine.lines).toEqual([expect.stringMatching('^1 v1'), expect.stringMatching('^ring 1')]);
  });

  test('retries a snapshot that failed on a full disk as soon as there is space', async () => {
    const { clock, group, machines, commit } = startGroup(() => new Ledger(), { snapshotBytes: 500 });
    await commit();
    void machines[0]!.submit({ id: 1, padding: 'x'.repeat(600) });
    await clock.settle();
    const append = vi.spyOn(group.members[0]!, 'append').mockImplementation(() => {
      throw new VarveError('DISK_FULL', 'no space');
    });
    await commit();
    expect(append).toHaveBeenCalledTimes(1);
    append.mockRestore();
    clock.pass(1000);
    void machines[0]!.submit({ id: 2 });
    await commit();
    expect(group.members[0]!.start).toBeGreaterThan(0);
  });

  test("fires a timer before it applies any command stamped after the timer's deadline", async () => {
    const { clock, machines, commit } = startGroup(() => new Ledger());
    void machines[0]!.submit({ id: 1, ringAfterMs: 10 });
    await commit();
    // The clock has moved on, and no timer of the process has fired yet.
    clock.now += 50;
    void machines[0]!.submit({ id: 2 });
    await commit();
    expect(machines[2]!.machine.lines.map((line) => line.split(' ', 2).join(' '))).toEqual(['1 v1', 'ring 1', '2 v1']);
  });

  test('does not move its time back when the clock of the next leader is behind', async () => {
    const { clock, group, machines, commit } = startGroup(() => new Ledger());
    void machines[0]!.submit({ id: 1 });
    await commit();
    clock.now -= 5000;
    group.elect(1, 0);
    void machines[1]!.submit({ id: 2 });
    await commit();
    const [first, second] = machines[2]!.machine.lines.map((line) => line.split(' ')[2]);
    expect(second).toBe(first);
  });

  test('runs its timers at half speed while the clock is behind the log, and at full speed afterwards', async () => {
    const { clock, group, machines, commit } = startGroup(() => new Ledger());
    const ringsAfter = async (ms: number) => {
      clock.pass(ms);
      await commit();
      return machines[2]!.machine.lines.filter((line) => line.startsWith('ring')).length;
    };
    void machines[0]!.submit({ id: 1, ringAfterMs: 1000 });
    await commit();
    clock.now -= 60_000;
    group.elect(1, 0);
    await commit();
    expect([await ringsAfter(1999), await ringsAfter(1)]).toEqual([0, 1]);
    clock.pass(120_000);
    void machines[1]!.submit({ id: 2, ringAfterMs: 1000 });
    await commit();
    expect([await ringsAfter(999), await ringsAfter(1)]).toEqual([1, 2]);
  });

  test('runs its timers at full speed while the log is a year ahead of the clock', async () => {
    const { clock, group, machines, commit } = startGroup(() => new Ledger());
    void machines[0]!.submit({ id: 1, ringAfterMs: 1000 });
    await commit();
    clock.now -= 365 * 86_400_000;
    group.elect(1, 0);
    await commit();
    for (const [ms, rings] of [
      [999, 0],
      [1, 1],
    ]) {
      clock.pass(ms);
      await commit();
      expect(machines[2]!.machine.lines.filter((line) => line.startsWith('ring'))).toHaveLength(rings);
    }
  });

  test('a query sees what was acknowledged before it; a replica that does not lead refuses', async () => {
    const { group, machines, commit } = startGroup(() => new Ledger());
    void machines[0]!.submit({ id: 1 });
    await commit();
    // The next leader has not heard yet that the last command is committed.
    void machines[0]!.submit({ id: 2 });
    await new Promise((resolve) => setImmediate(resolve));
    group.commit(group.pending);
    group.elect(1, 0);
    expect(await machines[1]!.query(({ lines }) => lines.length)).toBe(2);
    await expect(machines[0]!.query(() => 0)).rejects.toMatchObject({ code: 'NOT_LEADER' });
    await expect(machines[0]!.submit({ id: 3 })).rejects.toMatchObject({ code: 'NOT_LEADER' });
  });

  test('a new version takes effect at one entry, and stops the machine on replicas that do not support it', async () => {
    let started = 0;
    class Versioned extends Ledger {
      readonly version = started++ === 2 ? 1 : 2;
    }
    const { machines, commit } = startGroup(() => new Versioned());
    void machines[0]!.submit({ id: 1 });
    void machines[0]!.upgrade();
    void machines[0]!.submit({ id: 2 });
    await commit();
    for (const { machine } of machines.slice(0, 2)) {
      expect(machine.lines.map((line) => line.split(' ')[1])).toEqual(['v1', 'v2']);
    }
    expect((await machines[2]!.stopped).code).toBe('UNSUPPORTED_VERSION');
    expect(machines[2]!.machine.lines).toHaveLength(1);
  });

  test('stops when entries that it has applied are no longer committed', async () => {
    const { group, machines, commit } = startGroup(() => new Ledger());
    void machines[0]!.submit({ id: 1 });
    await commit();
    group.members[2]!.reset(0);
    expect((await machines[2]!.stopped).code).toBe('LOG_TRUNCATED');
  });

  test('a machine that throws stops, and reports the entry that caused it', async () => {
    class Fragile extends Ledger {
      override apply(...args: Parameters<Ledger['apply']>): number {
        if (args[0].id === 2) throw new RangeError('two is too much');
        return super.apply(...args);
      }
    }
    const { machines, commit } = startGroup(() => new Fragile());
    const good = machines[0]!.submit({ id: 1 });
    const bad = expect(machines[0]!.submit({ id: 2 })).rejects.toMatchObject({
      code: 'OUTCOME_UNKNOWN',
      cause: {
        code: 'MACHINE_FAILED',
        message: expect.stringMatching(/^model-0: the state machine failed at offset \d+: two is too much$/),
      },
    });
    await commit();
    expect(await good).toBe(1);
    await bad;
    await expect(machines[0]!.query(() => 0)).rejects.toMatchObject({ code: 'MACHINE_FAILED' });
  });
});

describe('a state machine on an embedded log', () => {
  const options = { create: true, journalFileBytes: 4 * 2 ** 20 };

  test('stops when its log closes, and notifies waiters', async () => {
    const store = await openStore(await temporaryDirectory(), options);
    const ledger = runMachine(await store.openLog('ledger', 0), new Ledger());
    await ledger.submit({ id: 1 });
    const waiting = expect(ledger.applied(1000)).rejects.toMatchObject({ code: 'CLOSED' });
    await store.close();
    expect(await ledger.stopped).toMatchObject({ code: 'CLOSED' });
    await waiting;
  });

  test('ends when an effect throws, and the process goes on', async () => {
    const store = await openStore(await temporaryDirectory(), options);
    const machine: StateMachine<number, number, number> = {
      apply: (command, { effect }) => {
        effect(() => {
          throw new Error('the mail server is down');
        });
        return command;
      },
      snapshot: () => 0,
      restore: () => {},
    };
    const running = runMachine(await store.openLog('mails', 0), machine);
    expect(await running.submit(1)).toBe(1);
    expect(await running.stopped).toMatchObject({ code: 'MACHINE_FAILED' });
    await store.close();
  });

  test('is restored after a restart from its snapshot and the later commands', async () => {
    const path = await temporaryDirectory();
    let store = await openStore(path, options);
    let log = await store.openLog('ledger', 0);
    let ledger = runMachine(log, new Ledger());
    const answers = await Promise.all(Array.from({ length: 100 }, (_, id) => ledger.submit({ id })));
    expect(answers).toEqual(Array.from({ length: 100 }, (_, id) => id + 1));
    await ledger.snapshot();
    expect(await ledger.submit({ id: 100 })).toBe(101);
    const expected = ledger.machine.snapshot();
    expect(log.start).toBeGreaterThan(0);
    await store.close();

    store = await openStore(path, options);
    log = await store.openLog('ledger', 0);
    ledger = runMachine(log, new Ledger());
    expect(await ledger.query((machine) => machine.snapshot())).toEqual(expected);
    await ledger.submit({ id: 101 });
    expect(ledger.machine.effects).toEqual(['leads with 101 lines', 'did 101']);
    await store.close();
    await expect(ledger.submit({ id: 102 })).rejects.toMatchObject({ code: 'CLOSED' });
  });

  test('takes snapshots by itself, so that the log does not grow for ever', async () => {
    const store = await openStore(await temporaryDirectory(), options);
    const log = await store.openLog('ledger', 0);
    const ledger = runMachine(log, new Ledger(), { snapshotBytes: 10_000 });
    for (let id = 0; log.start === 0 || id < 500; id++) await ledger.submit({ id, padding: 'x'.repeat(100) });
    expect(ledger.machine.lines.length).toBeLessThan(2000);
    await store.close();
  });

  test('retains the log from the first command that it still needs, and can read that command back', async () => {
    const store = await openStore(await temporaryDirectory(), options);
    const log = await store.openLog('ledger', 0);
    const ledger = runMachine(log, new Ledger());
    await ledger.submit({ id: 1 });
    await ledger.submit({ id: 2, keep: true, padding: 'something large' });
    await ledger.submit({ id: 3 });
    await ledger.snapshot();
    await ledger.submit({ id: 4 });
    expect(log.start).toBe(1);
    expect(await ledger.read(1)).toEqual({ id: 2, keep: true, padding: 'something large' });
    await expect(ledger.read(0)).rejects.toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
    await store.close();
  });

  test('is refused on a log with retention by age or size, or with compaction', async () => {
    const store = await openStore(await temporaryDirectory(), options);
    const log = await store.openLog('ledger', 0, { retentionMs: 1000 });
    expect(() => runMachine(log, new Ledger())).toThrow(/ledger-0 cannot hold a state machine/);
    await store.close();
  });
});
