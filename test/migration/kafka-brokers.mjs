/** Three brokers of a Kafka release, with ACLs. Their plain listeners allow everything, and the SASL user "reader" has no rights yet. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { JVM_FLAGS, KafkaTopics } from '../../dist/bench/measure/survey/kafka-topics.js';
import { mavenPackage } from '../../dist/bench/peers/install.js';
import { kafka, startKafkaNode, VERSION } from '../../dist/bench/peers/kafka.js';
import { startServer } from '../../dist/bench/peers/server.js';

const version = process.env.KAFKA_VERSION ?? VERSION;
export const major = Number.parseInt(version, 10);
export const server =
  version === VERSION
    ? kafka.server
    : mavenPackage(`kafka-${version}`, [`org.apache.kafka:kafka_2.13:${version}`, 'org.slf4j:slf4j-simple:1.7.36']);

export const [PLAIN, SASL] = [19090, 19190];
export const addresses = (base) => [1, 2, 3].map((id) => `127.0.0.1:${base + id}`).join();
const QUORUM_PORT = 19000;

const common = (
  id,
  moreListeners = '',
) => `listeners=PLAINTEXT://127.0.0.1:${PLAIN + id},SASL_PLAINTEXT://127.0.0.1:${SASL + id}${moreListeners}
sasl.enabled.mechanisms=PLAIN
listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_reader="secret" user_writer="secret";
super.users=User:ANONYMOUS;User:writer
log.dirs=data
log.retention.hours=-1
log.cleaner.backoff.ms=2000
log.cleaner.dedupe.buffer.size=2000000
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=1
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
`;

const withKRaft = (id) => `${common(id, id === 1 ? `,CONTROLLER://127.0.0.1:${QUORUM_PORT}` : '')}
process.roles=broker${id === 1 ? ',controller' : ''}
node.id=${id}
controller.quorum.voters=1@127.0.0.1:${QUORUM_PORT}
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
initial.broker.registration.timeout.ms=600000
unclean.leader.election.interval.ms=1000
`;

const withZooKeeper = (id) => `${common(id)}
broker.id=${id}
zookeeper.connect=127.0.0.1:${QUORUM_PORT}
zookeeper.connection.timeout.ms=600000
authorizer.class.name=kafka.security.authorizer.AclAuthorizer
`;

/** The first broker is the controller, so that both others can be down. */
export async function startBrokers(jars, context) {
  if (major >= 3) return [1, 2, 3].map((id) => startKafkaNode(jars, context, JVM_FLAGS, id - 1, withKRaft(id)));
  const start = (name, mainClass, properties) => {
    const folder = join(context.folder, name);
    mkdirSync(folder);
    writeFileSync(join(folder, 'server.properties'), properties);
    const args = [...JVM_FLAGS, '-cp', `${jars}/*`, mainClass, 'server.properties'];
    return startServer({ name, command: 'java', args, folder }, context.cleanup);
  };
  const broker = (id) => start(`kafka-${id}`, 'kafka.Kafka', withZooKeeper(id));
  const settings = `dataDir=data\nclientPortAddress=127.0.0.1\nclientPort=${QUORUM_PORT}\nadmin.enableServer=false\n`;
  start('zookeeper', 'org.apache.zookeeper.server.ZooKeeperServerMain', settings);
  const first = broker(1);
  await (await KafkaTopics.connect(`127.0.0.1:${PLAIN + 1}`, [first])).client.close();
  return [first, broker(2), broker(3)];
}
