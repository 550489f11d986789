/** The final check reads every node's files: all replicas must be complete and equal. */
import { crc32c } from '../../src/disk/addon.js';
import type { Log } from '../../src/log/log.js';
import { baseOffsetAt, batchSizeAt, CRC_START, epochAt, lastOffsetAt } from '../../src/record/record-batch.js';
import { openStore } from '../../src/store/store.js';
import type { ReplicaBatch } from '../checker/operation.js';
import { RunError } from '../outcome/outcome.js';
import { JOURNAL_FILE_BYTES, type ProcessCluster } from './cluster/process-cluster.js';
import { TOPICS } from './cluster/topics.js';
import { LastRecords } from './last-records.js';
import type { HistoryRecorder } from './load/history-recorder.js';

const READ_BYTES = 1024 * 1024;

/** Stops the settled cluster and records each replica's batches. @throws RunError if a log is incomplete */
export async function recordReplicas(cluster: ProcessCluster, history: HistoryRecorder): Promise<void> {
  const ends = new Map<string, number>();
  const kept = new Map<string, LastRecords>();
  for (const { topic, partition, highWatermark } of await cluster.allReplicas()) {
    const name = `${topic}-${partition}`;
    ends.set(name, Math.max(highWatermark, ends.get(name) ?? 0));
  }
  for (const id of cluster.nodeIds) await cluster.stop(id);
  for (const node of cluster.nodeIds) {
    // Use the node's small journal files: the disk may have no room for larger ones.
    const store = await openStore(cluster.dataFolder(node), { journalFileBytes: JOURNAL_FILE_BYTES });
    try {
      for (const { topic, partition } of cluster.partitions) {
        const name = `${topic}-${partition}`;
        const replicas = cluster.replicasOf(topic, partition);
        if (!replicas.includes(node)) continue;
        const end = ends.get(name)!;
        // Open as replicated: a standalone log would treat everything as committed, and might append.
        const { flush, compacted = false, retentionBytes = 0, isTiered } = TOPICS[topic];
        // Skip tiered topics: their records have left the disks, and the final reader has already checked them.
        if (isTiered) continue;
        const cleanup = compacted ? 'compact' : 'delete';
        const log = await store.openLog(topic, partition, { flush, cleanup, replicated: true });
        const batches: ReplicaBatch[] = [];
        const last = new LastRecords();
        let bytes = 0;
        const next = await readTo(log, end, async (view) => {
          bytes += view.length;
          if (compacted) last.add(view);
          else batches.push(...batchesOf(view));
        });
        const where = `${name} on the disk of node ${node}`;
        if (next < end)
          throw new RunError('correctness', `${where} ends at offset ${next}, and was committed up to ${end}`);
        if (log.start > 0 && bytes < retentionBytes)
          throw new RunError(
            'correctness',
            `${where} has ${bytes} bytes left, but retention must keep ${retentionBytes}`,
          );
        if (compacted) {
          const difference = (kept.get(name) ?? last).differenceTo(last);
          if (difference !== undefined)
            throw new RunError('correctness', `${name} on nodes ${replicas[0]} and ${node}: ${difference}`);
          kept.set(name, last);
          continue;
        }
        history.add({ op: 'replica', partition: name, node, logStart: log.start, highWatermark: end, batches });
      }
    } finally {
      await store.close();
    }
  }
}

/** @returns the offset reached */
async function readTo(log: Log, end: number, take: (view: Buffer) => Promise<void>): Promise<number> {
  let next = log.start;
  while (next < end) {
    const { views, nextOffset } = log.viewsFrom(next, READ_BYTES, 'end');
    for (const view of views) await take(view);
    if (nextOffset <= next) break;
    next = nextOffset;
  }
  return next;
}

function* batchesOf(view: Buffer): Generator<ReplicaBatch> {
  // Compute the CRC instead of trusting the header: the bytes may be corrupted.
  for (let at = 0, end = 0; at < view.length; at = end) {
    end = at + batchSizeAt(view, at);
    yield [baseOffsetAt(view, at), lastOffsetAt(view, at), epochAt(view, at), crc32c(view, at + CRC_START, end)];
  }
}
