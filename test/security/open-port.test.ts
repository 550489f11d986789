// A node's own port has no login without certificates, so it must not be reachable beside users, logins or ACLs.
import { expect, test } from 'vitest';
import { resolveNodeOptions } from '../../src/cluster/node-options.js';
import { resolveListenerOptions } from '../../src/listener/options.js';
import { NO_QUEUES, SimulatedCluster } from '../cluster/simulated-cluster.js';

const listen = { host: '0.0.0.0', port: 9101 };
const EXPOSED = {
  nodeId: 1,
  clusterId: 'c',
  dataDirectory: 'd',
  listen,
  peers: [{ id: 1, host: 'n1', port: 9101 }],
  allowPlaintext: true,
};
const REFUSAL = /would not apply on the node's own port: it is bound to \S+ without certificates.*--allow-anonymous/;
const USER = { type: 'set-user', name: 'ada', password: 'a long password' };
const RULE = { type: 'add-rule', rule: { who: 'User:ada', may: 'all', on: 'topic', name: 'a', isPrefix: false } };

test.each([
  { usersFile: 'users.yaml' },
  { accessFile: 'access.yaml' },
  { authorize: () => true },
  { enforceAcls: 'on' },
  { tokens: { issuer: 'https://login.example.com', audience: 'varve' } },
])('%o is refused, unless the port is on loopback, has certificates, or is open by name', (protection) => {
  const resolve = (more) => () => resolveNodeOptions({ ...EXPOSED, ...protection, ...more });
  expect(resolve({})).toThrow(REFUSAL);
  const tls = { certFile: 'c', keyFile: 'k', caFile: 'ca' };
  for (const more of [{ allowAnonymous: true }, { tls }, { listen: { ...listen, host: '127.0.0.1' } }])
    expect(resolve(more)).not.toThrow();
});

test('a listener with logins is refused too, even on loopback', () => {
  const node = resolveNodeOptions(EXPOSED);
  const tls = { certFile: 'c', keyFile: 'k', caFile: 'ca' };
  for (const logins of [{ requireLogin: true }, { users: { ada: 'secret' } }, { tls }]) {
    expect(() => resolveListenerOptions(node, 'kafka', logins)).toThrow(REFUSAL);
    expect(() => resolveListenerOptions({ ...node, allowAnonymous: true }, 'kafka', logins)).not.toThrow();
  }
  expect(() => resolveListenerOptions(node, 'kafka', { listen, allowAnonymous: true })).not.toThrow();
});

test('such a node stores no first user or rule. If a peer does, it runs on with a warning, and does not start again', () =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      const [closed, open] = [cluster.sim(1), cluster.sim(2)];
      for (const change of [USER, RULE]) await expect(closed.node.access.change([change])).rejects.toThrow(REFUSAL);
      await closed.node.access.change([{ type: 'set-vhost', vhost: { name: 'shop' } }]);
      expect(await open.node.access.describe()).toMatchObject({ users: [], rules: [] });

      await open.node.access.change([RULE]);
      expect(closed.node.status().health).toMatchObject({ reasons: [], warnings: [expect.stringMatching(REFUSAL)] });
      await closed.node.access.change([USER]);
      await closed.stop();
      closed.start();
      await cluster.until(() => closed.exitError !== undefined);
      expect(closed.exitError.message).toMatch(REFUSAL);
    },
    (id) => ({ ...NO_QUEUES, allowAnonymous: id !== 1 }),
  ));
