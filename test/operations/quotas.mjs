// Kafka's config tool sets a quota. A greedy producer must then get it within 10 %, over Kafka (the Java client) and over AMQP, and a light
// producer beside it may have at most twice the p99 that it has alone. Run it on an idle machine. It needs Java and Maven.
//
//   node test/operations/quotas.mjs [seconds for each measurement, default 15]
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import amqp from 'amqplib';
import kafkajs from 'kafkajs';
import { install } from '../../dist/bench/peers/install.js';
import { JAVA_TOOLS } from '../clients/kafka/suite.mjs';
import { root } from '../deploy/tools.mjs';

const RATE = 2 ** 20;
const BODY = Buffer.alloc(1000);
const WARM_UP_MS = 5000;
const LIGHT_INTERVAL_MS = 5;

const amqpChannel = async (user, port, heartbeat = 60) =>
  (await amqp.connect(`amqp://${user}:secret@127.0.0.1:${port}?heartbeat=${heartbeat}`)).createConfirmChannel();

if (process.argv[2] === 'flood') {
  const channel = await amqpChannel('greedy', process.argv[3], 2);
  for (;;) if (!channel.sendToQueue('greedy', BODY, { persistent: true })) await once(channel, 'drain');
}

const seconds = Number(process.argv[2] ?? 15);
const jars = join(install(JAVA_TOOLS, console.log), 'libs', '*');
const folder = mkdtempSync(join(tmpdir(), 'varve-quotas-'));
const children = [];
process.on('exit', () => {
  for (const child of children) child.kill('SIGKILL');
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(130));

/** The arguments of `java` for one of Kafka's command-line tools. */
const kafkaTool = (mainClass, words) => [
  '-XX:TieredStopAtLevel=1',
  '-XX:+UseSerialGC',
  '-Dorg.slf4j.simpleLogger.defaultLogLevel=warn',
  '-cp',
  jars,
  mainClass,
  ...words.split(' '),
];

/** The Java client warns of every throttled response, so only Node.js programs keep their log. */
function start(command, words, output = 'ignore') {
  const log = command === process.execPath ? 'inherit' : 'ignore';
  children.push(spawn(command, words, { cwd: folder, stdio: ['ignore', output, log] }));
  return children.at(-1);
}

const program = join(root, 'dist/src/cli/main.js');
for (const user of ['greedy', 'light']) {
  execFileSync(process.execPath, [program, 'user', 'set', user, '--users-file', 'users.yaml'], {
    cwd: folder,
    input: 'secret\n',
  });
  const jaas = `org.apache.kafka.common.security.scram.ScramLoginModule required username="${user}" password="secret";`;
  writeFileSync(
    join(folder, user),
    `security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=${jaas}`,
  );
}
const flags = `--id 1 --cluster-id quotas --data data --format-if-missing --users-file users.yaml --log-level warn
  --listen 127.0.0.1:0 --kafka-listen 127.0.0.1:0 --amqp-listen 127.0.0.1:0`;
const node = start(process.execPath, [program, 'node', ...flags.split(/\s+/)], 'pipe');
const { kafkaPort, amqpPort } = JSON.parse((await once(node.stdout, 'data'))[0]);
const bootstrap = `127.0.0.1:${kafkaPort}`;

const sasl = { mechanism: 'plain', username: 'light', password: 'secret' };
const kafka = new kafkajs.Kafka({ brokers: [bootstrap], sasl, logLevel: kafkajs.logLevel.NOTHING });
const [admin, producer] = [kafka.admin(), kafka.producer()];
await Promise.all([admin.connect(), producer.connect()]);
await admin.createTopics({ topics: [{ topic: 'greedy' }, { topic: 'light' }] });
const channel = await amqpChannel('light', amqpPort);
for (const queue of ['greedy', 'light']) await channel.assertQueue(queue);

const configs = (words) =>
  execFileSync(
    'java',
    kafkaTool(
      'org.apache.kafka.tools.ConfigCommand',
      `--bootstrap-server ${bootstrap} --command-config light --entity-type users ${words}`,
    ),
    { cwd: folder, encoding: 'utf8' },
  );
configs(`--entity-name greedy --alter --add-config producer_byte_rate=${RATE}`);
assert.match(configs('--describe'), /user-principal 'greedy' are producer_byte_rate=1048576/);

const PROTOCOLS = {
  Kafka: {
    flood: () =>
      start(
        'java',
        kafkaTool(
          'org.apache.kafka.tools.ProducerPerformance',
          `--topic greedy --num-records 1000000000 --record-size ${BODY.length} --throughput -1 --command-config greedy --bootstrap-server ${bootstrap}`,
        ),
      ),
    count: async () => Number((await admin.fetchTopicOffsets('greedy'))[0].high),
    send: () => producer.send({ topic: 'light', messages: [{ value: BODY }] }),
  },
  AMQP: {
    flood: () => start(process.execPath, [import.meta.filename, 'flood', amqpPort]),
    count: async () => (await channel.checkQueue('greedy')).messageCount,
    send: () => channel.sendToQueue('light', BODY, { persistent: true }) && channel.waitForConfirms(),
  },
};

/** Measures the p99 latency of the light producer, which sends one message at a time. */
async function p99Ms(send, durationMs) {
  const latencies = [];
  for (const end = performance.now() + durationMs; performance.now() < end; await sleep(LIGHT_INTERVAL_MS)) {
    const sentAt = performance.now();
    await send();
    latencies.push(performance.now() - sentAt);
  }
  return latencies.sort((a, b) => a - b)[Math.floor(0.99 * latencies.length)];
}

let isMet = true;
for (const [name, { flood, count, send }] of Object.entries(PROTOCOLS)) {
  await p99Ms(send, WARM_UP_MS);
  const alone = await p99Ms(send, 1000 * seconds);
  const greedy = flood();
  while ((await count()) === 0) {
    assert.equal(greedy.exitCode, null, 'the greedy producer has ended');
    await sleep(200);
  }
  await sleep(WARM_UP_MS);
  const [before, since] = [await count(), performance.now()];
  const beside = await p99Ms(send, 1000 * seconds);
  const share = (((await count()) - before) * BODY.length * 1000) / (performance.now() - since) / RATE;
  greedy.kill('SIGKILL');
  // The node still reads what the socket holds, at the quota's rate.
  for (let last = -1; last !== (await count()); await sleep(500)) last = await count();
  // Measure the baseline again. If it differs much from the first, the machine was not idle.
  const again = await p99Ms(send, 1000 * seconds);
  const [first, middle, last] = [alone, beside, again].map((ms) => `${ms.toFixed(1)} ms`);
  console.log(`${name}: the greedy producer got ${(100 * share).toFixed(1)} % of 1 MiB/s`);
  console.log(`${name}: the light one's p99 is ${first} alone, ${middle} beside it, and ${last} alone again`);
  isMet &&= Math.abs(share - 1) <= 0.1 && beside <= 2 * alone;
}
process.exit(isMet ? 0 : 1);
