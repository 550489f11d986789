/** A callback that is not a function is refused when it is registered, and not at the event that would call it. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Node } from '../../src/main.js';
import { queueMachines } from '../../src/queue/main.js';
import { Shares, shareMachines } from '../../src/share/main.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { SimulatedCluster } from './simulated-cluster.js';

test('every hook refuses a callback that is not a function, and does not register it', () =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      const { node } = cluster.sim(1);
      const engine = cluster.engine(1);
      await node.cluster.createTopic('jobs', { partitions: 1 });
      const hooks: Record<string, (callback: never) => () => void> = {
        addMetrics: (callback) => node.addMetrics(callback),
        addReadinessCheck: (callback) => node.addReadinessCheck(callback),
        addActivity: (connections) => node.addActivity({ connections }),
        'addActivity, disconnect': (disconnect) => node.addActivity({ disconnect }),
        'addGroupStore, led': (led) => node.addGroupStore({ protocol: 'test', names: async () => [], led } as never),
        'addGroupStore, names': (names) => node.addGroupStore({ protocol: 'test', names, led: () => [] } as never),
        'access.watch': (callback) => node.access.watch(callback),
        'cluster.watch': (callback) => node.cluster.watch(callback),
        'partition.watch': (callback) => node.partition('jobs', 0).watch(callback),
        'channel.serve': (callback) => node.channel('test').serve(callback),
        watchBlocked: (callback) => engine.watchBlocked(callback),
        'topology.watch': (callback) => engine.topology.watch(callback),
        'share.watch': (callback) => shares.partition('g', 'jobs', 0).watch(callback),
      };
      const shares = new Shares(node, 'test');
      const refusal = (expected: string) =>
        expect.objectContaining({ code: 'INVALID_ARGUMENT', message: expect.stringContaining(expected) });

      for (const [name, register] of Object.entries(hooks)) {
        for (const bad of ['text', {}]) expect(() => register(bad as never), name).toThrow(refusal('a function'));
        register((() => []) as never)();
      }
      expect(() => node.addActivity(undefined as never)).toThrow(refusal('an object'));
      node.addActivity(Object.assign(() => {}, { connections: () => [] }))();
      await expect(node.addedMetrics()).resolves.toBeInstanceOf(Array);
      expect(node.committedOffsets()).toEqual([]);
    },
    { machines: { ...queueMachines(), ...shareMachines }, queueShards: 1 },
    { size: 1 },
  ));

test.each(['onEvent', 'authorize'])('a node whose %s is not a function does not start', async (name) => {
  const dataDirectory = join(temporaryDirectory(), 'data');
  const listen = { host: '127.0.0.1', port: 0 };
  const options = { nodeId: 1, clusterId: 'test', dataDirectory, listen, formatIfMissing: true, [name]: false };
  await expect(Node.start(options)).rejects.toMatchObject({
    code: 'INVALID_CONFIG',
    message: `${name}: invalid callback false: expected a function`,
  });
  expect(existsSync(dataDirectory)).toBe(false);
});
