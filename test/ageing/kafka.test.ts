import { expect, test } from 'vitest';
import { CreateTopics, DeleteTopics } from '../../src/brokers/kafka/protocol/apis/admin.js';
import * as groups from '../../src/brokers/kafka/protocol/apis/groups.js';
import { ShareFetch, ShareGroupHeartbeat } from '../../src/brokers/kafka/protocol/apis/share.js';
import { EndTxn, InitProducerId, TxnOffsetCommit } from '../../src/brokers/kafka/protocol/apis/transactions.js';
import { RawClient } from '../brokers/kafka/support/client.js';
import { batchOf, fetchFrom, produce } from '../brokers/kafka/support/records.js';
import { expectLevel, shareGroupOf } from './ageing.js';

test("weeks of Kafka connections, groups, transactional ids and topics do not grow a node's resource use", () =>
  expectLevel('kafka', async ({ node, port, name }) => {
    const client = await RawClient.connect(port);
    const send = async (api, version, body) => {
      const response = await client.send(api, version, body);
      expect(`${api.name} ${JSON.stringify(response)}`).not.toMatch(/"errorCode":[^0]/);
      return response;
    };
    const names = ['lasting', name];
    const missing = names.filter((each) => node.cluster.view.topic(each) === undefined);
    await send(CreateTopics, 7, { topics: missing.map((name) => ({ name, numPartitions: 1, replicationFactor: 1 })) });
    for (const keyType of [0, 1]) await send(groups.FindCoordinator, 3, { key: name, keyType });

    // No member leaves its group, and no group or id is deleted. Share groups never expire, so all rounds use the same one.
    const topics = names.map((name) => ({ name, partitions: [{ committedOffset: 1 }] }));
    const protocols = [{ name: 'range', metadata: Buffer.alloc(6) }];
    for (const groupId of [name, `${name}-848`]) await send(groups.OffsetCommit, 8, { groupId, topics });
    await send(groups.JoinGroup, 0, { groupId: name, sessionTimeoutMs: 45_000, protocolType: 'consumer', protocols });
    const member = { memberId: name, subscribedTopicNames: names, rebalanceTimeoutMs: 45_000, topicPartitions: [] };
    await send(groups.ConsumerGroupHeartbeat, 1, { groupId: `${name}-848`, ...member });
    await send(ShareGroupHeartbeat, 1, { groupId: shareGroupOf('lasting'), ...member });
    const shared = names.map((each) => ({ topicId: node.partition(each, 0).topicId, partitions: [{}] }));
    await send(ShareFetch, 2, { groupId: shareGroupOf('lasting'), memberId: name, maxRecords: 1, topics: shared });

    for (const committed of [true, false]) {
      const transactionalId = `${name}-${committed}`;
      const { producerId, producerEpoch } = await send(InitProducerId, 4, {
        transactionalId,
        transactionTimeoutMs: 60_000,
      });
      const batch = batchOf([name], { producerId, producerEpoch, baseSequence: 0, transactional: true });
      for (const topic of names)
        expect((await produce(client, topic, batch, { version: 12, transactionalId })).errorCode).toBe(0);
      await send(TxnOffsetCommit, 5, { transactionalId, producerId, producerEpoch, groupId: name, topics });
      await send(EndTxn, 5, { transactionalId, producerId, producerEpoch, committed });
    }
    expect((await fetchFrom(client, name, 0)).values).toEqual([name, name]);
    await send(DeleteTopics, 5, { topicNames: [name] });
    client.close();
  }));
