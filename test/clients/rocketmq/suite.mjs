/** RocketMQ's classic clients and mqadmin, against three nodes. Both brokers check half messages every second, eight times. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { GO, install, mavenPackage } from '../../../dist/bench/peers/install.js';
import { ROCKETMQ_CLIENT, rocketmq, startRocketmq } from '../../../dist/bench/peers/rocketmq.js';
import { untilReady } from '../../../dist/harness/server-process.js';
import { launchCluster } from '../../../dist/harness/cluster/launcher.js';
import { Request } from '../../../dist/src/brokers/rocketmq/protocol/codes.js';
import { encodeHead } from '../../../dist/src/brokers/rocketmq/protocol/command.js';

/** These runs are too short for the optimizing compiler to pay off. */
export const JVM_FLAGS = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmx768m'];

const TOOLS_VERSION = '5.5.0';

const REFERENCE_PROPERTIES = `traceTopicEnable=true
enablePropertyFilter=true
transactionTimeOut=1000
transactionCheckInterval=1000
transactionCheckMax=8
mappedFileSizeCommitLog=67108864
waitTimeMillsInSendQueue=60000
`;

const VARVE_FLAGS = [
  '--rocketmq-auto-create-topics',
  '--rocketmq-transaction-timeout-ms=1s',
  '--rocketmq-transaction-check-interval-ms=1s',
  '--rocketmq-transaction-check-max=8',
];

export default {
  clients: [
    {
      name: 'java',
      package: ROCKETMQ_CLIENT,
      command: (folder) => ['java', ...JVM_FLAGS, '-cp', join(folder, 'libs', '*'), 'Scenarios.java'],
    },
    {
      name: 'delivered',
      package: ROCKETMQ_CLIENT,
      command: (folder) => ['java', ...JVM_FLAGS, '-cp', join(folder, 'libs', '*'), 'Delivered.java'],
    },
    {
      name: 'mqadmin',
      isOptional: true,
      package: mavenPackage(`rocketmq-tools-${TOOLS_VERSION}`, [`org.apache.rocketmq:rocketmq-tools:${TOOLS_VERSION}`]),
      command: (folder) => ['java', ...JVM_FLAGS, '-cp', join(folder, 'libs', '*'), 'Operations.java'],
    },
    // Go downloads the modules of go/go.mod into its own cache.
    { name: 'go', isOptional: true, needs: GO, command: () => ['go', 'run', '-C', 'go', '-buildvcs=false', '.'] },
  ],

  async startVarve(context) {
    const users = join(context.folder, 'users.yaml');
    writeFileSync(users, 'users: { alice: { password: secret } }', { mode: 0o600 });
    const flags = [...VARVE_FLAGS, '--users-file', users, '--rocketmq-allow-anonymous'];
    const { listeners, nodes } = await launchCluster({
      folder: context.folder,
      cleanup: context.cleanup,
      listener: 'rocketmq',
      flags,
    });
    await untilReady('the nodes', nodes, async () => {
      for (const listener of listeners) {
        const socket = connect(Number(listener.split(':')[1]), '127.0.0.1');
        // A node listens at once, but answers only when its cluster has formed.
        socket.write(encodeHead({ code: Request.TopicList }, 1, 0, false));
        await once(socket, 'data').finally(() => socket.destroy());
      }
    });
    context.launcher.push(...homeIn(context));
    return listeners.join(';');
  },

  async startReference(context) {
    const home = install(rocketmq.server, context.say);
    const { address, launcher } = await startRocketmq(home, context, JVM_FLAGS, REFERENCE_PROPERTIES);
    context.launcher.push(...launcher, ...homeIn(context));
    return address;
  },
};

/** The client writes its log and its broadcast offsets into the user's home. */
function homeIn({ folder }) {
  return ['env', `JDK_JAVA_OPTIONS=-Duser.home=${folder}`];
}
