import { expect, test } from 'vitest';
import { simulate } from '../../../torture/simulate.js';

test("RocketMQ's gRPC clients keep their guarantees through faults", async () => {
  const first = (await simulate(1, { workload: 'rocketmq-grpc' })).happened;
  const second = (await simulate(2, { workload: 'rocketmq-grpc' })).happened;
  expect(Object.keys(first).filter((what) => first[what] + second[what] === 0)).toEqual([]);
});
