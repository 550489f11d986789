/**
 * RabbitMQ: three nodes with their own Erlang cookie and port mapper (epmd), apart from any RabbitMQ on the machine.
 *
 * - A quorum queue confirms a message when a majority has fsynced it.
 * - A stream confirms when a majority has written it, and never fsyncs.
 * - A classic queue, the default type, lives on one node. Version 1 of its storage, the default before 4.0, fsyncs
 *   before it confirms a persistent message; version 2 does not (`sync` in rabbit_classic_queue_store_v2.erl).
 */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, realpathSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { delimiter, dirname, join } from 'node:path';
import { freePorts } from '../../harness/free-ports.js';
import { type ServerProcess, untilReady } from '../../harness/server-process.js';
import type { Broker, Deployment, Row } from './broker.js';
import { javaDriver } from './driver-build.js';
import type { Reply } from './driver-process.js';
import { condaPackage, findInstalled } from './install.js';
import type { PeerContext } from './peer.js';
import { placeData, startServer } from './server.js';

const NODES = 3;
const SERVER = condaPackage('rabbitmq', '4.2.5', 'rabbitmq-server');
const CLIENTS = ['com.rabbitmq:amqp-client:5.38.0', 'com.rabbitmq:stream-client:1.13.2'];
/** Erlang flags that turn off busy waiting, as RabbitMQ advises for machines that are shared with other processes. */
const NO_BUSY_WAITING = '+sbwt none +sbwtdcpu none +sbwtdio none';

interface Ports {
  readonly amqp: number;
  readonly stream: number;
  readonly distribution: number;
}

/** RabbitMQ's rows in the result table. Without `streamPort`, the stream is written over AMQP. */
function rows(info: Reply, streamPort: number | undefined): Row[] {
  return [
    {
      name: 'RabbitMQ, quorum queue',
      ack: 'majority-disk',
      settings: 'x-queue-type: quorum',
      isDefault: false,
      options: { type: 'quorum' },
    },
    {
      name: 'RabbitMQ, stream',
      ack: 'majority-memory',
      settings: streamPort === undefined ? 'over AMQP' : 'stream protocol',
      isDefault: false,
      options: { type: 'stream', ...(streamPort !== undefined && { streamPort }) },
    },
    {
      name: 'RabbitMQ, classic queue',
      ack: Number.parseInt(info['version'] ?? '', 10) < 4 ? 'one-disk' : 'one-memory',
      settings: 'persistent messages',
      isDefault: true,
      options: { type: 'classic' },
    },
  ];
}

/** Resolves the real start script. Distribution packages link to a wrapper that changes the user and directory. */
function unwrapped(program: string): string {
  const script = join(dirname(realpathSync(program)), 'rabbitmq-server');
  return existsSync(script) ? script : program;
}

function nodeName(index: number): string {
  return `varve-bench-${index + 1}@localhost`;
}

/** Writes a node's configuration into `home` and returns its environment. */
function configure(home: string, index: number, ports: Ports): NodeJS.ProcessEnv {
  const seed = `cluster_formation.peer_discovery_backend = classic_config
cluster_formation.classic_config.nodes.1 = ${nodeName(0)}
cluster_formation.classic_config.nodes.2 = ${nodeName(index)}
`;
  writeFileSync(join(home, 'plugins'), '[rabbitmq_stream].\n');
  writeFileSync(
    join(home, 'rabbitmq.conf'),
    `listeners.tcp.1 = 127.0.0.1:${ports.amqp}
stream.listeners.tcp.1 = 127.0.0.1:${ports.stream}
stream.advertised_host = 127.0.0.1
stream.advertised_port = ${ports.stream}
distribution.listener.interface = 127.0.0.1
${index === 0 ? '' : seed}`,
  );
  return {
    RABBITMQ_NODENAME: nodeName(index),
    RABBITMQ_DIST_PORT: `${ports.distribution}`,
    RABBITMQ_CONF_ENV_FILE: join(home, 'none'),
    RABBITMQ_CONFIG_FILE: join(home, 'rabbitmq.conf'),
    RABBITMQ_ADVANCED_CONFIG_FILE: join(home, 'none.config'),
    RABBITMQ_ENABLED_PLUGINS_FILE: join(home, 'plugins'),
    RABBITMQ_PLUGINS_EXPAND_DIR: join(home, 'plugins-expand'),
    RABBITMQ_GENERATED_CONFIG_DIR: join(home, 'config'),
    RABBITMQ_MNESIA_BASE: join(home, 'data'),
    RABBITMQ_LOG_BASE: home,
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: NO_BUSY_WAITING,
  };
}

async function reach(port: number): Promise<void> {
  const socket = connect(port, '127.0.0.1');
  await once(socket, 'connect');
  socket.destroy();
}

export async function startRabbitMq(
  program: string,
  { folder, cleanup, disks }: PeerContext,
  count: number,
): Promise<Deployment> {
  writeFileSync(join(folder, '.erlang.cookie'), randomBytes(16).toString('hex'), { mode: 0o400 });
  const [mapperPort, ...free] = await freePorts(1 + 3 * count);
  const nodes = Array.from({ length: count }, (_, i): Ports => {
    const [amqp, stream, distribution] = free.slice(3 * i) as [number, number, number];
    return { amqp, stream, distribution };
  });
  const shared = {
    HOME: folder,
    // A conda environment has its Erlang beside the server.
    PATH: `${dirname(program)}${delimiter}${process.env['PATH']}`,
    ERL_EPMD_PORT: `${mapperPort}`,
    ERL_EPMD_ADDRESS: '127.0.0.1',
  };
  // Erlang would otherwise start epmd as a daemon and leave it running.
  const mapper = startServer({ name: 'epmd', command: 'epmd', args: [], env: shared, folder }, cleanup);
  await untilReady('epmd', [mapper], () => reach(mapperPort as number));
  const servers: ServerProcess[] = [];
  for (const [i, ports] of nodes.entries()) {
    const name = `rabbitmq-${i + 1}`;
    const home = join(folder, name);
    mkdirSync(home);
    const env = { ...shared, ...configure(home, i, ports) };
    const machines = placeData(home, disks?.[i]);
    servers.push(startServer({ name, command: unwrapped(program), args: [], env, folder: home, machines }, cleanup));
    // A node opens its AMQP port only after it has joined the first node's cluster.
    await untilReady(name, servers, () => reach(ports.amqp));
  }
  const [address, ...otherAddresses] = nodes.map(({ amqp }) => `amqp://guest:guest@127.0.0.1:${amqp}`);
  // By default a queue's first leader is on the node of the connection that declares it.
  const leader = async (): Promise<number> => 0;
  return { address: address!, otherAddresses, servers, leader, rows: (info) => rows(info, nodes[0]!.stream) };
}

export const rabbitmq: Broker = {
  name: 'rabbitmq',
  addressHelp: 'amqp://user:password@host:port[?stream_port=N] of a running RabbitMQ node',
  server: SERVER,
  alternative: 'put rabbitmq-server on the PATH',
  driver: () => javaDriver(['Rabbitmq', 'RabbitmqStreams'], CLIENTS),
  warmUpFactor: 2,
  find: () => findInstalled(SERVER, 'rabbitmq-server'),

  start: async (program, context) => [await startRabbitMq(program, context, NODES)],

  external(address) {
    const streamPort = /[?&]stream_port=(\d+)/.exec(address)?.[1];
    return { address, servers: [], rows: (info) => rows(info, streamPort === undefined ? undefined : +streamPort) };
  },
};
