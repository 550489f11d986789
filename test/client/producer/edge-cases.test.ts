// Producers without an id, sends from callbacks, and acks=0.
import { describe, expect, test } from 'vitest';
import { Accumulator } from '../../../src/client/producer/accumulator.js';
import { Producer } from '../../../src/client/producer/producer.js';
import { resolveBatchingOptions } from '../../../src/client/resolved-options.js';
import { VarveError } from '../../../src/errors/errors.js';
import { Hold } from '../../../src/rpc/connection.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { startFake } from '../fake-cluster.js';
import { appended, refused, ScriptedTransport, turns } from '../scripted-transport.js';

/**
 * Regression: a producer that was refused an id (the controller's disk was full) kept asking in a tight loop, although it had
 * nothing to send.
 */
test('a producer that is refused an id asks again when there is something to send', async () => {
  let asked = 0;
  let isFull = true;
  const initProducerId = async (): Promise<number> => {
    asked++;
    if (isFull) throw new VarveError('DISK_FULL', 'no space left');
    return 7;
  };
  const transport = Object.assign(new ScriptedTransport(), { initProducerId });
  const accumulator = new Accumulator({ ...resolveBatchingOptions({}), requestTimeoutMs: 60_000 }, transport);
  const send = (): Promise<string> =>
    new Promise((resolve) => {
      accumulator.append(accumulator.queue('t', 0), { value: 'a' }, (error) =>
        resolve(error === null ? 'ok' : (error as VarveError).code),
      );
    });
  expect(await send()).toBe('DISK_FULL');
  await turns(20);
  expect(asked).toBe(1);
  isFull = false;
  const sent = send();
  (await transport.nextRequest()).resolve([appended(0)]);
  expect(await sent).toBe('ok');
});

/**
 * Regression: when one in-flight record had an unknown outcome, the others got new sequence numbers. A record sent from its
 * callback was queued ahead of them, so the log had the records out of order.
 */
describe('records sent from a callback', () => {
  /** An idempotent producer with one record stored and three in flight. */
  async function threeOnTheirWay() {
    const transport = Object.assign(new ScriptedTransport(), { id: 'A', initProducerId: async () => 7 });
    Object.assign(transport, { topicIdOf: () => transport.id });
    const options = { ...resolveBatchingOptions({ batchRecords: 1 }), requestTimeoutMs: 60_000 };
    const accumulator = new Accumulator(options, transport);
    const send = (value: string, done = (): void => {}): void =>
      accumulator.append(accumulator.queue('t', 0), { value }, done);
    send('r0');
    (await transport.nextRequest()).resolve([appended(0)]);
    send('r1', () => send('r4'));
    send('r2');
    send('r3');
    const request = await transport.nextRequest();
    request.resolve(['OUTCOME_UNKNOWN', 'NOT_LEADER', 'NOT_LEADER'].map((code) => refused(code as 'NOT_LEADER')));
    return transport;
  }

  test('are ordered after records that get new sequence numbers', async () => {
    const transport = await threeOnTheirWay();
    (await transport.nextRecovery()).resolve();
    const again = await transport.nextRequest();
    again.resolve(again.parts.map(() => refused('OUT_OF_ORDER_SEQUENCE')));
    (await transport.nextRecovery()).resolve();
    expect(await (await transport.nextRequest()).values).toEqual([[['r2']], [['r3']], [['r4']]]);
  });

  test('are ordered after records that move to a recreated topic', async () => {
    const transport = await threeOnTheirWay();
    transport.id = 'B';
    (await transport.nextRecovery()).resolve();
    // The new log has no state for the producer, so batches are sent one at a time.
    const order: string[][][][] = [];
    for (let offset = 0; offset < 3; offset++) {
      const request = await transport.nextRequest();
      order.push(await request.values);
      request.resolve(request.parts.map(() => appended(offset)));
      if (order.flat().length >= 3) break;
    }
    expect(order.flat()).toEqual([[['r2']], [['r3']], [['r4']]]);
  });
});

/**
 * Under acks 0, a send completes once the kernel has its bytes. A frozen or isolated node reads nothing, so the write
 * may block. The producer must not wait longer for the write than it would for a response.
 */
describe('acks 0 with a node that does not read', () => {
  test('under acks 0 every send ends, also when the node reads nothing any more', async () => {
    const cluster = await startFake();
    cluster.intercept = ({ type, connection }) => {
      if (type === FrameType.Produce) connection.hold(Hold.Throttled);
      return false;
    };
    const producer = new Producer({
      brokers: cluster.brokers,
      acks: 0,
      requestTimeoutMs: 1000,
      batchBytes: 1024 * 1024,
    });
    const value = Buffer.alloc(900_000);
    // More data than the socket buffers of both sides hold.
    const sends = Array.from({ length: 30 }, () => producer.send({ topic: 't', value }));
    const results = await Promise.allSettled(sends);
    const errors = results.flatMap((result) => (result.status === 'rejected' ? [result.reason as VarveError] : []));
    expect(errors.length).toBeGreaterThan(0);
    for (const error of errors) expect(['OUTCOME_UNKNOWN', 'TIMEOUT']).toContain(error.code);
    await producer.close();
  });
});
