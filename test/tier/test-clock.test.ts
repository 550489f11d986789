/** The fixture's `advanceTime` applies retention to the whole log of a tiered topic. */
import { expect, onTestFinished, test } from 'vitest';
import { BatchBuilder } from '../../src/main.js';
import { advanceTime } from '../../src/testing/advance-time.js';
import { startCluster } from '../../src/testing/controls.js';
import { until } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';

async function start(localRetentionBytes: number) {
  const cluster = await startCluster({}, temporaryDirectory());
  onTestFinished(() => cluster.close());
  const { node } = cluster;
  await node.cluster.createTopic('tiered', { localRetentionBytes, retentionMs: 3_600_000, segmentMs: 1000 });
  const partition = node.partition('tiered', 0);
  await until('tiering has begun', () => partition.tier !== undefined);
  const { log } = node.replica('tiered', 0);
  /** Appends a record, and rolls its segment. @returns its offset */
  const append = async (timestamp: number, bytes = 0): Promise<number> => {
    const builder = new BatchBuilder();
    builder.append(timestamp, null, Buffer.alloc(bytes));
    const appending = partition.append(builder.finish());
    cluster.clock.advance(1000);
    log.reconfigure(log.options);
    return (await appending).baseOffset;
  };
  const whenRemote = (offset: number) => until('it is remote', () => (partition.tier?.local.offset ?? 0) > offset);
  return { cluster, partition, append, whenRemote };
}

test('a remote record that was produced after advanceTime expires only after its full retention time', async () => {
  const { cluster, partition, append, whenRemote } = await start(0);
  await advanceTime(cluster, '50m');
  const offset = await append(Date.now());
  await whenRemote(offset);
  await advanceTime(cluster, '30m');
  expect(partition.start).toBeLessThanOrEqual(offset);
  await advanceTime(cluster, '31m');
  expect(partition.start).toBeGreaterThan(offset);
});

test('an expired local record does not cause unexpired remote records before it to be deleted', async () => {
  const { cluster, partition, append, whenRemote } = await start(50_000);
  const [offset] = await Promise.all([append(Date.now()), append(1, 100_000)]);
  await whenRemote(offset);
  await advanceTime(cluster, '1m');
  expect(partition.start).toBeLessThanOrEqual(offset);
});
