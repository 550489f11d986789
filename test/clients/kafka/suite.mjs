/**
 * Kafka's clients. Each library runs the same four scenarios:
 *
 * - produce: three records in each codec that it has, with a key, a header, a timestamp and a null value; reads them back.
 * - group: two members share four partitions and commit; one leaves, and the other resumes from its offsets.
 * - seek: to an offset, to both ends and to a time.
 * - transactions: a commit with consumed offsets, an abort and a fenced producer; reads at both isolation levels.
 *
 * `java-share` runs KafkaShareConsumer and kafka-share-groups.sh, and `franz-go-share` that library's own tests of share groups.
 * The `advice-` clients follow the benchmark's advice over connections that break.
 * `requests` is not a library: it sends error cases and boundary values through the project's codec.
 */
import { join } from 'node:path';
import { GO, install, mavenPackage, runTool } from '../../../dist/bench/peers/install.js';
import { kafka, startKafka } from '../../../dist/bench/peers/kafka.js';
import { untilReady } from '../../../dist/harness/server-process.js';
import { startDevCluster } from '../dev-cluster.mjs';
import { Metadata } from './requests/protocol.mjs';
import { NODES, Session } from './requests/session.mjs';

/** These runs are too short for the optimizing compiler to pay off. */
const JVM_FLAGS = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmx512m'];

/** Replicate as Varve does by default, and start groups and time out transactions sooner. The last line is Kafka's default. */
const REFERENCE_PROPERTIES = `default.replication.factor=3
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
share.coordinator.state.topic.num.partitions=3
group.initial.rebalance.delay.ms=0
transaction.abort.timed.out.transaction.cleanup.interval.ms=1000
log.segment.delete.delay.ms=60000
`;

export const JAVA_CLIENT = mavenPackage('kafka-clients-4.4.0', [
  'org.apache.kafka:kafka-clients:4.4.0',
  'org.slf4j:slf4j-simple:1.7.36',
]);

export const JAVA_TOOLS = mavenPackage('kafka-tools-4.4.0', [
  'org.apache.kafka:kafka-tools:4.4.0',
  'org.slf4j:slf4j-simple:1.7.36',
]);

/** Version 2 of @platformatic/kafka needs a later Node.js than Varve does, so one is installed beside it. */
const NODE_PACKAGE = `node-linux-${process.arch}`;
export const platformatic = (version) => ({
  folder: `platformatic-kafka-${version}`,
  toolchain: { programs: ['npm'], install: 'install npm' },
  build: (folder) =>
    runTool('npm', ['install', '--prefix', '.', `@platformatic/kafka@${version}`, `${NODE_PACKAGE}@24`], folder),
});
export const nodeBeside = (folder) => join(folder, 'node_modules', NODE_PACKAGE, 'bin/node');

export const CONFLUENT = {
  folder: 'confluent-kafka-python-2.16.2',
  toolchain: { programs: ['python3'], install: 'install Python 3 with pip' },
  build: (folder) => runTool('python3', ['-m', 'pip', 'install', '--target', '.', 'confluent-kafka==2.16.2'], folder),
};

const KCAT = { programs: ['kcat'], install: 'install kcat 1.7 or later' };

/** Go downloads the modules of go/go.mod into its own cache. */
const goClient = (name) => ({
  name,
  isOptional: true,
  needs: GO,
  command: () => ['go', 'run', '-C', 'go', '-buildvcs=false', `./${name}`],
});

/** Resolves when all of Kafka's nodes know each other. */
export async function whenReady({ address, servers }) {
  const session = new Session(address.split(','), '', 'start');
  await untilReady('Kafka', servers, async () => {
    for (const to of NODES) {
      const { brokers } = await session.send(Metadata, 12, { topics: [] }, { to });
      if (brokers.length < NODES.length) throw new Error(`only ${brokers.length} nodes have joined`);
    }
  });
  session.close();
}

export default {
  clients: [
    { name: 'requests', command: () => [process.execPath, 'requests/main.mjs'] },
    {
      name: 'java',
      package: JAVA_CLIENT,
      command: (folder) => ['java', ...JVM_FLAGS, '-cp', join(folder, 'libs', '*'), 'Scenarios.java'],
    },
    {
      name: 'java-share',
      package: JAVA_TOOLS,
      command: (folder) => ['java', ...JVM_FLAGS, '-cp', join(folder, 'libs', '*'), 'ShareScenarios.java'],
    },
    { name: 'kafkajs', command: () => [process.execPath, 'kafkajs.mjs'] },
    {
      name: 'kcat',
      needs: KCAT,
      command: () => [process.execPath, 'kcat.mjs'],
    },
    {
      name: 'advice-java',
      package: JAVA_CLIENT,
      command: (folder) => [
        process.execPath,
        'advice.mjs',
        'java',
        'java',
        ...JVM_FLAGS,
        '-cp',
        join(folder, 'libs', '*'),
      ],
    },
    { name: 'advice-librdkafka', needs: KCAT, command: () => [process.execPath, 'advice.mjs', 'librdkafka'] },
    { name: 'advice-kafkajs', command: () => [process.execPath, 'advice.mjs', 'kafkajs'] },
    {
      name: 'platformatic',
      isOptional: true,
      package: platformatic('2.15.0'),
      command: (folder) => [nodeBeside(folder), 'platformatic.mjs', folder],
    },
    goClient('franz-go'),
    { name: 'franz-go-share', isOptional: true, needs: GO, command: () => [process.execPath, 'franz-go-share.mjs'] },
    goClient('sarama'),
    {
      name: 'confluent',
      isOptional: true,
      package: CONFLUENT,
      command: (folder) => ['env', `PYTHONPATH=${folder}`, 'python3', 'confluent.py'],
    },
  ],

  startVarve: async (context) => (await startDevCluster('--kafka', context)).join(','),

  async startReference(context) {
    const jars = kafka.find() ?? join(install(kafka.server, context.say), 'libs');
    const { address, servers } = await startKafka(jars, context, JVM_FLAGS, REFERENCE_PROPERTIES);
    await whenReady({ address, servers });
    return address;
  },
};
