/**
 * RocketMQ 5's gRPC clients. The address is "endpoints;broker;name server": the programs create their topics and groups with the
 * classic protocol. Against Varve, the Java client uses TLS, as by default, on a plain-text port.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { install, mavenPackage } from '../../../dist/bench/peers/install.js';
import { rocketmq, startRocketmq } from '../../../dist/bench/peers/rocketmq.js';
import { startServer } from '../../../dist/bench/peers/server.js';
import classic from '../rocketmq/suite.mjs';

const JVM_FLAGS = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmx768m'];
const PROXY = mavenPackage('rocketmq-proxy-5.5.0', ['org.apache.rocketmq:rocketmq-proxy:5.5.0']);
const PROXY_SETTINGS = { rocketMQClusterName: 'DefaultCluster', proxyMode: 'cluster', grpcServerPort: 8081 };
/** The proxy registers a producer only at its next heartbeat, and transaction checks before that count as attempts. */
const BROKER_PROPERTIES = `enablePropertyFilter=true
transactionTimeOut=1000
transactionCheckInterval=1000
transactionCheckMax=200
mappedFileSizeCommitLog=67108864
waitTimeMillsInSendQueue=60000
`;

export default {
  clients: [
    { name: 'node', command: () => [process.execPath, 'scenarios.mjs'] },
    {
      name: 'java',
      package: mavenPackage('rocketmq-client-java-5.2.2', ['org.apache.rocketmq:rocketmq-client-java:5.2.2']),
      command: (folder) => ['java', ...JVM_FLAGS, '-cp', join(folder, 'libs', '*'), 'Scenarios.java'],
    },
  ],

  /** One address for each of the three nodes. */
  startVarve: classic.startVarve,

  async startReference(context) {
    const { folder, cleanup, launcher, say } = context;
    const libs = join(install(PROXY, say), 'libs', '*');
    const started = await startRocketmq(install(rocketmq.server, say), context, JVM_FLAGS, BROKER_PROPERTIES);
    const namesrvAddr = started.address;
    launcher.push(...started.launcher, 'env', `JDK_JAVA_OPTIONS=-Duser.home=${folder}`);
    writeFileSync(join(folder, 'proxy.json'), JSON.stringify({ ...PROXY_SETTINGS, namesrvAddr }));
    const java = ['java', ...JVM_FLAGS, '-cp', libs, 'org.apache.rocketmq.proxy.ProxyStartup', '-pc', 'proxy.json'];
    const [command, ...args] = [...launcher, ...java];
    const env = { ROCKETMQ_HOME: folder, RMQ_PROXY_HOME: folder };
    await startServer({ name: 'proxy', command, args, folder, machines: [], env }, cleanup).logged('successfully');
    return `127.0.0.1:8081;127.0.0.1:10911;${namesrvAddr}`;
  },
};
