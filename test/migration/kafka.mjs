/**
 * docs/guides/from-kafka.md, from three Kafka brokers under load. The copy, a switch, two brokers and a node are killed on the way, and
 * Kafka's Java consumer judges the result. The command's user on Kafka has only the rights that the guide names.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { JVM_FLAGS, KafkaTopics } from '../../dist/bench/measure/survey/kafka-topics.js';
import { mavenPackage } from '../../dist/bench/peers/install.js';
import { MIRROR_MAKER } from '../../dist/bench/peers/kafka.js';
import { tlsOf } from '../../dist/src/cli/tls-flags.js';
import { ClusterClient } from '../../dist/src/client/cluster-client.js';
import { resolveClientOptions } from '../../dist/src/client/resolved-options.js';
import { BatchBuilder } from '../../dist/src/main.js';
import { alterCopy, copyBounds, openWriter, SUSPECT, targetTopic } from '../../dist/src/migration/target.js';
import { stampBatch } from '../../dist/src/record/record-batch.js';
import { eventually } from '../deploy/tools.mjs';
import { addresses, major, PLAIN, SASL, server, startBrokers } from './kafka-brokers.mjs';

const STREAMS = mavenPackage('kafka-streams-4.3.2', ['org.apache.kafka:kafka-streams:4.3.2']);
export const software = [server, MIRROR_MAKER, STREAMS];

/** The guide's blocks of commands, in their order. */
const STEPS = ['plan', 'copy', 'verify', 'rehearse', 'switch', 'worker', 'connector', 'force'];
/** The rights that the guide names, and what the commands say without each. */
const RIGHTS = {
  'read topic *': /lacks Read on the topic/,
  'describe_configs topic *': /lacks DescribeConfigs on the topic/,
  'describe group *': /group "count" are unknown: give the source's user Describe/,
  'describe cluster kafka-cluster': /groups may be hidden.*Describe on the cluster/,
};
const FROM = '--from "$KAFKA" --command-config kafka.properties';
const COMPACTED = { 'cleanup.policy': 'compact', 'segment.ms': 1000, 'min.cleanable.dirty.ratio': 0.01 };
/** Kafka compacts `profiles` only before the copy, so both sides must have the same records. Both compact `state` all the time. */
const TOPICS = {
  orders: { 'max.message.bytes': 9_000_000 },
  payments: {},
  clicks: { 'message.timestamp.type': 'LogAppendTime' },
  profiles: { ...COMPACTED, 'delete.retention.ms': 1000 },
  state: COMPACTED,
};
const REPLICAS = [
  [1, 2, 3],
  [2, 3, 1],
  [3, 1, 2],
];
const NAMES = Object.keys(TOPICS).join(' ');
const GROUPS = { billing: 'classic', audit: major >= 4 ? 'consumer' : 'classic' };

const say = (text) => console.log(`[${Math.round(performance.now() / 1000)} s] ${text}`);

const login = (user) => `security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="${user}" password="secret";
`;

/** Starts Clients.java. @returns a function for each cluster, which runs a command there and returns its records in order */
function javaClients({ folder, installed, cleanup }) {
  writeFileSync(join(folder, 'on-kafka'), `bootstrap.servers=${addresses(PLAIN)}\nmetadata.max.age.ms=5000`);
  const password = readFileSync(join(folder, 'varve-cluster/admin/password'), 'utf8').trim();
  writeFileSync(
    join(folder, 'on-varve'),
    `bootstrap.servers=localhost:9093
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=varve-cluster/ca.pem
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="${password}";`,
  );
  const args = [
    ...JVM_FLAGS,
    '-Dorg.slf4j.simpleLogger.defaultLogLevel=error',
    '-cp',
    `${installed[1]}/libs/*:${installed[2]}/libs/*`,
    join(import.meta.dirname, 'Clients.java'),
  ];
  const child = cleanup.spawn('java', args, { cwd: folder, stdio: ['pipe', 'pipe', 'inherit'] });
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return ['on-kafka', 'on-varve'].map((file) => async (command) => {
    child.stdin.write(`${command.replace(/^\w+/, `$& ${file}`)}\n`);
    const { value, done } = await lines.next();
    assert.ok(!done, `${file}: ${command} has failed`);
    return value.split(' ').filter(Boolean).sort();
  });
}

