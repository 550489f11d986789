// Torture runs on nodes whose disks are small or full.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { PoweredDisk, whyNoPowerCut } from '../../../harness/power/powered-disk.js';
import { openStore } from '../../../src/store/store.js';
import type { Arena } from '../../../torture/processes/arena.js';
import { JOURNAL_FILE_BYTES, type ProcessCluster } from '../../../torture/processes/cluster/process-cluster.js';
import type { HistoryRecorder } from '../../../torture/processes/load/history-recorder.js';
import { NEMESES } from '../../../torture/processes/nemeses.js';
import { recordReplicas } from '../../../torture/processes/replica-files.js';
import { noSmallDisk, smallDisk } from '../../disk/small-disk.js';
import { replicateRecords } from '../../log/replicated-records.js';
import { temporaryDirectory } from '../../temporary-directory.js';

// Syncing a file system reports any write that has failed since it was mounted. Regression: `full` ended the run with an error
// that `failed-syncs` had injected.
describe('full disk after failed syncs', async () => {
  const missing = await whyNoPowerCut();
  if (missing !== undefined) console.warn(`a full disk after failed syncs skipped: ${missing}`);

  const MIB = 1024 * 1024;

  test.skipIf(missing)('a disk whose syncs have failed can be filled and freed', async () => {
    const disk = await PoweredDisk.createThin(join(temporaryDirectory(), 'machine'), 64 * MIB);
    onTestFinished(() => disk.remove());
    await disk.device.shrink();
    expect(() => writeFileSync(join(disk.path, 'lost'), Buffer.alloc(8 * MIB, 1), { flush: true })).toThrow(
      /ENOSPC|EIO/,
    );
    await disk.device.grow();
    const arena = { cluster: { disk: () => disk }, history: { now: 0, add: () => {} }, count: () => {} };
    await NEMESES.full.strike(arena as unknown as Arena, { nemesis: 'full', nodes: [1], forMs: 1, seed: 1 });
  });
});

// Regression: the final check opened the nodes' stores with 64 MiB journal files, the default. After a long run that failed with
// DISK_FULL, although no node had lacked space.
describe('replica files on a small disk', () => {
  const MIB = 1024 * 1024;

  test.skipIf(noSmallDisk)(
    'the files of a node are read on a disk that has room for small journal files only',
    async () => {
      const path = join(await smallDisk(32 * MIB), 'node-1');
      const store = await openStore(path, {
        create: true,
        journalFileBytes: JOURNAL_FILE_BYTES,
        reserveBytes: 3 * MIB,
      });
      const log = await store.openLog('sync', 0, { replicated: true });
      replicateRecords(log, 'a', 'b');
      await log.flush();
      await store.close();

      const partitions = [{ topic: 'sync', partition: 0, highWatermark: 2 }];
      const cluster = {
        nodeIds: [1],
        replicasOf: () => [1],
        partitions,
        allReplicas: async () => partitions,
        stop: async () => {},
        dataFolder: () => path,
      };
      const told: object[] = [];
      const history = { add: (operation: object) => told.push(operation) };
      await recordReplicas(cluster as unknown as ProcessCluster, history as unknown as HistoryRecorder);
      expect(told).toMatchObject([{ op: 'replica', partition: 'sync-0', batches: [[0, 1, 1, expect.any(Number)]] }]);
    },
  );
});
