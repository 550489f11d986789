import { expect, it } from 'vitest';
import { Pages } from '../../src/exchange/streams/pages.js';
import { Pacer } from '../../src/main.js';
import { until } from '../cluster/harness.js';
import { NODES, TieredCluster, TOPIC } from './tiered-cluster.js';

it("on a node without a replica, a stream's reads of a hanging store do not delay a read of local records", async () => {
  const tiered = await TieredCluster.start(NODES, { replicas: 1 });
  const { cluster, store } = tiered;
  await tiered.fill(2);
  const { node: leader } = await tiered.leader();
  await leader.cluster.alterTopic(TOPIC, { localRetentionBytes: 2 ** 30 });
  await tiered.append();
  const node = cluster.nodes.find((other) => other !== leader)!;
  const partition = node.partition(TOPIC, 0, { forward: true });
  const pages = new Pages(partition, TOPIC, Boolean, Boolean, new Pacer(node.environment));
  await pages.locate('first');
  store.faultOf = (operation) => (operation === 'get' ? 'hang' : undefined);
  const offsetsAt = async (offset: number) => (await pages.read(offset)).entries.map((entry) => entry.offset);
  const stalled = Promise.all([0, 2].map(offsetsAt));
  await until('a read hangs', () => store.hangingCalls > 0);
  expect(await Promise.race([stalled, offsetsAt(4)])).toEqual([4, 5]);
  store.faultOf = () => undefined;
  store.release();
  expect((await stalled).flat()).toEqual([0, 1, 2, 3]);
});
