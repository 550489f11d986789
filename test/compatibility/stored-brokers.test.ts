/** Queue and broker data stored by each release opens intact and stays usable. */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { expect, onTestFinished, test, vi } from 'vitest';
import { FEATURE_LEVEL } from '../../src/conventions/features.js';
import { queue, textOf, topic } from '../brokers/activemq/openwire-client.js';
import { RawClient } from '../brokers/kafka/support/client.js';
import { fetchFrom } from '../brokers/kafka/support/records.js';
import { until } from '../cluster/harness.js';
import { sized } from '../size.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { type Brokers, DELAY_MS, ROUNDS, readBrokers, snapshotAll, startBrokers, writeBrokers } from './broker-data.js';
import { checkLevel5, writeLevel5 } from './level-5-data.js';
import { FIXTURES, RELEASE, ROOT, unpackFixture } from './release.mjs';

/** A built checkout of the last release. Set it to cover more of that release, never to make a failing test pass. */
const WRITER = process.env.VARVE_WRITE_BROKERS_FIXTURE;
const COMMIT = 8;

if (WRITER !== undefined) {
  test.each(['clean', 'killed'])('the release writes the fixture: %s', async (how) => {
    const folder = temporaryDirectory();
    const brokers = await startBrokers(WRITER, join(folder, 'node'), { formatIfMissing: true });
    const halves = [await writeBrokers(brokers, 1)];
    await writeLevel5(brokers, 1);
    await snapshotAll(brokers);
    await writeLevel5(brokers, 2);
    halves.push(await writeBrokers(brokers, 2));
    expect(brokers.errors).toEqual([]);
    // RocketMQ's offsets reach the log a moment after their commit.
    const { machine } = brokers.node.machine('__rocketmq_groups', 0).local;
    await until('they have', () => inspect(machine.snapshot(), { depth: null }).includes('readers-2'));
    const expected = {
      writtenAt: Date.now(),
      halves,
      access: await brokers.node.access.describe(),
      state: await readBrokers(brokers),
    };
    writeFileSync(join(folder, 'expected.json'), JSON.stringify(expected, null, 1));
    if (how === 'clean') await brokers.close();
    const flags = ['--owner=0', '--group=0', '--numeric-owner', '--sort=name', '--sparse', '--hole-detection=raw'];
    execFileSync('tar', [...flags, '-czf', join(FIXTURES, RELEASE, `brokers-${how}.tar.gz`), '-C', folder, '.']);
  });
}

/** The fixture holds timers and expiry times, so the clock continues from the time at which it was written. */
function setClock(to: number): void {
  const shiftMs = to - performance.now();
  vi.spyOn(Date, 'now').mockImplementation(() => Math.round(performance.now() + shiftMs));
}

test.each([
  ['adf4a5a2', 'clean', FEATURE_LEVEL, FEATURE_LEVEL],
  ...['6c923a3', 'adf4a5a2', 'bd50aefe', 'cf3264a6', 'ff6b3ee6', 'bd36b829', 'fcf866be', 'af88ea51'].map((release) => [
    release,
    'killed',
    12,
    FEATURE_LEVEL,
  ]),
  ['0377c0e6', 'killed', 12, FEATURE_LEVEL],
  ...sized([], ['bd50aefe', 'cf3264a6', 'ff6b3ee6', 'bd36b829', 'fcf866be', 'af88ea51', '0377c0e6']).map((release) => [
    release,
    'clean',
    FEATURE_LEVEL,
    FEATURE_LEVEL,
  ]),
])('data of release %s (%s) is served at feature level %i, and then at %i', async (release, how, ...levels) => {
  const hasLevel5 = release !== '6c923a3';
  const folder = temporaryDirectory();
  const { writtenAt, halves, access, state } = unpackFixture(release, `brokers-${how}`, folder);
  onTestFinished(() => void vi.restoreAllMocks());
  const start = async (now: number, featureLevel: number): Promise<Brokers> => {
    setClock(now);
    const brokers = await startBrokers(ROOT, join(folder, 'node'), { featureLevel });
    await until('the level is in effect', () => brokers.node.cluster.view.featureLevel === featureLevel);
    return brokers;
  };

  // Set the clock back by more than a test may take, since the half messages fall due after six seconds.
  const first = await start(writtenAt - 180_000, levels[0]);
  // That puts the logs' time ahead, by which dates would be converted. They are compared as they are stored.
  const { LeaderClock } = createRequire(import.meta.url)(join(ROOT, 'dist/src/machine/leader-clock.js'));
  const converter = vi.spyOn(LeaderClock.prototype, 'converter').mockReturnValue((time: number) => time);
  const opened = await readBrokers(first);
  converter.mockRestore();
  // A clean stop ends the sessions of the brokers' own consumers.
  if (how === 'clean') for (const { stats } of Object.values(state.queues)) delete stats.consumers;
  expect(opened).toMatchObject(state);
  expect(Object.keys(opened.queues)).toEqual(Object.keys(state.queues));
  const internal = first.node.cluster.view.topics.filter(({ isInternal }) => isInternal);
  expect(internal).toHaveLength(hasLevel5 ? 7 : 5);
  for (const { name } of internal) await expect(first.node.cluster.deleteTopic(name)).rejects.toThrow('is internal');
  for (const n of ROUNDS) {
    await checkRepeats(first, n);
    await checkAmqp(first, n);
    await checkKafka(first, n);
  }
  await snapshotAll(first);
  await first.close();

  // Restart from the current code's snapshots, at a time when all delayed messages are due.
  const second = await start(writtenAt + DELAY_MS + 1000, levels[1]);
  for (const n of ROUNDS) {
    await checkTimers(second, n);
    await checkActiveMq(second, n);
    await checkRocketmq(second, n, halves[n - 1]);
    if (hasLevel5) await checkLevel5(second, n);
  }
  if (hasLevel5) expect(await second.node.access.describe()).toMatchObject(access);
  expect([...first.errors, ...second.errors]).toEqual([]);
});

