// What a Kafka client sees of planned leader changes, on simulated time.
import { expect, test } from 'vitest';
import { Prng } from '../../../../harness/prng.js';
import { TRANSACTION_TOPIC } from '../../../../src/brokers/kafka/coordinator/coordinator-topic.js';
import { partitionOf } from '../../../../src/brokers/kafka/coordinator/homes.js';
import { kafkaMachines, listenKafka } from '../../../../src/brokers/kafka/listener.js';
import { Metadata } from '../../../../src/brokers/kafka/protocol/apis/cluster.js';
import { FindCoordinator } from '../../../../src/brokers/kafka/protocol/apis/groups.js';
import * as apis from '../../../../src/brokers/kafka/protocol/apis/transactions.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { decodeResponse, encodeRequest } from '../../../../src/brokers/kafka/protocol/frames.js';
import type { Api, Encodable } from '../../../../src/brokers/kafka/protocol/schema.js';
import { MarkerWriter } from '../../../../src/brokers/kafka/transactions/marker-writer.js';
import { BROKER_PORT, ModelClient } from '../../../../torture/brokers/model-client.js';
import { SimulatedCluster } from '../../../cluster/simulated-cluster.js';
import { sized } from '../../../size.js';

const IDS = [1, 2, 3, 4];
const transactionalId = 'shop';
const index = partitionOf(transactionalId);
const lengthOf = (bytes: Buffer) => (bytes.length < 4 ? 0 : 4 + bytes.readInt32BE(0));

async function setUp(cluster: SimulatedCluster) {
  for (const id of IDS) {
    await listenKafka(cluster.sim(id).node, {
      listen: { host: `n${id}`, port: BROKER_PORT },
      allowPlaintext: true,
      allowAnonymous: true,
    });
  }
  const [, { environment, transport }] = cluster.client();
  const client = new ModelClient('client', environment, transport, new Prng(1));
  const idle = IDS.map(() => []);
  const send = async <A extends Api>(id: number, api: A, version: number, body: Encodable<A['request']>) => {
    const connection = idle[id - 1].pop() ?? (await client.connect(id, lengthOf));
    connection.write(Buffer.concat(encodeRequest(api, { version, correlationId: 1, clientId: null }, body)));
    const frame = await connection.next(30_000);
    idle[id - 1].push(connection);
    return decodeResponse(api, version, frame);
  };
  const find = (id: number) => send(id, FindCoordinator, 3, { key: transactionalId, keyType: 1 });
  await cluster.admin().createTopic('orders', { replicas: 3 });
  await find(1);
  await cluster.sleep(500);
  const stateOf = (topic: string, at: number) => cluster.sim(1).node.cluster.view.topic(topic).partitions[at];
  return { send, find, stateOf };
}

function simulate(scenario: (cluster: SimulatedCluster, kafka: Awaited<ReturnType<typeof setUp>>) => Promise<void>) {
  const options = { machines: kafkaMachines, topics: [], heartbeatMs: 50, electionMs: 250 };
  return SimulatedCluster.run(1, async (cluster) => scenario(cluster, await setUp(cluster)), options, { size: 4 });
}

test('a commit is answered as soon as its coordinator transfers leadership, and the new coordinator writes the markers', () =>
  simulate(async (cluster, { send, stateOf }) => {
    const { leader, replicas } = stateOf(TRANSACTION_TOPIC.name, index);
    const successor = replicas.find((id) => id !== leader);
    const init = { transactionalId, transactionTimeoutMs: 60_000 };
    const { producerId, producerEpoch } = await send(leader, apis.InitProducerId, 4, init);
    await send(leader, apis.AddPartitionsToTxn, 3, {
      v3AndBelowTransactionalId: transactionalId,
      v3AndBelowProducerId: producerId,
      v3AndBelowProducerEpoch: producerEpoch,
      v3AndBelowTopics: [{ name: 'orders', partitions: [0] }],
    });
    const admin = cluster.admin();
    MarkerWriter.of(cluster.sim(leader).node).writeMarkers = () =>
      void admin.transferLeadership(TRANSACTION_TOPIC.name, index, successor);

    const tookMs = await cluster.time(async () => {
      const commit = { transactionalId, producerId, producerEpoch, committed: true };
      expect(await send(leader, apis.EndTxn, 3, commit)).toMatchObject({ errorCode: Errors.NONE });
    });
    expect(tookMs).toBeLessThan(200);
    await cluster.sleep(300);
    const described = await send(successor, apis.DescribeTransactions, 0, { transactionalIds: [transactionalId] });
    expect(described.transactionStates).toMatchObject([{ transactionState: 'CompleteCommit' }]);
  }));

