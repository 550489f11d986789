import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { NodeLink } from '../../src/client/node-link.js';
import { systemEnvironment } from '../../src/system/environment.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { TestCluster } from '../cluster/harness.js';

test('a connection whose peer disappeared without a TCP reset is replaced', async () => {
  const cluster = await TestCluster.start(1);
  onTestFinished(() => cluster.close());
  const swallow = [];
  const proxy = createServer((client) => {
    const node = connect(cluster.node(1).port, '127.0.0.1');
    client.on('error', () => {}).on('close', () => node.destroy());
    client.pipe(node.on('error', () => {})).pipe(client);
    swallow.push(() => client.unpipe(node).resume());
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void proxy.close());
  await once(proxy, 'listening');

  let tick = () => {};
  const every = (ms, callback) => {
    if (ms === 1000) tick = callback;
    return systemEnvironment.every(ms, ms === 1000 ? () => {} : callback);
  };
  const link = new NodeLink({
    host: '127.0.0.1',
    port: proxy.address().port,
    handshake: {
      kind: 'client',
      channel: 'client',
      clusterId: '',
      nodeId: 0,
      directoryId: '',
      incarnation: '1'.repeat(32),
    },
    environment: { ...systemEnvironment, every },
    dialTimeoutMs: 60_000,
  });
  onTestFinished(() => link.close());
  const ask = (timeoutMs) => link.request(FrameType.DescribeReplica, ['events', 0], timeoutMs);
  const askInVain = (stalls) => {
    const asking = ask(20);
    for (let i = 0; i < stalls; i++) tick();
    return expect(asking).rejects.toMatchObject({ code: 'TIMEOUT' });
  };

  await ask(60_000);
  tick();
  swallow[0]();
  await askInVain(9);
  expect(link.isOpen).toBe(true);
  await askInVain(1);
  await ask(60_000);
  expect(swallow).toHaveLength(2);
});
