/** Helpers for tests of the broker API, which use only the package's public exports. */
import { BatchBuilder, decodeRead, type Partition, VarveError } from '../../../src/main.js';
import { type Overrides, simulateCluster, type TestCluster, until } from '../harness.js';

/** A cluster with the topic "events", which has dense offsets. */
export function denseCluster(size: number, topic = {}, overrides: Overrides = {}): Promise<TestCluster> {
  return simulateCluster(size, { topics: [{ name: 'events', offsets: 'dense', ...topic }], ...overrides });
}

/** Waits until the partition's leader answers requests, and returns the partition's handle on that node. */
export async function onLeader(cluster: TestCluster, topic = 'events', index = 0): Promise<Partition> {
  let found: Partition | undefined;
  await until(`${topic}-${index} has a leader`, async () => {
    for (const node of cluster.nodes) {
      if (node.cluster.view.topic(topic) === undefined) continue;
      const partition = node.partition(topic, index);
      if (await partition.offsetFor('end').catch(ifRetriable)) found = partition;
    }
    return found !== undefined;
  });
  return found!;
}

function ifRetriable(error: unknown): undefined {
  if (!(error instanceof VarveError && error.retriable)) throw error;
}

export function followerOf({ leader }: Partition): number {
  return (leader % 3) + 1;
}

/** Makes a node lead "events-0", and returns the partition there. */
export async function leadOn(cluster: TestCluster, id: number): Promise<Partition> {
  const { cluster: admin } = cluster.node(id);
  await until('it is in sync', () => cluster.node(id).partition('events', 0).inSyncReplicas.includes(id));
  await admin.transferLeadership('events', 0, id);
  return onLeader(cluster);
}

export function produced(producerId: number, baseSequence: number, values: string[], more = {}): Buffer {
  const builder = new BatchBuilder();
  for (const value of values) builder.append(Date.now(), null, value);
  return builder.finish({ producerId, producerEpoch: 0, baseSequence, ...more });
}

export function transactional(producerId: number, baseSequence: number, ...values: string[]): Buffer {
  return produced(producerId, baseSequence, values, { transactional: true });
}

export function marker(producerId: number, result: 'commit' | 'abort', more = {}) {
  return { producerId, producerEpoch: 0, coordinatorEpoch: 0, result, ...more };
}

/** Returns all currently readable records as "offset:value", with long values shortened. */
export async function readAll(partition: Partition, options = {}, from?: number): Promise<string[]> {
  const found: string[] = [];
  for (let offset = from ?? (await partition.offsetFor('start')).offset; ; ) {
    const read = await partition.read(offset, options);
    for (const record of await decodeRead(read))
      found.push(`${record.offset}:${record.value!.toString().slice(0, 8).trim()}`);
    if (read.nextOffset === offset) return found;
    offset = read.nextOffset;
  }
}

export function code(expected: string) {
  return { code: expected };
}
