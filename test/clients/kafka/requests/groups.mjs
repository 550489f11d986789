/** The classic group protocol and committed offsets. */
import { Group } from './group.mjs';
import {
  ConsumerProtocolSubscription,
  DescribeGroups,
  Errors,
  encode,
  FindCoordinator,
  Heartbeat,
  JoinGroup,
  LeaveGroup,
  SyncGroup,
} from './protocol.mjs';
import { missingTopic } from './session.mjs';

const protocols = (...names) => names.map((name) => ({ name, metadata: Buffer.from(`${name}-metadata`) }));
const JOIN = {
  sessionTimeoutMs: 120_000,
  rebalanceTimeoutMs: 120_000,
  protocolType: 'custom',
  protocols: protocols('p', 'q'),
};
const SYNC = { protocolType: 'custom', protocolName: 'p' };
const isRebalancing = ({ errorCode }) => errorCode === Errors.REBALANCE_IN_PROGRESS;

/** Joins as a new member, asking for an id first where the version requires it. */
async function join(group, version, fields) {
  const first = await group.send(JoinGroup, version, { ...JOIN, ...fields });
  if (first.errorCode !== Errors.MEMBER_ID_REQUIRED) return first;
  return group.send(JoinGroup, version, { ...JOIN, ...fields, memberId: first.memberId });
}

export async function coordinators(s, v) {
  const show = (label, key, keyType, version = v(1, 6)) =>
    s.show(label, FindCoordinator, version, { key, keyType, coordinatorKeys: [key] });
  await show('group', s.name('g'), 0, v(0, 6));
  await show('transaction', s.name('t'), 1);
  await show('empty group id', '', 0);
  await show('empty transactional id', '', 1);
  await show('unknown key type', s.name('g'), 9);
  await s.show('no keys', FindCoordinator, v(4, 6), {});
  await s.show('two keys', FindCoordinator, v(4, 6), { coordinatorKeys: [s.name('a'), s.name('b')] });
}

export async function joining(s, v) {
  const group = new Group(s, v, s.name('g'));
  const show = (label, fields, options) => group.show(label, JoinGroup, v(0, 9), { ...JOIN, ...fields }, options);
  const member = { memberId: 'nobody', generationId: 1 };
  await show('empty group id', { groupId: '' });
  await show('session timeout 5999', { sessionTimeoutMs: 5999 });
  await show('session timeout 1800001', { sessionTimeoutMs: 1_800_001 });
  await show('unknown member of a missing group', { memberId: 'nobody' });
  await show('not the coordinator', {}, group.elsewhere);
  for (const [label, groupId, options] of [
    ['missing group', group.groupId],
    ['empty group id', ''],
    ['not the coordinator', group.groupId, group.elsewhere],
  ]) {
    await group.show(label, Heartbeat, v(0, 4), { ...member, groupId }, options);
    await group.show(label, SyncGroup, v(0, 5), { ...SYNC, ...member, groupId }, options);
    await group.show(label, LeaveGroup, v(0, 5), { ...member, members: [member], groupId }, options);
  }
  await group.describe('missing group');
  await group.describe('not the coordinator', group.elsewhere);
  await group.delete('missing group');
  await group.delete('not the coordinator', group.elsewhere);
  await show('no protocols', { protocols: [] });
  await show('no protocol type', { protocolType: '' });
  await show('session timeout 1800000', { sessionTimeoutMs: 1_800_000 });
}

export async function rebalance(s, v) {
  const topic = await s.topic('t');
  const group = new Group(s, v, s.name('g'));
  const version = v(0, 9);
  const heartbeat = (label, member, options) => group.show(label, Heartbeat, v(0, 4), member, options);
  const sync = (label, member, fields) => group.show(label, SyncGroup, v(0, 5), { ...member, ...fields });
  const leave = (label, { memberId }) => group.show(label, LeaveGroup, v(0, 5), { memberId, members: [{ memberId }] });
  const commit = (label, { memberId, generationId }) =>
    group.commit(label, topic, { committedOffset: 1 }, { memberId, generationIdOrMemberEpoch: generationId });
  const memberOf = ({ memberId, generationId, protocolName }) => ({ ...SYNC, memberId, generationId, protocolName });
  const assign = ({ memberId }, text) => ({ assignments: [{ memberId, assignment: Buffer.from(text) }] });

  let a = memberOf(s.report('first member', JoinGroup, await join(group, version)));
  await heartbeat('before the sync', a);
  await commit('before the sync', a);
  await sync('wrong generation', { ...a, generationId: 7 });
  await sync('unknown member', { ...a, memberId: 'nobody' });
  await group.show('wrong protocol', SyncGroup, 5, { ...a, protocolName: 'q' });
  await group.show('no protocol', SyncGroup, 5, { ...a, protocolName: null });
  await sync('leader', a, assign(a, 'first'));
  await sync('again', a, assign(a, 'ignored'));
  await group.describe('stable');
  await group.show(
    'operations',
    DescribeGroups,
    v(3, 6),
    { groups: [group.groupId], includeAuthorizedOperations: true },
    { omit: ['members'] },
  );
  await group.list('stable');
  await group.list('state filter', { statesFilter: ['stable'], typesFilter: ['CLASSIC'] });
  await group.list('other state', { statesFilter: ['Empty', 'nonsense'] });
  await group.list('other type', { typesFilter: ['consumer'] });
  for (const [label, member] of [
    ['stable', a],
    ['wrong generation', { ...a, generationId: 7 }],
    ['unknown member', { ...a, memberId: 'nobody' }],
    ['no member', { memberId: '', generationId: -1 }],
  ]) {
    await heartbeat(label, member);
    await commit(label, member);
  }
  await group.delete('not empty');
  await group.deleteOffset('not a consumer group', topic);
  await group.show('other protocol type', JoinGroup, version, { ...JOIN, protocolType: 'other' });
  await group.show('no common protocol', JoinGroup, version, { ...JOIN, protocols: protocols('r') });
  await group.show('unknown member', JoinGroup, version, { ...JOIN, memberId: 'nobody' });

  const joining = join(group, version, { protocols: protocols('q') });
  await heartbeat('rebalancing', a, { until: isRebalancing });
  await sync('rebalancing', a);
  await commit('rebalancing', a);
  await group.list('rebalancing');
  a = memberOf(await group.show('leader of two', JoinGroup, version, { ...JOIN, ...a }));
  const b = memberOf(s.report('follower', JoinGroup, await joining));
  const syncing = group.send(SyncGroup, v(0, 5), b);
  await sync('leader without an assignment', a, assign(b, 'second'));
  s.report('follower', SyncGroup, await syncing);
  await group.show('follower, unchanged', JoinGroup, version, { ...JOIN, ...b, protocols: protocols('q') });
  await heartbeat('still stable', a);
  await leave('unknown member', { memberId: 'nobody' });
  await leave('leader', a);
  await heartbeat('after leaving', a);
  await heartbeat('after the leader left', b);
  await group.show('new leader', JoinGroup, version, { ...JOIN, ...b });
  await leave('last member', b);
  await group.describe('empty');
  await group.list('empty');
  await group.fetch('empty', topic);
  await group.delete('empty');
  await group.fetch('deleted', topic);
  await group.list('deleted');
}

