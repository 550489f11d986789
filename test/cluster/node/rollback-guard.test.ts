// The order in which a node stores and announces a rollback. A crash between two steps must leave the evidence somewhere.
import { setImmediate as turn } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { RollbackGuard } from '../../../src/cluster/node/rollback-guard.js';
import { batchOf, simulateCluster, sleep, until } from '../harness.js';

/** A guard that has announced its first run, and has just learned that its directory is an older copy. */
async function rolledBack() {
  const self = { id: 1, directory: 'd' };
  const disk = { rollback: undefined };
  const replace = vi.fn(async (_, bytes) => Object.assign(disk, JSON.parse(bytes).lineage));
  const flush = vi.fn(async () => {});
  const find = vi.fn(() => ({}));
  const link = { id: 2, sendDiskVersion: vi.fn(() => true) };
  const plane = {
    controller: { hasBegun: true, query: async (read) => read(), replica: { log: { flush } } },
    topics: new Map([['later', { topicId: 't', initialVoters: [[self]] }]]),
  };
  const guard = new RollbackGuard({
    self,
    store: {
      directoryId: 'd',
      incarnationId: 'i',
      durableLsn: 0,
      sideFiles: { read() {}, replace },
      stats: () => ({}),
      listLogs: () => [],
    },
    links: new Map([[2, link]]),
    partitions: { replicas: [], find },
    plane: () => plane,
    event() {},
    onFatal: (error) => expect.unreachable(error),
  });
  let now = 0;
  const ticks = async () => {
    for (let i = 0; i < 3; i++, now += 10_000) await turn(guard.tick(now));
  };
  await guard.open();
  await ticks();
  guard.check(link, [['d', 5, 'lost', 100]]);
  return {
    disk,
    replace,
    flush,
    find,
    ticks,
    announcedRuns: () => link.sendDiskVersion.mock.calls.map(([[, run]]) => run),
  };
}

/** Holds the next call of an asynchronous mock. @returns the function that ends it */
function hold(mock) {
  let release = () => {};
  mock.mockReturnValueOnce(new Promise((resolve) => (release = resolve)));
  return release;
}

test('the run after a rollback is announced only once it is on the disk', async () => {
  const { replace, ticks, announcedRuns } = await rolledBack();
  const release = hold(replace);
  await ticks();
  expect(announcedRuns()).toEqual([1]);
  release();
  await ticks();
  expect(announcedRuns()).toEqual([1, 6]);
});

test('a rollback stays pending until every replica of the node is open', async () => {
  const { find, ticks, disk } = await rolledBack();
  find.mockReturnValue(undefined);
  await ticks();
  expect(disk.rollback).toBe('pending');
  find.mockReturnValue({});
  await ticks();
  expect(disk.rollback).toBe('recorded');
});

test("a rollback stays pending until the replicas' abstention is durable", async () => {
  const { flush, ticks, disk } = await rolledBack();
  const release = hold(flush);
  await ticks();
  expect(disk.rollback).toBe('pending');
  release();
  await ticks();
  expect(disk.rollback).toBe('recorded');
});

test('a replica that regains a term counts its vote in that term as given', async () => {
  const cluster = await simulateCluster(3);
  await cluster.leader();
  const replica = cluster.replicas().find(({ isLeader }) => !isLeader);
  const { term, leader } = replica;
  replica.recovery.loseTerms();
  replica.recovery.regainTerm(term + 1, leader);
  expect(replica.log.hardState).toMatchObject({ term: term + 1, vote: leader });
});

test('a replica that has lost its terms follows a leader only once a majority without it has confirmed that leader', async () => {
  const cluster = await simulateCluster(3);
  const leader = await cluster.leader();
  const [older, witness] = cluster.replicas().filter(({ isLeader }) => !isLeader);
  const client = await cluster.client(leader);
  await cluster.stopNode(witness.host.self.id);
  older.recovery.loseTerms();
  const outcome = client.produce(batchOf('record')).then(
    () => 'acknowledged',
    () => 'refused',
  );
  await sleep(3000);
  expect(older.recovery.hasLostTerms).toBe(true);
  expect(await Promise.race([outcome, turn('waiting')])).not.toBe('acknowledged');

  await cluster.startNode(witness.host.self.id);
  await until('the replica has a term again', () => !older.recovery.hasLostTerms);
});
