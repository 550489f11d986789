// `varve migrate switch`, with a Varve node as its source.
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { OffsetFetch } from '../../src/brokers/kafka/protocol/apis/groups.js';
import { Errors } from '../../src/brokers/kafka/protocol/errors.js';
import { askBroker } from '../../src/client/admin/group-offsets.js';
import { VarveError } from '../../src/errors/errors.js';
import { switchTopics } from '../../src/migration/switch.js';
import { alterCopy, isSwitched, openWriter, targetTopic } from '../../src/migration/target.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { until } from '../brokers/kafka/support/cluster.js';
import {
  at,
  batch,
  commit,
  committed,
  contents,
  intercept,
  inTransaction,
  join,
  marker,
  partitionOf,
  useMigration,
} from './clusters.js';

const { from, to, clusters, migrate, copy, topicWith } = useMigration();
const IMPATIENT = { quietMs: 0, leaveMs: 0 };

const areOpen = (names: string[]) =>
  Promise.all(names.map(async (name) => isSwitched(await targetTopic(clusters.target, name))));

/** Two copied topics. */
async function pair(prefix: string) {
  const names = [`${prefix}-in`, `${prefix}-out`];
  for (const name of names) await topicWith({ name }, 'a=0');
  await copy(`${prefix}-*`);
  return names;
}

/** Lets `act` decide whether and when each request of this type is sent to Varve. */
function around(type: FrameType, act: (send: () => Promise<{ header: unknown[] }>, command) => Promise<unknown>) {
  const request = clusters.target.requestAny.bind(clusters.target);
  const spy = vi
    .spyOn(clusters.target, 'requestAny')
    .mockImplementation((...args) => (args[1] === type ? act(() => request(...args), args[2][0]) : request(...args)));
  onTestFinished(() => spy.mockRestore());
  return () => spy.mockRestore();
}

describe('all topics or none', () => {
  test('one refusal keeps the others closed, and they are copied on', async () => {
    const names = await pair('refused');
    await commit(from, 'app', names[0], 1);
    const leave = await join(from, 'app', names[0]);
    expect(await switchTopics(clusters, names, IMPATIENT)).toMatchObject([
      { isOpen: false, problems: [expect.stringContaining('"app" still has members')] },
      { isOpen: false, problems: [expect.stringContaining('refused-in was refused')] },
    ]);
    await (await partitionOf(from, names[1])).append(batch('b=1'));
    await copy('refused-*');
    expect(await contents(to, names[1])).toHaveLength(2);
    await leave();
    await migrate(1, 'switch', ...names, 'typo', '--force');
    await migrate(0, 'switch', ...names);
  });

  test('wherever the command is killed, and a repetition finishes', async () => {
    for (let commands = 1, isOpen = false; !isOpen; commands++) {
      const names = await pair(`killed${commands}`);
      let [sent, answered] = [0, 0];
      const restore = around(FrameType.Command, async (send) => {
        const place = ++sent;
        const reply = place <= commands && (await send().finally(() => answered++));
        return place < commands ? reply : new Promise(() => {});
      });
      void switchTopics(clusters, names, IMPATIENT);
      await until('the last command has arrived', () => answered === commands);
      const states = await areOpen(names);
      isOpen = states[0];
      expect(states).toEqual([isOpen, isOpen]);
      await migrate(0, 'switch', ...names);
      expect(await areOpen(names)).toEqual([true, true]);
      restore();
    }
  });

  test.each([true, false])('when the opening times out (it has arrived: %s)', async (hasArrived) => {
    const names = await pair(`timeout-${hasArrived}`);
    let sendLate: () => Promise<unknown>;
    around(FrameType.Command, async (send, { type }) => {
      if (type !== 'alter-topics') return send();
      sendLate = send;
      if (hasArrived) await send();
      throw new VarveError('TIMEOUT', 'no answer');
    });
    const result = { isOpen: hasArrived, problems: hasArrived ? [] : ['no answer'] };
    expect(await switchTopics(clusters, names, IMPATIENT)).toMatchObject([result, result]);
    await expect(sendLate()).rejects.toThrow('another command');
    expect(await areOpen(names)).toEqual([hasArrived, hasArrived]);
  });

  test('the plan names the topics that groups connect, and a switch warns of those that it leaves out', async () => {
    for (const name of ['shop-a', 'shop-b', 'shop-c', 'shop-alone', 'count-sums-changelog']) await topicWith({ name });
    for (const each of ['count shop-a', 'count shop-b', 'mail shop-b', 'mail shop-c', 'lone shop-alone'])
      await commit(from, ...each.split(' '), 0);
    expect(JSON.parse(await migrate(0, 'plan', 'shop-*', '--json')).applications).toEqual([
      { groups: ['count', 'mail'], topics: ['count-sums-changelog', 'shop-a', 'shop-b', 'shop-c'] },
    ]);
    await copy('shop-*');
    expect(await migrate(0, 'switch', 'shop-*')).toContain('leaves out count-sums-changelog');
  });
});

