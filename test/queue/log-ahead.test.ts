/** The ages and dates of queues and tables, after a wrong clock has left the logs' time a day ahead. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, onTestFinished, test, vi } from 'vitest';
import { amqpMachines } from '../../src/exports/amqp.js';
import { listenHttp } from '../../src/http/main.js';
import { openQueues } from '../../src/queue/main.js';
import { SHARD_TOPIC } from '../../src/queue/sessions/shard-reader.js';
import { varve } from '../cli/varve.js';
import { startCluster } from '../cluster/harness.js';
import type { SimulatedCluster } from '../cluster/simulated-cluster.js';
import { folderWith, inFolder } from '../table/transfer/folders.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { simulate } from './simulate.js';

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
const body = Buffer.from('job');

/** Matches a number that is within a second of a time. */
const near = (time: number) => expect.toSatisfy((value: number) => Math.abs(value - time) < 1000, `near ${time}`);

async function shiftClocks(cluster: SimulatedCluster, ms: number): Promise<void> {
  for (const { machine } of cluster.nodes) machine.wallOffsetMs += ms;
  await cluster.sleep(3000);
}

/** @returns a function that sets how far this process's clock is ahead */
function fakeClock(): (aheadMs: number) => void {
  const { now } = Date;
  const spy = vi.spyOn(Date, 'now');
  onTestFinished(() => spy.mockRestore());
  return (aheadMs) => void spy.mockImplementation(() => now() + aheadMs);
}

test('every node and a client give the true dates of messages, also after a change of leader', () =>
  simulate(4, async (cluster) => {
    const { now } = cluster.client()[1].environment;
    await shiftClocks(cluster, DAY);
    const { queue } = await cluster.engine(1).declare('jobs');
    await shiftClocks(cluster, -DAY);
    const sentAt = now();
    await cluster.engine(1).publish([queue], { body });
    await cluster.engine(1).publish([queue], { body, delayMs: 600_000 });
    await cluster.sleep(15_000);
    const { leader, replicas } = cluster.sim(1).node.cluster.view.topic(SHARD_TOPIC).partitions[0];
    expect(replicas).toHaveLength(3);
    const successor = replicas.find((id) => id !== leader);
    await cluster.admin().transferLeadership(SHARD_TOPIC, 0, successor);
    await cluster.sleep(1000);

    const { queues: client } = await cluster.queueClient();
    for (const queues of [client, ...cluster.nodes.map(({ id }) => cluster.engine(id))]) {
      expect((await queues.stats(queue)).oldestAt).toEqual(near(sentAt));
      expect((await queues.declare('jobs')).stats.oldestAt).toEqual(near(sentAt));
      expect(await queues.peek(queue, 1)).toMatchObject([{ storedAt: near(sentAt) }]);
      expect(await queues.peek(queue, 1, { state: 'delayed' })).toMatchObject([{ dueAt: near(sentAt + 600_000) }]);
    }
    for (const { id } of cluster.nodes) expect((await cluster.engine(id).touch(queue)).oldestAt).toEqual(near(sentAt));
    const metrics = await cluster.sim(successor).node.addedMetrics();
    const [[ageSeconds]] = metrics.find(({ name }) => name === 'varve_queue_oldest_age_seconds').samples;
    expect(1000 * ageSeconds).toEqual(near(now() - sentAt));

    const dates: number[] = [];
    await client.work('jobs', (job) => void dates.push(job.storedAt));
    await cluster.until(() => dates.length > 0);
    const publishedAt = now();
    const { queue: other } = await cluster.engine(1).declare('other');
    await cluster.engine(1).publish([other], { body });
    await cluster.engine(1).consume(other, { onDelivery: ({ storedAt }) => dates.push(storedAt) });
    await cluster.until(() => dates.length > 1);
    expect(dates).toEqual([near(sentAt), near(publishedAt)]);
  }));

test('after a step of eight hours that stands, a new message lives its whole time', () =>
  simulate(
    3,
    async (cluster) => {
      const { queue } = await cluster.engine(1).declare('jobs');
      await shiftClocks(cluster, DAY / 3);
      await cluster.engine(1).publish([queue], { body, ttlMs: 660_000 });
      await cluster.sleep(659_000);
      expect((await cluster.engine(1).stats(queue)).ready).toBe(1);
      await cluster.sleep(2000);
      expect((await cluster.engine(1).stats(queue)).ready).toBe(0);
    },
    { heartbeatMs: 2000, electionMs: 10_000 },
    700_000,
  ));

