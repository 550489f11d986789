/** The group state machine's rules that depend on time or order. It is restored from a snapshot after each command. */
import { describe, expect, test } from 'vitest';
import { GroupMachine } from '../../../../src/brokers/kafka/groups/machine/group-machine.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { pack, unpack } from '../../../../src/machine/values.js';

const T = 'a'.repeat(32);
const U = 'b'.repeat(32);
const DAY = 86_400_000;
const subscription = Buffer.from([0, 0, 0, 0, 0, 1, 0, 1, 't'.charCodeAt(0)]);

class Driver {
  machine = new GroupMachine();
  time = 1_000_000;
  offset = 0;

  get entry() {
    return { offset: ++this.offset, time: this.time, version: 1, effect() {} };
  }

  async apply(command) {
    const full = { group: 'g', memberId: '', instanceId: null, epoch: -1, ...command };
    const answer = this.machine.apply(unpack(pack(full, 'command')), this.entry);
    const parts = [...this.machine.snapshotParts()].map((part) => unpack(pack(part, 'part')));
    const { bytes } = this.machine;
    this.machine = new GroupMachine();
    await this.machine.restoreParts(parts);
    expect(this.machine.bytes).toBe(bytes);
    return answer;
  }

  pass(ms) {
    this.time += ms;
    if (this.machine.wakeAt() <= this.time) this.machine.wake(this.entry);
  }

  join(memberId, { protocols = ['range'], ...rest } = {}) {
    const profile = { clientId: 'c', clientHost: 'h', sessionTimeoutMs: 6000, rebalanceTimeoutMs: 1000 };
    profile.protocols = protocols.map((name) => ({ name, metadata: subscription }));
    return this.apply({
      type: 'join',
      memberId,
      isNew: true,
      protocolType: 'consumer',
      profile,
      initialDelayMs: 0,
      ...rest,
    });
  }

  sync(memberId) {
    const { generation: epoch } = this.machine.classic('g');
    return this.apply({ type: 'sync', memberId, epoch, protocolType: null, protocolName: null, assignments: [] });
  }

  commit(offset, { topicId = T, partition = 0, ...rest } = {}) {
    const topics = [{ topicId, topic: topicId === T ? 't' : 'u', partitions: [[partition, offset, -1, '']] }];
    return this.apply({ type: 'commit', topics, ...rest });
  }

  marker(coordinatorEpoch, result) {
    return this.apply({ type: 'end-transaction', producerId: 7, producerEpoch: 0, coordinatorEpoch, result });
  }

  /** Applies a clean-up, and checks that `hasExpired` predicted whether it changes anything. */
  async cleanUp(deletedTopicIds = []) {
    const before = [...this.machine.snapshotParts()];
    const isDue = this.machine.hasExpired('g', 7 * DAY, this.time) || this.machine.hasExpiredMarkers(this.time);
    await this.apply({ type: 'clean-up', retentionMs: 7 * DAY, deletedTopicIds });
    const hasChanged = !pack(before, '').equals(pack([...this.machine.snapshotParts()], ''));
    if (deletedTopicIds.length === 0) expect(hasChanged).toBe(isDue);
  }

  get offsets() {
    const group = this.machine.groups.get('g');
    return group && [...group.offsets.committed.values()].map(({ topic, offset }) => `${topic}@${offset}`);
  }

  get classic() {
    const { state, generation, leader, members } = this.machine.classic('g');
    return `${state} ${generation} leader=${leader} ${[...members.keys()]}`;
  }
}

describe('a classic rebalance', () => {
  test('waits for more members of a new group, up to the rebalance timeout', async () => {
    const d = new Driver();
    for (const id of ['a', 'b', 'c']) {
      await d.join(id, { initialDelayMs: 500 });
      d.pass(333);
    }
    expect(d.classic).toBe('PreparingRebalance 0 leader= a,b,c');
    d.pass(1);
    expect(d.classic).toBe('CompletingRebalance 1 leader=a a,b,c');
  });

  test('drops a dynamic member that does not rejoin, keeps a static one, and then drops members that do not sync', async () => {
    const d = new Driver();
    await d.join('dynamic', { initialDelayMs: 1 });
    await d.join('static', { instanceId: 'i', initialDelayMs: 1 });
    d.pass(1);
    await d.join('new');
    d.pass(999);
    expect(d.classic).toBe('PreparingRebalance 1 leader=dynamic dynamic,static,new');
    d.pass(1);
    expect(d.classic).toBe('CompletingRebalance 2 leader=new static,new');
    await d.sync('new');
    d.pass(1000);
    expect(d.classic).toBe('PreparingRebalance 2 leader=new new');
    d.pass(1000);
    expect(d.classic).toBe('Empty 3 leader= ');
    expect(d.machine.wakeAt()).toBeUndefined();
  });

  test('picks the common protocol that most members prefer, and refuses a member without one', async () => {
    const d = new Driver();
    await d.join('a', { protocols: ['x', 'y', 'z'], initialDelayMs: 1 });
    await d.join('b', { protocols: ['w', 'y', 'x'], initialDelayMs: 1 });
    await d.join('c', { protocols: ['y', 'x'], initialDelayMs: 1 });
    expect(await d.join('d', { protocols: ['z'] })).toBe(Errors.INCONSISTENT_GROUP_PROTOCOL);
    expect(await d.join('d', { protocols: ['x'], protocolType: 'connect' })).toBe(Errors.INCONSISTENT_GROUP_PROTOCOL);
    d.pass(1);
    expect(d.machine.classic('g').protocolName).toBe('y');
  });
});