async function checkRepeats({ engine }: Brokers, n: number): Promise<void> {
  const work = engine.topology.queue(`work-${n}`);
  await engine.publish([work], { body: Buffer.from('repeat'), id: 'once' });
  await engine.publish([work], { body: Buffer.from('repeat'), producer: 'p', sequence: 7 });
  expect(await engine.stats(work)).toMatchObject({ ready: 4, delayed: 1 });
  expect(await engine.deposit(engine.topology.queue(`tickets-${n}`), { body: Buffer.from('next') })).toBe(2);
}

async function checkTimers({ engine }: Brokers, n: number): Promise<void> {
  const bodiesOf = async (name: string) =>
    (await engine.peek(engine.topology.queue(name), 10)).map(({ message }) => `${message.body}`);
  const { delivery } = await engine.get(engine.topology.queue(`work-${n}`));
  expect(`${delivery.message.body}`).toBe('urgent');
  await delivery.ack();
  await expect.poll(() => bodiesOf(`work-${n}`)).toEqual(['released', 'numbered', 'delayed']);
  await expect.poll(async () => (await bodiesOf(`dead-${n}`)).sort()).toEqual(['committed', 'expiring', 'rejected']);
}

async function checkAmqp({ channel }: Brokers, n: number): Promise<void> {
  for (const key of ['us.ny', 'eu.de']) channel.publish(`orders-${n}`, key, Buffer.from('new'));
  await channel.waitForConfirms();
  const stored = await channel.get(`amqp-${n}`);
  expect(stored).toMatchObject({
    content: Buffer.from('order'),
    fields: { exchange: `orders-${n}`, routingKey: 'eu.fr', messageCount: 1 },
    properties: { headers: { list: [1, 'a'] } },
  });
  channel.reject(stored, false);
  await expect.poll(async () => (await channel.checkQueue(`amqp-dead-${n}`)).messageCount).toBe(1);
}

async function checkKafka({ kafkaAdmin, kafkaTransaction, kafkaPort }: Brokers, n: number): Promise<void> {
  const topic = `kafka-${n}`;
  const client = await RawClient.connect(kafkaPort);
  onTestFinished(() => client.close());
  const read = () => fetchFrom(client, topic, 0, { isolationLevel: 1 });
  const offsetOf = async (groupId: string) =>
    (await kafkaAdmin.fetchOffsets({ groupId, topics: [topic] }))[0].partitions[0].offset;
  expect(await read()).toMatchObject({ values: ['committed', 'aborted'], abortedTransactions: [{}] });
  expect(await offsetOf(`group-${n}`)).toBe('1');

  // The coordinator knows the open transaction, and aborts it when a new producer instance starts.
  await kafkaTransaction(`open-${n}`);
  await expect.poll(read).toMatchObject({ values: ['committed', 'aborted', 'open'], abortedTransactions: [{}, {}] });
  expect(await offsetOf(`pending-${n}`)).toBe('-1');
}

async function checkActiveMq(brokers: Brokers, n: number): Promise<void> {
  const client = await brokers.openWire({ clientId: `app-${n}` });
  const durable = await client.consume(topic(`news-${n}.>`), { subscriptionName: 's', selector: 'n > 1' });
  expect((await durable.take(2)).map(textOf)).toEqual(['kept', 'scheduled']);
  const stomp = await brokers.stomp();
  stomp.send('SUBSCRIBE', { id: 1, destination: `/queue/jms-${n}`, ack: 'client', 'activemq.prefetchSize': 1 });
  expect(await stomp.next()).toMatchObject({ body: 'from STOMP', headers: { colour: 'red' } });
  const consumer = await client.consume(queue(`jms-${n}`));
  expect((await consumer.take(1)).map(textOf)).toEqual(['from OpenWire']);
}

async function checkRocketmq({ rocketmq }: Brokers, n: number, half): Promise<void> {
  const topic = `rocketmq-${n}`;
  expect((await rocketmq.call(14, { consumerGroup: `readers-${n}`, topic, queueId: 0 })).extFields.offset).toBe('1');
  await rocketmq.read(topic, 2);
  await rocketmq.call(37, { ...half, commitOrRollback: COMMIT });
  expect(await rocketmq.read(topic, 3)).toMatchObject([
    { text: 'sent', properties: { TAGS: 'tag' } },
    { text: 'timer' },
    { text: 'half' },
  ]);
}
