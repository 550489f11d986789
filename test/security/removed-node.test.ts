/**
 * A node's certificate grants all rights. Regression: that was checked only on connecting, so a removed node kept full access for
 * as long as its connection lasted.
 */
import { expect, test } from 'vitest';
import { FrameType } from '../../src/rpc/protocol.js';
import { freePorts, startCluster } from '../cluster/harness.js';
import { Authority } from './authority.js';

test('the certificate of a node that was removed allows nothing more, also over an open connection', async () => {
  const authority = new Authority();
  const cluster = await startCluster(1, { tls: authority.node(1), authorize: () => false });
  await cluster.leader();
  const [operator, removed] = [await cluster.client(1, authority.node(1)), authority.node(2)];
  const change = async (command: object): Promise<unknown> => operator.connection.request(FrameType.Command, [command]);
  await change({ type: 'add-node', node: 2, host: '127.0.0.1', port: (await freePorts(1))[0] });
  const { connection } = await cluster.client(1, removed);
  await connection.request(FrameType.Status, []);
  await change({ type: 'remove-node', node: 2 });
  await expect(connection.request(FrameType.Status, [])).rejects.toMatchObject({ code: 'NOT_AUTHORIZED' });
});
