/** The part of the brokers' fixture that needs feature level 5: stored access, share groups, streams and MQTT sessions. */
import amqp from 'amqplib';
import { expect, onTestFinished } from 'vitest';
import { IncrementalAlterConfigs } from '../../src/brokers/kafka/protocol/apis/admin.js';
import { FindCoordinator } from '../../src/brokers/kafka/protocol/apis/groups.js';
import { ShareFetch, ShareGroupHeartbeat } from '../../src/brokers/kafka/protocol/apis/share.js';
import { RawClient } from '../brokers/kafka/support/client.js';
import { until } from '../cluster/harness.js';
import type { Brokers } from './broker-data.js';

const [ACCEPT, RELEASE, REJECT] = [1, 2, 3];
const GROUP_RESOURCE = 32;
const STREAMED = ['accepted', 'released', 'rejected', 'accepted too'];

const session = (n: number) => ({
  clientId: `device-${n}`,
  clean: false,
  properties: { sessionExpiryInterval: 86_400 },
});

/** Joins the share group on the stream's topic. @returns a fetch function that resolves to the acquired ranges */
export async function joinShareGroup({ node, kafkaPort }: Brokers, n: number, configs = []) {
  const client = await RawClient.connect(kafkaPort);
  onTestFinished(() => client.close());
  const { name, topicId } = node.cluster.view.topic(`stream-${n}`);
  const member = { groupId: `share-${n}`, memberId: 'member' };
  const resources = [{ resourceType: GROUP_RESOURCE, resourceName: member.groupId, configs }];
  if (configs.length > 0) await client.send(IncrementalAlterConfigs, 1, { resources });
  await client.send(FindCoordinator, 1, { key: member.groupId });
  const join = () => client.send(ShareGroupHeartbeat, 1, { ...member, memberEpoch: 0, subscribedTopicNames: [name] });
  await until('the member has joined', async () => (await join()).errorCode === 0);
  let epoch = 0;
  return async (fields, acknowledgementBatches = []) => {
    const topics = [{ topicId, partitions: [{ acknowledgementBatches }] }];
    const request = { ...member, shareSessionEpoch: epoch++, maxRecords: 100, topics, ...fields };
    const [result] = (await client.send(ShareFetch, 2, request)).responses[0].partitions;
    expect(result).toMatchObject({ errorCode: 0, acknowledgeErrorCode: 0 });
    return result.acquiredRecords;
  };
}

export async function writeLevel5(brokers: Brokers, n: number): Promise<void> {
  const { node, channel } = brokers;
  const [user, vhost] = [`user-${n}`, `vhost-${n}`];
  const allowAll = (who: string) => ({
    type: 'add-rule',
    rule: { who, may: 'all', on: 'all', name: '', isPrefix: false },
  });
  const policy = { vhost, name: 'short', pattern: '', applyTo: 'queues', priority: 1, definition: { 'max-length': 1 } };
  await node.access.change([
    ...['User:ANONYMOUS', 'User:app'].map(allowAll),
    { type: 'set-user', name: user, password: 'pässword', tags: ['monitoring'] },
    { type: 'set-vhost', vhost: { name: vhost, description: 'staging' } },
    { type: 'set-permission', permission: { user, vhost, configure: '^own', write: '.*', read: '.*' } },
    { type: 'set-policy', policy },
  ]);

  await channel.assertQueue(`stream-${n}`, {
    arguments: { 'x-queue-type': 'stream', 'x-stream-max-segment-size-bytes': 1 << 20 },
  });
  await channel.bindQueue(`stream-${n}`, 'amq.direct', `key-${n}`);
  for (const text of STREAMED) channel.publish('amq.direct', `key-${n}`, Buffer.from(text), { headers: { n } });
  await channel.waitForConfirms();

  const fetch = await joinShareGroup(brokers, n, [{ name: 'share.auto.offset.reset', value: 'earliest' }]);
  const [{ firstOffset, lastOffset }] = await fetch({ maxWaitMs: 30_000, minBytes: 1 });
  await fetch({ maxRecords: 0 }, [{ firstOffset, lastOffset, acknowledgeTypes: [ACCEPT, RELEASE, REJECT, ACCEPT] }]);

  const device = await brokers.mqtt(session(n));
  expect(await device.subscribe(`commands/${n}/#`, {}, { subscriptionIdentifier: 7 })).toBe(1);
  await device.disconnect();
  const publisher = await brokers.mqtt();
  await publisher.publish(`commands/${n}/a`, 'waiting', { properties: { userProperties: { colour: 'red' } } });
  await publisher.publish(`status/${n}`, 'retained', { retain: true });
  await publisher.disconnect();
}

export async function checkLevel5(brokers: Brokers, n: number): Promise<void> {
  await checkAccess(brokers, n);
  await checkStream(brokers, n);
  await checkMqtt(brokers, n);
}

async function checkAccess({ amqpPort: port }: Brokers, n: number): Promise<void> {
  const connect = (password: string) =>
    amqp.connect(
      { hostname: '127.0.0.1', port, username: `user-${n}`, password, vhost: `vhost-${n}` },
      { noDelay: true },
    );
  const connection = await connect('pässword');
  const channel = (await connection.createConfirmChannel()).on('error', () => {});
  await channel.assertQueue('own');
  for (const text of ['dropped by the policy', 'kept']) channel.sendToQueue('own', Buffer.from(text));
  await channel.waitForConfirms();
  expect(`${(await channel.get('own')).content}`).toBe('kept');
  await expect(channel.assertQueue('foreign')).rejects.toThrow('ACCESS_REFUSED');
  await connection.close();
}

async function checkStream(brokers: Brokers, n: number): Promise<void> {
  const { channel } = brokers;
  const acquired = await (await joinShareGroup(brokers, n))({ maxWaitMs: 30_000, minBytes: 1 });
  channel.publish('amq.direct', `key-${n}`, Buffer.from('new'));
  const messages = [];
  await channel.prefetch(10);
  await channel.consume(`stream-${n}`, (each) => messages.push(each), { arguments: { 'x-stream-offset': 'first' } });
  await until('the stream is read', () => messages.length > STREAMED.length);
  expect(messages.map(({ content }) => `${content}`)).toEqual([...STREAMED, 'new']);
  const { headers } = messages[STREAMED.indexOf('released')].properties;
  expect(headers.n).toBe(n);
  const offset = headers['x-stream-offset'];
  expect(acquired).toMatchObject([{ firstOffset: offset, lastOffset: offset, deliveryCount: 2 }]);
}

async function checkMqtt({ mqtt }: Brokers, n: number): Promise<void> {
  const device = await mqtt(session(n));
  expect(device.connack.sessionPresent).toBe(true);
  expect(await device.receive()).toMatchObject({
    payload: 'waiting',
    properties: { subscriptionIdentifier: 7, userProperties: { colour: 'red' } },
  });
  await device.publish(`commands/${n}/b`, 'new');
  expect(await device.receive()).toMatchObject({ payload: 'new' });
  await device.subscribe(`status/${n}`);
  expect(await device.receive()).toMatchObject({ payload: 'retained', retain: true });
}