describe('offsets', () => {
  test('are kept while their topic is subscribed, and for the retention after the last member has left', async () => {
    const d = new Driver();
    await d.commit(1);
    await d.commit(2, { topicId: U });
    await d.join('a');
    await d.sync('a');
    d.pass(7 * DAY - 1);
    await d.cleanUp();
    expect(d.offsets).toEqual(['t@1', 'u@2']);
    d.pass(1);
    await d.cleanUp();
    expect(d.offsets).toEqual(['t@1']);
    await d.apply({ type: 'leave', members: [{ memberId: 'a', instanceId: null }] });
    d.pass(7 * DAY - 1);
    await d.cleanUp();
    expect(d.offsets).toEqual(['t@1']);
    d.pass(1);
    await d.cleanUp();
    expect(d.offsets).toBeUndefined();
  });

  test('are deleted when their retention expires, or with their topic', async () => {
    const d = new Driver();
    await d.commit(1, { retentionMs: 5 });
    await d.commit(2, { partition: 1 });
    await d.commit(3, { topicId: U });
    d.pass(5);
    await d.cleanUp([U]);
    expect(d.offsets).toEqual(['t@2']);
  });

  test('of a transaction count once it commits, unless a later commit has replaced them', async () => {
    const d = new Driver();
    const inTransaction = (coordinatorEpoch) => ({ transaction: { producerId: 7, coordinatorEpoch } });
    await d.commit(1, inTransaction(0));
    d.pass(8 * DAY);
    await d.cleanUp();
    expect(d.offsets).toEqual([]);
    await d.marker(1, 'commit');
    await d.commit(2, inTransaction(1));
    await d.marker(2, 'abort');
    expect(d.offsets).toEqual(['t@1']);
    await d.commit(3, inTransaction(2));
    await d.commit(4);
    await d.marker(3, 'commit');
    expect(d.offsets).toEqual(['t@4']);
  });

  test('are refused after the marker of their transaction, and not ended by a repeated marker', async () => {
    const d = new Driver();
    await d.marker(1, 'commit');
    expect(await d.commit(1, { transaction: { producerId: 7, coordinatorEpoch: 0 } })).toBe(Errors.INVALID_TXN_STATE);
    await d.commit(2, { transaction: { producerId: 7, coordinatorEpoch: 1 } });
    await d.marker(1, 'commit');
    expect(d.offsets).toEqual([]);
    expect(d.machine.groups.get('g').offsets.isPending(`${T}:0`)).toBe(true);
  });
});

describe('a KIP-848 member', () => {
  const profile = {
    clientId: 'c',
    clientHost: 'h',
    rackId: null,
    rebalanceTimeoutMs: 1000,
    topicNames: ['t'],
    regex: '',
    matched: [],
    assignor: null,
  };

  /** Starts a revocation: member a got both partitions in epoch 2, and must give partition 1 to b in epoch 3. */
  async function revoking() {
    const d = new Driver();
    for (const [memberId, epoch, targets] of [
      ['a', 2, [['a', [[T, [0, 1]]]]]],
      [
        'b',
        3,
        [
          ['a', [[T, [0]]]],
          ['b', [[T, [1]]]],
        ],
      ],
    ]) {
      await d.apply({ type: 'subscribe', memberId, epoch: 0, owned: [], profile });
      await d.apply({ type: 'assign', epoch, topics: [], targets });
      await d.apply({ type: 'reconcile', memberId, epoch: 0, owned: [] });
    }
    await d.apply({ type: 'reconcile', memberId: 'a', epoch: 2, owned: null });
    return d;
  }

  test('is removed if it does not give a partition up within its rebalance timeout', async () => {
    const d = await revoking();
    d.pass(999);
    expect(await d.commit(1, { memberId: 'a', epoch: 2, partition: 1 })).toBe(Errors.NONE);
    d.pass(1);
    expect(await d.commit(1, { memberId: 'a', epoch: 2, partition: 1 })).toBe(Errors.UNKNOWN_MEMBER_ID);
  });

  test('may use its previous epoch only for partitions that it still owns', async () => {
    const d = await revoking();
    const heartbeat = (epoch, partitions) =>
      d.apply({ type: 'reconcile', memberId: 'a', epoch, owned: [[T, partitions]] });
    await heartbeat(2, [0]);
    expect(await d.commit(1, { memberId: 'a', epoch: 2, partition: 0 })).toBe(Errors.NONE);
    expect(await d.commit(1, { memberId: 'a', epoch: 2, partition: 1 })).toBe(Errors.STALE_MEMBER_EPOCH);
    expect(await d.commit(1, { memberId: 'a', epoch: 4, partition: 0 })).toBe(Errors.STALE_MEMBER_EPOCH);
    expect(await heartbeat(2, [0])).toBe(Errors.NONE);
    expect(await heartbeat(2, [0, 1])).toBe(Errors.FENCED_MEMBER_EPOCH);
    expect(await heartbeat(1, [0])).toBe(Errors.FENCED_MEMBER_EPOCH);
  });
});