test('no response lacks a leader or a coordinator while replicas are reassigned', () =>
  simulate(async (cluster, { send, find, stateOf }) => {
    const admin = cluster.admin();
    const errors = new Set<number>();
    let isMoving = true;
    const requests = [
      async (id: number) => (await find(id)).errorCode,
      async (id: number) =>
        (await send(id, Metadata, 9, { topics: [{ name: 'orders' }] })).topics[0].partitions[0].errorCode,
      async (id: number) => (await send(id, apis.EndTxn, 3, { transactionalId })).errorCode,
    ];
    const asking = IDS.flatMap((id) =>
      requests.map(async (request) => {
        for (; isMoving; await cluster.sleep(1)) errors.add(await request(id));
      }),
    );
    const moveOffLeader = async (topic: string, at: number) => {
      const { leader } = stateOf(topic, at);
      await admin.moveReplicas(
        topic,
        at,
        IDS.filter((id) => id !== leader),
      );
      await cluster.until(() => ![0, leader].includes(stateOf(topic, at).leader));
    };
    for (let round = 0; round < sized(1, 2); round++) {
      await Promise.all([moveOffLeader('orders', 0), moveOffLeader(TRANSACTION_TOPIC.name, index)]);
    }
    isMoving = false;
    await Promise.all(asking);
    expect(errors).toEqual(new Set([Errors.NONE, Errors.NOT_COORDINATOR, Errors.INVALID_PRODUCER_ID_MAPPING]));
  }));

test('an offline partition does not delay Metadata responses', () =>
  simulate(async (cluster, { send, stateOf }) => {
    const { replicas } = stateOf('orders', 0);
    for (const id of replicas.slice(1)) cluster.sim(id).kill();
    await cluster.sleep(1500);
    const tookMs = await cluster.time(async () => {
      const { topics } = await send(replicas[0], Metadata, 9, { topics: [{ name: 'orders' }] });
      expect(topics[0].partitions).toMatchObject([{ errorCode: Errors.LEADER_NOT_AVAILABLE }]);
    });
    expect(tookMs).toBeLessThan(100);
  }));

test("a transaction has its true age while its coordinator's log is a day ahead", () =>
  simulate(async (cluster, { send, stateOf }) => {
    const { leader } = stateOf(TRANSACTION_TOPIC.name, index);
    const shiftClocks = async (ms: number): Promise<void> => {
      for (const { machine } of cluster.nodes) machine.wallOffsetMs += ms;
      await cluster.sleep(2000);
    };
    await shiftClocks(86_400_000);
    const init = { transactionalId, transactionTimeoutMs: 60_000 };
    const { producerId, producerEpoch } = await send(leader, apis.InitProducerId, 4, init);
    await shiftClocks(-86_400_000);
    const startedAt = cluster.client()[1].environment.now();
    await send(leader, apis.AddPartitionsToTxn, 3, {
      v3AndBelowTransactionalId: transactionalId,
      v3AndBelowProducerId: producerId,
      v3AndBelowProducerEpoch: producerEpoch,
      v3AndBelowTopics: [{ name: 'orders', partitions: [0] }],
    });
    await cluster.sleep(3000);
    const olderThan = async (durationFilter: number): Promise<number> =>
      (await send(leader, apis.ListTransactions, 1, { durationFilter })).transactionStates.length;
    expect([await olderThan(2000), await olderThan(4000)]).toEqual([1, 0]);
    const described = await send(leader, apis.DescribeTransactions, 0, { transactionalIds: [transactionalId] });
    expect(Math.abs(described.transactionStates[0].transactionStartTimeMs - startedAt)).toBeLessThan(1000);
  }));
