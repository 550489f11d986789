// At the end of an attack the stores of the nodes were opened with journal files of the default size, 64 MiB. A long run had left no
// room for one, and failed with DISK_FULL though no node had lacked space (the soak, power 3).
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { openStore } from '../../src/log/store.js';
import type { HistoryRecorder } from '../../torture/processes/history-recorder.js';
import { JOURNAL_FILE_BYTES, type ProcessCluster } from '../../torture/processes/process-cluster.js';
import { recordReplicas } from '../../torture/processes/replica-files.js';
import { noSmallDisk, smallDisk } from '../disk/small-disk.js';
import { replicateRecords } from '../log/replicated-records.js';

const MIB = 1024 * 1024;

test.skipIf(noSmallDisk)(
  'the files of a node are read on a disk that has room for small journal files only',
  async () => {
    const path = join(await smallDisk(32 * MIB), 'node-1');
    const store = await openStore(path, { create: true, journalFileBytes: JOURNAL_FILE_BYTES, reserveBytes: 3 * MIB });
    const log = await store.openLog('sync', 0, { replicated: true });
    replicateRecords(log, 'a', 'b');
    await log.flush();
    await store.close();

    const partitions = [{ topic: 'sync', partition: 0, highWatermark: 2 }];
    const cluster = {
      nodeIds: [1],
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
