/** Runs Varve through load drivers: each protocol listener with its usual client, and Varve's own client. */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { HOSTS } from '../../harness/cluster/hosts.js';
import { type LaunchedCluster, type LaunchOptions, launchCluster } from '../../harness/cluster/launcher.js';
import { compiled } from '../../harness/package-root.js';
import { Admin } from '../../src/client/admin/admin.js';
import type { NodeStatus } from '../../src/cluster/status.js';
import { VERSION } from '../../src/cluster/version.js';
import { activemq, jmsRow } from './activemq.js';
import type { Broker, Deployment, Row } from './broker.js';
import { kafka } from './kafka.js';
import { rabbitmq } from './rabbitmq.js';
import { rocketmq } from './rocketmq.js';
import { secureAddress, type TlsFiles, writeTlsFiles } from './tls-files.js';

const GROWTH_MS = 100;
/** V8 flags that make the young heap generation of Varve's client about as large as in the Java client's 512 MiB heap. */
const YOUNG_GENERATION = ['--min-semi-space-size=64', '--max-semi-space-size=64'];

interface VarveBroker extends Pick<Broker, 'name' | 'driver' | 'warmUpFactor'> {
  readonly launch: Pick<LaunchOptions, 'nodes' | 'listener' | 'flags'>;
  readonly row: Omit<Row, 'isDefault'>;
  /** Returns the addresses that the load driver connects to. */
  reach(
    listeners: readonly string[],
    brokers: readonly string[],
  ): Pick<Deployment, 'address' | 'otherAddresses' | 'leader'>;
}

function varveBroker({ launch, row, reach, ...broker }: VarveBroker): Broker {
  const rows = (): Row[] => [{ ...row, isDefault: false }];
  return {
    ...broker,
    role: 'listener',
    find: () => compiled('src/cli/main.js'),
    async start(program, context) {
      // Each node gets its own process group, like the other systems' servers, because the scheduler may divide CPU time by group.
      const { nodes, listeners, brokers } = await launchCluster({ ...context, ...launch, program, isGroup: true });
      return [{ ...reach(listeners, brokers), servers: nodes, version: VERSION, rows }];
    },
    external: (address) => ({ address, servers: [], rows }),
  };
}

export const varveKafka = varveBroker({
  name: 'varve-kafka',
  driver: kafka.driver,
  // The client's JVM needs the longer warm-up.
  warmUpFactor: 3,
  launch: { listener: 'kafka' },
  row: {
    name: 'Varve, Kafka listener',
    ack: 'majority-disk',
    settings: 'min.insync.replicas=2',
    options: { replicas: 3, 'min.insync.replicas': 2 },
  },
  reach: (listeners) => ({ address: listeners.join() }),
});

/** Starts nodes with a Kafka listener, and TLS on every connection. */
export async function launchWithTls(options: LaunchOptions): Promise<LaunchedCluster & { readonly files: TlsFiles }> {
  const files = await writeTlsFiles(options.folder, HOSTS * (options.nodesPerHost ?? 1));
  const names = ['--tls-cert-file', '--tls-key-file', '--kafka-tls-cert-file', '--kafka-tls-key-file'];
  const cluster = await launchCluster({
    ...options,
    listener: 'kafka',
    flags: ['--tls-ca-file', files.ca, '--kafka-allow-anonymous', ...(options.flags ?? [])],
    ownFlags: files.nodes.map((file) => names.flatMap((name) => [name, file])),
    isGroup: true,
  });
  return { ...cluster, files };
}

export const varveKafkaWithTls: Broker = {
  ...varveKafka,
  name: 'varve-kafka with TLS',
  async start(program, context) {
    const { nodes, listeners, files } = await launchWithTls({ ...context, program });
    return [{ ...varveKafka.external(secureAddress(listeners.join(), files)), servers: nodes, version: VERSION }];
  },
};

export const varveAmqp = varveBroker({
  name: 'varve-amqp',
  driver: rabbitmq.driver,
  warmUpFactor: rabbitmq.warmUpFactor,
  launch: { listener: 'amqp', flags: ['--amqp-guest'] },
  row: {
    name: 'Varve, AMQP listener',
    ack: 'majority-disk',
    settings: 'x-queue-type: quorum',
    options: { type: 'quorum' },
  },
  reach(listeners, brokers) {
    const [address, ...otherAddresses] = listeners.map((listener) => `amqp://guest:guest@${listener}`);
    return { address: address!, otherAddresses, leader: () => busiestLeader(brokers) };
  },
});

export const varveRocketmq = varveBroker({
  name: 'varve-rocketmq',
  driver: rocketmq.driver,
  warmUpFactor: rocketmq.warmUpFactor,
  launch: { listener: 'rocketmq', nodes: 1 },
  row: { name: 'Varve, RocketMQ listener', ack: 'one-disk', settings: 'one node' },
  reach: ([listener]) => ({ address: listener! }),
});

export const varveOpenWire = varveBroker({
  name: 'varve-openwire',
  driver: activemq.driver,
  warmUpFactor: 3,
  launch: { listener: 'openwire', nodes: 1 },
  row: jmsRow('Varve, OpenWire listener'),
  reach: ([listener]) => ({ address: `tcp://${listener}` }),
});

export const varveClient = varveBroker({
  name: 'varve',
  driver: () => ({
    folder: join('drivers', 'varve'),
    toolchain: { programs: [], install: '' },
    client: `varve ${VERSION}`,
    build: () => {},
    command: () => [process.execPath, ...YOUNG_GENERATION, compiled('bench/peers/varve-driver.js')],
  }),
  // A third of Kafka's warm-up in `--table`. With large batches, a node's code runs so seldom that V8 takes 30 s to optimize it.
  warmUpFactor: 6,
  launch: {},
  row: { name: 'Varve', ack: 'majority-disk', settings: '' },
  reach: (_, brokers) => ({ address: brokers.join() }),
});

/** Finds the leader of the queue under load. AMQP does not expose it, so use the fastest-growing partition. */
async function busiestLeader(brokers: readonly string[]): Promise<number> {
  const admin = new Admin({ brokers });
  const logs = async () => {
    const nodes = await Promise.all(brokers.map((_, i) => admin.status(i + 1) as Promise<NodeStatus>));
    return nodes.flatMap(({ partitions }) => partitions.filter(({ role }) => role === 'leader'));
  };
  try {
    const before = new Map((await logs()).map((log) => [`${log.topic}/${log.partition}`, log.logEnd]));
    await delay(GROWTH_MS);
    const [busiest] = (await logs())
      .map((log) => ({ ...log, growth: log.logEnd - (before.get(`${log.topic}/${log.partition}`) ?? log.logEnd) }))
      .sort((a, b) => b.growth - a.growth);
    if (!busiest?.growth) throw new Error('no partition grows');
    const { leader, replicas } = await admin.describePartition(busiest.topic, busiest.partition);
    if (replicas.some(({ state }) => state !== 'leading' && state !== 'following'))
      throw new Error('not all replicas are in sync');
    return leader - 1;
  } finally {
    await admin.close();
  }
}