test('HTTP and the command line give true dates', async () => {
  const setClock = fakeClock();
  const cluster = await startCluster(1, { machines: amqpMachines, topics: [], queueShards: 1 });
  const engine = await openQueues(cluster.node(1));
  const { port } = await listenHttp(cluster.node(1));
  const get = async (path: string) => (await fetch(`http://127.0.0.1:${port}/v1/${path}`)).json();
  setClock(DAY);
  const { queue } = await engine.declare('jobs');
  setClock(0);
  const from = Date.now();
  await engine.consume(queue, { prefetch: 1, onDelivery() {} });
  for (const delayMs of [0, 0, 600_000]) await engine.publish([queue], { body, delayMs });
  const to = Date.now();
  const written = (plusMs = 0) =>
    expect.toSatisfy((at: number) => at - plusMs > from - 1000 && at - plusMs < to + 1000);

  expect((await get('queue?queue=jobs')).counts.oldestAt).toEqual(written());
  const first = async (state: string) => (await get(`queue/messages?queue=jobs&state=${state}`)).messages[0];
  expect(await first('delayed')).toMatchObject({ storedAt: written(), dueAt: written(600_000) });
  expect(await first('held')).toMatchObject({ held: { since: written(), consumer: { heldSince: written() } } });
  const { stdout } = await varve('queue', 'list', '--json', '--broker', cluster.brokers[0]);
  expect(Date.parse(/"oldestAt": ?"([^"]+)"/.exec(stdout)[1])).toEqual(written());
});

test('a local table gives true expiries, in a dump too, and its keys expire between brief runs', async () => {
  const setClock = fakeClock();
  const directory = await folderWith((table) => table.put('stamp', 'a'));
  setClock(DAY);
  await inFolder(directory, (table) => table.put('stamp', 'b'));
  setClock(0);
  const from = Date.now();
  await inFolder(directory, (table) => table.put('lock', 'ada', { ttlMs: 600_000 }));
  // The time that a run takes to close and to open is not counted.
  const isRight = (at: number): boolean => at > from + 599_000 && at < Date.now() - 300_000 + 601_000;

  setClock(300_000);
  const { stdout } = await varve('table', 'dump', directory);
  expect(Number(/"expiresAt":(\d+)/.exec(stdout)[1])).toSatisfy(isRight);
  expect((await inFolder(directory, (table) => table.getEntry('lock'))).expiresAt).toSatisfy(isRight);
  setClock(660_000);
  expect(await inFolder(directory, (table) => table.get('lock'))).toBeUndefined();
});

test('keys also expire between the runs of a program that leaves its table open', async () => {
  const setClock = fakeClock();
  setClock(DAY);
  const directory = await folderWith((table) => table.put('stamp', 'a'));
  setClock(0);
  const program = `
    const { Table } = await import(${JSON.stringify(new URL('../../dist/src/table/main.js', import.meta.url))});
    await new Table({ directory: process.argv[1] }).put('lock', 'ada', { ttlMs: 600_000 });`;
  await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program, directory]);
  setClock(660_000);
  expect(await inFolder(directory, (table) => table.get('lock'))).toBeUndefined();
});

test("a folder's delays go on between its runs, after its clock was ahead in one", async () => {
  const [directory, setAhead] = [temporaryDirectory(), fakeClock()];
  const run = async (aheadMs: number, use: (queues) => Promise<unknown>) => {
    setAhead(aheadMs);
    const queues = await openQueues({ directory });
    await queues.declare('jobs');
    return use(queues).finally(() => queues.close());
  };
  const dueInMs = async (queues) => (await queues.peek('jobs', 1, { state: 'delayed' }))[0].dueAt - Date.now();
  await run(DAY, async () => {});
  await run(0, (queues) => queues.publish('jobs', { body, delayMs: 5 * HOUR }));
  expect(Math.round((await run(2 * HOUR, dueInMs)) / HOUR)).toBe(3);
  expect(Math.round((await run(4 * HOUR, dueInMs)) / HOUR)).toBe(1);
  await run(6 * HOUR, (queues) => expect.poll(() => queues.stats('jobs')).toMatchObject({ ready: 1 }));
});
