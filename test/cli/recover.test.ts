// Partitions that are offline after a power cut: what producers are told, and `varve partition recover` for many at once.
import { expect, onTestFinished, test } from 'vitest';
import { Producer } from '../../src/client/producer/producer.js';
import { openStore } from '../../src/store/store.js';
import { eventually, simulateCluster, startCluster } from '../cluster/harness.js';
import { varve } from './varve.js';

const OFFLINE = [
  ['events', 0],
  ['events', 1],
  ['year-2024', 0],
  ['other', 0],
];

const store = { journalFileBytes: 256 << 10 };

async function offlineCluster(start, topics, offline) {
  const cluster = await start(3, { topics: topics.map((topic) => ({ ...topic, flush: 'async' })), store });
  for (const [topic, partition] of offline) {
    await cluster.leader(topic, partition);
    await cluster.settled(topic, partition);
  }
  await cluster.stopAll();
  for (const id of [1, 2, 3]) {
    // Mark the logs as recovery does after a power cut.
    const opened = await openStore(cluster.directoryOf(id), store);
    for (const [topic, partition] of offline) {
      const log = await opened.openLog(topic, partition, { replicated: true, flush: 'async' });
      await new Promise((resolve) => log.saveHardState({ ...log.hardState, forgot: log.hardState.term }, resolve));
    }
    await opened.close();
  }
  for (const id of [1, 2, 3]) await cluster.startNode(id);
  return { cluster, brokers: cluster.brokers };
}

test('a producer is told why a partition is offline', async () => {
  const { cluster, brokers } = await offlineCluster(simulateCluster, [{ name: 'other' }], [['other', 0]]);
  const producer = new Producer(
    { brokers, idempotence: false, deliveryTimeoutMs: 500, requestTimeoutMs: 500 },
    cluster.runtime,
  );
  onTestFinished(() => producer.close());
  const failure = () => producer.send({ topic: 'other', value: 'a' }).catch(({ message }) => message);
  await eventually(async () =>
    expect(await failure()).toMatch(
      /other-0 is offline because replicas may have lost unflushed data.*recover other-0/,
    ),
  );
  for (const id of [2, 3]) await cluster.stopNode(id);
  await eventually(async () =>
    expect(await failure()).toMatch(/other-0 is offline because a majority of its replicas is unreachable/),
  );
});

test('recover takes a topic or --all, and a dry run changes nothing', async () => {
  const topics = [{ name: 'events', partitions: 3 }, { name: 'year-2024' }, { name: 'other' }];
  const { cluster, brokers } = await offlineCluster(startCluster, topics, OFFLINE);
  await cluster.leader('events', 2);
  const recover = (...args) => varve('partition', 'recover', ...args, '--broker', brokers.join());
  const allow = ['--allow', 'longest-log'];
  const stillOffline = () => OFFLINE.filter((name) => cluster.replicas(...name).every(({ isLeader }) => !isLeader));
  const { end } = cluster.replicas()[0].log;

  const dryRun = await recover('--all', '--dry-run', ...allow);
  expect(dryRun.code).toBe(1);
  expect(dryRun.stdout).toMatch(
    new RegExp(`^events-0: node . would lead; .* from offset ${end} on would be lost$`, 'm'),
  );
  expect(dryRun.stdout).toContain('would recover 4 of 4 offline partitions');
  expect(stillOffline()).toEqual(OFFLINE);

  const topic = await recover('events', ...allow, '--json');
  expect(topic.code).toBe(0);
  expect(JSON.parse(topic.stdout)).toMatchObject([
    { topic: 'events', partition: 0, outcome: 'recovered', lostFrom: end },
    { topic: 'events', partition: 1, outcome: 'recovered' },
  ]);
  expect(stillOffline()).toEqual(OFFLINE.slice(2));

  await cluster.stopNode(3);
  const refused = await recover('--topic', 'year-2024', ...allow);
  expect(refused).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/^year-2024-0: cannot be recovered: .*--without 3/),
  });
  const rest = await recover('--all', ...allow, '--without', '3');
  expect(rest).toMatchObject({ code: 0, stdout: expect.stringContaining('recovered 2 of 2 offline partitions') });
  expect(stillOffline()).toEqual([]);
  expect(await recover('events', '--all')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('exactly one of'),
  });
});
