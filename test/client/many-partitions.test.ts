// A node accepts 1,024 concurrent requests per connection, and refuses more. A consumer with one fetch per partition must queue
// the excess, or `poll` would fail with TIMEOUT.
import { expect, test } from 'vitest';
import { FrameType } from '../../src/rpc/protocol.js';
import { sleep } from '../cluster/harness.js';
import { adminOf } from './clients.js';
import { simulateFake } from './fake-cluster.js';

test('requests beyond the concurrency limit of a node are queued in the client', async () => {
  const cluster = await simulateFake(1, { t: 1 });
  const admin = adminOf(cluster, { requestTimeoutMs: 600_000 });
  await admin.waitForLeader('t', 0);
  const held: (() => void)[] = [];
  cluster.intercept = ({ type, proceed }) => type === FrameType.ListOffsets && held.push(proceed) > 0;
  const answers = Promise.all(Array.from({ length: 1100 }, () => admin.listOffsets('t', 0, 'latest')));
  await sleep(100);
  expect(held).toHaveLength(1000);
  cluster.intercept = undefined;
  for (const proceed of held) proceed();
  expect(await answers).toHaveLength(1100);
});
