/** Share groups (KIP-932). */
import { batch } from './batches.mjs';
import * as api from './protocol.mjs';
import { errorsOf, missingTopic, succeeded } from './session.mjs';

const [GAP, ACCEPT, RELEASE, REJECT, RENEW] = [0, 1, 2, 3, 4];
const isAssigned = ({ assignment }) => assignment?.topicPartitions.length > 0;
const hasRecords = ({ responses }) => responses.some(({ partitions }) => partitions[0].acquiredRecords.length > 0);
const acks = (...batches) =>
  batches.map(([firstOffset, lastOffset, ...acknowledgeTypes]) => ({ firstOffset, lastOffset, acknowledgeTypes }));

/** Merges adjacent acquired ranges, since a broker may split them anywhere. */
function joinRanges({ responses }) {
  for (const { acquiredRecords: ranges = [] } of responses.flatMap(({ partitions }) => partitions)) {
    for (let i = ranges.length - 1; i > 0; i--) {
      if (
        ranges[i - 1].lastOffset + 1 === ranges[i].firstOffset &&
        ranges[i - 1].deliveryCount === ranges[i].deliveryCount
      )
        ranges[i - 1].lastOffset = ranges.splice(i, 1)[0].lastOffset;
    }
  }
}

/** Joins, and heartbeats until the member has partitions. */
async function join(s, groupId, memberId, topic) {
  const body = { groupId, memberId, memberEpoch: 0, subscribedTopicNames: [topic.name] };
  const until = (response) => {
    body.memberEpoch = response.memberEpoch;
    return isAssigned(response);
  };
  return s.send(api.ShareGroupHeartbeat, 1, body, { to: s.coordinator(groupId), until });
}

const leave = (s, groupId, memberId) =>
  s.send(api.ShareGroupHeartbeat, 1, { groupId, memberId, memberEpoch: -1 }, { to: s.coordinator(groupId) });

/** Returns a share group that starts at offset 0. */
async function groupOn(s, topic) {
  const groupId = s.name('g');
  const topics = [{ topicName: topic.name, partitions: [{ partitionIndex: 0, startOffset: 0 }] }];
  await s.send(api.AlterShareGroupOffsets, 0, { groupId, topics }, { to: s.coordinator(groupId), until: succeeded });
  return groupId;
}

/** A member's share session with the leader of partition 0, on a connection of its own. */
async function memberOf(s, groupId, memberId, topic, version = 2) {
  await join(s, groupId, memberId, topic);
  const connection = await s.connect(await topic.leader(0));
  let shareSessionEpoch = 0;
  const send = async (request, acknowledgementBatches, fields) => {
    const topics = [{ topicId: topic.id, partitions: [{ partitionIndex: 0, acknowledgementBatches }] }];
    const limits = { maxBytes: 1 << 20, maxRecords: 100, batchSize: 100, minBytes: 1, maxWaitMs: 100 };
    const body = { groupId, memberId, shareSessionEpoch, topics, ...limits, ...fields };
    const response = await connection.send(request, version, body);
    if (response.errorCode === 0) shareSessionEpoch = body.shareSessionEpoch + 1;
    return response;
  };
  const shown = { omit: ['currentLeader'], edit: joinRanges };
  return {
    connection,
    ack: async (label, batches, fields) =>
      s.report(label, api.ShareAcknowledge, await send(api.ShareAcknowledge, batches, fields), shown),
    fetch: async (label, batches, fields) =>
      s.report(label, api.ShareFetch, await send(api.ShareFetch, batches, fields), shown),
    /** Fetches until records arrive, since Kafka returns none while it loads a partition's state. */
    async take(label, fields) {
      for (let attempt = 0; ; attempt++) {
        const response = await send(api.ShareFetch, [], fields);
        if (hasRecords(response) || attempt === 300) return s.report(label, api.ShareFetch, response, shown);
      }
    },
  };
}

