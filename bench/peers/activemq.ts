/**
 * ActiveMQ Classic on one node, driven by its Java client. KahaDB fsyncs its journal before it confirms a persistent message,
 * unless a consumer has acknowledged the message first.
 */
import { join } from 'node:path';
import { freePorts } from '../../harness/free-ports.js';
import { packageRoot } from '../../harness/package-root.js';
import type { ServerProcess } from '../../harness/server-process.js';
import type { Broker, Row } from './broker.js';
import { javaDriver } from './driver-build.js';
import { installedFolder, mavenPackage } from './install.js';
import type { PeerContext } from './peer.js';
import { placeData, startServer } from './server.js';

const ACTIVEMQ_VERSION = '6.3.3';
const LOGGER = 'org.slf4j:slf4j-simple:2.0.17';
const artifact = (name: string): string => `org.apache.activemq:activemq-${name}:${ACTIVEMQ_VERSION}`;
const SERVER = mavenPackage(`activemq-${ACTIVEMQ_VERSION}`, [
  ...['broker', 'kahadb-store', 'stomp'].map(artifact),
  LOGGER,
]);
export const ACTIVEMQ_CLIENT = mavenPackage(`activemq-client-${ACTIVEMQ_VERSION}`, [artifact('client'), LOGGER]);
/** The heap sizes that ActiveMQ's start script sets. */
const HEAP_FLAGS = ['-Xms64m', '-Xmx1g'];
const CONSUMERS = 4;

export const jmsRow = (name: string): Row => ({
  name,
  ack: 'one-disk',
  settings: `persistent messages, ${CONSUMERS} consumers`,
  isDefault: false,
  options: { consumers: CONSUMERS },
});
const rows = (): Row[] => [{ ...jmsRow('ActiveMQ, KahaDB'), isDefault: true }];

/** @param home the folder in which ActiveMQ is installed @returns the `host:port` of ActiveMQ's connectors, once they listen */
export async function startActiveMq(
  home: string,
  { folder, cleanup, disks }: Pick<PeerContext, 'folder' | 'cleanup' | 'disks'>,
  jvmFlags: readonly string[],
): Promise<{ openwire: string; stomp: string; server: ServerProcess }> {
  const [openwire, stomp] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string];
  const main = join(packageRoot(), 'tools/peers/java/ActivemqBroker.java');
  const args = [...jvmFlags, '-cp', join(home, 'libs', '*'), main, 'data', `tcp://${openwire}`, `stomp://${stomp}`];
  const machines = placeData(folder, disks?.[0]);
  const server = startServer({ name: 'activemq', command: 'java', args, folder, machines }, cleanup);
  await server.logged('broker ready');
  return { openwire, stomp, server };
}

export const activemq: Broker = {
  name: 'activemq',
  addressHelp: 'tcp://host:port of a running ActiveMQ broker',
  server: SERVER,
  alternative: 'give --activemq the address of a running broker',
  driver: () => javaDriver(['Activemq'], [artifact('client')]),
  warmUpFactor: 5,
  find: () => installedFolder(SERVER),

  async start(home, context) {
    const { openwire, server } = await startActiveMq(home, context, HEAP_FLAGS);
    return [{ address: `tcp://${openwire}`, servers: [server], version: ACTIVEMQ_VERSION, rows }];
  },

  external: (address) => ({ address, servers: [], rows }),
};
