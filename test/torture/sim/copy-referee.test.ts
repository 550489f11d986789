/** The referee's rules, against nodes that are made to break them. */
import { expect, test } from 'vitest';
import { write } from '../../cluster/accidents.js';
import { NO_QUEUES, SimulatedCluster } from '../../cluster/simulated-cluster.js';

/** Node 1 empties its replica of a record that all three nodes have, some time after a fault of node 2. */
function discardAfter(fault, waitMs = 2000) {
  const scenario = async (cluster) => {
    const offset = await write(cluster, 'events', 'a');
    await cluster.sleep(500);
    const replica = cluster.sim(1).node.replica('events', 0);
    fault(cluster.sim(2), replica.log.hidden.toRaw(offset));
    await cluster.sleep(waitMs);
    replica.leave(replica.membership.configuration.voters);
  };
  return SimulatedCluster.run(1, scenario, NO_QUEUES);
}

const corrupt = (isRepaired) => (node, from) =>
  node.damaged('events-0', { from, to: from + 1, isRepaired: () => isRepaired });

test.each([
  ['on a lost disk', (node) => node.loseDisk()],
  ['that is corrupted', corrupt(false)],
])('a copy %s does not justify a discard', (_, fault) =>
  expect(discardAfter(fault)).rejects.toThrow(
    /node 1 discards .* on 2 copies and 2 disks, and stays intact on nodes \[3\]/,
  ),
);

test.each([
  ['on a node without power', (node) => node.cutPower(() => 0, false), 2000],
  ['that was repaired', corrupt(true), 2000],
  ['that was lost a moment ago', (node) => node.loseDisk(), 10],
])('a copy %s justifies a discard', (_, fault, waitMs) => expect(discardAfter(fault, waitMs)).resolves.toBeUndefined());

test('a configuration that bypasses Raft does not lower the copies that an acknowledgement needs', async () => {
  const scenario = async (cluster) => {
    await write(cluster, 'events', 'a');
    await cluster.sleep(500);
    for (const id of [2, 3]) cluster.sim(id).kill();
    const replica = cluster.sim(1).node.replica('events', 0);
    await cluster.until(() => replica.leader === 0);
    const configuration = { voters: [replica.host.self], outgoing: [], learners: [] };
    await replica.recovery.takeOver({ configuration, epoch: 100, term: 100 });
    await write(cluster, 'events', 'b');
  };
  await expect(SimulatedCluster.run(1, scenario, NO_QUEUES)).rejects.toThrow(
    /stored on nodes \[1\], and the topic promises 2/,
  );
});
