// Replica placement while nodes join, disks are replaced and partitions move.
import { rmSync } from 'node:fs';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { MINIMUM_LEVEL } from '../../../src/conventions/features.js';
import { Controller } from '../../../src/cluster/control/controller.js';
import { ControllerDuties, type ControllerDutiesParts } from '../../../src/cluster/control/controller-duties.js';
import type { NodeRuntime } from '../../../src/cluster/node/node-runtime.js';
import type { Replica } from '../../../src/cluster/replica/replica.js';
import type { ControllerCommand } from '../../../src/controller/commands.js';
import { ControllerState } from '../../../src/controller/controller-state.js';
import type { Placement } from '../../../src/controller/placements.js';
import { systemEnvironment } from '../../../src/system/environment.js';
import { VarveError } from '../../../src/errors/errors.js';
import { Raft } from '../../../src/raft/raft.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { CONTROLLER_TOPIC } from '../../../src/conventions/topic-name.js';
import { batchOf, eventually, freePorts, simulateCluster, until, withNewNode } from '../harness.js';

/**
 * Regression: moving a partition back to a former node failed if the copy took over ten election timeouts. Such a replica
 * abstains until it has caught up, which was mistaken for a lack of progress.
 */
describe('a large partition that moves back to a former node', () => {
  const MIB = 1024 * 1024;
  const ELECTION_MS = 200;

  test('a partition moves back to a node that had it, however long the throttled copy takes', async () => {
    const cluster = await simulateCluster(3, { electionMs: ELECTION_MS });
    const client = await cluster.client(await cluster.leader());
    for (let i = 0; i < 7; i++) await client.produce(batchOf('x'.repeat(MIB / 2)));
    const admin = cluster.admin();
    const left = await cluster.leader();
    const others = [1, 2, 3].filter((id) => id !== left);
    await admin.moveReplicas('events', 0, others);
    await until('it holds nothing', () => cluster.node(left).replica('events', 0).log.end === 0);

    expect(() => admin.moveReplicas('events', 0, [left], { throttle: 1000 })).toThrow(/at least 1048576/);
    const begunMs = Date.now();
    await admin.moveReplicas('events', 0, [left, others[0]!], { throttle: MIB });
    expect(Date.now() - begunMs).toBeGreaterThan(10 * ELECTION_MS);
    expect(cluster.node(left).replica('events', 0).isAbstaining).toBe(false);
    expect(cluster.node(left).replica('events', 0).log.end).toBeGreaterThanOrEqual(7);
  });
});

/**
 * During a disk replacement, a partition has two replicas on one node: the old voter and the new learner. Regression: a returning
 * node whose replica had been moved away treated both as voters, and stopped on that invalid configuration.
 */
test('a node keeps a replica that was moved away while another member is replacing its disk, and drops it afterwards', async () => {
  const cluster = await simulateCluster(3);
  await cluster.leader();
  const admin = await withNewNode(cluster, 4);
  await cluster.stopNode(1);
  await admin.moveReplicas('events', 0, [2, 3, 4]);
  const leader = cluster.node(await cluster.leader()).replica('events', 0);
  const { voters } = leader.membership.configuration;
  await leader.changeMembership({ voters, learners: [{ id: 3, directory: 'd'.repeat(32) }] });

  const node = await cluster.startNode(1);
  const isStopped = (): boolean => cluster.events.some(({ event }) => event === 'fatal');
  await until(
    'it is kept',
    () => isStopped() || node.status().health.findings?.some(({ code }) => code === 'replicas-kept'),
  );
  await leader.changeMembership({ voters, learners: [] });
  await until('it holds nothing', () => node.replica('events', 0).isAbstaining || isStopped());
  expect(cluster.events.filter(({ event }) => event === 'fatal')).toEqual([]);
});

/**
 * Regression: a partition was moved off a node that was down, and then had an election. On its return, the node learned the new
 * term from rejected votes before it learned of the move. It then dismissed the controller's placement as stale, and kept its
 * replica for ever.
 */
