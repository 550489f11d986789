import { expect, test } from 'vitest';
import { Producer } from '../../../src/main.js';
import { FAST_DISK } from '../../../torture/sim/sim-machine.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const FSYNC_MS = 100;
const PARTITIONS = 40;

test('creating many partitions and writing to each needs few sequential fsyncs', () =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      const [admin, producer] = [cluster.admin(), new Producer(...cluster.client())];
      await producer.send({ topic: 'events', value: 'x' });
      for (const { machine } of cluster.nodes) machine.disk = { ...FAST_DISK, syncMinMs: FSYNC_MS, stall: 0 };
      const ms = await cluster.time(async () => {
        await admin.createTopic('wide', { partitions: PARTITIONS, offsets: 'dense' });
        await Promise.all(
          Array.from({ length: PARTITIONS }, (_, partition) => producer.send({ topic: 'wide', partition, value: 'x' })),
        );
      });
      expect(ms / FSYNC_MS).toBeLessThan(12);
    },
    NO_QUEUES,
  ));
