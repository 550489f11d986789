import { expect, test } from 'vitest';
import { adviceFor } from '../../../src/client/admin/partition-advice.js';
import type { ReplicaDescription, ReplicaState } from '../../../src/client/admin/partition-description.js';

function advice(leader: number, ...states: (ReplicaState | Partial<ReplicaDescription>)[]): string[] {
  const replicas = states.map((given, i): ReplicaDescription => {
    const about = typeof given === 'string' ? { state: given } : given;
    const problem = [undefined, 'leading', 'following'].includes(about.state) ? '' : 'no answer';
    const known = { directory: `d${i + 1}`, role: 'voter' as const, state: 'following' as const, problem };
    return { node: i + 1, flush: 'sync', logEnd: 10, lastEpoch: 1, behind: 0, ...known, ...about };
  });
  const partition = { topic: 'events', partition: 0, leader, epoch: 1, logStart: 0, highWatermark: 10, logEnd: 10 };
  return adviceFor({ ...partition, replicas, uncleanRecovery: null });
}

test('no action is advised while all replicas follow the leader', () => {
  expect(advice(1, 'leading', 'following', 'following')).toEqual([]);
});

test.each([
  [1, ['leading', 'following', 'unreachable'], [/^node 3 is unreachable .*: start it$/]],
  [1, ['leading', 'following', 'unconfigured'], [/^node 3 does not know this partition yet .*__controller-0/]],
  [1, ['leading', 'following', 'replaced'], [/"varve node replace 3"/]],
  [1, ['leading', 'following', { role: 'learner' as const }], [/node 3 is learner.*run it again/]],
  [1, ['leading', 'following', { flush: 'none' as const }], [/flush modes \(sync on nodes 1 and 2, none on node 3\)/]],
  [1, ['leading', 'following', { flush: undefined, state: 'unreachable' as const }], [/start it$/]],
  [0, ['following', 'following', 'following'], [/^no leader yet/]],
  [
    0,
    ['following', 'unreachable', 'unreachable'],
    [/^OFFLINE: 2 of 3 replicas must be up, and 1 are: start nodes 2 and 3$/],
  ],
  [0, ['following', 'unreachable', 'replaced'], [/and 1 are: start node 2$/, /"varve node replace 3"/]],
  [0, ['replaced', 'replaced', 'following'], [/^OFFLINE: nodes 1 and 2 restarted .* only the old directories/]],
  [
    0,
    ['damaged', 'damaged', 'damaged'],
    [/^OFFLINE: .* reads of the corrupted range will fail$/, /node 1/, /node 2/, /node 3/],
  ],
  [
    0,
    ['forgetful', 'forgetful', 'following'],
    [/^OFFLINE: nodes 1 and 2 may have lost unflushed data .* --allow longest-log"/],
  ],
  [0, ['forgetful', 'forgetful', 'unreachable'], [/If node 3 can be started, do that first/]],
  [
    0,
    [
      { state: 'forgetful' as const, logEnd: 7 },
      { state: 'forgetful' as const, logEnd: 9 },
      { logEnd: 20, lastEpoch: 0 },
    ],
    [/continues with the log of node 2: acknowledged records from offset 9 on are lost$/],
  ],
  [
    0,
    ['forgetful', 'forgetful', { role: 'learner' as const, logEnd: 12 }],
    [
      /from offset 10 on are lost; node 3 has a longer log, up to offset 12, but a learner cannot lead$/,
      /node 3 is learner/,
    ],
  ],
])('the advice for leader %i and replica states %j names the expected actions', (leader, states, sentences) => {
  const given = advice(leader, ...(states as ReplicaState[]));
  expect(given).toEqual(sentences.map((sentence) => expect.stringMatching(sentence)));
});
