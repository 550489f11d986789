/** The partition leader that a node reports to clients when it has, or had, a replica. */
import { expect, test } from 'vitest';
import type { KnownTopic } from '../../../src/cluster/control/known-topics.js';
import type { Leadership } from '../../../src/cluster/control/leaderships.js';
import { describeCluster, type MetadataContext } from '../../../src/cluster/control/metadata.js';

const members = (ids: readonly number[]) => ids.map((id) => ({ id, directory: `d${id}` }));

/** @returns the leader, term and replicas that the node reports to clients */
function toldToClients(own: Leadership | undefined, told: Leadership | undefined): unknown {
  const replica = own && {
    ...own,
    host: { self: { id: 3 } },
    log: { health: 'sound' },
    membership: { configuration: { voters: members(own.replicas), outgoing: [], learners: [] } },
  };
  const topic = {
    name: 'events',
    topicId: 't',
    partitions: 1,
    log: { flush: 'sync' },
    initialVoters: [members([1, 2, 3])],
  };
  const context = {
    options: { clusterId: 'test' },
    nodes: [],
    topics: new Map([['events', topic as unknown as KnownTopic]]),
    partitions: { find: () => replica },
    leaderships: { of: () => told },
    internal: [],
    links: new Map([1, 2].map((id) => [id, { isUp: () => true }])),
  };
  const [, , [described]] = describeCluster(context as unknown as MetadataContext, null);
  return described![3][0];
}

test.each<[string, Leadership | undefined, Leadership | undefined, unknown]>([
  ['that has none', undefined, { leader: 1, term: 5, replicas: [1, 2, 4] }, [1, 5, [1, 2, 4]]],
  ['that has heard of nobody', undefined, undefined, [0, 0, [1, 2, 3]]],
  [
    'that was moved away while the leader stayed',
    { leader: 0, term: 5, replicas: [1, 2, 4] },
    { leader: 1, term: 5, replicas: [1, 2, 4] },
    [1, 5, [1, 2, 4]],
  ],
  [
    'that was moved away before the last election',
    { leader: 1, term: 5, replicas: [1, 2, 3] },
    { leader: 4, term: 6, replicas: [1, 2, 4] },
    [4, 6, [1, 2, 4]],
  ],
  [
    'that was taken in again',
    { leader: 1, term: 5, replicas: [1, 2, 3] },
    { leader: 1, term: 5, replicas: [1, 2, 4] },
    [1, 5, [1, 2, 3]],
  ],
  [
    'whose leader is gone since',
    { leader: 0, term: 7, replicas: [1, 2, 3] },
    { leader: 1, term: 5, replicas: [1, 2, 4] },
    [0, 7, [1, 2, 3]],
  ],
])('the leader reported to clients is correct for a replica %s', (_, own, told, expected) => {
  expect(toldToClients(own, told)).toEqual(expected);
});