async function setUp(context) {
  const { env, folder, installed, shell } = context;
  const brokers = await startBrokers(`${installed[0]}/libs`, context);
  const [onKafka, onVarve] = javaClients(context);
  for (const [, name, value] of shell('. varve-cluster/admin/env; env').matchAll(/^(VARVE_\w+)=(.*)/gm))
    env[name] = value;
  env.KAFKA = addresses(SASL);
  writeFileSync(join(folder, 'kafka.properties'), login('reader'));
  const tls = tlsOf({
    tlsCaFile: env.VARVE_TLS_CA_FILE,
    tlsCertFile: env.VARVE_TLS_CERT_FILE,
    tlsKeyFile: env.VARVE_TLS_KEY_FILE,
  });
  const target = new ClusterClient(resolveClientOptions({ brokers: env.VARVE_BROKERS.split(','), ...tls }));
  const topics = await KafkaTopics.connect(addresses(PLAIN), brokers.slice(0, 1));
  /** Runs commands, and checks their exit code and output. */
  const expect = async (code, commands, ...patterns) => {
    const [error, stdout, stderr] = await new Promise((resolve) =>
      execFile('bash', ['-ec', commands], { cwd: folder, env }, (...outcome) => resolve(outcome)),
    );
    assert.equal(error?.code ?? 0, code, stdout + stderr);
    for (const pattern of patterns) assert.match(stdout + stderr, pattern);
    say(`$ ${commands.trim()}\n${stdout}`);
    return stdout + stderr;
  };
  const copied = async (name) =>
    (await copyBounds(target, await targetTopic(target, name))).reduce((sum, { end }) => sum + end, 0);
  const blocks = Object.fromEntries(STEPS.map((step, i) => [step, context.blocks[i].trim()]));
  for (const right of Object.keys(RIGHTS)) await onKafka(`allow ${right}`);
  return { ...context, blocks, brokers, onKafka, onVarve, target, topics, expect, copied };
}

/** Moves a Kafka Streams application with exactly-once while it works. On Varve it has no local state, and restores the changelog. */
async function moveStreams({ blocks, start, expect, topics, onKafka, onVarve }) {
  const names = "words totals 'count-*'";
  await topics.create(['words', 'totals'].map((name) => ({ name, replicas: REPLICAS, configs: {} })));
  await onKafka('load words transactions');
  await onKafka('count');
  await eventually(async () => assert.ok((await onKafka('values totals')).length > 300));
  await expect(0, blocks.plan, /Switch together.*\n +count-\S+-changelog count-\S+-repartition words\n/);
  const copy = start('copy-streams', blocks.copy);
  await eventually(() => assert.ok(copy.timesLogged('4 topics copying'), copy.lastWords()));
  await expect(0, blocks.verify.replace('orders', names));
  await expect(0, blocks.rehearse.replace('orders', names), /45 s of waiting/);
  await expect(1, blocks.switch.replace('orders', names), /still grows/);
  await onKafka('close');
  await onKafka('write words none 20 100');
  await onKafka('stop');
  await expect(0, blocks.switch.replace('orders', names), /"count" still has members/);
  assert.ok(await copy.endsWithin(60_000));

  await onVarve('count');
  await onVarve('write words transactions 20 100');
  const counts = new Map();
  const expected = (await onVarve('read words read_committed')).flatMap((record) => {
    const [, , key, isTombstone] = record.split(':');
    return isTombstone === 'true' ? [] : `${key}=${counts.set(key, (counts.get(key) ?? 0) + 1).get(key)}`;
  });
  await eventually(async () => assert.ok((await onVarve('values totals')).length >= expected.length));
  await onVarve('close');
  assert.deepEqual(await onVarve('values totals'), expected.sort());
  say(
    `Kafka Streams has counted each of ${expected.length} records once, ${(await onKafka('values totals')).length} of them on Kafka`,
  );
}

async function removeEachRight({ expect, topics, onKafka }) {
  await topics.create(['guarded-a', 'guarded-b'].map((name) => ({ name, replicas: [[1]], configs: {} })));
  await onKafka('write guarded-a none 1 100');
  const command = (step) => `varve migrate ${step} 'guarded-*' ${FROM}`;
  await expect(0, command('copy --once'));
  for (const [right, named] of Object.entries({
    ...RIGHTS,
    'describe topic guarded-b': /guarded-b.*lacks Describe/s,
  })) {
    await onKafka(`deny ${right}`);
    await eventually(() => expect(1, command('plan'), named));
    await expect(/^describe /.test(right) ? 0 : 1, command('copy --once'), named);
    for (const step of ['verify', 'switch --dry-run', 'switch --quiet-period 0']) await expect(1, command(step), named);
    await onKafka(`undeny ${right}`);
  }
  await eventually(() => expect(0, command('switch --quiet-period 0'), /guarded-a: switched, and open/));
}

