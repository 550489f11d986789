/** The emitter under mqemitter's own suite, and between processes. */
import assert from 'node:assert';
import { promisify } from 'node:util';
import { Aedes } from 'aedes';
import abstractTests from 'mqemitter/abstractTest.js';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { createEmitter, type EmitterOptions } from '../../src/exports/aedes.js';
import { TestCluster, until } from '../cluster/harness.js';

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.start(3, { topics: [] });
});
afterAll(() => cluster.close());

function emitterOf(options: EmitterOptions) {
  const emitter = createEmitter(options);
  onTestFinished(() => new Promise((resolve) => emitter.close(resolve)));
  return emitter;
}

describe("mqemitter's suite", () => {
  const errors: Error[] = [];
  abstractTests({
    builder: (options: object) =>
      emitterOf({ ...options, node: cluster.node(2), onError: (error) => errors.push(error) }),
    // The suite is written for node:test, and some tests count their assertions.
    test: (name: string, run: (context: object) => Promise<void>) =>
      test(name, async () => {
        let made = 0;
        let planned: number | undefined;
        const counted = new Proxy(assert, {
          get(target, key) {
            made++;
            return Reflect.get(target, key);
          },
        });
        await run({ plan: (count: number) => (planned = count), assert: counted, fail: assert.fail });
        expect({ made, errors: errors.splice(0) }).toEqual({ made: planned ?? made, errors: [] });
      }),
  });
});

test('a client with brokers gets messages in order despite a listener that throws, and after the topic was deleted', async () => {
  const [seen, errors]: [unknown[], string[]] = [[], []];
  const options = { topic: 'shared', onError: ({ message }: Error) => void errors.push(message) };
  const sender = emitterOf({ ...options, node: cluster.node(1) });
  const receiver = emitterOf({ ...options, brokers: [`127.0.0.1:${cluster.node(3).port}`] });
  const emit = (payload: unknown, from = sender) => promisify(from.emit)({ topic: 'a/b', payload });
  await promisify(receiver.on)('a/+', ({ payload }, _done) => assert(seen.push(payload) > 1, 'a bug'));
  const payloads = Array.from({ length: 500 }, (_, i) => Buffer.from(`${i}`));
  await Promise.all(payloads.map((payload) => emit(payload)));
  await expect(emit(Buffer.alloc(129 << 20))).rejects.toMatchObject({ code: 'BATCH_TOO_LARGE' });
  await until('all have arrived', () => seen.length === payloads.length);
  expect([seen, errors]).toEqual([payloads, ['a bug']]);

  await cluster.node(1).cluster.deleteTopic('shared');
  await until('both have noticed', () => errors.length >= 3);
  await emit('again', receiver);
  expect(seen.at(-1)).toBe('again');
});

test("in an outage, an application's emit gets the failure, and a broker's does not wait for it", async () => {
  const single = await TestCluster.start(1, { topics: [] });
  onTestFinished(() => single.close());
  const brokers = [`127.0.0.1:${single.node(1).port}`];
  const mq = emitterOf({ brokers, requestTimeoutMs: 5000, onError() {} });
  const emit = promisify(mq.emit);
  const aedes = await Aedes.createBroker({ mq });
  onTestFinished(() => aedes.close());
  await emit({ topic: 'a' });
  await single.stopNode(1);
  const outcomes = await Promise.allSettled([
    emit({ topic: 'a' }),
    emit({ topic: 'a', brokerId: 'of an insurance broker', brokerCounter: 1 }),
    promisify(aedes.publish).call(aedes, { topic: 'a' }),
  ]);
  expect(outcomes.map(({ status }) => status)).toEqual(['rejected', 'rejected', 'fulfilled']);
});
