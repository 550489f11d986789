/** State machines that nodes create from factories, used from every node of one cluster. */
import { expect, test } from 'vitest';
import { Admin, type Entry, Node, type SessionInfo, type StateMachine } from '../../../src/main.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { batchOf, simulateCluster, type TestCluster, until } from '../harness.js';

class List implements StateMachine<unknown, unknown, unknown[]> {
  items: unknown[] = [];

  apply(item: unknown, { body }: Entry): unknown {
    const length = this.items.push(body === undefined ? item : `${item} ${body}`);
    return item === 'map' ? new Map() : length;
  }

  sessionEnded({ node }: SessionInfo): void {
    this.items.push(`end of ${node}`);
  }

  answer(from: number): unknown[] {
    if (from < 0) throw new Error('negative index');
    return this.items.slice(from);
  }

  snapshot(): unknown[] {
    return this.items;
  }

  restore(items: unknown[]): void {
    this.items = items;
  }
}

const code = (expected: string) => ({ code: expected });
const create = () => new List();
let cluster: TestCluster;

async function start(size: number, topics = []): Promise<void> {
  cluster = await simulateCluster(size, (id) => ({
    topics,
    machines: {
      list: create,
      sized: () => Object.assign(create(), { memoryBytes: 7 }),
      brief: { create, sessionTimeoutMs: 1 },
      ...(id === 3 && { rare: create }),
    },
  }));
  await until('all nodes are registered', () => cluster.node(1).cluster.view.nodes.length === size);
}

const handleOn = (id: number, topic: string) => cluster.node(id).machine<List>(topic, 0);

async function createTopic(name: string, options = {}): Promise<void> {
  const attempt = () =>
    cluster.node(1).cluster.createTopic(name, { machine: 'list', replicas: cluster.nodes.length, ...options });
  const isDone = () =>
    attempt().then(
      () => true,
      (error) => (error.code === 'NOT_ENOUGH_NODES' ? false : Promise.reject(error)),
    );
  await until('all nodes are up', isDone);
  await Promise.all(cluster.nodes.map((node) => node.cluster.sync()));
}

/** Submits through a session, which retries the command if an overloaded host causes elections. */
const submit = (id: number, topic: string, item: unknown) => handleOn(id, topic).session().submit(item);

test('a channel carries requests in order to any node that serves it', async () => {
  await start(2);
  const seen: unknown[] = [];
  const stop = cluster
    .node(2)
    .channel('echo')
    .serve((request, from) => (request === 'throw' ? JSON.parse('') : seen.push([request, from])));
  const request = (from: number, value: unknown) => cluster.node(from).channel('echo').request(2, value);
  await until('the nodes are connected', () => cluster.node(1).cluster.view.nodes.every(({ isUp }) => isUp));
  expect(await Promise.all([request(1, 'a'), request(1, Buffer.from('b'))])).toEqual([1, 2]);
  expect(await request(2, 'c')).toBe(3);
  expect(seen).toEqual([
    ['a', 1],
    [Buffer.from('b'), 1],
    ['c', 2],
  ]);
  await expect(request(1, 'throw')).rejects.toMatchObject(code('OUTCOME_UNKNOWN'));
  await expect(request(1, Buffer.alloc(5 << 20))).rejects.toMatchObject(code('INVALID_ARGUMENT'));
  const { connection } = await cluster.client(2);
  await expect(connection.request(FrameType.ChannelCall, ['echo', 0])).rejects.toMatchObject(code('NOT_AUTHORIZED'));
  stop();
  await expect(request(1, 'a')).rejects.toMatchObject(code('CONNECTION_LOST'));
});

test("each replica has the leader's state once it has applied the leader's next offset", async () => {
  await start(3);
  await createTopic('compared');
  for (const item of ['a', 'b', 'c']) await submit(1, 'compared', item);
  const { next } = handleOn(handleOn(1, 'compared').leader, 'compared').local!;
  for (const id of [1, 2, 3]) {
    const replica = handleOn(id, 'compared').local!;
    await replica.applied(next);
    expect(replica.machine.items).toEqual(['a', 'b', 'c']);
  }
});

test('every node can submit and query, with or without a replica; the state follows a move away and back', async () => {
  await start(3);
  await createTopic('moving', { replicas: 1 });
  for (const id of [1, 2, 3]) {
    await handleOn(id, 'moving').ask(0);
    expect(await handleOn(id, 'moving').submit(id, Buffer.from('body'))).toBe(id);
  }
  const items: unknown[] = ['1 body', '2 body', '3 body'];
  const [leader, ...others] = [1, 2, 3].filter((id) => handleOn(id, 'moving').local) as [number];
  expect(others).toEqual([]);
  await until('node 1 knows the leader', () => handleOn(1, 'moving').leader === leader);
  await expect(handleOn((leader % 3) + 1, 'moving').submit('map')).rejects.toThrow('applied, but cannot encode answer');
  items.push('map');
  await handleOn(leader, 'moving').local!.snapshot();
  const [second, third] = [1, 2, 3].filter((id) => id !== leader) as [number, number];
  for (const nodes of [
    [leader, second],
    [leader, third],
    [second, third],
  ]) {
    await cluster.node(1).cluster.moveReplicas('moving', 0, nodes);
    items.push(`${nodes}`);
    await submit(1, 'moving', `${nodes}`);
    for (const id of nodes) {
      await until('it has applied all', () => handleOn(id, 'moving').local?.machine.items.length === items.length);
      expect(handleOn(id, 'moving').local!.machine.items).toEqual(items);
    }
    if (nodes.includes(second)) continue;
    await until('the old replica is emptied', () => cluster.node(second).replica('moving', 0).log.end === 0);
    await until('its machine is gone', () => handleOn(second, 'moving').local === undefined);
  }
  expect(await handleOn(leader, 'moving').ask(0)).toEqual(items);
  await expect(handleOn(leader, 'moving').ask(-1)).rejects.toThrow('negative index');
  const handle = handleOn(1, 'moving');
  await cluster.node(1).cluster.deleteTopic('moving');
  await expect(handle.submit(1)).rejects.toMatchObject(code('UNKNOWN_TOPIC'));
});