export async function shareHeartbeats(s) {
  const topic = await s.topic('t', { partitions: 2 });
  const groupId = s.name('g');
  const show = (label, request, version, body, options) =>
    s.show(label, request, version, { groupId, ...body }, { to: s.coordinator(body.groupId ?? groupId), ...options });
  const valid = { memberId: 'a', memberEpoch: 0, subscribedTopicNames: [topic.name] };
  const beat = (label, fields) => show(label, api.ShareGroupHeartbeat, 1, { ...valid, ...fields });
  await beat('empty group id', { groupId: '' });
  await beat('no member id', { memberId: '' });
  await beat('no subscription', { subscribedTopicNames: null });
  await beat('empty subscription', { subscribedTopicNames: [] });
  await beat('empty rack', { rackId: '' });
  await beat('epoch -2', { memberEpoch: -2 });
  await beat('missing group', { memberEpoch: 5 });
  await beat('leave a missing group', { memberEpoch: -1 });
  await show('missing group', api.ShareGroupDescribe, 1, { groupIds: [groupId] });
  const { memberEpoch } = s.report('assigned', api.ShareGroupHeartbeat, await join(s, groupId, 'a', topic));
  await beat('unchanged', { memberEpoch, subscribedTopicNames: null });
  await beat('later epoch', { memberEpoch: memberEpoch + 9 });
  await beat('unknown member', { memberId: 'nobody', memberEpoch: 1 });
  await beat('unknown member leaves', { memberId: 'nobody', memberEpoch: -1 });
  await show('one member', api.ShareGroupDescribe, 1, { groupIds: [groupId] });
  const edit = (response) =>
    Object.assign(response, { groups: response.groups.filter((each) => each.groupId === groupId) });
  await show('share groups', api.ListGroups, 5, { typesFilter: ['share'] }, { edit });
  await show('share group', api.DescribeGroups, 6, { groups: [groupId] });
  await show('share group', api.ConsumerGroupDescribe, 1, { groupIds: [groupId] });
  await show('with a member', api.DeleteGroups, 2, { groupsNames: [groupId] });
  await show('with a member', api.AlterShareGroupOffsets, 0, { topics: [] });
  await show('with a member', api.DeleteShareGroupOffsets, 0, { topics: [{ topicName: topic.name }] });
  await beat('leave', { memberEpoch: -1 });
  await show('empty', api.ShareGroupDescribe, 1, { groupIds: [groupId] });
  await show('share group', api.ConsumerGroupHeartbeat, 1, { ...valid, rebalanceTimeoutMs: 1000, topicPartitions: [] });
  const protocols = [{ name: 'p', metadata: Buffer.alloc(0) }];
  await show('share group', api.JoinGroup, 3, { sessionTimeoutMs: 9000, protocolType: 'custom', protocols });
  const commit = {
    generationIdOrMemberEpoch: -1,
    topics: [{ name: topic.name, partitions: [{ committedOffset: 1 }] }],
  };
  await show('share group', api.OffsetCommit, 9, commit);
  await show('empty', api.DeleteGroups, 2, { groupsNames: [groupId] });
  await show('deleted', api.ShareGroupDescribe, 1, { groupIds: [groupId] });
  const other = { groupId: s.name('classic') };
  await show('another group', api.OffsetCommit, 9, { ...commit, ...other });
  await beat('classic group', other);
  await show('classic group', api.AlterShareGroupOffsets, 0, { ...other, topics: [] });
}

