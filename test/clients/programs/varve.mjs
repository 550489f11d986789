/** Three nodes of Varve for generated programs. Clients use the first node that answers, so a kill takes the node that they are on. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { launchCluster } from '../../../dist/harness/cluster/launcher.js';
import { untilReady } from '../../../dist/harness/server-process.js';
import { Admin } from '../../../dist/src/main.js';

export async function reach(address) {
  const [host, port] = address.split(':');
  const socket = connect(Number(port), host);
  await once(socket, 'connect');
  socket.destroy();
}

/** Wraps a real broker's process: a kill is followed by a restart. @param whenReady resolves when it serves clients */
export async function restartable(
  server,
  address,
  whenReady = () => untilReady(server.name, [server], () => reach(address)),
) {
  await whenReady(1);
  let starts = 1;
  async function kill() {
    await server.kill();
    server.start();
    await whenReady(++starts);
  }
  return { addresses: [address], kill };
}

/** @param program the main.js of another build */
export async function startVarve({ listener, flags }, { folder, cleanup }, program) {
  const { nodes, listeners, brokers } = await launchCluster({ folder, cleanup, listener, flags, program });
  async function whenReady() {
    await untilReady('the nodes', nodes, () => Promise.all(listeners.map(reach)));
    const admin = new Admin({ brokers });
    await untilReady('the nodes', nodes, async () => {
      const { featureLevel, nodes: known } = await admin.describeCluster();
      if (featureLevel < 9 || !known.every(({ isUp }) => isUp)) throw new Error('the cluster has not formed');
    }).finally(() => admin.close());
  }
  await whenReady();
  return {
    addresses: listeners,
    kill: () => nodes[0].kill(),
    async recover() {
      nodes[0].start();
      await whenReady();
    },
  };
}
