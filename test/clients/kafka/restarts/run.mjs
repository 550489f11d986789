/**
 * The manual's Kafka producers write to three nodes, which are restarted in turn, and then killed in turn. Every acknowledged record must
 * be stored, and every producer must go on after each round. kafkajs with its defaults runs beside them, to show what the rounds can find.
 */
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { install } from '../../../../dist/bench/peers/install.js';
import { KafkaClient } from '../../../../dist/bench/remote/kafka-client.js';
import { Cleanup } from '../../../../dist/harness/cleanup.js';
import { launchCluster } from '../../../../dist/harness/cluster/launcher.js';
import { packageRoot } from '../../../../dist/harness/package-root.js';
import { script } from '../../../../dist/harness/script.js';
import { untilReady } from '../../../../dist/harness/server-process.js';
import { integerArgument } from '../../../../dist/src/input/argument.js';
import { decodeBatch } from '../../../../dist/src/record/decode.js';
import { nodeBeside, platformatic } from '../suite.mjs';

const PARTITIONS = 6;
const STOP_MS = 30_000;
const WAIT_MS = 180_000;
/** Long enough for a node that has returned to catch up, and to get its leaders back. */
const SETTLE_MS = 4000;

const { rounds } = script('check kafka-restarts', "restart and kill nodes under the manual's Kafka producers")
  .option('--rounds <n>', 'how many restarts, and how many kills', integerArgument(1, 10_000), 20)
  .parse()
  .opts();

const version2 = install(platformatic('2.20.0'), console.log);
const PRODUCERS = [
  { topic: 'platformatic-1', client: 'manual', modules: packageRoot() },
  { topic: 'platformatic-2', client: 'manual', modules: version2, node: nodeBeside(version2) },
  { topic: 'platformatic-2-idempotent', client: 'idempotent', modules: version2, node: nodeBeside(version2) },
  { topic: 'kafkajs-printed', client: 'printed' },
  { topic: 'kafkajs-defaults', client: 'defaults', isControl: true },
];

const cleanup = new Cleanup();
const folder = cleanup.folder();
const flags = ['--balance-after-ms', '1000'];
const { nodes, listeners } = await launchCluster({ folder, cleanup, listener: 'kafka', flags });
const addresses = listeners.map((each) => each.split(':')).map(([host, port]) => ({ host, port: Number(port) }));

function startProducer({ topic, client, modules = '', node = process.execPath, isControl = false }) {
  const args = [join(import.meta.dirname, 'producer.mjs'), client, listeners.join(), topic, modules];
  const child = cleanup.spawn(node, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  const producer = { topic, isControl, child, closed: once(child, 'close'), acknowledged: [], rejections: [] };
  createInterface({ input: child.stdout }).on('line', (line) =>
    (line.startsWith('rejected') ? producer.rejections : producer.acknowledged).push(line),
  );
  return producer;
}

function untilEachWrites(producers) {
  const before = producers.map(({ acknowledged }) => acknowledged.length);
  const check = async () => {
    const stuck = producers.find(({ acknowledged, isControl }, i) => !isControl && acknowledged.length === before[i]);
    if (stuck !== undefined) throw new Error(`${stuck.topic} writes nothing; ${stuck.rejections.at(-1)}`);
  };
  return untilReady('the producers', nodes, check, WAIT_MS);
}

async function storedValues(reader, topic) {
  const values = [];
  const take = (batches) =>
    values.push(...batches.flatMap((batch) => decodeBatch(batch, 0).map(({ value }) => `${value}`)));
  for (let partition = 0; partition < PARTITIONS; partition++)
    await reader.readBatches(topic, 0, await reader.endOffset(topic, partition), take, partition);
  return values;
}

cleanup.keepFolders = true;
try {
  const kafka = await untilReady('the cluster', nodes, () => KafkaClient.connect(addresses, {}));
  cleanup.atEnd(() => kafka.close());
  for (const { topic } of PRODUCERS)
    await untilReady(topic, nodes, () =>
      kafka.createTopic(topic, { partitions: PARTITIONS, replicas: 3, retentionMs: 86_400_000 }),
    );
  const producers = PRODUCERS.map(startProducer);
  await untilEachWrites(producers);
  for (let round = 0; round < 2 * rounds; round++) {
    const node = nodes[round % nodes.length];
    const isKill = round >= rounds;
    console.log(`${isKill ? 'kill' : 'restart'} ${(round % rounds) + 1} of ${rounds}: ${node.name}`);
    await (isKill ? node.kill() : node.stop(STOP_MS));
    const starts = node.timesLogged('"ready"');
    await node.start().logged('"ready"', starts + 1);
    await sleep(SETTLE_MS);
    await untilEachWrites(producers);
  }
  for (const { child } of producers) child.kill();
  await Promise.all(producers.map(({ closed }) => closed));
  for (const { topic, isControl, acknowledged, rejections } of producers) {
    const values = await storedValues(kafka, topic);
    const stored = new Set(values);
    const lost = acknowledged.filter((value) => !stored.has(value)).length;
    console.log(
      `${topic}: ${lost} of ${acknowledged.length} acknowledged records lost, ${values.length - stored.size} duplicates, ${rejections.length} calls rejected`,
    );
    for (const rejection of new Set(rejections)) console.log(`  ${rejection}`);
    if (lost > 0 && !isControl) process.exitCode = 1;
  }
  cleanup.keepFolders = process.exitCode === 1;
} finally {
  if (cleanup.keepFolders) console.log(`data and logs: ${folder}`);
  await cleanup.finish();
}
