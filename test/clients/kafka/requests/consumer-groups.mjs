/** The consumer group protocol of KIP-848. */
import { Group } from './group.mjs';
import { ConsumerGroupDescribe, ConsumerGroupHeartbeat, JoinGroup } from './protocol.mjs';

const JOIN = { memberEpoch: 0, rebalanceTimeoutMs: 120_000, topicPartitions: [] };
const sizeOf = ({ assignment }) => assignment?.topicPartitions[0]?.partitions.length;

export async function heartbeats(s, v) {
  const group = new Group(s, v, s.name('g'));
  const valid = { ...JOIN, memberId: 'a', subscribedTopicNames: [s.name('missing')] };
  const show = (label, fields, options) =>
    group.show(label, ConsumerGroupHeartbeat, v(0, 1), { ...valid, ...fields }, options);
  await show('empty group id', { groupId: '' });
  await show('no rebalance timeout', { rebalanceTimeoutMs: -1 });
  await show('no subscription', { subscribedTopicNames: null });
  await show('null partitions', { topicPartitions: null });
  await show('owns partitions', { topicPartitions: [{ topicId: 'ab'.repeat(16), partitions: [0] }] });
  await show('empty instance id', { instanceId: '' });
  await show('empty rack', { rackId: '' });
  await show('unknown assignor', { serverAssignor: 'other' });
  await show('epoch -3', { memberEpoch: -3 });
  await show('static leave without an instance id', { memberEpoch: -2 });
  await show('missing group', { memberEpoch: 5 });
  await show('leave a missing group', { memberEpoch: -1 });
  await show('not the coordinator', {}, group.elsewhere);
  await group.show('missing group', ConsumerGroupDescribe, v(0, 1), { groupIds: [group.groupId] });
  await group.show('empty group id', ConsumerGroupDescribe, v(0, 1), { groupIds: [''] });
  await group.show('invalid regex', ConsumerGroupHeartbeat, 1, { ...valid, subscribedTopicRegex: '(' });
  await show('no member id', { memberId: '' });
  await show('missing topic', {});
  await show('unknown member', { memberId: 'nobody', memberEpoch: 1 });
  await show('unknown member leaves', { memberId: 'nobody', memberEpoch: -1 });

  const classic = new Group(s, v, s.name('classic'));
  const protocols = [{ name: 'p', metadata: Buffer.alloc(0) }];
  await classic.send(JoinGroup, 3, {
    sessionTimeoutMs: 120_000,
    rebalanceTimeoutMs: 120_000,
    protocolType: 'custom',
    protocols,
  });
  await classic.show('classic group', ConsumerGroupHeartbeat, v(0, 1), valid);
  await classic.show('classic group', ConsumerGroupDescribe, v(0, 1), { groupIds: [classic.groupId] });
}

export async function reconciliation(s, v) {
  const topic = await s.topic('t', { partitions: 2 });
  const group = new Group(s, v, s.name('g'));
  const owned = (partitions) => ({ topicPartitions: [{ topicId: topic.id, partitions }] });
  const describe = (label, omit) =>
    group.show(label, ConsumerGroupDescribe, v(0, 1), { groupIds: [group.groupId] }, { omit });
  const show = (label, body, options) => group.show(label, ConsumerGroupHeartbeat, v(0, 1), body, options);
  /** Sends heartbeats until the member is assigned `count` partitions, whichever the broker chooses. */
  const settle = async (label, member, count, first = {}) => {
    let response = await group.send(ConsumerGroupHeartbeat, v(0, 1), { ...member, ...first });
    const until = (latest) => {
      member.memberEpoch = latest.memberEpoch;
      return latest.errorCode !== 0 || sizeOf(latest) === count;
    };
    if (!until(response)) response = await group.send(ConsumerGroupHeartbeat, v(0, 1), member, { until });
    s.print(label, response.errorCode === 0 ? `${sizeOf(response)} partitions` : `error ${response.errorCode}`);
    return response.assignment.topicPartitions[0].partitions;
  };
  const subscribe = { ...JOIN, subscribedTopicNames: [topic.name] };
  const [a, b] = [{ memberId: 'a' }, { memberId: 'b', instanceId: 'static' }];

  await show('acknowledge', {
    ...a,
    ...owned(await settle('first member', a, 2, subscribe)),
    memberEpoch: a.memberEpoch,
  });
  await describe('stable');
  await group.describe('consumer group');
  await group.list('stable');
  await group.delete('not empty');
  await group.deleteOffset('subscribed', topic);
  const commit = (label, memberId, epoch, version = v(9, 10)) =>
    group.commit(label, topic, { committedOffset: 1 }, { memberId, generationIdOrMemberEpoch: epoch, version });
  await commit('current epoch', 'a', a.memberEpoch);
  await commit('future epoch', 'a', a.memberEpoch + 5);
  await commit('unknown member', 'nobody', 1);
  await commit('no member', '', -1);
  await commit('v8', 'a', a.memberEpoch, 8);
  await group.fetch('current epoch', topic, { version: v(9, 10), ...a });
  await group.fetch('future epoch', topic, { version: v(9, 10), ...a, memberEpoch: a.memberEpoch + 5 });
  await group.fetch('unknown member', topic, { version: v(9, 10), memberId: 'nobody', memberEpoch: 1 });
  await show('future epoch', { ...a, memberEpoch: a.memberEpoch + 5 });

  b.memberEpoch = (await show('second member', { ...b, ...subscribe })).memberEpoch;
  const kept = await settle('told to revoke', a, 1);
  await group.list('reconciling');
  a.memberEpoch = (await show('revoked', { ...a, ...owned(kept) }, { omit: ['assignment'] })).memberEpoch;
  await settle('second member', b, 1);
  await show('instance id in use', { ...subscribe, memberId: 'c', instanceId: 'static' });
  await show('wrong member of an instance', { ...b, memberId: 'c' });
  await show('unknown instance', { ...b, instanceId: 'other' });
  await show('static leave', { ...b, memberEpoch: -2 });
  const c = { memberId: 'c', instanceId: 'static' };
  await settle('static member returns', c, 1, subscribe);
  await show('leave', { ...a, memberEpoch: -1 });
  await settle('takes over', c, 2);
  await show('last leave', { ...c, memberEpoch: -1 });
  await describe('empty', ['groupState']);
  await group.list('empty');
  await group.delete('empty');
  if (v(true, false)) return;
  await settle('regex', { memberId: 'd' }, 2, { ...JOIN, subscribedTopicRegex: topic.name });
}