test('a replica that was moved away before the last election is deleted', async () => {
  const cluster = await simulateCluster(3);
  await (await cluster.client(await cluster.leader())).produce(batchOf('a'));
  const admin = await withNewNode(cluster, 4);
  await cluster.stopNode(3);
  const applied = vi.spyOn(ControllerState.prototype, 'apply');
  onTestFinished(() => applied.mockRestore());
  await admin.moveReplicas('events', 0, [1, 2, 4]);
  await until('the controller knows it', () =>
    applied.mock.calls.some(([command]) => {
      return command.type === 'place-replicas' && command.replicas.every(([id]) => id !== 3);
    }),
  );
  const next = [1, 2, 4].find((id) => !cluster.node(id).replica('events', 0).isLeader)!;
  await admin.transferLeadership('events', 0, next);
  const { term } = cluster.node(next).replica('events', 0);

  let isDeaf = true;
  const createCore: NodeRuntime['createCore'] = (options, log) => {
    const core = new Raft(options);
    const { step } = core;
    if (log.topic === CONTROLLER_TOPIC) core.step = (message) => (isDeaf ? undefined : step.call(core, message));
    return core;
  };
  const node = await cluster.startNode(3, {}, { createCore });
  await until('it has heard of the later term', () => node.replica('events', 0).term >= term);
  isDeaf = false;
  await until('it holds nothing', () => node.replica('events', 0).log.end === 0);
  expect(await (await cluster.client(await cluster.leader())).readAll()).toEqual(['a']);
});

/**
 * Regression: a new controller leader checked for nodes without its log only once, before its first commit. A newly connected
 * node then learned of no topics and could not register until something else changed.
 */
test('a controller leader that joined later replicates its log to a new node', async () => {
  const [self, stranger] = [1, 4].map((id) => ({ id, directory: `directory ${id}` }));
  const replica = {
    isLeader: true,
    mayRead: false,
    membership: { offset: 1, committed: true, configuration: { voters: [self], outgoing: [], learners: [] } },
    changeMembership: vi.fn(() => new Promise<void>(() => {})),
  };
  const timers: (() => void)[] = [];
  const query = vi.fn(async () => undefined);
  const duties = new ControllerDuties({
    environment: { after: (_ms: number, run: () => void) => timers.push(run), cancel: () => {} },
    options: { peers: [{ ...self, host: 'one', port: 1 }], topics: [], rack: '' },
    self,
    controller: { replica, state: new ControllerState(), query, submit: async () => null },
    links: new Map([[4, { id: 4, connectedDirectory: stranger!.directory }]]),
    addresses: { own: { host: 'one', port: 1 }, moveCommand: () => {}, advertiseCommand: () => {} },
    configured: { all: [] },
    initialVoters: () => undefined,
    onCurrent: () => {},
    onFatal: (error: unknown) => expect.unreachable(String(error)),
  } as unknown as ControllerDutiesParts);
  duties.start();
  await until('it is current', () => duties.isCurrent);
  expect(replica.changeMembership).not.toHaveBeenCalled();

  replica.mayRead = true;
  for (const run of timers) run();
  await eventually(() =>
    expect(replica.changeMembership).toHaveBeenCalledWith({ voters: [self], learners: [stranger] }),
  );
});

/**
 * Regression: a node too old for the cluster's feature level could not follow the controller's log, so it never registered. The
 * controller waited for that registration, which blocked all topic creation.
 */
test('topics can be created while a node runs a version that is too old for them', async () => {
  const cluster = await simulateCluster(3, { topics: [] });
  const admin = cluster.admin();
  const [port] = await freePorts(1);
  const address = { host: '127.0.0.1', port: port! };
  cluster.peers.push({ id: 4, ...address });
  await admin.addNode(4, address);
  await cluster.startNode(4, { featureLevel: MINIMUM_LEVEL });
  await until('it is too old', () => cluster.events.some(({ node, event }) => node === 4 && event === 'machine-ended'));

  const topicId = cluster.newTopicId();
  await cluster.command({ type: 'create-topic', name: 'orders', topicId, partitions: 1, replicas: 3, settings: {} });
});

/**
 * A node that returns with a new disk registers it a moment later. Regression: a topic created in between was placed on the old
 * disk, so a partition with a single replica there could never have a leader.
 */
test('no new partition is placed on a disk that was replaced', async () => {
  const cluster = await simulateCluster(3, { topics: [], heartbeatMs: 80 });
  const admin = cluster.admin();
  await until('all are registered', async () => (await admin.describeCluster()).nodes.length === 3);
  await cluster.stopNode(3);
  rmSync(cluster.directoryOf(3), { recursive: true });
  const { submit } = Controller.prototype;
  const held = vi.spyOn(Controller.prototype, 'submit').mockImplementation(function (
    this: Controller,
    command,
    ...rest
  ) {
    if (command.type !== 'register-node') return submit.call(this, command, ...rest);
    return Promise.reject(new VarveError('NOT_LEADER', 'held back by the test'));
  });
  onTestFinished(() => held.mockRestore());
  await cluster.startNode(3);
  await until('all are connected', () => cluster.nodes.every((node) => node.status().peers.every(({ data }) => data)));

  const topicId = cluster.newTopicId();
  const topic = { type: 'create-topic', name: 'orders', topicId, partitions: 3, replicas: 1, settings: {} };
  const { connection } = await cluster.client(1);
  let answer = '';
  await until('the controller has an answer', async () => {
    answer = await connection.request(FrameType.Command, [topic]).then(
      () => 'made',
      ({ message }: VarveError) => (message.includes('not registered with the controller yet') ? 'put off' : ''),
    );
    return answer !== '';
  });
  expect(answer).toBe('put off');
  held.mockRestore();
  await cluster.command(topic);
  for (const partition of [0, 1, 2]) expect(await admin.waitForLeader('orders', partition)).toBeGreaterThan(0);
});

