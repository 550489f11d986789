// ZooKeeper as a target of the torture tool. The setting is the version, and NODES is the number of servers. It needs Java and Maven.
// Its timeouts are short, its log grows in small steps, and it takes snapshots early. All that concerns durability has its default.
import { writeFileSync } from 'node:fs';
import { connectTo } from './client.mjs';
import { classPathOf } from './jars.mjs';

const QUICK_START = ['-Xmx256m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', '-XX:-UsePerfData'];
const PROPERTIES = ['jmx.log4j.disable=true', 'fastleader.maxNotificationInterval=1000', 'cnxTimeout=1000'];

export default {
  nodes: Number(process.env.NODES ?? 3),
  settings: { '3.9.6': {}, '3.9.3': {} },
  prepare: ({ node }) => writeFileSync(`${node.data}/myid`, `${node.id}\n`, { flush: true }),
  command({ node, nodes, setting }) {
    const lines = [
      ...['tickTime=300', 'initLimit=20', 'syncLimit=6', 'maxSessionTimeout=60000', 'preAllocSize=512'],
      ...['snapCount=300', 'maxClientCnxns=0', 'admin.enableServer=false'],
      ...[`dataDir=${node.data}`, `clientPortAddress=${node.host}`, `clientPort=${node.port}`],
      ...nodes.map(({ id, host, peerPort, sparePorts }) => `server.${id}=${host}:${peerPort}:${sparePorts[0]}`),
    ];
    writeFileSync(`${node.folder}/zoo.cfg`, `${lines.join('\n')}\n`);
    return [
      ...['java', ...QUICK_START, ...PROPERTIES.map((property) => `-Dzookeeper.${property}`)],
      ...['-cp', classPathOf(setting), 'org.apache.zookeeper.server.quorum.QuorumPeerMain', `${node.folder}/zoo.cfg`],
    ];
  },
  connect: ({ node }) => connectTo(node),
};
