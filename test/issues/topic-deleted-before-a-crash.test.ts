/**
 * sim 33694: nodes removed the logs of a deleted topic, and lost their power. They came back not knowing that the deletion was committed,
 * and began the topic a second time, from term 0, beside a replica that still had the first one.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { openStore } from '../../src/log/store.js';
import { TestCluster, until } from '../cluster/harness.js';
import { crashImage, temporaryDirectory } from '../log/crash-image.js';

const TOPIC_ID = 'd'.repeat(32);

test('when the logs of a topic are gone, the disk knows that its deletion is committed', async () => {
  const dataDirectory = join(temporaryDirectory(), 'node');
  const cluster = await TestCluster.start(1, { dataDirectory, store: { checkpointIntervalMs: 3_600_000 } });
  const node = cluster.nodes[0]!;
  await cluster.command({
    type: 'create-topic',
    name: 'y',
    topicId: TOPIC_ID,
    partitions: 1,
    replicas: 0,
    settings: {},
  });
  await until('it is served', () =>
    node.status().partitions.some(({ topic, role }) => topic === 'y' && role === 'leader'),
  );
  await cluster.command({ type: 'delete-topic', topicId: TOPIC_ID });
  const { topicId, highWatermark } = node.replica('__controller', 0).log;
  await until('it is gone', () => !existsSync(join(dataDirectory, `y-0.${TOPIC_ID}`)));
  const image = crashImage(dataDirectory);
  await cluster.close();

  const store = await openStore(image);
  const known = (await store.openLog('__controller', 0, { topicId, replicated: true })).highWatermark;
  await store.close();
  expect(known).toBeGreaterThanOrEqual(highWatermark);
});
