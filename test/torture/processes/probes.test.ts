/** The checks of a broker torture run: each rejects a bad history, and accepts a similar valid one. */
import { describe, expect, test } from 'vitest';
import { Ledger } from '../../../torture/processes/kafka/ledger.js';
import { QueueChecker } from '../../../torture/processes/load/queue-checker.js';
import { PROBED, unhealthyIn } from '../../../torture/processes/nemeses.js';
import { beginningOf, needsOf, planOf } from '../../../torture/processes/plan.js';
import { changesTo, checkUnchanged } from '../../../torture/processes/load/probes.js';
import { checkRestored } from '../../../torture/processes/load/restore-checker.js';
import { Waits } from '../../../torture/processes/load/waits.js';
import { attackReplayLine } from '../../../torture/processes/report.js';
import { RocketmqChecker } from '../../../torture/processes/rocketmq/rocketmq-checker.js';

describe('waits', () => {
  function healthy(nodes = [1, 2, 3]) {
    const clock = { ms: 0 };
    const waits = new Waits(nodes, () => clock.ms);
    const trip = (node: number, ms: number, isCaughtUp = true): void => {
      waits.asked(node, isCaughtUp);
      clock.ms += ms;
      waits.served(node);
    };
    for (const node of nodes) trip(node, 60_000);
    return { clock, waits, trip };
  }

  test("a healthy node's client may wait 5 s for a frozen node, and no longer", async () => {
    const { waits, trip } = healthy();
    waits.fault = 'freeze 3';
    await waits.during([3], async () => {
      trip(3, 40_000);
      trip(1, 5000);
      waits.check(5000);
      trip(2, 5001);
    });
    expect(() => waits.check(5000)).toThrow(/node 2 waited 5001 ms.*freeze 3/);
  });

  test('a client wait counts even if it never ends, and stops counting when its own node fails', async () => {
    const { clock, waits } = healthy();
    waits.asked(1, true);
    clock.ms += 6000;
    expect(waits.report).toEqual({ longestWaitMs: 6000 });
    clock.ms += 1000;
    await waits.during([1], async () => {
      clock.ms += 9000;
    });
    expect(waits.report).toEqual({ longestWaitMs: 7000 });
  });

  test.each([[[1, 2, 3]], [[1, 2, 3, 4, 5]]])(
    'in a cluster of the nodes %j, client waits are measured again once all nodes but one have recovered',
    async (ids) => {
      const { clock, waits, trip } = healthy(ids);
      waits.asked(1, true);
      await waits.during([2, 3], async () => waits.asked(2, true));
      waits.served(2);
      trip(2, 10_000, false);
      trip(2, 10_000);
      clock.ms += 700;
      expect(waits.report.longestWaitMs).toBe(700);
    },
  );

  test('the check fails if a held message is redelivered later than the session timeout plus the wait limit', () => {
    const { waits } = healthy();
    waits.redelivered(10_000);
    waits.check(5000);
    waits.redelivered(10_001);
    expect(() => waits.check(5000)).toThrow('held a message for 10001 ms');
  });

  test('a full disk excuses waits on its own node, and a clock jump or a backup excuses none', () => {
    const excused = (['full', 'clock-each', 'restore', 'kill-all'] as const).map((name) =>
      unhealthyIn(name, [2], [1, 2, 3]),
    );
    expect(excused).toEqual([[2], [], [], [1, 2, 3]]);
  });
});

test('a long TTL or a long delay that expires during the run is a failure', () => {
  checkUnchanged(changesTo(['kept']));
  expect(() => checkUnchanged(changesTo([]))).toThrow('long TTL has expired');
  expect(() => checkUnchanged(changesTo(['kept', 'delayed']))).toThrow('long delay was delivered');
});

