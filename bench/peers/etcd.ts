/** etcd: a key-value store on Raft, with a key per record. A put is acknowledged when a majority has fsynced it. */
import { type StartedNodes, startNodes } from '../../harness/target/nodes.js';
import type { Target } from '../../harness/target/target.js';
import type { Broker, Row } from './broker.js';
import { goDriver } from './driver-build.js';
import type { Reply } from './driver-process.js';
import { findInstalled, goPackage } from './install.js';
import type { PeerContext } from './peer.js';

const NODES = 3;
const SERVER = goPackage('etcd', '3.7.5', 'go.etcd.io/etcd/server/v3', 'etcd');
/** etcd's storage quota is raised, because a long run writes more than the default of 2 GiB. */
const QUOTA_BYTES = 8 * 2 ** 30;

function rows(info: Reply): Row[] {
  const ack = Number(info['nodes']) < NODES ? 'one-disk' : 'majority-disk';
  return [{ name: 'etcd, a key per record', ack, settings: 'defaults', isDefault: true }];
}

export function startEtcd(program: string, context: PeerContext, count: number): Promise<StartedNodes> {
  const command: Target['command'] = ({ node, nodes }) => {
    const [client, peer] = [`http://${node.host}:${node.port}`, `http://${node.host}:${node.peerPort}`];
    return [
      ...[program, '--name', `etcd-${node.id}`, '--data-dir', node.data, '--log-level', 'error'],
      ...['--initial-cluster', nodes.map(({ id, host, peerPort }) => `etcd-${id}=http://${host}:${peerPort}`).join()],
      ...['--listen-client-urls', client, '--advertise-client-urls', client],
      ...['--listen-peer-urls', peer, '--initial-advertise-peer-urls', peer],
      ...['--quota-backend-bytes', QUOTA_BYTES],
    ];
  };
  return startNodes({ nodes: count, command }, 'etcd', context);
}

export const etcd: Broker = {
  name: 'etcd',
  addressHelp: 'host:port,… of running etcd nodes',
  server: SERVER,
  alternative: 'put etcd on the PATH',
  driver: () => goDriver('etcd', 'go.etcd.io/etcd/client/v3'),
  warmUpFactor: 0.1,
  find: () => findInstalled(SERVER, 'etcd'),

  async start(program, context) {
    return [{ ...(await startEtcd(program, context, NODES)), rows }];
  },

  external: (address) => ({ address, servers: [], rows }),
};
