import { expect, test } from 'vitest';
import { SimulatedCluster } from '../simulated-cluster.js';

const sink = () => ({ apply: () => 'applied', snapshot: () => null, restore() {} });

test("a state machine's leader hands over when its disk is full, also after it got the partition back", () =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      const { node } = cluster.sim(1);
      await node.cluster.createTopic('sink', { machine: 'sink', replicas: 3 });
      await node.cluster.transferLeadership('sink', 0, 2);
      const { fileSystem } = cluster.sim(2).machine;
      fileSystem.foreignBytes += fileSystem.freeSpace().freeBytes;
      const session = node.machine('sink', 0).session();
      const waits = [];
      for (let i = 0; i < 3; i++) {
        // Write until the space preallocated for node 2's files is used up.
        for (let n = 0; n < 50 && node.machine('sink', 0).leader === 2; n++) {
          waits.push(await cluster.time(() => session.submit(n, Buffer.alloc(500_000))));
        }
        expect(node.machine('sink', 0).leader).not.toBe(2);
        // Node 2 catches up, leads again, and is full again.
        fileSystem.foreignBytes = 0;
        await cluster.sleep(1500);
        await node.cluster.transferLeadership('sink', 0, 2);
        fileSystem.foreignBytes = fileSystem.freeSpace().freeBytes;
      }
      expect(cluster.sim(2).node).toBeDefined();
      expect(Math.max(...waits)).toBeLessThan(3000);
    },
    { machines: { sink }, topics: [] },
  ));