export async function staticMembers(s, v) {
  const topic = await s.topic('t');
  const other = await s.topic('other');
  const group = new Group(s, v, s.name('g'));
  const subscription = Buffer.concat([
    Buffer.alloc(2),
    encode(ConsumerProtocolSubscription, 0, { topics: [topic.name] }),
  ]);
  const instance = { groupInstanceId: 'one' };
  const request = {
    ...JOIN,
    ...instance,
    protocolType: 'consumer',
    protocols: [{ name: 'range', metadata: subscription }],
  };
  const join = async (label, fields) => {
    const { memberId, generationId } = await group.show(
      label,
      JoinGroup,
      v(5, 9),
      { ...request, ...fields },
      { omit: ['metadata'] },
    );
    return { memberId, generationId, ...instance, protocolType: 'consumer', protocolName: 'range' };
  };
  const old = await join('first');
  await group.show('first', SyncGroup, v(3, 5), {
    ...old,
    assignments: [{ memberId: old.memberId, assignment: Buffer.from('kept') }],
  });
  const current = await join('restarted');
  await group.show('restarted', SyncGroup, v(3, 5), current);
  await group.show('fenced', Heartbeat, v(3, 4), old);
  await group.show('fenced', SyncGroup, v(3, 5), old);
  await join('fenced', old);
  await group.commit('fenced', topic, {}, { ...old, generationIdOrMemberEpoch: old.generationId, version: v(7, 10) });
  await group.show('unknown instance', Heartbeat, v(3, 4), { ...current, groupInstanceId: 'two' });
  await group.deleteOffset('subscribed', topic);
  await group.deleteOffset('not subscribed', other);
  await group.show('fenced and unknown', LeaveGroup, v(3, 5), { members: [old, { groupInstanceId: 'two' }] });
  await group.show('by instance', LeaveGroup, v(3, 5), { members: [instance] });
  await group.show('removed', Heartbeat, v(3, 4), current);
}

export async function commits(s, v) {
  const topic = await s.topic('t', { partitions: 2 });
  const missing = missingTopic(s);
  const group = new Group(s, v, s.name('g'));
  await group.fetch('missing group', topic);
  await group.fetch('missing group, all', null);
  await group.deleteOffset('missing group', topic);
  await group.commit('member of a missing group', topic, {}, { memberId: 'nobody', generationIdOrMemberEpoch: 1 });
  const cases = {
    plain: { committedOffset: 5, committedLeaderEpoch: 3, committedMetadata: 'é' },
    'null metadata': { committedOffset: 4, committedMetadata: null },
    '4096 characters': { committedOffset: 2 ** 53, committedMetadata: 'x'.repeat(4096) },
    '4097 characters': { committedOffset: 7, committedMetadata: 'x'.repeat(4097) },
    negative: { committedOffset: -5 },
  };
  for (const [label, partition] of Object.entries(cases)) {
    await group.commit(label, topic, partition);
    await group.fetch(label, topic);
  }
  await group.commit('partition 1', topic, { partitionIndex: 1, committedOffset: 9 });
  for (const partitionIndex of [2, -1]) await group.commit(`partition ${partitionIndex}`, topic, { partitionIndex });
  await group.commit('missing topic', missing, {});
  await group.commit('not the coordinator', topic, {}, {}, group.elsewhere);
  await group.fetch('not the coordinator', topic, {}, group.elsewhere);
  await group.fetch('all', null);
  await group.fetch('partitions 1 and 2', topic, { partitionIndexes: [1, 2] });
  await group.fetch('missing topic', missing);
  await group.describe('only offsets');
  await group.list('only offsets');
  await group.deleteOffset('partition 0', topic);
  await group.deleteOffset('again', topic);
  await group.deleteOffset('partition 2', topic, 2);
  await group.deleteOffset('missing topic', missing);
  await group.fetch('after the deletion', null);
  const unnamed = new Group(s, v, '');
  await unnamed.commit('empty group id', topic, { committedOffset: 3 });
  await unnamed.fetch('empty group id', topic);
  await unnamed.deleteOffset('empty group id', topic);
}
