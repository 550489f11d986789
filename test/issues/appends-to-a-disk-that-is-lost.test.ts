/**
 * sim 28570: a node came back with a new disk. What one group had sent to the old one stayed in the budget that all groups share for
 * that node, so another group could never copy its log there, and the replacement stood still.
 */
import { expect, test } from 'vitest';
import { ReplicationBudget } from '../../src/cluster/replication-budget.js';
import { Configurations } from '../../src/raft/configurations.js';
import { Replication } from '../../src/raft/replication.js';
import { member, sender, votersOf } from '../raft/members.js';
import { MemoryStore } from '../raft/memory-store.js';

test('what was sent to the former disk of a node takes no room once the new one is connected', () => {
  const budget = new ReplicationBudget({ messages: 1, bytes: 100 });
  const log = new MemoryStore();
  const configurations = new Configurations([{ offset: -1, configuration: votersOf(1, 2) }]);
  const limits = { maxAppendBytes: 100, maxInflightBytes: 100, maxInflightMessages: 1, budgetOf: () => budget };
  const replication = new Replication(
    { self: sender(1), term: 1, log, configurations, readRound: () => 0, highWatermark: () => 0, send: () => {} },
    { countBy: 'durable', heartbeatTicks: 1, electionTicks: 10, ...limits },
  );
  const empty = { rejectedStart: -1, hint: { epoch: -1, end: 0 }, written: 0, durable: 0, generation: 0 };
  replication.onAppendReply({
    type: 'append-reply',
    from: sender(2),
    to: member(1),
    term: 1,
    forgetful: false,
    ...empty,
  });
  log.append({ start: 0, end: 1, epoch: 1, bytes: 10, value: 0 });
  replication.replicate();
  expect(budget.hasRoomFor(10)).toBe(false);

  replication.reset({ ...sender(2), directory: 'a new disk' });
  replication.replicate();
  expect(budget.hasRoomFor(10)).toBe(true);
});
