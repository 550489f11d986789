import { expect, test } from 'vitest';
import { HeartbeatRoll } from '../../../src/cluster/clock/heartbeat-roll.js';
import type { Replica } from '../../../src/cluster/replica/replica.js';

/** The parts of a replica that a HeartbeatRoll uses. */
interface Group {
  readonly log: { readonly topicId: string; readonly partition: number };
  term: number;
}

const groups: Group[] = [0, 1].map((partition) => ({ log: { topicId: 't', partition }, term: 1 }));
const [first, second] = groups as unknown as [Replica, Replica];
const partitions = { find: (_topicId: string, partition: number) => [first, second][partition] };
const inTermOne = (_replica: Replica, term: number): boolean => term === 1;

/** Returns the leader's and the follower's end of a new connection. */
function ends(): [leader: HeartbeatRoll, follower: HeartbeatRoll] {
  return [new HeartbeatRoll(partitions, 0), new HeartbeatRoll(partitions, 0)];
}

test('a node heartbeat lists a group once, and later heartbeats cover it implicitly', () => {
  const [leader, follower] = ends();
  leader.speakFor(first);
  leader.speakFor(second);
  follower.take(leader.next(), 1, inTermOne);
  leader.leave(second);
  expect([follower.covers(first), follower.covers(second)]).toEqual([true, true]);
  expect(follower.take(leader.next(), 3, inTermOne).left).toEqual([second]);
  expect([follower.covers(first), follower.covers(second)]).toEqual([true, false]);
  leader.speakFor(first);
  expect(leader.next()).toEqual([3, 0]);
});

test("a peer's silence is measured from its last heartbeat, and from the last one that it answered", () => {
  const [leader, follower] = ends();
  follower.take(leader.next(), 2, inTermOne);
  expect(follower.silentFor(10)).toBe(8);
  leader.take([1, 0], 4, inTermOne);
  expect([leader.silentFor(10), leader.unansweredFor(10)]).toEqual([6, 10]);
  leader.take([2, 1], 6, inTermOne);
  expect([leader.silentFor(10), leader.unansweredFor(10)]).toEqual([4, 4]);
});

test('a node that does not follow a Raft group says so once, and the leader ignores such a refusal from an earlier term', () => {
  const [leader, follower] = ends();
  leader.speakFor(first);
  leader.speakFor(second);
  follower.take(leader.next(), 1, (replica) => replica === first);
  expect(leader.take(follower.next(), 2, inTermOne).refused).toEqual([second]);
  follower.refuse(first);
  const refusal = follower.next();
  expect(refusal.at(-1)).toEqual([['t', 0, 1]]);
  expect(follower.next()).toEqual([3, 1]);
  groups[0]!.term = 2;
  leader.speakFor(first);
  expect(leader.take(refusal, 3, inTermOne).refused).toEqual([]);
  expect([...leader.led]).toEqual([first]);
  groups[0]!.term = 1;
});

test.each([
  ['one that was left out', [2, 0]],
  ['one twice', [0, 0]],
  ['an answer to what was never sent', [1, 5]],
] as const)('a node heartbeat that is out of sequence is a PROTOCOL_ERROR: %s', (_, header) => {
  const [, follower] = ends();
  expect(() => follower.take([...header], 1, inTermOne)).toThrow(expect.objectContaining({ code: 'PROTOCOL_ERROR' }));
});
