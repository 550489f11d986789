import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { LeaderCalls } from '../../../src/cluster/partition/leader-calls.js';
import { systemEnvironment } from '../../../src/system/environment.js';
import { FrameType } from '../../../src/rpc/protocol.js';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

function ledBy1() {
  const watchers = new Set<() => void>();
  const watch = (onChange) => watchers.add(onChange) && (() => watchers.delete(onChange));
  const partition = { name: 'events-0', leader: 1, watch };
  const calls = new LeaderCalls(partition, systemEnvironment);
  const call = (type: FrameType) => {
    const sent = { outcome: 'pending', answer: undefined };
    calls.add(partition.leader, type, new Promise((resolve) => (sent.answer = resolve))).then(
      (answer) => (sent.outcome = answer),
      ({ code }) => (sent.outcome = code),
    );
    return sent;
  };
  const elect = (leader: number) => {
    partition.leader = leader;
    for (const onChange of watchers) onChange();
  };
  return { call, elect, watchers };
}

test('unanswered calls to a replaced leader fail, and calls to its successor continue', async () => {
  const { call, elect, watchers } = ledBy1();
  const calls = [call(FrameType.MachineCall), call(FrameType.Fetch), call(FrameType.Produce)];
  elect(2);
  calls.push(call(FrameType.Produce));
  await vi.advanceTimersByTimeAsync(100);
  calls[2].answer('stored');
  await vi.advanceTimersByTimeAsync(200);
  expect(calls.map(({ outcome }) => outcome)).toEqual(['OUTCOME_UNKNOWN', 'NOT_LEADER', 'stored', 'pending']);
  calls[3].answer('stored');
  await vi.advanceTimersByTimeAsync(0);
  expect([watchers.size, vi.getTimerCount()]).toEqual([0, 0]);
});

test('a call waits while no other leader is known', async () => {
  const { call, elect } = ledBy1();
  const sent = call(FrameType.Produce);
  elect(0);
  await vi.advanceTimersByTimeAsync(1000);
  elect(1);
  await vi.advanceTimersByTimeAsync(1000);
  expect(sent.outcome).toBe('pending');
});