describe('clients and housekeeping', () => {
  test('waits for a transaction to be aborted, and for a member to leave', async () => {
    const { name, partition } = await topicWith({}, 'a=0');
    await partition.append(batch('b=1', inTransaction(7)));
    await commit(from, 'readers', name, 1);
    await copy(name);
    const timeouts = [() => partition.endTransaction(marker(7, 'abort')), await join(from, 'readers', name)];
    const [{ problems }] = await switchTopics(clusters, [name], IMPATIENT);
    expect(problems.join()).toMatch(/open transaction on the source, from offset 1.*"readers" still has members/);
    expect(await switchTopics(clusters, [name], { quietMs: 0, onWaiting: () => timeouts.shift()?.() })).toEqual([
      { topic: name, isOpen: true, partitions: [{ end: 3 }], problems: [] },
    ]);
  });

  test('does not wait for members once a record arrives', async () => {
    const { name, partition } = await topicWith({}, 'a=0');
    await commit(from, 'running', name, 1);
    await copy(name);
    await join(from, 'running', name);
    const [{ problems }] = await switchTopics(clusters, [name], {
      quietMs: 1e9,
      onWaiting: () => partition.append(batch('b=1')),
    });
    expect(problems).toEqual([expect.stringContaining('still grows')]);
  });

  test('accepts retention, markers and expiring offsets at every step, and afterwards', async () => {
    const { name, partition } = await topicWith({}, ...Array(100).fill('a=0'));
    await commit(from, 'expiring', name, 1);
    await copy(name);
    let offsetFetches = 0;
    intercept(async (api, response, request) => {
      if (api === 'OffsetFetch' && request.groupId === 'expiring' && ++offsetFetches > 2) response.topics = [];
      if (api !== 'ListOffsets' || request.isolationLevel !== 1) return;
      if (partition.start < 6) await partition.deleteBefore(partition.start + 1);
      await partition.endTransaction(marker(partition.highWatermark, 'abort'));
    });
    await migrate(0, 'switch', name);
    expect(partition.highWatermark).toBeGreaterThan((await partitionOf(to, name)).highWatermark);
    expect(await migrate(0, 'switch', name)).toContain('switched already');
  });

  test('follows a group that was rewound on the source, but not over progress that it made on Varve', async () => {
    const { name } = await topicWith({}, 'a=0 b=1 c=2');
    for (const group of ['rewound', 'early']) await commit(from, group, name, 2);
    await copy(name);
    await commit(from, 'rewound', name, 0);
    await commit(to, 'early', name, 3);
    expect(await migrate(1, 'switch', name)).toContain('"early" is further on Varve');
    await commit(to, 'early', name, 0);
    await migrate(0, 'switch', name);
    expect(await committed(to, 'early')).toEqual(['2']);
    const { topics } = await (await to.connect()).send(OffsetFetch, 5, { groupId: 'rewound', topics: null });
    expect(topics[0].partitions).toMatchObject([{ committedOffset: 0, committedLeaderEpoch: -1 }]);
  });

  test('a rehearsal opens nothing, and counts the sessions of Kafka Streams into the outage', async () => {
    const { name, partition } = await topicWith({}, 'a=0');
    await partition.append(batch('b=1', inTransaction(7)));
    await commit(from, 'streams', name, 1);
    await copy(name);
    expect(await migrate(0, 'switch', name, '--dry-run')).toMatch(/: ready\n.*: 0 s of waiting/);
    await join(from, 'streams', name, 'stream');
    expect(await migrate(0, 'switch', name, '--dry-run')).toMatch(/45 s of waiting.*\n.*"streams" stay/);
    await commit(from, 'uncopied', name, 1);
    expect(await migrate(1, 'switch', name, '--dry-run')).toMatch(/NOT ready\n.*"uncopied"/);
    expect((await targetTopic(clusters.target, name)).properties['varve.migration']).toBe('copying');
  });
});