async function fill({ topics, onKafka }) {
  await topics.create([
    // Each replica compacts on its own, so a new leader of `profiles` would have other records than those that were copied.
    ...Object.entries(TOPICS).map(([name, configs]) => ({
      name,
      replicas: name === 'profiles' ? [[1], [1], [1]] : REPLICAS,
      configs,
    })),
    { name: 'unclean', replicas: [[2, 3]], configs: { 'unclean.leader.election.enable': true } },
  ]);
  await onKafka('write profiles transactions 20 100');
  await onKafka('write orders none 40 100');
  await onKafka('write unclean none 1 100');
  await topics.client.deleteRecords('orders', 7);
  for (const codec of ['gzip', 'snappy', 'lz4', 'zstd']) await onKafka(`write clicks ${codec} 3 100000`);
  await eventually(async () => {
    await onKafka('write profiles lz4 2 100');
    assert.ok((await onKafka('read profiles read_uncommitted')).length < 130, 'Kafka has compacted');
  });
  await onKafka('set profiles min.compaction.lag.ms 86400000');
  for (const load of [
    'orders none',
    'payments transactions',
    'payments transactions',
    'clicks zstd',
    'state transactions',
  ])
    await onKafka(`load ${load}`);
  say('Kafka is under load');
}

async function copyThroughFaults({ blocks, start, expect, brokers, nodes, topics, onKafka, copied }) {
  const copy = start('copy', blocks.copy);
  const advances = async (when) => {
    const before = await eventually(() => copied('payments'));
    await eventually(async () => assert.ok((await copied('payments')) > before + 30, copy.lastWords()));
    say(`the copy advances ${when}`);
  };
  await advances('at first');
  for (const bytes of [1_500_000, 8_500_000]) await onKafka(`write orders none 1 ${bytes}`);
  await copy.kill();
  copy.start();
  await onKafka('grow clicks 4');
  await advances('after it was killed');
  await nodes[1].kill();
  await advances('after a node was killed');
  nodes[1].start();
  await brokers[2].kill();
  await onKafka('write unclean none 1 100');
  await advances('after a broker was killed');
  await eventually(async () => assert.equal(await copied('unclean'), 20));
  await expect(0, blocks.verify.replace('orders', 'unclean'));
  await brokers[1].kill();
  brokers[2].start();
  await topics.until('an unclean election', ['unclean'], ({ leader }) => leader === 3);
  await onKafka('write unclean none 3 100');
  await eventually(() =>
    assert.ok(copy.timesLogged('unclean: stopped: partition 0: the source has lost records'), copy.lastWords()),
  );
  await advances('after an unclean election has stopped one topic');
  return copy;
}

/** @returns what each group has read on Kafka */
async function switchOver({ blocks, start, expect, onKafka, target }) {
  await expect(0, `varve migrate verify orders clicks profiles ${FROM}`);
  await expect(1, blocks.switch, /still grows/);
  await onKafka('stop');
  await expect(0, blocks.verify);
  const consumed = {};
  for (const [group, protocol] of Object.entries(GROUPS)) {
    consumed[group] = await onKafka(`join orders ${group} ${protocol} earliest 200`);
    const waiting = start(`switch-${group}`, blocks.switch);
    await eventually(() => assert.ok(waiting.timesLogged(`"${group}" still has members`), waiting.lastWords()));
    await waiting.kill();
    await onKafka('leave');
  }
  const killed = start('switch', blocks.switch.replace('orders', NAMES));
  const ownerOf = async (name) => (await targetTopic(target, name)).properties['varve.migration'];
  while ((await ownerOf('orders')) === 'copying') assert.ok(killed.isRunning, killed.lastWords());
  await killed.kill();
  for (const name of Object.keys(TOPICS)) assert.ok(await ownerOf(name), `${name} is still closed`);
  say('a switch was killed');
  await expect(0, blocks.switch.replace('orders', NAMES), /orders: switched, and open for writes/);
  return consumed;
}

/** The last record of each key that is not deleted. */
function latest(records) {
  const byKey = new Map(records.map((record) => [record.split(':')[2], record]));
  return [...byKey.values()].filter((record) => !record.includes(':true:')).sort();
}

async function compare({ onKafka, onVarve, target }, consumed) {
  for (const name of Object.keys(TOPICS)) {
    for (const isolation of name === 'state' ? ['read_committed'] : ['read_committed', 'read_uncommitted']) {
      const read = (on) => on(`read ${name} ${isolation}`).then((all) => (name === 'state' ? latest(all) : all));
      const records = await read(onKafka);
      assert.ok(records.length > 0);
      assert.deepEqual(await read(onVarve), records);
      say(`${name}, ${isolation}: Java reads the same ${records.length} records at the same offsets`);
    }
    assert.equal((await targetTopic(target, name)).settings.retentionMs, -1);
  }
  const before = (await onKafka('read orders read_committed')).length;
  await onVarve('write orders none 3 1500000');
  await onVarve('write payments transactions 3 100');
  const all = await onVarve('read orders read_committed');
  assert.equal(all.length, before + 30);
  for (const [group, protocol] of Object.entries(GROUPS)) {
    const rest = await onVarve(`join orders ${group} ${protocol} none 1000000`);
    await onVarve('leave');
    assert.deepEqual([...consumed[group], ...rest].sort(), all);
    say(
      `${group} read ${consumed[group].length} records on Kafka and ${rest.length} on Varve, with none skipped or repeated`,
    );
  }
}