test('a session applies each command once and in order while leadership moves, and then ends', async () => {
  await start(3, [{ name: 'configured', machine: 'list' }]);
  const session = handleOn(1, 'configured').session();
  const answers: Promise<unknown>[] = [];
  await session.submit('first');
  for (const leader of [2, 1, 3]) {
    const transfer = () => cluster.node(1).cluster.transferLeadership('configured', 0, leader);
    let isDone = false;
    const moved = until('it leads', () =>
      transfer().then(
        () => (isDone = true),
        () => false,
      ),
    );
    await until('it leads', () => answers.push(session.submit(answers.length)) > 0 && isDone);
    await moved;
  }
  await session.close();
  expect(await Promise.all(answers)).toEqual(answers.map((_, i) => i + 2));
  expect(await handleOn(2, 'configured').ask(1)).toEqual([...answers.keys(), 'end of 1']);
  await expect(session.submit(0)).rejects.toMatchObject(code('CLOSED'));
});

test('a node without the machine factory reports that, and leaves leadership to a node that has it', async () => {
  await start(3);
  await createTopic('rare', { machine: 'rare' });
  await until('node 3 leads', () => handleOn(3, 'rare').local?.isLeading === true);
  expect(await submit(1, 'rare', 'x')).toBe(1);
  const said = cluster.events.filter(
    ({ event, details }) => event === 'machine-ended' && details['partition'] === 'rare-0',
  );
  expect(said[0]!.details['message']).toContain('kind "rare"');
});

test('only the state machine can write to its topic or delete records from it', async () => {
  await start(1);
  await createTopic('guarded');
  const { cluster: admin } = cluster.node(1);
  const invalid = code('INVALID_ARGUMENT');
  for (const changes of [
    { retentionMs: 1000 },
    { cleanup: 'compact' },
    { machine: null },
    { machine: 'rare' },
  ] as const)
    await expect(admin.alterTopic('guarded', changes)).rejects.toMatchObject(invalid);
  await expect(admin.createTopic('x', { machine: 'list', retentionBytes: 1 << 20 })).rejects.toMatchObject(invalid);
  await expect(admin.createTopic('x', { machine: 'a b' })).rejects.toMatchObject(invalid);
  await expect(cluster.node(1).partition('guarded', 0).append(batchOf('x'))).rejects.toMatchObject(invalid);
  expect(() => cluster.node(1).runMachine('guarded', 0, new List())).toThrow('already running');
  await admin.createTopic('plain');
  await expect(admin.alterTopic('plain', { machine: 'list' })).rejects.toMatchObject(invalid);
  expect(() => cluster.node(1).machine('plain', 0)).toThrow('has no state machine');
  const { connection } = await cluster.client(1);
  const call = connection.request(FrameType.MachineCall, [
    'guarded',
    0,
    admin.view.topic('guarded')!.topicId,
    0,
    ['ask'],
  ]);
  await expect(call).rejects.toMatchObject(code('NOT_AUTHORIZED'));
});

test('a session ended by the leader accepts no more commands, and a restart ends the sessions of that node', async () => {
  await start(3);
  await createTopic('brief', { machine: 'list' });
  const session = handleOn(2, 'brief').session();
  await session.submit('a');
  await until('the session has ended', async () => {
    const running = cluster.nodes.map((node) => node.machine('brief', 0).local).find((local) => local?.isLeading);
    const [row] = running?.sessions.rows ?? [];
    await (row && running!.endSession([row.id, row.nonce]).catch(() => {}));
    return running !== undefined && row === undefined;
  });
  await expect(session.submit('b')).rejects.toMatchObject(code('SESSION_EXPIRED'));
  await expect(session.submit('c')).rejects.toMatchObject(code('SESSION_EXPIRED'));
  expect(await handleOn(1, 'brief').ask(0)).toEqual(['a', 'end of 2']);

  await createTopic('short', { machine: 'brief' });
  await until('it is applied', () =>
    submit(2, 'short', 'a').then(
      () => true,
      () => false,
    ),
  );
  await cluster.stopNode(2);
  await cluster.startNode(2);
  await until('the session has ended', () => handleOn(2, 'short').local?.machine.items.at(-1) === 'end of 2');
});

test('runMachine works as soon as createTopic has resolved; factories are checked at start', async () => {
  const cluster = await simulateCluster(1, { topics: [] });
  const options = { ...cluster.optionsOf(1), machines: { list: new List() as never } };
  await expect(Node.start(options)).rejects.toMatchObject(code('INVALID_CONFIG'));
  const node = cluster.node(1);
  const admin = new Admin({ node }, cluster.runtime);
  await admin.createTopic('q');
  expect(await node.runMachine('q', 0, new List()).caughtUp()).toBeUndefined();
  await admin.close();
});

test('a machine may have a field of its own named memoryBytes', async () => {
  await start(1);
  await createTopic('sized', { machine: 'sized' });
  expect(await handleOn(1, 'sized').submit('a')).toBe(1);
  expect(
    cluster
      .node(1)
      .memory.usage()
      .holders.map(({ name }) => name),
  ).not.toContain('sized');
});