export async function shareFetching(s) {
  const topic = await s.topic('t');
  await topic.fill(batch(4), batch(4), batch(4));
  const groupId = await groupOn(s, topic);
  const [a, b] = [await memberOf(s, groupId, 'a', topic), await memberOf(s, groupId, 'b', topic, 1)];
  await a.fetch('no session', [], { shareSessionEpoch: 1 });
  await a.fetch('close no session', [], { shareSessionEpoch: -1 });
  await a.ack('epoch 0', []);
  await a.fetch('opens and acknowledges', acks([0, 0, ACCEPT]));
  await a.take('whole batches', { maxRecords: 2 });
  await a.fetch('wrong epoch', [], { shareSessionEpoch: 999 });
  await a.take('record limit', { maxRecords: 2, shareAcquireMode: 1 });
  await b.take('the rest');
  await a.fetch('nothing left', []);
  await a.ack("another member's", acks([8, 8, ACCEPT]));
  await a.ack("partly another member's", acks([4, 6, ACCEPT]));
  await a.ack('reversed', acks([1, 0, ACCEPT]));
  await a.ack('out of order', acks([2, 2, ACCEPT], [0, 0, ACCEPT]));
  await a.ack('too few types', acks([0, 2, ACCEPT, ACCEPT]));
  await a.ack('no type', acks([0, 0]));
  await a.ack('unknown type', acks([0, 0, 9]));
  await a.ack('beyond the end', acks([50, 50, ACCEPT]));
  await a.ack('renew without the flag', acks([0, 0, RENEW]));
  await a.ack('renew', acks([0, 0, RENEW]), { isRenewAck: true });
  await a.fetch('renews and fetches', acks([0, 0, RENEW]), { isRenewAck: true });
  await a.fetch('renews', acks([0, 0, RENEW]), {
    isRenewAck: true,
    maxBytes: 0,
    minBytes: 0,
    maxRecords: 0,
    maxWaitMs: 0,
  });
  await a.ack('each type', acks([0, 3, RELEASE, ACCEPT, REJECT, GAP]));
  await a.ack('twice', acks([1, 1, ACCEPT]));
  for (let delivery = 2; delivery <= 5; delivery++) {
    await a.take(`delivery ${delivery}`);
    await a.ack(`release ${delivery}`, acks([0, 0, RELEASE]));
  }
  await a.fetch('after the last delivery', []);
  await a.ack('below the start', acks([1, 1, ACCEPT]));
  await b.ack('close', acks([6, 7, ACCEPT]), { shareSessionEpoch: -1 });
  await a.take('what a closed session held');
  await a.fetch('accepts', acks([8, 9, ACCEPT]));
  await a.ack('missing topic', [], {
    topics: [{ topicId: missingTopic(s).id, partitions: [{ acknowledgementBatches: acks([0, 0, ACCEPT]) }] }],
  });
  a.connection.close();
  await b.take('what a closed connection held', { maxWaitMs: 1000 });
  const elsewhere = await s.connect(await topic.follower());
  const open = (topicId, partitionIndex) => ({
    ...{ groupId, memberId: 'c', maxRecords: 1, maxWaitMs: 100 },
    topics: [{ topicId, partitions: [{ partitionIndex }] }],
  });
  for (const [label, body] of Object.entries({
    follower: open(topic.id, 0),
    'missing topic': open(missingTopic(s).id, 0),
    'missing partition': open(topic.id, 7),
  }))
    s.report(label, api.ShareFetch, await elsewhere.send(api.ShareFetch, 2, body));
}

export async function shareOffsets(s) {
  const topic = await s.topic('t', { partitions: 2 });
  await topic.fill(batch(4), batch(4));
  const groupId = s.name('g');
  const to = s.coordinator(groupId);
  const describe = (label, topics, until) =>
    s.show(
      label,
      api.DescribeShareGroupOffsets,
      1,
      { groups: [{ groupId, topics }] },
      { to, until, omit: ['leaderEpoch'] },
    );
  const change = (label, request, topics) => s.show(label, request, 0, { groupId, topics }, { to });
  const named = [{ topicName: topic.name, partitions: [0] }];
  const missing = missingTopic(s).name;
  await describe('missing group', null);
  await describe('missing group, by topic', named);
  await change('missing group', api.DeleteShareGroupOffsets, [{ topicName: topic.name }]);
  await change('creates the group', api.AlterShareGroupOffsets, [
    { topicName: topic.name, partitions: [{ startOffset: 2 }, { partitionIndex: 7, startOffset: 0 }] },
    { topicName: missing, partitions: [{ startOffset: 0 }] },
  ]);
  await describe('altered', named);
  await describe('missing topic', [{ topicName: missing, partitions: [0] }]);
  const a = await memberOf(s, groupId, 'a', topic);
  await a.take('from the new start');
  await a.ack('with a hole', acks([2, 2, ACCEPT], [5, 6, ACCEPT]), { shareSessionEpoch: -1 });
  await describe('in progress', named);
  await leave(s, groupId, 'a');
  await change('two topics', api.DeleteShareGroupOffsets, [{ topicName: topic.name }, { topicName: missing }]);
  await change('again', api.DeleteShareGroupOffsets, [{ topicName: topic.name }]);
  await describe('deleted', null);
}

export async function shareConfigs(s) {
  const resource = { resourceType: 32, resourceName: s.name('g') };
  for (const setting of [
    ...['auto.offset.reset=none', 'auto.offset.reset=by_duration:1h', 'auto.offset.reset=by_duration:P1DT1.5S'],
    ...['delivery.count.limit=1', 'delivery.count.limit=10', 'delivery.count.limit=11', 'isolation.level=x'],
    ...['partition.max.record.locks=99', 'partition.max.record.locks=4000', 'partition.max.record.locks=4001'],
    ...['record.lock.duration.ms=14999', 'record.lock.duration.ms=60000', 'record.lock.duration.ms=60001'],
  ]) {
    const [name, value] = `share.${setting}`.split('=');
    const resources = [{ ...resource, configs: [{ name, value }] }];
    const response = await s.send(api.IncrementalAlterConfigs, 1, { resources, validateOnly: true });
    s.print(setting, errorsOf(response).length === 0 ? 'valid' : 'invalid');
  }
}
