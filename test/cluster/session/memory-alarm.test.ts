import { expect, test } from 'vitest';
import { Consumer, Producer } from '../../../src/main.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

test('during the memory alarm, a new consumer group waits and an existing one continues', () =>
  SimulatedCluster.run(
    1,
    async (sim) => {
      const committed: string[] = [];
      const consume = async (name: string): Promise<void> => {
        await new Producer(...sim.client()).send({ topic: 'events', value: 'x' });
        const consumer = new Consumer(...sim.client({ topic: 'events', name, from: 'earliest' }));
        await consumer[Symbol.asyncIterator]().next();
        await consumer.commit();
        await consumer.close();
        committed.push(name);
      };
      await consume('known');
      const { memory } = sim.sim(1).node;
      const release = memory.track('test', () => memory.limitBytes);
      await sim.sleep(1000);
      expect(memory.usage().holders.find(({ name }) => name === 'committed-offsets').bytes).toBeGreaterThan(0);
      const consuming = [consume('new'), consume('known')];
      await sim.sleep(3000);
      expect(committed).toEqual(['known', 'known']);
      release();
      await Promise.all(consuming);
    },
    { ...NO_QUEUES, heartbeatMs: 200 },
  ));
