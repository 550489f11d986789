import { expect, test } from 'vitest';
import { startAmqp } from '../../src/exports/amqp.js';
import { startCluster } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { varve } from './varve.js';

test('varve queue says that a node which holds queues was started without their listener', async () => {
  const dataDirectory = temporaryDirectory();
  await (await startAmqp({ dataDirectory })).close();
  const cluster = await startCluster(1, { clusterId: 'varve', dataDirectory, peers: undefined, topics: [] });
  const broker = ['--broker', ...cluster.brokers];
  // The controller keeps the AMQP address of the last run until the node has withdrawn it.
  const describe = async () => JSON.parse((await varve('cluster', 'describe', '--json', ...broker)).stdout);
  await expect.poll(async () => 'amqp' in (await describe()).nodes[0].advertised).toBe(false);
  expect(await varve('queue', 'list', ...broker)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^varve: UNKNOWN_QUEUE: .* no running node serves them: .*--stomp-listen\n$/),
  });
});
