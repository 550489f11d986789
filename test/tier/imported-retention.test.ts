// Restored and migrated records expire by their own timestamps, although Raft's batches beside them have the time of the import.
import { expect, onTestFinished, test } from 'vitest';
import { RunWriter } from '../../src/backup/partition-import.js';
import { ClusterClient } from '../../src/client/cluster-client.js';
import { resolveClientOptions } from '../../src/client/resolved-options.js';
import { RESTORED, RESTORING } from '../../src/cluster/partition-settings.js';
import { BatchBuilder } from '../../src/main.js';
import { stampBatch } from '../../src/record/record-batch.js';
import { sleep } from '../cluster/harness.js';
import { TieredCluster, TOPIC } from './tiered-cluster.js';

const DAY_MS = 86_400_000;
const SETTLED_MS = 35_000;

/** Imports segments with records of these ages in days, or without a timestamp, into a topic that keeps two days. */
async function imported(segments: (number | null)[][], settings = {}) {
  const tiered = await TieredCluster.start(3, {
    offsets: 'dense',
    properties: { [RESTORING]: 'a test' },
    localRetentionBytes: undefined,
    segmentMs: 5000,
    ...settings,
  });
  const { brokers, runtime } = tiered.cluster;
  const client = new ClusterClient(resolveClientOptions({ brokers }), runtime);
  onTestFinished(() => client.close());
  const { node, partition } = await tiered.leader();
  const writer = new RunWriter(client, { topic: TOPIC, topicId: partition.topicId, partition: 0 });
  for (const [index, ages] of segments.entries()) {
    if (index > 0) await sleep(6000);
    for (const days of ages) {
      const builder = new BatchBuilder();
      builder.append(
        days === null ? -1 : Math.round(runtime!.environment.now()) - days * DAY_MS,
        null,
        'x'.repeat(2000),
      );
      const batch = Buffer.from(builder.finish());
      stampBatch(batch, 0, writer.next, 0);
      await writer.add(batch);
    }
    await writer.flush();
    await tiered.transferTo(((await tiered.leader()).replica.host.self.id % 3) + 1);
  }
  const properties = { [RESTORING]: null, [RESTORED]: 'a test' };
  await node.cluster.alterTopic(TOPIC, { properties, retentionMs: 2 * DAY_MS });
  await sleep(SETTLED_MS);
  return tiered.leader();
}

test.each([
  ['on disk', {}],
  ['in the object store', { localRetentionBytes: 0 }],
])('expired segments are deleted %s, up to the first younger record', async (_, settings) => {
  const { partition } = await imported([[4, 3], [3], [3, 1, 3], [3]], settings);
  expect(partition.start).toBe(3);
});

test.each([{}, { localRetentionBytes: 0 }])(
  'a segment without records holds nothing up, and one with an undated record stays (%j)',
  async (settings) => {
    expect((await imported([[], [3], [3, null]], settings)).partition.start).toBe(1);
  },
);

test('the active segment expires too, and the emptied log comes to rest', async () => {
  const { partition, replica } = await imported([[3, 3]], { segmentMs: DAY_MS });
  expect(partition.start).toBe(2);
  const { end } = replica.log;
  await sleep(SETTLED_MS);
  expect(replica.log.end).toBe(end);
});

test('local retention counts from the records too', async () => {
  const { partition } = await imported([[1], [1], [0]], { localRetentionMs: DAY_MS / 2 });
  expect([partition.start, partition.tier?.local.offset]).toEqual([0, 2]);
});