/** Writes each copy's records by hand, so that it has exactly one fault. */
async function forge({ topics, target, expect, onKafka, onVarve }) {
  const copies = { 'bad-missing': 'a-c', 'bad-byte': 'aBc', 'bad-retention': 'abc', 'bad-group': 'abc' };
  await topics.create(Object.keys(copies).map((name) => ({ name, replicas: [[1]], configs: {} })));
  await expect(0, `varve migrate copy --once 'bad-*' ${FROM}`);
  const batchOf = (value, offset) => {
    const builder = new BatchBuilder();
    builder.append(1_700_000_000_000, null, value);
    const batch = Buffer.from(builder.finish());
    stampBatch(batch, 0, offset, 0);
    return batch;
  };
  for (const [name, values] of Object.entries(copies)) {
    for (const value of 'abc') await topics.write(name, [batchOf(value, 0)]);
    const { writer } = await openWriter(target, await targetTopic(target, name), 0);
    for (const [offset, value] of [...values].entries()) if (value !== '-') await writer.add(batchOf(value, offset));
    await writer.flush();
  }
  await onVarve('set bad-retention retention.ms 604800000');
  await onKafka('join bad-group wrong classic earliest 3');
  await onKafka('leave');
  await expect(0, 'varve group reset wrong --protocol kafka --topic bad-group --to 2');
  await expect(
    1,
    `varve migrate verify 'bad-*' ${FROM}`,
    /offset 1 is missing/,
    /offset 1 differs in its value/,
    /-1 on the source, and 604800000/,
    /offset 3 on the source, and 2/,
  );
}

async function goBack({ blocks, folder, installed, provide, shell, start, expect, onKafka, onVarve }) {
  const java = `java ${JVM_FLAGS.join(' ')} -cp '${installed[1]}/libs/*'`;
  provide('connect-standalone.sh', `${java} org.apache.kafka.connect.cli.ConnectStandalone`);
  provide('kafka-get-offsets.sh', `${java} org.apache.kafka.tools.GetOffsetShell`);
  writeFileSync(join(folder, 'kafka.properties'), login('writer'));
  writeFileSync(join(folder, 'worker.sh'), blocks.worker);
  start('connect', 'bash worker.sh');
  await eventually(() => shell('curl -fsS http://127.0.0.1:8083/health'));
  shell(blocks.connector);
  const all = await onVarve('read orders read_committed');
  await eventually(async () => assert.equal((await onKafka('read orders read_committed')).length, all.length));
  assert.deepEqual(await onKafka('read orders read_committed'), all);
  await expect(1, blocks.verify, /^orders: NOT equal\n( {2}group .*\n)+$/);
  say('the way back has brought the newer records to Kafka, at the same offsets');
}

export async function migrate(given) {
  const context = await setUp(given);
  const { blocks, brokers, expect, target, topics } = context;
  try {
    await moveStreams(context);
    await removeEachRight(context);
    await fill(context);
    assert.doesNotMatch(await expect(0, blocks.plan, /retention.ms=-1/, /User:reader may/), /orders: /);
    const copy = await copyThroughFaults(context);
    await compare(context, await switchOver(context));
    assert.ok(await copy.endsWithin(60_000), 'the copy ends when no topic is left');
    await expect(1, `varve migrate copy unclean ${FROM}`, /other records at offset 19/);
    // The proof must lapse by itself, also if no copy has seen the election.
    await alterCopy(target, await targetTopic(target, 'unclean'), { properties: { [SUSPECT]: null } });
    await expect(1, blocks.rehearse.replace('orders', 'unclean'), /changed since it was verified/, /offset 10 differs/);
    await expect(1, blocks.switch.replace('orders', 'unclean'), /lost records that were copied/);
    await forge(context);
    await goBack(context);
    for (const broker of brokers) await broker.kill();
    await expect(
      0,
      blocks.force,
      /unclean: switched.*\n.*copied up to offset 20, last record at/,
      /unclean: the copy had stopped.*unclean election/,
    );
  } finally {
    target.close();
    await topics.client.close();
  }
}