describe('a restored backup', () => {
  test('of queues has each message that was outstanding throughout exactly once, and none that was rolled back', async () => {
    const checker = new QueueChecker(() => {});
    for (const identity of ['p-1', 'p-2']) checker.confirmed('input', identity);
    const pauses: boolean[] = [];
    const end = await checker.beginBackup(async (isPaused) => void pauses.push(isPaused), 0);
    for (const identity of ['p-1', 'p-2']) checker.settling('input', identity);
    checker.confirmed('output', 'p-1');
    checker.confirmed('input', 'p-3');
    checker.refused('output', 'm-1');
    const contents = await end();
    expect(pauses.at(-1)).toBe(false);
    checkRestored(contents, ['p-1']);
    checkRestored(contents, ['p-1', 'p-2', 'p-3']);
    expect(() => checkRestored(contents, ['p-2', 'p-3'])).toThrow(/^lost: 1 .* p-1$/);
    expect(() => checkRestored(contents, ['p-1', 'p-1'])).toThrow(/^duplicated: 1 .* p-1$/);
    expect(() => checkRestored(contents, ['p-1', 'm-1'])).toThrow(/^phantom: 1 .* m-1$/);
  });

  test.each([
    ['a b c', 1, undefined],
    ['a b c d e', 2, undefined],
    ['b c', 1, /^lost: 1 .* a$/],
    ['a', -1, /^lost: 2 /],
    ['a b c d', 2, /^torn: 1 .* e$/],
    ['a b c d e', 1, /^torn: 1 .* g#2$/],
    ['a b c', 2, /^torn: 2 /],
    ['a b c d e f', 3, /^phantom: 1 .* f$/],
  ])('of Kafka with the records %s and the offset %i is judged as: %s', (records, offset, anomaly) => {
    const ledger = new Ledger();
    ledger.confirmed(['a']);
    for (const [i, values] of [['b', 'c'], ['d', 'e'], ['f']].entries()) ledger.sending(values, `g#${i + 1}`);
    ledger.committing('g#1');
    ledger.committed('g#1');
    const end = ledger.beginBackup();
    ledger.committing('g#2');
    ledger.committed('g#2');
    const values = records.split(' ');
    const check = () => checkRestored(end(), [...values, ...ledger.offsetsOf('g', offset, new Set(values))]);
    if (anomaly === undefined) expect(check).not.toThrow();
    else expect(check).toThrow(anomaly);
  });

  test('of RocketMQ may repeat only resent messages, and lacks those that are rolled back later', () => {
    const checker = new RocketmqChecker();
    for (const identity of ['ordered1-0', 'delayed-0', 'half-0']) checker.observe('sending', identity);
    checker.observe('acknowledged', 'delayed-0');
    const { contents } = checker;
    checker.observe('rolled-back', 'half-0');
    checkRestored(contents, ['delayed-0', 'ordered1-0', 'ordered1-0']);
    expect(() => checkRestored(contents, [])).toThrow(/^lost/);
    expect(() => checkRestored(contents, ['delayed-0', 'delayed-0'])).toThrow(/^duplicated/);
    expect(() => checkRestored(contents, ['delayed-0', 'half-0'])).toThrow(/^phantom/);
  });
});

describe("a broker's plan", () => {
  const options = { level: 'amqp', strikes: 10, records: 500 } as const;

  test('begins with a freeze, a full disk, clock jumps and a restore, and any prefix can be replayed', () => {
    for (let seed = 0; seed < 50; seed++) {
      const plan = planOf(seed, options);
      const first = plan.steps.slice(0, 4).flatMap(({ strikes }) => strikes.map(({ nemesis }) => nemesis));
      expect(first.sort()).toEqual([...PROBED].sort());
      const beginning = beginningOf(plan, 1);
      expect(planOf(seed, beginning.options).steps).toEqual(beginning.steps);
    }
  });

  test('has outages of the requested length, and no probes without those faults', () => {
    const asked = { strikes: 2, nemeses: ['freeze', 'full'], outageMs: 40_000, maxWaitMs: 3000, messages: 9 } as const;
    const plan = planOf(1, { ...options, ...asked });
    expect(plan.steps.map(({ strikes }) => strikes[0]!.forMs)).toEqual([40_000, 40_000]);
    expect(attackReplayLine(plan)).toContain('--messages 9 --outage 40s --max-wait 3s');
    expect(needsOf(planOf(4, { ...options, nemeses: ['kill-all', 'split', 'power'] }).steps).hasProbes).toBe(false);
  });
});