/**
 * Partitions added to a configured topic start on the disks of the initial voters. If most of those have been replaced, the
 * partitions could never have a leader, and partitions cannot be removed.
 */
test('no partition is added that could never have a leader', async () => {
  const cluster = await simulateCluster(3);
  await cluster.leader();
  const admin = cluster.admin();
  for (const node of [3, 2]) {
    await cluster.stopNode(node);
    rmSync(cluster.directoryOf(node), { recursive: true });
    await cluster.startNode(node);
    const replaced = await admin.replaceNode(node);
    expect(replaced.filter(({ error }) => error !== undefined)).toEqual([]);
  }
  await expect(admin.addPartitions('events', 2)).rejects.toMatchObject({ code: 'CHANGE_FAILED' });
  await admin.addPartitions('events', 1);
});

/**
 * A partition's leader reports its replicas to the controller, and its local copy of the controller's state may lag behind that
 * report. Regression: when a node was removed and added back at once, the replicas matched the stale copy, so its return was
 * never reported and it kept emptying its log.
 *
 * A membership record that reused the offset of one lost in an unclean recovery was not reported either.
 */
describe('a placement that this node has not applied yet', () => {
  const TOPIC = { name: 't', topicId: 'ab'.repeat(16) };
  const MEMBERS = [1, 2, 3].map((id) => ({ id, directory: `d${id}` }));
  const [SELF] = MEMBERS as [(typeof MEMBERS)[number]];

  test('the replicas are compared with the placement last submitted to the controller', async () => {
    const told: Placement[] = [];
    /** The offset up to which this node has applied the controller's log. */
    let heard = 0;
    let submitted = (): void => {};
    const node = { ...SELF, host: '127.0.0.1', port: 1, rack: '' };
    const initialVoters = MEMBERS.map(({ id, directory }) => [id, directory] as const);
    const controller = {
      replica: { mayRead: false, membership: { configuration: { voters: MEMBERS, outgoing: [], learners: [] } } },
      state: {
        nodes: [node],
        topics: new Map(),
        topicOf: () => ({ ...TOPIC, partitions: [initialVoters] }),
        isDeleted: () => false,
        placementOf: () => told[heard - 1],
      },
      query: async () => {
        heard = told.length;
      },
      submit: async (command: ControllerCommand) => {
        if (command.type === 'place-replicas') told.push(command);
        submitted();
        return null;
      },
    };
    const duties = new ControllerDuties({
      controller,
      options: { topics: [], peers: [node], rack: '' },
      configured: { all: [] },
      self: SELF,
      links: new Map(),
      environment: systemEnvironment,
      addresses: { own: { host: node.host, port: 1 }, moveCommand: () => {}, advertiseCommand: () => {} },
      initialVoters: () => MEMBERS,
      onCurrent: () => {},
      onFatal: (error: unknown) => {
        throw error;
      },
    } as unknown as ControllerDutiesParts);
    duties.start();
    const change = (offset: number, members: typeof MEMBERS, term = 3): Promise<void> => {
      const configuration = { voters: members, outgoing: [], learners: [] };
      const log = { topic: TOPIC.name, topicId: TOPIC.topicId, partition: 0 };
      const done = new Promise<void>((resolve) => {
        submitted = resolve;
      });
      duties.groupChanged({
        isLeader: true,
        term,
        log,
        membership: { offset, committed: true, configuration },
      } as unknown as Replica);
      return done;
    };
    await change(952, MEMBERS.slice(0, 2));
    await change(953, MEMBERS);
    await change(953, MEMBERS.slice(1), 4);
    duties.stop();
    expect(told.map(({ offset, replicas }) => [offset, replicas.length])).toEqual([
      [952, 2],
      [953, 3],
      [953, 2],
    ]);
  });
});
