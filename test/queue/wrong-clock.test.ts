/** A cluster that restarts with only two nodes, whose clocks disagree. Times are simulated. */
import { expect, test } from 'vitest';
import { type JmsMessage, toStored } from '../../src/brokers/activemq/jms/message.js';
import { simulate } from './simulate.js';

test.each([-3_600_000, 3_600_000])(
  'a delay is not shortened when the third node corrects a clock that is %i ms off',
  (offMs) =>
    simulate(3, async (cluster) => {
      const { queue } = await cluster.engine(1).declare('timers');
      for (const id of [1, 2, 3]) cluster.sim(id).kill();
      cluster.sim(2).machine.wallOffsetMs = offMs;
      await cluster.sleep(20_000);
      for (const id of [1, 2]) cluster.sim(id).start();
      await cluster.until(() => cluster.engine(1));
      await cluster.engine(1).publish([queue], { body: Buffer.from('later'), delayMs: 5000 });
      const sentAt = cluster.now;
      let waitedMs = 0;
      await cluster.engine(1).consume(queue, { onDelivery: () => (waitedMs = cluster.now - sentAt) });
      cluster.sim(3).start();
      await cluster.until(() => waitedMs > 0);
      expect(waitedMs).toBeGreaterThan(4900);
    }),
);

test("after two wrong clocks shift cluster time, a JMS producer's resend is still dropped, and one under a reusable name is stored", () =>
  simulate(3, async (cluster) => {
    const { queue } = await cluster.engine(1).declare('repeats');
    const send = async (text: string, sequence: number): Promise<void> => {
      const body = Buffer.from(text);
      const jms = { kind: 'bytes', body, destination: { type: 'queue', name: 'repeats' } } as JmsMessage;
      await cluster.engine(1).publish([queue], toStored(jms, 0, 0, { producer: 'jms', sequence }));
      await cluster.engine(1).publish([queue], { body, producer: 'reused', sequence });
    };
    await send('first', 1);
    for (const id of [1, 2, 3]) cluster.sim(id).kill();
    cluster.sim(1).machine.wallOffsetMs = -600_000;
    cluster.sim(2).machine.wallOffsetMs = 3_600_000;
    for (const id of [1, 2]) cluster.sim(id).start();
    await cluster.until(() => cluster.engine(1));
    await send('again', 1);
    await send('next', 2);
    const bodies: string[] = [];
    await cluster
      .engine(1)
      .consume(queue, { prefetch: 10, onDelivery: ({ message }) => bodies.push(`${message.body}`) });
    await cluster.until(() => bodies.filter((body) => body === 'next').length === 2);
    expect(bodies).toEqual(['first', 'first', 'again', 'next', 'next']);
  }));
