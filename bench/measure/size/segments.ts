/**
 * Measures a partition with one batch per segment, like a low-traffic one that rolls by time.
 * The segments are made by splitting the files of a stopped node.
 */
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { memoryBytes } from '../../../harness/process-cost.js';
import type { LogState, SegmentState } from '../../../src/journal/log-state.js';
import { baseOffsetAt, batchSizeAt, maxTimestampAt } from '../../../src/record/record-batch.js';
import { logFileName } from '../../../src/segment/file-names.js';
import type { Workspace } from '../../machine/workspace.js';
import { compare, type Figures, MIB, SizedCluster, type Sizes, secondsOf, TOPIC } from './setup.js';

export async function measureSegments({ segments }: Sizes, workspace: Workspace): Promise<void> {
  const column = async (count: number): Promise<[string, Figures]> => [`${count}`, await measure(count, workspace)];
  compare('segments in one partition', await column(Math.round(segments / 4)), await column(segments));
}

async function measure(count: number, { folder, cleanup }: Workspace): Promise<Figures> {
  const cluster = await SizedCluster.launch({ folder: join(folder, `${count}`), cleanup, nodes: 2 });
  await cluster.admin((admin) => admin.createTopic(TOPIC, { replicas: 1 }));
  await cluster.moveTo([1]);
  await cluster.fill(count, 100, { batchRecords: 1, idempotence: false });
  await cluster.stop();
  cluster.editRows((row) => ({ ...row, segments: split(cluster.directoryOf(row), row) }));
  const figures = {
    'start after SIGTERM, s': await secondsOf(() => cluster.start()),
    'start after kill -9, s': await cluster.stop('SIGKILL').then(() => secondsOf(() => cluster.start())),
    'read from the start, s': await secondsOf(() => cluster.read(count)),
    'new replica, s': await secondsOf(() => cluster.moveTo([1, 2])),
    'mappings at the end': readFileSync(`/proc/${cluster.pid}/maps`, 'latin1').split('\n').length,
    'anonymous memory at the end, MiB': memoryBytes(cluster.pid) / MIB,
  };
  await cluster.stop('SIGKILL');
  return figures;
}

function split(directory: string, row: LogState): SegmentState[] {
  const bytes = Buffer.concat(
    row.segments.map((each) => readFileSync(join(directory, logFileName(each))).subarray(0, each.length)),
  );
  for (const name of readdirSync(directory)) rmSync(join(directory, name));
  const segments: SegmentState[] = [];
  for (let at = 0; at < bytes.length; at += batchSizeAt(bytes, at)) {
    const [base, length, time] = [baseOffsetAt(bytes, at), batchSizeAt(bytes, at), maxTimestampAt(bytes, at)];
    const timeindex = Buffer.alloc(12);
    timeindex.writeBigInt64BE(BigInt(time));
    for (const [extension, content] of Object.entries({ log: bytes.subarray(at, at + length), index: '', timeindex })) {
      writeFileSync(join(directory, logFileName({ base, tag: 0 }).replace('log', extension)), content);
    }
    const isLast = at + length === bytes.length;
    segments.push({
      base,
      tag: 0,
      length,
      maxTimestamp: time,
      firstAppend: time,
      lastAppend: time,
      ...(!isLast && { sealed: true }),
    });
  }
  return segments;
}
