/**
 * RocketMQ: a name server and one broker with SYNC_FLUSH, which acknowledges a message when it is fsynced. The
 * broker's replication port always listens on all addresses, so both run in a network namespace, which clients enter.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Machine, ServerProcess } from '../../harness/server-process.js';
import type { Broker, Deployment, Row } from './broker.js';
import { javaDriver } from './driver-build.js';
import { installedFolder, JAVA, mavenPackage } from './install.js';
import type { PeerContext } from './peer.js';
import { placeData, startServer } from './server.js';

const VERSION = '5.5.0';
const ADDRESS = '127.0.0.1:9876';
const JVM_FLAGS = ['-Xms1g', '-Xmx1g'];
const OPENED = ['java.nio', 'sun.nio.ch', 'jdk.internal.ref'].map(
  (name) => `--add-opens=java.base/${name}=ALL-UNNAMED`,
);

const CLIENT = `org.apache.rocketmq:rocketmq-client:${VERSION}`;
export const ROCKETMQ_CLIENT = mavenPackage(`rocketmq-client-${VERSION}`, [CLIENT]);
const SERVER = {
  ...mavenPackage(
    `rocketmq-${VERSION}`,
    ['namesrv', 'broker'].map((part) => `org.apache.rocketmq:rocketmq-${part}:${VERSION}`),
  ),
  toolchain: {
    programs: [...JAVA.programs, 'unshare', 'nsenter', 'ip'],
    install: `${JAVA.install}, util-linux and iproute2`,
  },
};

/** By default the broker refuses sends that have waited for 200 ms. */
const PROPERTIES = 'waitTimeMillsInSendQueue=60000\nosPageCacheBusyTimeOutMills=60000\n';
const ROW: Row = { name: 'RocketMQ', ack: 'one-disk', settings: 'flushDiskType=SYNC_FLUSH', isDefault: false };

/** @param properties lines of the broker's configuration */
export async function startRocketmq(
  home: string,
  { folder, cleanup, disks }: Pick<PeerContext, 'folder' | 'cleanup' | 'disks'>,
  jvmFlags: readonly string[],
  properties: string,
): Promise<Required<Pick<Deployment, 'address' | 'servers' | 'launcher'>>> {
  const start = async (
    name: string,
    main: string,
    launcher: readonly string[],
    conf: string,
    machines: readonly Machine[] = [],
  ): Promise<ServerProcess> => {
    writeFileSync(join(folder, `${name}.conf`), `bindAddress=127.0.0.1\n${conf}`);
    const java = ['java', ...jvmFlags, ...OPENED, `-Duser.home=${folder}`, '-cp', join(home, 'libs', '*')];
    const [command, ...args] = [...launcher, ...java, `org.apache.rocketmq.${name}.${main}`, '-c', `${name}.conf`];
    const server = startServer({ name, command, args, folder, machines, env: { ROCKETMQ_HOME: folder } }, cleanup);
    await server.logged('boot success');
    return server;
  };
  const unshare = ['unshare', '--user', '--map-root-user', '--net', 'sh', '-c', 'ip link set lo up && exec "$@"', 'sh'];
  const nameServer = await start('namesrv', 'NamesrvStartup', unshare, 'listenPort=9876\n');
  const launcher = ['nsenter', `--target=${nameServer.pids[0]}`, '--user', '--net', '--preserve-credentials'];
  const conf = `brokerName=broker-a
namesrvAddr=${ADDRESS}
brokerIP1=127.0.0.1
brokerIP2=127.0.0.1
storePathRootDir=${join(folder, 'data')}
${properties}`;
  const broker = await start('broker', 'BrokerStartup', launcher, conf, placeData(folder, disks?.[0]));
  return { address: ADDRESS, servers: [broker], launcher };
}

export const rocketmq = {
  name: 'rocketmq',
  addressHelp: 'host:port of the name server of a running RocketMQ with SYNC_FLUSH',
  server: SERVER,
  alternative: 'give the address of a running one',
  driver() {
    const driver = javaDriver(['Rocketmq'], [CLIENT]);
    // By default the RocketMQ client would write its logs into the user's home directory.
    return {
      ...driver,
      command: (folder) => ['env', `JDK_JAVA_OPTIONS=-Duser.home=${folder}`, ...driver.command(folder)],
    };
  },
  warmUpFactor: 6,
  find: () => installedFolder(SERVER),

  async start(home, context, flush: 'SYNC_FLUSH' | 'ASYNC_FLUSH' = 'SYNC_FLUSH') {
    const started = await startRocketmq(home, context, JVM_FLAGS, `flushDiskType=${flush}\n${PROPERTIES}`);
    return [{ ...started, version: VERSION, rows: () => [ROW] }];
  },

  external: (address) => ({ address, servers: [], rows: () => [ROW] }),
} satisfies Broker;
