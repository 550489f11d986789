/**
 * Unclean recovery takes a while. If the node with the longest log restarts meanwhile, a shorter log must not be elected: that
 * would lose records that the operator has not agreed to lose.
 */
import { expect, test } from 'vitest';
import type { NodesOfCluster } from '../../../src/client/admin/partition-description.js';
import { recoverUnclean } from '../../../src/client/admin/unclean-recovery.js';
import { systemEnvironment } from '../../../src/system/environment.js';
import { VarveError } from '../../../src/errors/errors.js';
import { FrameType } from '../../../src/rpc/protocol.js';

const voters = [1, 2, 3].map((id) => ({ id, directory: `d${id}` }));
const AWAY = 'away';
const STOPPED = 'stopped';

/**
 * Three replicas that may have lost unflushed data. Node 1 has the longest log; `first` lists its successive states.
 */
function clusterOf(first: readonly string[]): { readonly cluster: NodesOfCluster; readonly words: unknown[] } {
  const words: unknown[] = [];
  let asked = 0;
  const answer = (node: number): unknown => {
    const how = node === 1 ? (first[asked++] ?? 'leader') : 'follower';
    if (how === AWAY) throw new VarveError('CONNECTION_LOST', 'it restarts');
    const isLeader = how === 'leader';
    const lost = { epoch: 2, lostFrom: 10, keptUntilMs: -1, isAlone: false };
    return {
      ...{
        role: how === 'leader' ? how : 'follower',
        leader: isLeader ? 1 : 0,
        term: 2,
        logStart: 0,
        highWatermark: 0,
      },
      ...{ logEnd: node === 1 ? 10 : 5, lastEpoch: 1, forgetful: !isLeader, health: 'sound' },
      ...{ stopped: how === STOPPED ? 'the disk failed' : '', uncleanRecovery: isLeader ? lost : null },
      membership: { offset: 0, committed: true, configuration: { voters, outgoing: [], learners: [] } },
    };
  };
  const link = (node: number): unknown => ({
    request: async (type: FrameType, header: unknown[]) => {
      if (type === FrameType.DescribeReplica) return { header: [`d${node}`, answer(node)] };
      words.push(header);
      return { header: [] };
    },
  });
  const cluster: NodesOfCluster = {
    environment: systemEnvironment,
    nodes: new Map(voters.map(({ id }) => [id, { host: '127.0.0.1', port: id }])),
    link: link as NodesOfCluster['link'],
    changeOnce: (to, ...request) => to.request(...request),
    refresh: async () => {},
    lookFor: async () => {},
    requirePartition: () => {},
  };
  return { cluster, words };
}

test('unclean recovery elects no shorter log while the node with the longest log is down', async () => {
  const { cluster, words } = clusterOf(['follower', AWAY, 'follower', STOPPED]);
  expect(
    await recoverUnclean(cluster, 'events', 0, { allow: 'longest-log', without: [], timeoutMs: 60_000 }),
  ).toMatchObject({ leader: 1, lostFrom: 10 });
  expect(words.length).toBeGreaterThan(0);
  expect(new Set(words.map((word) => JSON.stringify(word)))).toEqual(new Set(['["events",0,1,10]']));
});

test('a stopped replica, like an unreachable one, is assumed to possibly have a longer log', async () => {
  const { cluster, words } = clusterOf([STOPPED]);
  await expect(
    recoverUnclean(cluster, 'events', 0, { allow: 'longest-log', without: [], timeoutMs: 60_000 }),
  ).rejects.toThrow(/node 1 may have records/);
  expect(words).toEqual([]);
});
