// Which settings of a topic apply, and when.
import { cpSync } from 'node:fs';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Admin } from '../../../src/client/admin/admin.js';
import { Controller } from '../../../src/cluster/control/controller.js';
import { type NodeRuntime, systemRuntime } from '../../../src/cluster/node/node-runtime.js';
import { Partitions } from '../../../src/cluster/replica/partitions.js';
import { ControllerState } from '../../../src/controller/controller-state.js';
import { VarveError } from '../../../src/errors/errors.js';
import { Abstention } from '../../../src/raft/abstention.js';
import { CONTROLLER_TOPIC } from '../../../src/conventions/topic-name.js';
import { batchOf, simulateCluster, sleep, startCluster, until } from '../harness.js';

/**
 * The controller's last commands are known to be committed only once it has a leader again, so nodes killed just after a topic
 * was altered restart with its old settings. Regression: a partition leader elected before the controller's applied the old,
 * shorter retention on all replicas.
 */
describe('retention before the settings are known', () => {
  const MIB = 2 ** 20;

  test('a topic altered just before a crash loses no records to its former retention', async () => {
    let place: object = {};
    const cluster = await startCluster(1, () => ({
      topics: [],
      store: { checkpointIntervalMs: 3_600_000 },
      ...place,
    }));
    const admin = cluster.admin();
    const isServed = (retentionBytes: number): Promise<void> =>
      until(`it is served, and keeps ${retentionBytes} bytes`, () =>
        cluster.node(1).replicas.some(({ log, mayRead }) => {
          return log.topic === 'events' && log.options.retentionBytes === retentionBytes && mayRead;
        }),
      );
    const topicId = 'a'.repeat(32);
    const settings = { retentionBytes: MIB, segmentBytes: MIB };
    await cluster.command({ type: 'create-topic', name: 'events', topicId, partitions: 1, replicas: 1, settings });
    await isServed(MIB);
    await admin.alterTopic('events', { retentionBytes: 100 * MIB });
    await isServed(100 * MIB);
    const client = await cluster.client(1);
    for (let i = 0; i < 8; i++) await client.produce(batchOf('x'.repeat(MIB / 2)));

    // Copying the open directory gives the state that a killed process leaves.
    const dataDirectory = `${cluster.directoryOf(1)}-killed`;
    cpSync(cluster.directoryOf(1), dataDirectory, { recursive: true });
    await cluster.stopNode(1);
    place = { dataDirectory };
    let mayLead = false;
    const createCore: NodeRuntime['createCore'] = (options, log) => {
      const core = systemRuntime.createCore(options, log);
      const { hardStateDurable } = core;
      core.hardStateDurable = (state) => {
        if (mayLead || log.topic !== CONTROLLER_TOPIC) hardStateDurable.call(core, state);
      };
      return core;
    };
    await cluster.startNode(1, {}, { createCore });
    await isServed(MIB);
    // The partition's leader has run retention before the controller has a leader.
    mayLead = true;
    await isServed(100 * MIB);
    expect(cluster.node(1).replica('events', 0).log.start).toBe(0);
  });
});

/**
 * After a power cut, a replica votes only for its former leader until it has caught up. Regression: a settings change made that
 * leader reopen its log, which counts as a restart. With the third node down, no leader could be elected any more.
 */
describe('settings changed while a replica is abstaining', () => {
  test('a leader that could not be re-elected postpones reopening its log with the new settings', async () => {
    const cluster = await simulateCluster(3, { topics: [{ name: 'events', flush: 'async' }] });
    const leader = await cluster.leader();
    const client = await cluster.client(leader);
    await client.produce(batchOf('a'));
    await cluster.settled();
    const [abstaining, down] = [1, 2, 3].filter((id) => id !== leader) as [number, number];
    await cluster.stopNode(down);
    const { log } = cluster.node(abstaining).replica('events', 0);
    const { term, vote } = log.hardState;
    await new Promise<void>((resolve) => log.saveHardState({ term, vote, forgot: term }, resolve));
    await cluster.stopNode(abstaining);
    // Keep the replica abstaining, as during a long catch-up.
    const copying = vi.spyOn(Abstention.prototype, 'recoverIfWhole').mockImplementation(() => {});
    await cluster.startNode(abstaining);

    // The follower takes so long to reopen its log that the leader steps down and checks the settings again.
    const { open } = Partitions.prototype;
    const opening = vi.spyOn(Partitions.prototype, 'open').mockImplementationOnce(async function (
      this: Partitions,
      partition,
    ) {
      await sleep(2000);
      return open.call(this, partition);
    });
    onTestFinished(() => opening.mockRestore());

    const admin = cluster.admin();
    await admin.alterTopic('events', { segmentBytes: 2_000_000 });
    const settingsOn = (id: number): number => cluster.node(id).replica('events', 0).log.options.segmentBytes;
    await until('the follower has the new settings', () => isOpen(() => settingsOn(abstaining) === 2_000_000));
    // No event signals that the leader did not reopen its log, so wait for a fixed time.
    await sleep(1500);
    copying.mockRestore();
    await until('records are taken again', () =>
      cluster
        .leader()
        .then((id) => cluster.client(id))
        .then((next) => next.produce(batchOf('b')))
        .then(
          () => true,
          () => false,
        ),
    );
    await until('the leader has the new settings, too', () => isOpen(() => settingsOn(leader) === 2_000_000));
    expect(await (await cluster.client(await cluster.leader())).readAll()).toContain('b');
  });

  /** Tolerates the replica being absent while its log is reopened. */
  function isOpen(condition: () => boolean): boolean {
    try {
      return condition();
    } catch {
      return false;
    }
  }
});