describe('what the source hides', () => {
  const { CLUSTER_AUTHORIZATION_FAILED, GROUP_AUTHORIZATION_FAILED, TOPIC_AUTHORIZATION_FAILED } = Errors;

  test.each([
    ['Describe on the cluster', 'DescribeAcls', (all) => all, CLUSTER_AUTHORIZATION_FAILED],
    ['Describe on it', 'OffsetFetch', (all) => all, GROUP_AUTHORIZATION_FAILED],
    ['DescribeConfigs on the topic', 'DescribeConfigs', (all) => all.results[0], TOPIC_AUTHORIZATION_FAILED],
    ['Read on the topic', 'Fetch', (all) => all.responses[0].partitions[0], TOPIC_AUTHORIZATION_FAILED],
  ])('every step asks for %s', async (right, refused, partOf, errorCode) => {
    const { name } = await topicWith({}, 'a=0');
    await commit(from, 'hidden', name, 1);
    await copy(name);
    intercept((api, response) => api === refused && Object.assign(partOf(response), { errorCode }));
    for (const step of [['plan'], ['verify'], ['switch', '--dry-run'], ['switch']])
      expect(await migrate(1, ...step, name)).toContain(right);
    expect(await areOpen([name])).toEqual([false]);
  });

  test('a prefix does not pass over a topic that the user may not describe', async () => {
    const [, hidden] = await pair('secret');
    intercept((api, { topics }) => {
      const topic = api === 'Metadata' && topics.find(({ name }) => name === hidden);
      if (topic) Object.assign(topic, { errorCode: TOPIC_AUTHORIZATION_FAILED, partitions: [] });
    });
    for (const step of ['plan', 'verify', 'switch'])
      expect(await migrate(1, step, 'secret-*')).toMatch(/secret-out.*lacks Describe/s);
  });

  test('a question that serves only a note ends no step', async () => {
    await topicWith({ name: 'noted' }, 'a=0');
    intercept(
      (api) => /Scram|Quotas|LogDirs/.test(api) && Promise.reject(new VarveError('CONNECTION_LOST', 'no response')),
    );
    for (const step of [['plan'], ['copy', '--once'], ['verify'], ['switch']]) await migrate(0, ...step, 'noted*');
  });
});

describe('switch', () => {
  test('refuses a record or commit that arrives during its verification, and later reports a late record', async () => {
    const { name, partition } = await topicWith({}, 'a=0');
    await copy(name);
    const late = [() => partition.append(batch('b=1')), () => commit(from, 'late', name, 1)];
    intercept((api, _, request) => api === 'Fetch' && request.isolationLevel === 1 && late.shift()?.());
    expect(await migrate(1, 'switch', name)).toContain('still grows');
    expect(await migrate(1, 'switch', name)).toContain('still commits');
    await migrate(0, 'switch', name);
    expect(await migrate(0, 'switch', name)).toContain('switched already');
    await partition.append(batch('c=2'));
    expect(await migrate(1, 'switch', name)).toContain('has grown by 1');
  });

  test('one that hangs leaves the topic closed, and neither it nor an old copy disturbs the next', async () => {
    const { name } = await topicWith({}, 'a=0');
    await copy(name);
    const { target } = clusters;
    const stale = await targetTopic(target, name);
    const { writer } = await openWriter(target, stale, 0);
    let wake: (() => void) | undefined;
    // It hangs in its comparison. While it still copies, it would notice the next switch and give up.
    intercept(
      (api, _, { isolationLevel }) =>
        api === 'Fetch' &&
        isolationLevel === 1 &&
        wake === undefined &&
        new Promise<void>((resolve) => (wake = resolve)),
    );
    const hanging = switchTopics(clusters, [name], { quietMs: 0 });
    await until('the switch hangs', () => wake !== undefined);
    const partition = await partitionOf(to, name);
    await expect(partition.append(batch('b=early'))).rejects.toMatchObject({ retriable: true });
    expect(await copy(name, 1)).toContain('a switch has taken it over');
    await writer.add(at(1, batch('b=stale')));
    await expect(writer.flush()).rejects.toThrow('another command');

    await migrate(0, 'switch', name);
    await expect(alterCopy(target, stale, { retentionMs: 1 })).rejects.toThrow('another command');
    await expect(askBroker(target, ['commit', 'kafka stale', [[name, 0, 0]], 'copying'])).rejects.toThrow(
      'another command',
    );
    wake!();
    expect(await hanging).toMatchObject([{ isOpen: true }]);
    expect(await partition.append(batch('b=1'))).toMatchObject({ baseOffset: 1 });
  });

  test('with --force says how far each partition got, aborts open transactions, and leaves no group beyond the end', async () => {
    const { name, partition } = await topicWith({ partitions: 2 }, 'a=0');
    await partition.append(batch('b=1', inTransaction(7)));
    await commit(from, 'ahead', name, 50);
    await copy(name);
    intercept(() => expect.unreachable('the source is gone'));
    expect(await migrate(0, 'switch', name, '--force')).toContain(`
  partition 0: copied up to offset 2, last record at 2023-11-14T22:13:20.000Z, aborted 1 open transaction
  partition 1: copied up to offset 0
`);
    await (await partitionOf(to, name)).append(batch('c=3'));
    expect(await contents(to, name)).toHaveLength(2);
    expect(await committed(to, 'ahead')).toEqual(['2']);
  });
});
