/** Clients whose topic is deleted, or recreated under the same name. */
import { expect, test } from 'vitest';
import { Accumulator, type PartResult } from '../../src/client/producer/accumulator.js';
import { resolveBatchingOptions } from '../../src/client/resolved-options.js';
import { VarveError } from '../../src/errors/errors.js';
import { ProducerState } from '../../src/log/producers/producer-state.js';
import { decodeBatch } from '../../src/record/decode.js';
import { stampBatch } from '../../src/record/record-batch.js';
import { eventually, simulateCluster } from '../cluster/harness.js';
import { consumerOf, producerOf, read } from './clients.js';
import { startFake } from './fake-cluster.js';
import { appended, refused, ScriptedTransport, turns } from './scripted-transport.js';

async function start() {
  const cluster = await simulateCluster(1, { topics: [], heartbeatMs: 200, electionMs: 1000 });
  const consumer = () => consumerOf(cluster, { topic: 'orders', name: 'billing' });
  return { admin: cluster.admin(), producer: producerOf(cluster), consumer };
}

test('deleting one topic does not affect the others', async () => {
  const cluster = await startFake(2, { kept: 1, gone: 1 });
  const producer = producerOf(cluster, { requestTimeoutMs: 3000 });
  await producer.send({ topic: 'gone', value: '0' });
  await producer.send({ topic: 'kept', value: '0' });
  cluster.topics.delete('gone');
  cluster.partition('kept').moveTo(2);
  expect(await producer.send({ topic: 'kept', value: '1' })).toMatchObject({ offset: 1 });
});

test('a consumer that continues in a recreated topic commits there', async () => {
  const { admin, producer, consumer } = await start();
  await admin.createTopic('orders');
  for (const value of ['a0', 'a1', 'a2']) await producer.send({ topic: 'orders', value });
  const first = consumer();
  expect(await read(first, 2)).toEqual(['a0', 'a1']);
  await first.commit();
  await admin.deleteTopic('orders');
  await admin.createTopic('orders');
  for (const value of ['b0', 'b1', 'b2']) await eventually(() => producer.send({ topic: 'orders', value }));
  await eventually(async () => expect(await first.poll().catch(({ code }) => code)).toBe('UNKNOWN_TOPIC'));
  first.seek('earliest');
  expect(await read(first, 2)).toEqual(['b0', 'b1']);
  await first.commit();
  await first.close();
  expect(await admin.committedPositions('billing')).toHaveLength(1);
  expect(await read(consumer(), 1)).toEqual(['b2']);
});

test('a recreated topic may have fewer partitions', async () => {
  const { admin, producer, consumer } = await start();
  await admin.createTopic('orders', { partitions: 8 });
  const reader = consumer();
  await reader.poll();
  await producer.send({ topic: 'orders', value: 'x' });
  await admin.deleteTopic('orders');
  await admin.createTopic('orders', { partitions: 1 });
  const keys = Array.from({ length: 8 }, (_, n) => `${n}`);
  const sendAll = async (): Promise<number> => {
    const sent = await Promise.allSettled(keys.map((key) => producer.send({ topic: 'orders', key, value: 'x' })));
    return sent.filter(({ status }) => status === 'rejected').length;
  };
  await eventually(async () => expect(await sendAll()).toBe(0));
  const polled = async (): Promise<string> => {
    try {
      return (await reader.poll()).length > 0 ? 'read' : '';
    } catch (error) {
      reader.seek('earliest');
      return (error as VarveError).code;
    }
  };
  await eventually(async () => expect(await polled()).toBe('read'));
});

/** Sets up an idempotent producer for one topic. The test changes the topic's id. */
function idempotent() {
  const transport = Object.assign(new ScriptedTransport(), { id: 'A', initProducerId: async () => 7 });
  Object.assign(transport, { topicIdOf: () => transport.id });
  const options = { ...resolveBatchingOptions({ batchRecords: 1 }), requestTimeoutMs: 60_000 };
  const accumulator = new Accumulator(options, transport);
  const send = (value: string): Promise<string> =>
    new Promise((resolve) => {
      accumulator.append(accumulator.queue('t', 0), { value }, (error, offset) =>
        resolve(error === null ? `ok ${offset}` : (error as VarveError).code),
      );
    });
  return { transport, send };
}

/** A model of the recreated topic's log for that producer. */
class NewLog {
  readonly values: string[] = [];
  readonly #state = new ProducerState(0);

  readonly take = (batch: Buffer): PartResult => {
    try {
      const known = this.#state.check(batch, 0, batch.length, 'log');
      if (known !== undefined) return appended(known.baseOffset);
    } catch (error) {
      return refused((error as VarveError).code);
    }
    stampBatch(batch, 0, this.values.length, 0);
    this.#state.apply(batch, 0);
    this.values.push(...decodeBatch(batch).map(({ value }) => String(value)));
    return appended(this.values.length - 1);
  };

  async answerAll(transport: ScriptedTransport, promises: Promise<string>[]): Promise<string[]> {
    let outcomes: string[] | undefined;
    void Promise.all(promises).then((all) => {
      outcomes = all;
    });
    while (outcomes === undefined) {
      await turns();
      for (const recovery of transport.recoveries.splice(0)) recovery.resolve();
      for (const { bytes, resolve } of transport.requests.splice(0)) resolve(bytes.map(this.take));
    }
    return outcomes;
  }
}

test('records that the deleted topic may have stored are not resent to the recreated one', async () => {
  const { transport, send } = idempotent();
  const [first, log] = [send('r0'), new NewLog()];
  (await transport.nextRequest()).resolve([appended(0)]);
  await first;
  const r1 = send('r1');
  // The old topic stores the batch, and its node dies before it answers.
  const toOld = await transport.nextRequest();
  transport.id = 'B';
  const r2 = send('r2');
  await turns(4);
  for (const { parts, resolve } of transport.requests.splice(0)) resolve(parts.map(() => refused('NOT_LEADER')));
  toOld.reject(new VarveError('OUTCOME_UNKNOWN', 'the node died'));
  expect(await log.answerAll(transport, [r1, r2])).toEqual(['OUTCOME_UNKNOWN', 'ok 0']);
  expect(log.values).toEqual(['r2']);
});

test('a recreated topic without state for the producer gets its records in order', async () => {
  const { transport, send } = idempotent();
  const [first, log] = [send('r0'), new NewLog()];
  (await transport.nextRequest()).resolve([appended(0)]);
  await first;
  transport.id = 'B';
  const r1 = send('r1');
  const one = await transport.nextRequest();
  const r2 = send('r2');
  await turns(4);
  one.resolve([refused('NOT_LEADER')]);
  for (const { bytes, resolve } of transport.requests.splice(0)) resolve(bytes.map(log.take));
  await log.answerAll(transport, [r1, r2]);
  expect(log.values).toEqual(['r1', 'r2']);
});
