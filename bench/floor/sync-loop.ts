/**
 * The disk baseline: one process that only writes and syncs. Gives the records per second that the disk allows at
 * `recordsPerSync`, without network or replication.
 */
import { unlinkSync } from 'node:fs';
import { join } from 'node:path';
import type { RecordSource } from '../payload/record-source.js';
import { RingFile } from './ring-file.js';

const RING_BYTES = 16 * 1024 * 1024;
/** The write loop is synchronous, and yields to the event loop at this interval. */
const SLICE_MS = 50;

export interface SyncLoopResult {
  readonly records: number;
  readonly syncs: number;
  readonly seconds: number;
}

export async function runSyncLoop(
  folder: string,
  source: RecordSource,
  recordsPerSync: number,
  measureMs: number,
): Promise<SyncLoopResult> {
  const path = join(folder, 'sync-loop');
  const ring = new RingFile(path, RING_BYTES);
  try {
    const chunk = Buffer.alloc(recordsPerSync * source.recordBytes);
    for (let i = 0; i < recordsPerSync; i += 1) source.fill(chunk.subarray(i * source.recordBytes), 0, i);
    const start = performance.now();
    let syncs = 0;
    let sliceEnd = start + SLICE_MS;
    for (let now = start; now - start < measureMs; now = performance.now()) {
      if (now > sliceEnd) {
        await new Promise((resolve) => setImmediate(resolve));
        sliceEnd = performance.now() + SLICE_MS;
      }
      ring.commitSync(chunk);
      syncs += 1;
    }
    const seconds = (performance.now() - start) / 1000;
    return { records: syncs * recordsPerSync, syncs, seconds };
  } finally {
    ring.close();
    unlinkSync(path);
  }
}
