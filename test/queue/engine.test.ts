/** Tests the queue engine through its public API. There are four nodes, so one lacks a replica of each shard. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { decodeRead, type Partition, VarveError } from '../../src/main.js';
import {
  type ConsumeOptions,
  type Delivery,
  MAX_BODY_BYTES,
  type Message,
  openQueues,
  type Queue,
  type QueueEngine,
  type QueueSettings,
  queueMachines,
} from '../../src/queue/main.js';
import { TestCluster, until } from '../cluster/harness.js';
import { sized } from '../size.js';

const SHARDS = '__queue_shards';
const code = (expected: string) => ({ code: expected });
const text = (body: unknown, fields: Partial<Message> = {}): Message => ({ body: Buffer.from(`${body}`), ...fields });
const bodies = (all: readonly { message: Message }[]) => all.map(({ message }) => `${message.body}`);
const range = (count: number) => Array.from({ length: count }, (_, i) => `${i}`);

let cluster: TestCluster;
let engines: QueueEngine[];
let engine: QueueEngine;
const errors: Error[] = [];
let names = 0;

const open = (id: number) => openQueues(cluster.node(id), { shards: 2, onError: (error) => errors.push(error) });

beforeAll(async () => {
  const machines = queueMachines({ sessionTimeoutMs: 20_000, reclaimBytes: 1 << 20, snapshotBytes: 256 << 10 });
  cluster = await TestCluster.start(4, { topics: [], machines, heartbeatMs: 200, electionMs: 1000 });
  engines = await Promise.all([1, 2, 3, 4].map(open));
  engine = engines[0]!;
});
afterAll(() => cluster.close());

async function declare(settings: QueueSettings = {}, shard?: number): Promise<Queue> {
  for (;;) {
    const { queue } = await engine.declare(`queue ${++names}`, settings);
    if (shard === undefined || queue.id % 256 === shard) return queue;
  }
}

const publish = (queue: Queue, ...messages: (string | Message)[]) =>
  Promise.all(messages.map((each) => engine.publish([queue], typeof each === 'string' ? text(each) : each)));

async function consume(queue: Queue, options: Partial<ConsumeOptions> = {}, on = engine) {
  const got: Delivery[] = [];
  const cancelled: string[] = [];
  const consumer = await on.consume(queue, {
    onDelivery: (delivery) => got.push(delivery),
    onCancel: (reason) => cancelled.push(reason),
    ...options,
  });
  const has = (count: number) =>
    until(
      `${count} deliveries`,
      () => got.length >= count,
      () => bodies(got),
    );
  return { consumer, got, cancelled, has };
}

async function valuesOf(partition: Partition): Promise<string[]> {
  const read = await partition.read(0).catch(() => undefined);
  return read === undefined ? [] : (await decodeRead(read)).map(({ value }) => `${value}`);
}

const untilReady = (queue: Queue, ready: number) =>
  until(`${ready} are ready`, async () => (await engine.stats(queue)).ready === ready);

test('every node publishes and consumes in order, and all fields come back', async () => {
  const queue = await declare();
  const message = text('ü', {
    protocol: 'test',
    header: Buffer.of(1, 2),
    id: 'id',
    group: 'g',
    contentType: 'text/plain',
    priority: 3,
    ttlMs: 3_600_000,
    delayMs: 0,
    properties: { text: 'é', number: 1.5, long: -(2n ** 63n), flag: true },
  });
  for (const [i, on] of engines.entries()) {
    await on.topology.whenCurrent();
    expect(on.topology.queueById(queue.id)).toEqual(queue);
    const { consumer, got, has } = await consume(queue, {}, on);
    const sent = [message, ...range(20).map((body) => text(body))];
    await Promise.all(sent.map((each) => engines[(i + 1) % 4]!.publish([queue], each)));
    await has(sent.length);
    expect(got[0]!.message).toEqual(message);
    expect(bodies(got)).toEqual(bodies(sent.map((each) => ({ message: each }))));
    for (const delivery of got.reverse()) void delivery.ack();
    await consumer.cancel();
  }
  expect(await engine.stats(queue)).toMatchObject({ ready: 0, unacknowledged: 0, consumers: 0 });
});

test('consumers take turns within their prefetch; released messages keep their place and are counted', async () => {
  const queue = await declare();
  const a = await consume(queue, { prefetch: 2 });
  const b = await consume(queue, { prefetch: 1 }, engines[1]);
  await publish(queue, ...range(5));
  await Promise.all([a.has(2), b.has(1)]);
  expect([bodies(a.got), bodies(b.got)]).toEqual([['0', '2'], ['1']]);
  expect(await engine.stats(queue)).toMatchObject({ ready: 2, readyBytes: 2, unacknowledged: 3, consumers: 2 });
  await expect(consume(queue, { exclusive: true })).rejects.toMatchObject(code('QUEUE_IN_USE'));
  await expect(engine.delete(queue, { ifUnused: true })).rejects.toMatchObject(code('QUEUE_IN_USE'));
  await expect(engine.delete(queue, { ifEmpty: true })).rejects.toMatchObject(code('QUEUE_NOT_EMPTY'));
  await a.consumer.cancel();
  for (const delivery of a.got.toReversed()) void delivery.release();
  const peeked = await engine.peek(queue, 10);
  expect(peeked.map(({ message, redeliveries }) => `${message.body}:${redeliveries}`)).toEqual([
    '0:1',
    '2:1',
    '3:0',
    '4:0',
  ]);
  expect(await engine.get(queue)).toMatchObject({ ready: 3, delivery: { redeliveries: 1, message: text(0) } });
  b.consumer.setPrefetch(2);
  await b.has(2);
  expect(await engine.purge(queue)).toBe(2);
  expect(await engine.get(queue)).toBeUndefined();
  await engine.delete(queue);
  await until('the consumer is told', () => b.cancelled[0] === 'deleted');
  await expect(engine.stats(queue)).rejects.toMatchObject(code('UNKNOWN_QUEUE'));
});

test('a paused consumer is assigned a bounded share, which is returned without raising delivery counts, and the next gets all in order', async () => {
  const queue = await declare();
  const { consumer, got } = await consume(queue);
  consumer.pause();
  await publish(queue, ...range(2100));
  expect(await engine.stats(queue)).toMatchObject({ ready: 52, unacknowledged: 2048 });
  await consumer.cancel();
  expect(got).toEqual([]);
  const next = await consume(queue, {}, engines[3]);
  await next.has(2100);
  expect(bodies(next.got.filter(({ redeliveries }) => redeliveries === 0))).toEqual(range(2100));
  await engine.delete(queue);
});

test('a large message is read on nodes with and without a replica, and one above 16 MiB is refused', async () => {
  const queues = [await declare({}, 0), await declare({}, 0)];
  const node = cluster.nodes.find((each) => each.machine(SHARDS, 0).local === undefined)!;
  // One read from another node returns at most 3 MiB.
  const body = Buffer.alloc(sized(4 << 20, MAX_BODY_BYTES), 'abcdefg');
  await engine.publish(queues, { body });
  for (const [i, on] of [engine, engines[node.options.nodeId - 1]!].entries()) {
    expect((await on.get(queues[i]!))!.delivery.message.body.equals(body)).toBe(true);
    await on.delete(queues[i]!);
  }
  await engine.publish([], { body: Buffer.alloc(MAX_BODY_BYTES) });
  await expect(publish(queues[0]!, { body: Buffer.alloc(MAX_BODY_BYTES + 1) })).rejects.toMatchObject(
    code('BATCH_TOO_LARGE'),
  );
});

test('dead letters reach a queue of another shard, for each reason', async () => {
  const dead = await declare({}, 1);
  const settings = { deadLetter: { queue: dead.name }, maxLength: 3, maxDeliveries: 1 };
  const queue = await declare(settings, 0);
  await publish(queue, 'overflow', 'rejected', 'delivery-limit', text('expired', { ttlMs: 1 }));
  await untilReady(dead, 2);
  await (await engine.get(queue))!.delivery.reject();
  await (await engine.get(queue))!.delivery.release();
  await untilReady(dead, 4);
  expect((await engine.peek(dead, 9)).map(({ message }) => message)).toEqual(
    (['overflow', 'expired', 'rejected', 'delivery-limit'] as const).map((reason) =>
      text(reason, { deadLetterQueue: queue.name, deadLetterReason: reason }),
    ),
  );
});

test('a message at the limit of metadata can still be dead-lettered, and stays ready if it cannot be redriven', async () => {
  const dead = await declare();
  const queue = await declare({ maxLength: 0, deadLetter: { queue: dead.name } });
  const withHeader = (bytes: number) => publish(queue, text('', { header: Buffer.alloc(bytes) }));
  await expect(withHeader((1 << 20) - 8)).rejects.toMatchObject(code('BATCH_TOO_LARGE'));
  await withHeader((1 << 20) - 9);
  await untilReady(dead, 1);
  const redrive = cluster.node(1).channel('queue-admin').request(1, ['redrive', dead.name, null, 1]);
  await expect(redrive).rejects.toMatchObject(code('BATCH_TOO_LARGE'));
  expect(await engine.stats(dead)).toMatchObject({ ready: 1, unacknowledged: 0 });
  await engine.delete(dead);
});

test('a dead letter waits until its router is registered, even if its queue is deleted meanwhile', async () => {
  const target = await declare();
  const queue = await declare({ ttlMs: 0, deadLetter: { router: 'late' } });
  await publish(queue, text('later', { delayMs: 20 }));
  await until('it is reported', () => errors.some(({ message }) => message.includes('waiting for router "late"')));
  await engine.delete(queue);
  for (const on of engines) on.route('late', (letter) => ({ queues: [target], message: text(letter.queue.name) }));
  await untilReady(target, 1);
  expect(bodies(await engine.peek(target, 9))).toEqual([queue.name]);
});

test('a transaction over two shards is applied whole or not at all', async () => {
  const [source, full, other] = [
    await declare({}, 0),
    await declare({ maxLength: 1, overflow: 'reject' }, 1),
    await declare({}, 0),
  ];
  await publish(source, 'a', 'b');
  const move = async () => {
    const { delivery } = (await engine.get(source))!;
    await engine.commit({ publish: [{ queues: [other, full], message: delivery.message }], ack: [delivery] });
    return delivery;
  };
  const moved = await move();
  await expect(move()).rejects.toMatchObject(code('TRANSACTION_ABORTED'));
  const again = engine.commit({ publish: [{ queues: [other], message: text('c') }], ack: [moved] });
  await expect(again).rejects.toMatchObject(code('TRANSACTION_ABORTED'));
  const contents = await Promise.all([source, full, other].map((queue) => engine.peek(queue, 9)));
  expect(contents.map(bodies)).toEqual([['b'], ['a'], ['a']]);
  expect(await publish(full, 'd')).toEqual([false]);
});

test('topology entries are deleted with the objects that they refer to, and a change resolves only once every node has it', async () => {
  const owner = engine.owner();
  const { queue } = await engine.declare('owned', {}, owner);
  expect(await engines[1]!.declare('owned')).toMatchObject({ isNew: false, queue: { owner: owner.id } });
  const seen: string[] = [];
  await engines[2]!.topology.whenCurrent();
  const stop = engines[2]!.topology.watch((change) => {
    if ('entry' in change || change.queue.id === queue.id) {
      seen.push(`${change.type} ${'entry' in change ? change.entry.key : change.queue.name}`);
    }
  });
  const { topology } = engines[3]!;
  await topology.add({ key: 'exchange', value: 1, autoDelete: true });
  expect(await topology.add({ key: 'exchange', value: 2 })).toMatchObject({ value: 1 });
  expect(await topology.add({ key: 'dangling', value: 0, parent: 'nothing' })).toBeUndefined();
  await topology.add({ key: 'binding', value: 0, parent: 'exchange', queue: queue.id });
  for (const on of engines) expect(!on.topology.isCurrent || on.topology.entry('binding') !== undefined).toBe(true);
  expect(await topology.remove('exchange', { ifUnused: true })).toBe('in-use');
  await owner.close();
  await engines[2]!.topology.whenCurrent();
  stop();
  expect(seen).toEqual([
    'entry-added exchange',
    'entry-added binding',
    'entry-removed binding',
    'entry-removed exchange',
    'queue-removed owned',
  ]);
  expect(await topology.remove('exchange')).toBe('missing');
});

test('queues delete themselves after their last consumer, or when unused', async () => {
  const queue = await declare({ autoDelete: true });
  await (await consume(queue)).consumer.cancel();
  expect(engine.topology.queue(queue.name)).toBeUndefined();
  const { name } = await declare({ expiresMs: 1 });
  await until('it has expired', () => engine.topology.queue(name) === undefined);
});

test('bad arguments are refused before they reach a log', async () => {
  const queue = await declare();
  const cyclic: Record<string, unknown> = {};
  cyclic['self'] = cyclic;
  for (const call of [
    engine.declare(''),
    engine.declare('q', { ttl: 1 } as never),
    engine.declare('q', { maxPriority: 256 }),
    engine.declare('q', { backoffMs: [] }),
    engine.declare('q', { deadLetter: { queue: 'q' } }),
    engine.declare('q', { metadata: new Map() }),
    engine.declare('q', { metadata: cyclic }),
    engine.publish([queue], { body: { to: 'ada' } } as never),
    engine.publish([queue], text('', { delayMs: Number.NaN })),
    engine.publish([queue], text('', { properties: { big: 2n ** 63n } })),
    engine.publish([7 as never], text('')),
    engine.consume(queue, { onDelivery() {}, prefetch: -1 }),
    engine.commit({ ack: [{} as never] }),
    engine.topology.add({ key: 'k', value: Buffer.alloc(1 << 20) }),
  ].map((each) => each.catch((error) => error))) {
    expect(await call).toMatchObject(code('INVALID_ARGUMENT'));
  }
});

test('filters find their messages deep in a backlog, on any node, and leave the others in place', async () => {
  const queue = await declare();
  // A scan covers 1,024 messages, so the first one finds no match.
  await publish(queue, ...range(1100));
  const filterOf = (i: number) => (message: Message) => [1039, 1099, 1199].includes(Number(`${message.body}`) + i);
  const consumers = await Promise.all(engines.map((on, i) => consume(queue, { filter: filterOf(i) }, on)));
  await publish(queue, ...range(4).map((i) => `${1199 - +i}`));
  for (const [i, { got, has }] of consumers.entries()) {
    await has(3);
    expect(bodies(got)).toEqual([1039, 1099, 1199].map((number) => `${number - i}`));
  }
  const { got, has } = consumers[0]!;
  await Promise.all([got[1]!.release(), got[0]!.requeue()]);
  await has(5);
  expect(got.slice(3).map(({ message, redeliveries }) => `${message.body}:${redeliveries}`)).toEqual([
    '1039:0',
    '1099:1',
  ]);

  const only = (body: string) => ({ filter: (message: Message) => `${message.body}` === body });
  expect(await engine.get(queue, only('1099'))).toBeUndefined();
  await (await engine.get(queue, only('1050')))!.delivery.ack();
  const browsed: string[] = [];
  for await (const { message } of engines[3]!.browse(queue)) {
    if (browsed.push(`${message.body}`) === 1) await publish(queue, 'later');
  }
  expect(browsed).toEqual([...range(1100).filter((body) => body !== '1050'), '1199', '1198', '1197', '1196']);
  await engine.delete(queue);
});

test("a producer's repeated sequence is dropped; groups stay with their consumer; a single consumer takes over", async () => {
  const queue = await declare({ stickyGroups: true });
  const [a, b] = [await consume(queue), await consume(queue)];
  for (const sequence of [1, 1, 3, 2, 4]) {
    await publish(queue, text(sequence, { producer: 'p', sequence, group: 'g' }));
    await a.has([1, 1, 2, 3][sequence - 1]!);
    await a.got.at(-1)!.ack();
  }
  const [first, second] = [await consume(queue, { single: true }), await consume(queue, { single: true })];
  await publish(queue, text('x', { group: 'g' }), 'y');
  await first.has(2);
  await first.consumer.cancel();
  await publish(queue, 'z');
  await second.has(1);
  expect([a, b, first, second].map(({ got }) => bodies(got))).toEqual([['1', '3', '4'], [], ['x', 'y'], ['z']]);
});

test('dead letters that cannot be appended hold up only their own queue, and are not fenced by those of another', async () => {
  await cluster.node(1).cluster.createTopic('shared');
  const target = (id: number) => cluster.node(id).partition('shared', 0, { forward: true });
  let [isDown, refusals] = [true, 0];
  for (const [i, on] of engines.entries()) {
    await cluster.node(i + 1).cluster.sync();
    const append: Partition['append'] = async (batch) => {
      if (!isDown) return target(i + 1).append(batch);
      refusals++;
      throw new VarveError('NOT_LEADER', 'no leader');
    };
    on.route('down', ({ message }) => ({
      partition: { topic: 'shared', append } as Partition,
      record: { value: message.body },
    }));
    on.route('up', ({ message }) => ({ partition: target(i + 1), record: { value: message.body } }));
  }
  const down = await declare({ ttlMs: 0, deadLetter: { router: 'down' } }, 0);
  const up = await declare({ ttlMs: 0, deadLetter: { router: 'up' } }, 0);
  const appended = (...expected: string[]) =>
    until(`the partition has ${expected}`, async () => `${await valuesOf(target(1))}` === `${expected}`);
  await publish(up, text('first'));
  await appended('first');
  await publish(down, text('held'));
  await until('an append has failed', () => refusals > 0);
  await publish(up, text('passing'));
  await appended('first', 'passing');
  isDown = false;
  await appended('first', 'passing', 'held');
});

test('delayed and ticket-released messages are appended into a partition exactly once, and one that it refuses is set aside', async () => {
  await cluster.node(1).cluster.createTopic('target', { maxBatchBytes: 1024 });
  const target = (id: number) => cluster.node(id).partition('target', 0, { forward: true });
  for (const [i, on] of engines.entries()) {
    await cluster.node(i + 1).cluster.sync();
    // The answer to every other append is lost.
    let appends = 0;
    const append: Partition['append'] = async (batch) => {
      const result = await target(i + 1).append(batch);
      if (++appends % 2 === 1) throw new VarveError('OUTCOME_UNKNOWN', 'no answer');
      return result;
    };
    const partition = { topic: 'target', append } as Partition;
    on.route('append', ({ reason, message }) =>
      reason === 'delivery-limit' ? { queues: [], message } : { partition, record: { value: message.body } },
    );
  }
  const deadLetter = { router: 'append' };
  const half = await declare({ tickets: true, deadLetter, maxDeliveries: 2 }, 0);
  const later = { delayMs: 3_600_000 };
  const messages = [text('delayed', later), text('rolled back', later), text('held'), text('unanswered')];
  const tickets = await Promise.all(messages.map((message) => engine.deposit(half, message)));
  expect(tickets).toEqual([1, 2, 3, 4]);
  const checks = await consume(half, {}, engines[1]);
  await checks.has(2);
  expect(checks.got.map(({ ticket }) => ticket)).toEqual([3, 4]);
  expect(bodies((await Promise.all(tickets.map((ticket) => engines[2]!.find(half, ticket)))) as never)).toEqual(
    messages.map(({ body }) => `${body}`),
  );
  const decisions = [
    [3, 'commit'],
    [2, 'rollback'],
    [2, 'commit'],
    [1, 'commit'],
    [1, 'commit'],
    [9, 'rollback'],
  ] as const;
  const decided = await Promise.all(decisions.map(([ticket, outcome]) => engines[3]!.decide(half, ticket, outcome)));
  expect(decided).toEqual([true, true, false, true, false, false]);
  await checks.got[1]!.release();
  await checks.has(3);
  await checks.got[2]!.release();
  expect(await engine.find(half, 4)).toBeUndefined();
  // The dead letters of different queues have no order, so these must arrive before the next queue's leave.
  await until('the released messages are appended', async () => (await valuesOf(target(1))).length >= 2);

  const timers = await declare({ ttlMs: 0, deadLetter }, 0);
  await publish(timers, ...['x'.repeat(2000), ...range(100)].map((body) => text(body, { delayMs: 1 })));
  await until('all are appended', async () => (await valuesOf(target(1))).length >= 102);
  expect(await valuesOf(target(1))).toEqual(['held', 'delayed', ...range(100)]);
  await engine.topology.whenCurrent();
  expect(bodies(await engine.peek(engine.topology.queue(`${timers.name}/refused`)!, 9))).toEqual(['x'.repeat(2000)]);
  await expect(engine.deposit(timers, text(''))).rejects.toMatchObject(code('INVALID_ARGUMENT'));
});

test('one old message does not prevent trimming the log', async () => {
  const [old, busy] = [await declare({}, 1), await declare({ maxLength: 0 }, 1)];
  await publish(old, 'held', 'ready');
  const { delivery } = (await engine.get(old))!;
  const logs = cluster.nodes.filter((node) => node.machine(SHARDS, 1).local).map((node) => node.replica(SHARDS, 1).log);
  const end = Math.max(...logs.map((log) => log.end));
  await publish(busy, ...range(16).map(() => ({ body: Buffer.alloc(256 << 10) })));
  await until('the log is trimmed', async () => {
    await publish(busy, { body: Buffer.alloc(16 << 10) });
    return logs.every((log) => log.start > end);
  });
  await delivery.release();
  expect(bodies(await engine.peek(old, 9))).toEqual(['held', 'ready']);
});

test('a leader that stops loses nothing; its deliveries are redelivered, and its exclusive queues deleted', async () => {
  const queue = await declare({}, 0);
  const lost = cluster.node(1).machine(SHARDS, 0).leader || 1;
  const survivor = engines[lost % 4]!;
  await engines[lost - 1]!.declare('exclusive', {}, engines[lost - 1]!.owner());
  await publish(queue, 'theirs', 'ours');
  await engines[lost - 1]!.get(queue);
  const { got, has } = await consume(queue, {}, survivor);
  await has(1);
  const published = Promise.all(range(100).map((body) => survivor.publish([queue], text(body))));
  await engines[lost - 1]!.close();
  await cluster.stopNode(lost);
  await published;
  await has(102);
  const [again] = got.splice(bodies(got).indexOf('theirs'), 1);
  expect(again!.redeliveries).toBe(1);
  expect(bodies(got)).toEqual(['ours', ...range(100)]);
  expect(got.every(({ redeliveries }) => redeliveries === 0)).toBe(true);
  await until('the exclusive queue is gone', () => survivor.topology.queue('exclusive') === undefined);
  await cluster.startNode(lost);
  const restarted = await open(lost);
  expect([...restarted.topology.queues()]).toEqual([...survivor.topology.queues()]);
  expect(errors.filter(({ message }) => !/"late"|\/refused"/.test(message))).toEqual([]);
});