test('a snapshot in the first stored format is restored whole', async () => {
  const client = { clientId: 'c', clientHost: 'h', rebalanceTimeoutMs: 1000 };
  const offset = {
    topicId: T,
    topic: 't',
    partition: 0,
    offset: 5,
    leaderEpoch: 1,
    metadata: '',
    time: 1,
    order: 0,
    retentionMs: null,
  };
  const classic = {
    type: 'classic',
    state: 'Stable',
    generation: 3,
    protocolType: 'consumer',
    protocolName: 'range',
    leader: 'a',
    deadline: null,
    initialDelayLimit: null,
    members: [
      {
        memberId: 'a',
        instanceId: 'i',
        assignment: Buffer.from('x'),
        hasJoined: false,
        hasSynced: true,
        profile: { ...client, sessionTimeoutMs: 6000, protocols: [{ name: 'range', metadata: subscription }] },
      },
    ],
  };
  const consumer = {
    type: 'consumer',
    epoch: 4,
    assignmentEpoch: 4,
    topics: [{ name: 't', topicId: T, partitions: 2 }],
    members: [
      {
        memberId: 'b',
        instanceId: null,
        epoch: 3,
        previousEpoch: 2,
        assigned: { [`${T}:0`]: 2 },
        revoking: { [`${T}:1`]: 2 },
        deadline: 2_000_000,
        target: [`${T}:0`],
        profile: { ...client, rackId: null, topicNames: ['t'], regex: '', matched: [], assignor: null },
      },
    ],
  };
  const parts = [
    { type: 'group', id: 'g', membership: classic, offsets: { committed: [], pending: [[7, [offset]]] }, emptiedAt: 0 },
    { type: 'group', id: 'h', membership: consumer, offsets: { committed: [offset], pending: [] }, emptiedAt: 9 },
    { type: 'markers', markers: [[7, 1, 1]] },
  ];
  const d = new Driver();
  await d.machine.restoreParts(parts);
  expect([[...d.machine.snapshotParts()], d.machine.wakeAt()]).toEqual([parts, 2_000_000]);
  await d.marker(2, 'commit');
  expect([d.offsets, d.classic]).toEqual([['t@5'], 'Stable 3 leader=a a']);
  expect(await d.commit(6, { memberId: 'a', instanceId: 'i', epoch: 3 })).toBe(Errors.NONE);
  expect(await d.commit(6, { group: 'h', memberId: 'b', epoch: 2, partition: 1 })).toBe(Errors.NONE);
});

test('a rebalance of 2,000 members visits each member only a few times, and wakes waiting requests once per phase', () => {
  const machine = new GroupMachine();
  let [visits, wakes] = [0, 0];
  machine.observer = { membershipChanged: () => wakes++ };
  const entry = { offset: 0, time: 0, version: 1, effect: (action) => action() };
  const ids = Array.from({ length: 2000 }, (_, i) => `m${i}`);
  const profile = { clientId: 'c', rebalanceTimeoutMs: 1000, protocols: [{ name: 'range', metadata: subscription }] };
  const common = { group: 'g', instanceId: null, protocolType: 'consumer', protocolName: null };
  const join = (memberId) => machine.apply({ type: 'join', ...common, memberId, isNew: true, profile }, entry);
  join('m0');
  const group = machine.classic('g');
  group.members.values = function* () {
    for (const [, member] of this) {
      visits++;
      yield member;
    }
  };
  for (const memberId of ids.toReversed()) join(memberId);
  for (const memberId of ids) machine.apply({ type: 'sync', ...common, memberId, epoch: 2, assignments: [] }, entry);
  expect([group.state, group.deadline, group.members.size, wakes]).toEqual(['Stable', null, 2000, 4]);
  expect(visits).toBeLessThan(10 * ids.length);
});

test('a share group is idle from the first clean-up that finds it empty, until it is used again', async () => {
  const d = new Driver();
  const idleSince = async (groups) => {
    d.pass(DAY);
    await d.apply({ type: 'clean-up', retentionMs: DAY, deletedTopicIds: [], groups });
    return d.machine.share('g').idleSince;
  };
  await d.apply({ type: 'share-create' });
  expect(await idleSince(undefined)).toBeUndefined();
  expect([await idleSince(['g']), await idleSince(['g'])]).toEqual([d.time - DAY, d.time - DAY]);
  await d.apply({ type: 'share-join', profile: { clientId: 'c', topicNames: ['t'] } });
  expect(await idleSince(['g'])).toBeUndefined();
});
