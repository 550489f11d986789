/**
 * Storing the initial voters on a failed or full disk. After a disk failure, the node must report it and leave Raft, but keep
 * running. On a full disk, it must continue once there is space.
 */
import { expect, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { CopyReferee } from '../../../torture/sim/copy-referee.js';
import { EventLoop } from '../../../torture/sim/event-loop.js';
import { runToEnd } from '../../../torture/sim/microtasks.js';
import { SimMachine } from '../../../torture/sim/sim-machine.js';
import { SimNetwork } from '../../../torture/sim/sim-network.js';
import { SimNode } from '../../../torture/sim/sim-node.js';

function loneNode() {
  const loop = new EventLoop();
  const machine = new SimMachine(loop, 'n1', 1, new Prng(1));
  const network = new SimNetwork(loop, new Prng(2));
  network.add(machine);
  const events: string[] = [];
  const listen = { host: 'n1', port: 1 };
  const topics = [{ name: 't' }];
  const options = { nodeId: 1, clusterId: 'c', dataDirectory: '/n1', listen, topics, formatIfMissing: true };
  const node = new SimNode(
    machine,
    network,
    { ...options, allowPlaintext: true },
    {
      referee: new CopyReferee(loop, (error) => events.push(error.message)),
      onEvent: (_, { event }) => void events.push(event),
      onEnd: (_, error) => void events.push(error.message),
    },
  );
  return { node, events, runTo: (simulatedMs) => runToEnd(() => loop.now < simulatedMs && loop.step()) };
}

test.each(['write', 'sync'])(
  'a failed %s of the founding file is reported as a disk failure, and the node keeps running',
  async (failing) => {
    const { node, events, runTo } = loneNode();
    node.faults = ({ operation, path }) => (operation === failing && path.startsWith('founding') ? 'EIO' : undefined);
    node.start();
    await runTo(1000);
    expect(events).toEqual(['disk-failed']);
    expect(node.node?.status().diskFailure).toContain('EIO');
  },
);

test('a cluster bootstraps once the disk has room for its founding file', async () => {
  const { node, events, runTo } = loneNode();
  node.faults = ({ operation, path }) => (operation === 'create' && path.startsWith('founding') ? 'ENOSPC' : undefined);
  node.start();
  await runTo(2500);
  expect(new Set(events)).toEqual(new Set(['founding-delayed']));
  node.faults = undefined;
  await runTo(5000);
  expect(events).toContain('founded');
  expect(node.node?.status().partitions[0]?.role).toBe('leader');
});
