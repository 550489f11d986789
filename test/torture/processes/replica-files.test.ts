/** Compares the files of stopped nodes with each other, including those of a compacted topic. */
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { Log } from '../../../src/log/log.js';
import { openStore } from '../../../src/store/store.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { stampBatch } from '../../../src/record/record-batch.js';
import type { HistoryRecorder } from '../../../torture/processes/load/history-recorder.js';
import { identifiedValue } from '../../../harness/identified-value.js';
import type { ProcessCluster } from '../../../torture/processes/cluster/process-cluster.js';
import { recordReplicas } from '../../../torture/processes/replica-files.js';
import { temporaryDirectory } from '../../temporary-directory.js';

/** @param keys the record keys, concatenated */
async function storeNode(path: string, keys: string, isCompacted: boolean): Promise<void> {
  const store = await openStore(path, { create: true });
  const log = await store.openLog('compacted', 0, { cleanup: 'compact', replicated: true });
  append(log, keys);
  await log.flush();
  log.advanceHighWatermark(keys.length);
  if (isCompacted) expect(await log.compact()).toMatchObject({ end: 'complete' });
  await store.close();
}

function append(log: Log, keys: string): void {
  for (const [offset, key] of [...keys].entries()) {
    const builder = new BatchBuilder();
    builder.append(0, Buffer.from(key), identifiedValue('producer', offset));
    const bytes = Buffer.from(builder.finish());
    stampBatch(bytes, 0, offset, 1);
    log.appendReplicated(bytes, 0, bytes.length, 1);
  }
}

/** Checks the files of nodes that report all records as committed. */
async function recorded(topic: string, nodeIds: readonly number[], dataFolder: (id: number) => string): Promise<void> {
  const partition = { topic, partition: 0 };
  const allReplicas = async () => [{ ...partition, highWatermark: 4 }];
  const cluster = {
    nodeIds,
    partitions: [partition],
    allReplicas,
    replicasOf: () => nodeIds,
    stop: async () => {},
    dataFolder,
  };
  await recordReplicas(cluster as unknown as ProcessCluster, { add: () => {} } as unknown as HistoryRecorder);
}

/** Compares an uncompacted node 1 with compacted nodes that hold the given keys. */
async function judge(...others: readonly string[]): Promise<void> {
  const folder = temporaryDirectory();
  const dataFolder = (id: number): string => join(folder, `node-${id}`);
  await storeNode(dataFolder(1), 'abab', false);
  for (const [i, keys] of others.entries()) await storeNode(dataFolder(i + 2), keys, true);
  await recorded('compacted', [1, ...others.map((_, i) => i + 2)], dataFolder);
}

test('replicas that are compacted independently hold the same last record of each key', async () => {
  await judge('abab', 'abab');
});

test('a compacted replica that lacks the last record of a key is detected, whichever node leads', async () => {
  await expect(judge('abab', 'abac')).rejects.toThrow(
    'compacted-0 on nodes 1 and 3: the last record of "b" is producer-3 at offset 3, and producer-1 at offset 1',
  );
});

test('deleting more than retention permits is detected', async () => {
  const folder = temporaryDirectory();
  const store = await openStore(folder, { create: true });
  const log = await store.openLog('shortened', 0, { replicated: true });
  append(log, 'abcd');
  await log.flush();
  log.advanceHighWatermark(4);
  await log.deleteBefore(2);
  await store.close();
  await expect(recorded('shortened', [1], () => folder)).rejects.toThrow(
    /^shortened-0 on the disk of node 1 has \d+ bytes left, but retention must keep 1048576$/,
  );
});