/**
 * Regression: altering one setting of a configured topic reverted the others to their original values. If the configuration had
 * raised its retention since, records were deleted.
 */
describe('a topic whose configuration file entry has changed', () => {
  const DAY_MS = 24 * 60 * 60_000;

  test('altering one setting of a configured topic leaves the others as the configuration has them now', async () => {
    let settings: object = { retentionMs: DAY_MS, retentionBytes: 2 ** 30 };
    const cluster = await simulateCluster(1, () => ({ topics: [{ name: 'events', ...settings }] }));
    const admin = cluster.admin();
    await until('the topic is registered', async () => (await admin.listTopics()).length === 1);

    settings = { retentionMs: 30 * DAY_MS };
    await cluster.stopNode(1);
    await cluster.startNode(1);
    await admin.alterTopic('events', { segmentBytes: 2 ** 20 });
    await until('it is opened anew', () =>
      cluster.node(1).replicas.some(({ log }) => log.topic === 'events' && log.options.segmentBytes === 2 ** 20),
    );
    expect(cluster.node(1).replica('events', 0).log.options).toMatchObject({
      retentionMs: 30 * DAY_MS,
      retentionBytes: -1,
    });
    await admin.alterTopic('events', { retentionMs: 2 * DAY_MS });
    expect(await admin.describeTopics(['events'])).toMatchObject([
      { settings: { retentionMs: 2 * DAY_MS, segmentBytes: 2 ** 20 } },
    ]);
  });
});

/**
 * A configured topic accepts records before the controller has registered it. Regression: altering it in that interval failed
 * with an unknown topic.
 */
test('a configured topic can be altered before the controller has registered it', async () => {
  const { submit } = Controller.prototype;
  let isHeldBack = true;
  vi.spyOn(Controller.prototype, 'submit').mockImplementation(function (this: Controller, command, ...rest) {
    if (isHeldBack && command.type === 'adopt-topic') return Promise.reject(new VarveError('NOT_LEADER', 'not yet'));
    return submit.call(this, command, ...rest);
  });
  const asking = vi.spyOn(Controller.prototype, 'queryTopics');
  onTestFinished(() => void vi.restoreAllMocks());
  const cluster = await simulateCluster(2);
  await (await cluster.client(await cluster.leader())).produce(batchOf('a'));

  const admin = cluster.admin();
  const altered = admin.alterTopic('events', { retentionMs: 1_000_000 });
  await Promise.race([altered, until('the controller was asked twice', () => asking.mock.calls.length > 1)]);
  isHeldBack = false;
  await altered;
  expect(await admin.listTopics()).toMatchObject([{ name: 'events', settings: { retentionMs: 1_000_000 } }]);
});

test('settings are applied in place, without changing the replicas, the leader or the term', async () => {
  const cluster = await simulateCluster(3, {
    electionMs: 1000,
    heartbeatMs: 100,
    balanceAfterMs: 3_600_000,
    store: { checkpointIntervalMs: 50 },
  });
  const leader = await cluster.leader();
  const client = await cluster.client(leader);
  await client.produce(batchOf('x'.repeat(4000)));
  const replicas = cluster.replicas();
  const { term, log } = replicas[leader - 1]!;
  const alter = async (changes: object): Promise<void> => {
    await cluster.node(1).cluster.alterTopic('events', changes);
    const entries = Object.entries(changes) as [keyof typeof log.options, unknown][];
    await until('all replicas have the settings', () =>
      replicas.every((replica) => entries.every(([name, value]) => replica.log.options[name] === value)),
    );
  };

  await alter({ maxBatchBytes: 2048, segmentMs: 1, retentionBytes: 0 });
  await expect(client.produce(batchOf('x'.repeat(4000)))).rejects.toMatchObject({ code: 'BATCH_TOO_LARGE' });
  await until('the segment is rolled and may be deleted', () => log.start > 0 || log.retentionPoint() > 0);
  await alter({ cleanup: 'compact' });
  await expect(client.produce(batchOf('no key'))).rejects.toThrow(/key/);
  await alter({ cleanup: 'delete', maxBatchBytes: 8192 });
  await client.produce(batchOf('x'.repeat(4000)));

  for (const [index, replica] of cluster.replicas().entries()) {
    expect(replica === replicas[index]).toBe(true);
    expect([replica.leader, replica.term]).toEqual([leader, term]);
  }
});

test('neither alterTopic nor the configuration can enable retention on a state machine topic', async () => {
  const applied = vi.spyOn(ControllerState.prototype, 'apply');
  onTestFinished(() => applied.mockRestore());
  let settings = {};
  const cluster = await simulateCluster(1, () => ({ topics: [{ name: 'events', ...settings }] }));
  const run = () => {
    let sum = 0;
    const machine = { apply: (add: number) => (sum += add), snapshot: () => sum, restore: (to: number) => (sum = to) };
    return cluster.node(1).runMachine('events', 0, machine);
  };
  const first = run();
  await first.whenLeading();
  await first.submit(42);
  const admin = new Admin({ node: cluster.node(1) }, cluster.runtime);
  await until('the controller knows of the machine', () =>
    applied.mock.calls.some(([{ type }]) => type === 'protect-machine'),
  );
  for (const changes of [{ retentionMs: 1 }, { retentionBytes: 0 }, { cleanup: 'compact' as const }]) {
    await expect(admin.alterTopic('events', changes)).rejects.toThrow(/holds a state machine/);
  }
  await admin.close();

  settings = { retentionMs: 1 };
  await cluster.stopNode(1);
  await cluster.startNode(1);
  const second = run();
  await second.whenLeading();
  expect(await second.submit(1)).toBe(43);
  expect(cluster.node(1).cluster.view.topic('events')!.settings.retentionMs).toBe(-1);
});
