// A migration carries over where each share group starts.
import { expect, test } from 'vitest';
import { FindCoordinator } from '../../src/brokers/kafka/protocol/apis/groups.js';
import * as apis from '../../src/brokers/kafka/protocol/apis/share.js';
import { Errors } from '../../src/brokers/kafka/protocol/errors.js';
import { commitOffsets } from '../../src/client/admin/group-offsets.js';
import { switchTopics } from '../../src/migration/switch.js';
import { type TestKafka, until } from '../brokers/kafka/support/cluster.js';
import { difficultKafka } from '../kafka-client/difficult-kafka.js';
import { varve } from '../cli/varve.js';
import { intercept, useMigration } from './clusters.js';

const { from, to, clusters, migrate, copy, topicWith } = useMigration();

async function startAt(groupId: string, topicName: string, startOffset: number) {
  const client = await from.connect();
  const topics = [{ topicName, partitions: [{ partitionIndex: 0, startOffset }] }];
  await until('the group has its offset', async () => {
    await client.send(FindCoordinator, 1, { key: groupId });
    return (await client.send(apis.AlterShareGroupOffsets, 0, { groupId, topics })).errorCode === Errors.NONE;
  });
}

async function memberOf(kafka: TestKafka, groupId: string, topic: string) {
  const client = await kafka.connect();
  const member = { groupId, memberId: 'worker' };
  const beat = (memberEpoch: number) =>
    client.send(apis.ShareGroupHeartbeat, 1, { ...member, memberEpoch, subscribedTopicNames: [topic] });
  await client.send(FindCoordinator, 1, { key: groupId });
  await until('the member has joined', async () => (await beat(0)).errorCode === Errors.NONE);
  async function fetch() {
    const topics = [{ topicId: kafka.node().cluster.view.topic(topic)!.topicId, partitions: [{}] }];
    const request = { ...member, shareSessionEpoch: 0, maxRecords: 10, maxWaitMs: 10_000, minBytes: 1, topics };
    return (await client.send(apis.ShareFetch, 2, request)).responses[0]?.partitions[0].acquiredRecords;
  }
  return { fetch, leave: () => beat(-1) };
}

/** A copied topic with three records, and a share group of the same name that starts at the first. */
async function copied() {
  const { name } = await topicWith({}, 'a=0', 'b=1', 'c=2');
  await startAt(name, name, 0);
  await copy(name);
  return name;
}

test('after a switch, a share group gets the records that it had not finished', async () => {
  const name = await copied();
  await startAt(name, name, 1);
  expect(await migrate(1, 'verify', name)).toContain('offset 1 on the source, and 0 on Varve');
  await migrate(0, 'switch', name);
  expect(await (await memberOf(to, name, name)).fetch()).toMatchObject([{ firstOffset: 1, lastOffset: 2 }]);
});

test("a switch waits for a share group's members only if they read the topic", async () => {
  const name = await copied();
  const switched = async () => (await switchTopics(clusters, [name], { quietMs: 0, leaveMs: 0 }))[0];
  const { leave } = await memberOf(from, name, name);
  expect(await switched()).toMatchObject({ isOpen: false, problems: [expect.stringContaining('still has members')] });
  await leave();
  await memberOf(from, name, (await topicWith({})).name);
  expect(await switched()).toMatchObject({ isOpen: true, problems: [] });
});

test('a switch refuses, and moves nothing back, if the share group is further on Varve', async () => {
  const name = await copied();
  await commitOffsets(
    clusters.target,
    { name, protocol: 'kafka-share' },
    [{ topic: name, partition: 0, offset: 3 }],
    [],
  );
  expect(await migrate(1, 'switch', name)).toMatch(/offset 0 on the source, and 3 on Varve.*further on Varve/s);
});

test("a switch refuses if the user may not read a share group's offsets", async () => {
  const name = await copied();
  intercept((api, { groups }) => {
    if (api === 'DescribeShareGroupOffsets') groups[0].errorCode = Errors.GROUP_AUTHORIZATION_FAILED;
  });
  expect(await migrate(1, 'switch', name)).toContain(`group "${name}" are unknown: give the source's user Describe`);
});

test("a switch refuses if the source cannot tell a share group's offsets, as Kafka 4.0", async () => {
  const name = await copied();
  const { address, config } = await difficultKafka(from.port(), {
    response({ response }) {
      response.apiKeys &&= response.apiKeys.filter(({ apiKey }) => apiKey !== apis.DescribeShareGroupOffsets.key);
    },
  });
  const clusterFlags = ['--from', address, '--command-config', config, '--broker', `127.0.0.1:${to.node().port}`];
  const refused = { code: 1, stdout: expect.stringContaining('Upgrade it to Kafka 4.1, or delete the group') };
  expect(await varve('migrate', 'switch', name, ...clusterFlags)).toMatchObject(refused);
});
