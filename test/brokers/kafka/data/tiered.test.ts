// What Kafka's clients see of a tiered topic.
import { expect, test } from 'vitest';
import { ListOffsets } from '../../../../src/brokers/kafka/protocol/apis/data.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import type { NodeOptions } from '../../../../src/main.js';
import { TwinObjectStore } from '../../../../torture/twin/twin-object-store.js';
import { SimulatedHost } from '../../../cluster/simulated-host.js';
import { simulateKafka, until } from '../support/cluster.js';
import { batchOf, fetchFrom, produce } from '../support/records.js';

let store: TwinObjectStore;
const node: Partial<NodeOptions> = {
  get objectStore() {
    store ??= new TwinObjectStore(SimulatedHost.current!.runtime.environment);
    return store;
  },
};
const kafka = simulateKafka({ node });

test('fetches and offset lookups cover the remote part, and an outage is a retriable error', async () => {
  const { name } = await kafka.createTopic({ localRetentionBytes: 0, segmentMs: 1000 });
  const client = await kafka.connect(1);
  const offsetAt = async (timestamp: number) => {
    const request = { topics: [{ name, partitions: [{ timestamp }] }] };
    return (await client.send(ListOffsets, 11, request)).topics[0].partitions[0].offset;
  };
  await produce(client, name, batchOf(['a'], undefined, 1000));
  await produce(client, name, batchOf(['b'], undefined, 2000));
  await until('both have left the disk', async () => (await offsetAt(-4)) === 2);
  await produce(client, name, batchOf(['c'], undefined, 1500));

  store.outage = 'AccessDenied';
  expect(await fetchFrom(client, name, 2)).toMatchObject({ values: ['c'], logStartOffset: 0 });
  expect((await fetchFrom(client, name, 0, { maxWaitMs: 5000 })).errorCode).toBe(Errors.KAFKA_STORAGE_ERROR);
  const offsets = [];
  for (const timestamp of [-1, -2, -4, -5, -6]) offsets.push(await offsetAt(timestamp));
  expect(offsets).toEqual([3, 0, 2, 1, 2]);

  store.outage = undefined;
  await until('the store is back', async () => (await offsetAt(1001)) === 1);
  expect(await offsetAt(-3)).toBe(1);
  expect((await fetchFrom(client, name, 0, { maxWaitMs: 5000 })).values).toEqual(['a', 'b']);
});
