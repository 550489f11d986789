/** What a leader sends to followers that node heartbeats cover (docs/internals/raft.md, Quiet groups). */
import { beforeEach, expect, test } from 'vitest';
import { Configurations } from '../../src/raft/configurations.js';
import { Replication } from '../../src/raft/replication.js';
import type { Message } from '../../src/raft/types.js';
import { member, sender, votersOf } from './members.js';
import { MemoryStore } from './memory-store.js';

const ELECTION_TICKS = 20;
const HEARTBEAT_TICKS = 2;
/** The number of heartbeat intervals in half an election timeout. */
const PATIENT_BEATS = ELECTION_TICKS / HEARTBEAT_TICKS / 2;

let store: MemoryStore;
let highWatermark: number;
let spokenFor: Set<number>;
let replication: Replication;
let sent: Message[];

/** Returns the type and recipient of each message sent since the last call. */
function take(): string[] {
  return sent.splice(0).map(({ type, to }) => `${type} ${to.id}`);
}

function append(): void {
  const { end } = store;
  store.append({ start: end, end: end + 1, epoch: 1, bytes: 10, value: 0 });
  replication.replicate();
}

function acknowledge(id: number): void {
  const { end } = store;
  const cursors = { rejectedStart: -1, hint: { epoch: -1, end: 0 }, written: end, durable: end, generation: 0 };
  replication.onAppendReply({
    type: 'append-reply',
    from: sender(id),
    to: member(1),
    term: 1,
    ...cursors,
    abstaining: false,
  });
}

function answerHeartbeat(id: number): void {
  const common = { type: 'heartbeat-reply', from: sender(id), to: member(1), term: 1 } as const;
  replication.onHeartbeatReply({ ...common, round: 0, highWatermark, abstaining: false });
}

/** Brings all followers up to the log end and the high watermark. */
function level(): void {
  append();
  for (const id of [2, 3]) acknowledge(id);
  highWatermark = store.end;
  for (const id of [2, 3]) answerHeartbeat(id);
  replication.beat(false);
  take();
}

beforeEach(() => {
  store = new MemoryStore();
  highWatermark = 0;
  spokenFor = new Set([2, 3]);
  sent = [];
  replication = new Replication(
    {
      self: sender(1),
      term: 1,
      log: store,
      configurations: new Configurations([{ offset: -1, configuration: votersOf(1, 2, 3) }]),
      readRound: () => 0,
      highWatermark: () => highWatermark,
      send: (message) => sent.push(message),
    },
    {
      countBy: 'durable',
      maxAppendBytes: 1000,
      maxInflightMessages: 8,
      maxInflightBytes: 1000,
      heartbeatTicks: HEARTBEAT_TICKS,
      electionTicks: ELECTION_TICKS,
      speaksFor: ({ id }) => spokenFor.has(id),
    },
  );
  replication.replicate();
  level();
});

test('followers covered by node heartbeats get no group heartbeat while no reply is due, and count as active', () => {
  for (let i = 0; i < 3 * ELECTION_TICKS; i++) replication.beat(false);
  expect(take()).toEqual([]);
  expect([replication.quorumActive(), replication.quorumActive()]).toEqual([true, true]);
});

test('followers that have learnt the high watermark from a probe let the group rest', () => {
  expect(replication.levelFollowers(() => false)).toHaveLength(2);
});

test('a new high watermark is sent with the next append, or after a heartbeat interval without one', () => {
  append();
  for (const id of [2, 3]) acknowledge(id);
  expect(take()).toEqual(['append 2', 'append 3']);
  highWatermark = store.end;
  replication.replicate();
  expect(take()).toEqual([]);
  append();
  expect(sent).toMatchObject([{ highWatermark }, { highWatermark }]);
  for (const id of [2, 3]) acknowledge(id);
  take();
  highWatermark = store.end;
  replication.beat(false);
  expect(take()).toEqual([]);
  replication.beat(false);
  expect(sent).toMatchObject([
    { type: 'heartbeat', highWatermark },
    { type: 'heartbeat', highWatermark },
  ]);
});

test('a follower whose reply is overdue by half an election timeout is asked again, and stops counting as active', () => {
  append();
  acknowledge(2);
  take();
  for (let i = 0; i < PATIENT_BEATS; i++) replication.beat(false);
  expect(take().filter((what) => what.endsWith('3'))).toEqual([]);
  replication.beat(false);
  expect(take().filter((what) => what.endsWith('3'))).toEqual(['heartbeat 3']);
  expect(replication.quorumActive()).toBe(true);
  spokenFor.delete(2);
  replication.beat(false);
  expect(replication.quorumActive()).toBe(false);
});

test('a follower that node heartbeats do not cover, or that may have lost data, gets every group heartbeat', () => {
  spokenFor.delete(2);
  replication.unreachable(3);
  for (let i = 0; i < 2; i++) replication.beat(false);
  expect(take()).toEqual(['heartbeat 2', 'heartbeat 3', 'heartbeat 2', 'heartbeat 3']);
});

test('an isolated leader detects its lost quorum even while a read waits for its followers', () => {
  replication.beat(true);
  expect(take()).toEqual(['heartbeat 2', 'heartbeat 3']);
  replication.quorumActive();
  spokenFor.clear();
  replication.beat(true);
  expect(replication.quorumActive()).toBe(false);
});
