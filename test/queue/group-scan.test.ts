import { expect, test, vi } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { GroupScan } from '../../src/queue/shard/group-scan.js';
import { MessageList } from '../../src/queue/shard/message-list.js';
import { MessageRef } from '../../src/queue/shard/message-ref.js';

const job = (seq: number, group: number) => Object.assign(new MessageRef(), { seq, group });

test.each([1, 2, 3])('it takes what a scan of the whole lane would (seed %i)', (seed) => {
  const random = new Prng(seed);
  const [lane, blocked, taken] = [new MessageList(), new Set<number>(), []];
  const scan = new GroupScan(lane, (group) => blocked.has(group));
  let seq = 0;
  const add = () => lane.add(job(++seq, random.below(6)));
  const actions = [
    add,
    add,
    () => blocked.add(1 + random.below(5)),
    () => {
      const group = random.below(6);
      if (blocked.delete(group)) scan.onFreed(group);
    },
    // Another consumer, an expiry or a removal takes a message without the scan's knowledge.
    () => taken.push(...[lane.remove(0, seq - random.below(50))].filter(Boolean)),
    () => {
      const [message] = taken.splice(random.below(taken.length), 1);
      if (message === undefined) return;
      lane.add(message);
      scan.onReturned(message);
    },
    ...Array(2).fill(() => {
      const expected = [...lane].find(({ group }) => !blocked.has(group));
      const message = scan.take();
      expect(message?.seq).toBe(expected?.seq);
      if (message !== undefined && random.chance(0.3)) taken.push(message);
    }),
  ];
  for (let step = 0; step < 4000; step++) {
    if (step % 1000 === 0) for (let i = 0; i < 300; i++) add();
    random.pick(actions)();
  }
});

test("a blocked group's backlog is looked at once, and forgotten when it has left the lane", () => {
  const lane = new MessageList();
  const isBlocked = vi.fn((group: number) => group === 1);
  const scan = new GroupScan(lane, isBlocked);
  const emptyBytes = scan.memoryBytes;
  for (let seq = 1; seq <= 5000; seq++) lane.add(job(seq, 1));
  for (let seq = 5001; seq <= 5100; seq++) {
    lane.add(job(seq, 2));
    expect([scan.take().seq, scan.take()]).toEqual([seq, undefined]);
  }
  expect(isBlocked.mock.calls.length).toBeLessThan(5200);
  while (lane.shift());
  expect([scan.take(), scan.memoryBytes]).toEqual([undefined, emptyBytes]);
});
