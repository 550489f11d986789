/** docs/guides/from-kafka.md: a topic, a group that has read everything, and one that is behind. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import kafkajs from 'kafkajs';
import { mavenPackage } from '../../dist/bench/peers/install.js';
import { kafka } from '../../dist/bench/peers/kafka.js';
import { eventually, need } from '../deploy/tools.mjs';

const PARTITIONS = [0, 1, 2];
const RECORDS = 300;
/** Kafka's log starts at this offset, so that every offset changes in the migration. */
const LOG_START = 40;
const BEHIND = 250;

export const software = [
  kafka.server,
  mavenPackage('kafka-mirror-4.3.2', [
    ...['connect-mirror', 'connect-runtime', 'kafka-tools'].map((name) => `org.apache.kafka:${name}:4.3.2`),
    'org.slf4j:slf4j-simple:1.7.36',
  ]),
];

async function startKafka({ folder, shell, start }, java) {
  const properties = `process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:19093
listeners=PLAINTEXT://127.0.0.1:19092,CONTROLLER://127.0.0.1:19093
controller.listener.names=CONTROLLER
log.dirs=kafka-data
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
`;
  writeFileSync(join(folder, 'server.properties'), properties);
  shell(`${java} kafka.tools.StorageTool format -t dmFydmUtYmVuY2gtcGVlcg -c server.properties`);
  start('kafka', `${java} kafka.Kafka server.properties`);
  await eventually(() => shell('kcat -L -b 127.0.0.1:19092'));
  return '127.0.0.1:19092';
}

async function fill(address) {
  const client = new kafkajs.Kafka({ brokers: [address], logLevel: 0, retry: { retries: 20 } });
  const [admin, producer] = [client.admin(), client.producer()];
  const topic = 'orders';
  const configEntries = [{ name: 'retention.ms', value: '123456789' }];
  await admin.createTopics({ topics: [{ topic, numPartitions: 3, configEntries }], waitForLeaders: false });
  await producer.connect();
  for (const partition of PARTITIONS) {
    const record = (_, i) => ({ partition, key: `k${i}`, value: `${i}`, headers: { h: `h${i}` } });
    await producer.send({ topic, messages: Array.from({ length: RECORDS }, record) });
  }
  const at = (offset) => PARTITIONS.map((partition) => ({ partition, offset: `${offset}` }));
  // Fetch the offsets first, or kafkajs does not know the partition leaders.
  await admin.fetchTopicOffsets(topic);
  await admin.deleteTopicRecords({ topic, partitions: at(LOG_START) });
  await admin.setOffsets({ groupId: 'billing', topic, partitions: at(RECORDS) });
  await admin.setOffsets({ groupId: 'audit', topic, partitions: at(BEHIND) });
  await Promise.all([admin.disconnect(), producer.disconnect()]);
}

export async function migrate(context) {
  need('kcat');
  const { blocks, env, installed, provide, shell, start } = context;
  const [configure, mirror, describe] = blocks;
  const [broker, java] = installed.map(
    (jars) => `java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xmx384m -cp '${jars}/libs/*'`,
  );
  provide('connect-mirror-maker.sh', `${java} org.apache.kafka.connect.mirror.MirrorMaker`);
  provide('kafka-consumer-groups.sh', `${java} org.apache.kafka.tools.consumer.group.ConsumerGroupCommand`);
  env.KAFKA = await startKafka(context, broker);
  await fill(env.KAFKA);
  shell(configure);
  start('mirror-maker', mirror);

  const varve = (command) => shell(`. varve-cluster/admin/env; varve ${command}`);
  const source = `kcat -b ${env.KAFKA}`;
  const target = `kcat -b localhost:9093 -X security.protocol=sasl_ssl -X ssl.ca.location=varve-cluster/ca.pem \
    -X sasl.mechanism=SCRAM-SHA-512 -X sasl.username=admin -X sasl.password="$(cat varve-cluster/admin/password)"`;
  const records = (kcat, partition) => shell(`${kcat} -C -t orders -p ${partition} -e -q -f '%k %s %h %T\\n'`);
  await eventually(() => varve('topic describe orders'));
  await eventually(() => {
    for (const partition of PARTITIONS) assert.equal(records(target, partition), records(source, partition));
    for (const group of ['billing', 'audit']) varve(`group describe ${group}`);
  });
  assert.match(varve('topic describe orders --json'), /123456789/);
  const end = RECORDS - LOG_START;
  await eventually(() => assert.equal(shell(describe).match(new RegExp(` ${end} +${end} +0 `, 'g'))?.length, 3));

  for (const partition of PARTITIONS) shell(`echo ${RECORDS} | ${target} -P -t orders -p ${partition}`);
  const unread = (group, reset) =>
    shell(`${target} -G ${group} -X auto.offset.reset=${reset} -e -q orders`).trim().split('\n').map(Number);
  assert.deepEqual(unread('billing', 'error'), [RECORDS, RECORDS, RECORDS]);
  const audited = unread('audit', 'earliest');
  assert.equal(audited.filter((value) => value >= BEHIND).length, 3 * (RECORDS + 1 - BEHIND));
  console.log(`the group that was behind read ${audited.filter((value) => value < BEHIND).length} records again`);
}
