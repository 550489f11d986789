// A listener with a chosen identity stands in for a node of an earlier release.
import { expect, onTestFinished, test } from 'vitest';
import { Admin } from '../../src/client/admin/admin.js';
import { MINIMUM_LEVEL } from '../../src/conventions/features.js';
import { VarveError } from '../../src/errors/errors.js';
import { dial } from '../../src/rpc/dial.js';
import { Listener } from '../../src/rpc/listener.js';
import { varve } from '../cli/varve.js';
import { TestCluster, until } from '../cluster/harness.js';

const OLD = MINIMUM_LEVEL - 1;
const HELD = { featureLevel: OLD, supportedLevel: MINIMUM_LEVEL };
const identityOf = (nodeId: number, levels: object) => ({
  clusterId: 'test',
  nodeId,
  directoryId: `${nodeId}`.repeat(32),
  incarnation: 'a'.repeat(32),
  ...levels,
});

/** It answers every request with an error that says "reached". */
async function listen(levels: object, port = 0) {
  const listener = await Listener.open({
    host: '127.0.0.1',
    port,
    identity: identityOf(1, levels),
    onConnection(connection) {
      connection.onFrame = ({ correlationId }) =>
        connection.replyError(correlationId, new VarveError('INVALID_ARGUMENT', 'reached'));
    },
  });
  onTestFinished(() => listener.close());
  return `127.0.0.1:${listener.port}`;
}

test.each([
  ['an older build', { featureLevel: OLD }],
  ['a held build', HELD],
  ['no level', {}],
])('a node refuses a peer with %s, whichever side dials, and says what to do', async (_, levels) => {
  const cluster = await TestCluster.launch(3);
  onTestFinished(() => cluster.close());
  await cluster.stopAll();
  cluster.events.length = 0;
  await listen(levels, cluster.peers[0].port);
  const node = await cluster.startNode(2);

  const refusal = { code: 'UNSUPPORTED_VERSION', message: expect.stringMatching(/cluster upgrade.*stop all nodes/) };
  const handshake = { ...identityOf(3, levels), kind: 'node', channel: 'control' };
  for (const _ of [1, 2]) await expect(dial({ ...cluster.peers[1], handshake })).rejects.toMatchObject(refusal);
  const refused = () => cluster.events.filter(({ event }) => event === 'peer-refused').map(({ details }) => details);
  await until('both are reported', () => refused().length >= 2);
  expect(refused().sort((a, b) => a.peer - b.peer)).toMatchObject([1, 3].map((peer) => ({ peer, ...refusal })));
  expect(cluster.events.filter(({ event }) => event === 'peer-up')).toEqual([]);
  expect(node.status().peers).toMatchObject([{ control: false }, { control: false }]);
});

test.each([
  ['refuses an older build', { featureLevel: OLD }, 'runs a release before Varve 0.8.0'],
  ['reaches a held build', HELD, 'reached'],
])('a client %s', async (_, levels, answer) => {
  const broker = await listen(levels);
  const admin = new Admin({ brokers: [broker] });
  onTestFinished(() => admin.close());
  await expect(admin.describeCluster()).rejects.toThrow(answer);
  const { stdout, stderr } = await varve('status', '--broker', broker);
  expect(stdout + stderr).toContain(answer);
});
