/** The brokers and Varve's own clients in simulated clusters. `varve torture sim --workload NAME` runs more seeds. */
import { expect, test } from 'vitest';
import { simulate } from '../../../torture/simulate.js';

test.each([
  ['amqp', 1, { simulatedMs: 6000 }, ['commits']],
  ['amqp', 2, { simulatedMs: 6000 }, ['dead letters']],
  ['clients', 1, { simulatedMs: 6000, faultEveryMs: 2000 }, ['commits']],
  ['clients', 2, { simulatedMs: 6000, faultEveryMs: 2000 }, ['commits']],
  ['clocks', 1, { simulatedMs: 30_000 }, ['brief wrong times', 'leader changes', 'durations']],
  ['devices', 1, { simulatedMs: 20_000 }, ['requests given up']],
  ['kafka', 1, { simulatedMs: 15_000 }, ['commits']],
  ['kafka', 2, { simulatedMs: 15_000 }, ['commits']],
  ['mqtt', 1, { simulatedMs: 8000 }, ['acknowledged']],
  ['mqtt', 2, { simulatedMs: 8000 }, ['acknowledged']],
  ['openwire', 1, { simulatedMs: 8000 }, ['acknowledged']],
  ['purges', 1, { simulatedMs: 10_000 }, ['purges']],
  ['queues', 1, { simulatedMs: 6000 }, ['half messages appended']],
  ['share', 1, { simulatedMs: 15_000 }, ['confirmed', 'redelivered']],
  ['stomp', 2, { simulatedMs: 8000 }, ['acknowledged']],
  ['streams', 1, { simulatedMs: 6000 }, ['transaction']],
  ['streams', 2, { simulatedMs: 6000 }, ['transaction']],
  ['table', 1, { simulatedMs: 10_000 }, ['reads', 'failed conditions', 'resumed watches', 'slow reads']],
  ['tier', 1, { simulatedMs: 30_000, faultEveryMs: 4000 }, ['uploads', 'remote reads']],
])('under faults, the workload %s keeps its guarantees (seed %i)', async (workload, seed, options, events) => {
  const { happened } = await simulate(seed, { workload, ...options });
  for (const event of events) expect(happened[event], event).toBeGreaterThan(0);
});

test.each(['rocketmq', 'rocketmq-grpc'])(
  'the workload %s passes two seeds, which meet every event',
  async (workload) => {
    const first = (await simulate(1, { workload })).happened;
    const second = (await simulate(2, { workload })).happened;
    expect(Object.keys(first).filter((what) => first[what] + second[what] === 0)).toEqual([]);
  },
);
