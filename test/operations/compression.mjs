// A zstd topic that is fed with uncompressed records must take at most 1.2 times Kafka's space, both in log bytes and in allocated
// bytes (`du`). Varve preallocates the end of a log, so with much less data the second ratio fails.
//
//   KAFKA_HOME=/opt/kafka node test/operations/compression.mjs [MiB of uncompressed records, default 1100]
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { dirname, join } from 'node:path';
import { loadEvents } from '../../dist/bench/payload/record-source.js';
import { install, runTool } from '../../dist/bench/peers/install.js';
import { kafka } from '../../dist/bench/peers/kafka.js';
import { startServer } from '../../dist/bench/peers/server.js';
import { Cleanup } from '../../dist/harness/cleanup.js';
import { launchCluster } from '../../dist/harness/cluster/launcher.js';
import { freePorts } from '../../dist/harness/free-ports.js';
import { untilReady } from '../../dist/harness/server-process.js';
import { BatchBuilder } from '../../dist/src/main.js';
import * as api from '../clients/kafka/requests/protocol.mjs';

const MIB = 2 ** 20;
const TOPIC = 'earthquakes';
/** About 256 KiB, as in the benchmark. */
const BATCH_RECORDS = 384;
const CONNECTIONS = 4;

const totalBytes = Number(process.argv[2] ?? 1100) * MIB;
const cleanup = new Cleanup();
const folder = cleanup.folder();

// Each batch is compressed by itself, so sending the same ones again does not improve the ratio.
const batches = [];
for (const events = loadEvents(); events.length >= BATCH_RECORDS; ) {
  const builder = new BatchBuilder();
  for (const event of events.splice(0, BATCH_RECORDS)) builder.append(Date.now(), null, Buffer.from(event));
  batches.push(Buffer.from(builder.finish()));
}
const batchBytes = Buffer.concat(batches).length / batches.length;

async function startKafka() {
  const [port, controller] = await freePorts(2);
  writeFileSync(
    join(folder, 'server.properties'),
    `process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:${controller}
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:${port},CONTROLLER://127.0.0.1:${controller}
log.dirs=kafka-data
`,
  );
  const jars = kafka.find() ?? join(install(kafka.server, console.log), 'libs');
  const java = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmx512m', '-cp', join(jars, '*')];
  const format = ['kafka.tools.StorageTool', 'format', '-t', 'dmFydmUtYmVuY2gtcGVlcg', '-c', 'server.properties'];
  runTool('java', [...java, ...format], folder);
  const args = [...java, 'kafka.Kafka', 'server.properties'];
  const server = startServer({ name: 'kafka', command: 'java', args, folder }, cleanup);
  return { server, port, data: join(folder, 'kafka-data') };
}

async function startVarve() {
  const { nodes, listeners, dataFolders } = await launchCluster({ folder, cleanup, nodes: 1, listener: 'kafka' });
  return { server: nodes[0], port: Number(listeners[0].split(':')[1]), data: dataFolders[0] };
}

/** @returns a function that sends one request at a time */
async function open(port) {
  const socket = connect({ host: '127.0.0.1', port, noDelay: true });
  cleanup.atEnd(() => socket.destroy());
  await once(socket, 'connect');
  const chunks = socket[Symbol.asyncIterator]();
  return async (request, version, body) => {
    socket.write(Buffer.concat(api.encodeRequest(request, { version, correlationId: 1, clientId: 'space' }, body)));
    let frame = Buffer.alloc(0);
    while (frame.length < 4 || frame.length < 4 + frame.readInt32BE())
      frame = Buffer.concat([frame, (await chunks.next()).value]);
    return api.decodeResponse(request, version, frame);
  };
}

async function produce(send, records) {
  const topicData = [{ name: TOPIC, partitionData: [{ records }] }];
  const { responses } = await send(api.Produce, 9, { acks: -1, timeoutMs: 30_000, topicData });
  assert.equal(responses[0].partitionResponses[0].errorCode, 0);
}

const du = (path) => Number.parseInt(execFileSync('du', ['-sk', path], { encoding: 'utf8' }), 10) * 1024;

/** Fills the topic, and measures its partition while the broker runs. */
async function measure({ server, port, data }) {
  const configs = [{ name: 'compression.type', value: 'zstd' }];
  const topics = [{ name: TOPIC, numPartitions: 1, replicationFactor: 1, configs }];
  const ready = (ask) => untilReady(server.name, [server], ask, 60_000);
  const admin = await ready(() => open(port));
  await ready(async () => {
    await admin(api.CreateTopics, 7, { topics, timeoutMs: 30_000 });
    await produce(admin, batches[0]);
  });
  let sent = 1;
  const fill = async (send) => {
    while (sent * batchBytes < totalBytes) await produce(send, batches[sent++ % batches.length]);
  };
  await Promise.all(Array.from({ length: CONNECTIONS }, () => open(port).then(fill)));
  const { results } = await admin(api.DescribeLogDirs, 2, { topics: [{ topic: TOPIC, partitions: [0] }] });
  const segment = readdirSync(data, { recursive: true }).find((path) => path.includes(TOPIC) && path.endsWith('.log'));
  return {
    log: results[0].topics[0].partitions[0].partitionSize,
    allocated: du(join(data, dirname(segment))),
    directory: du(data),
  };
}

try {
  const [theirs, ours] = await Promise.all([await startKafka(), await startVarve()].map(measure));
  const report = (key, what) => {
    const [a, b, ratio] = [theirs[key] / MIB, ours[key] / MIB, ours[key] / theirs[key]];
    console.log(`${what}: Kafka ${a.toFixed(1)} MiB, Varve ${b.toFixed(1)} MiB, ratio ${ratio.toFixed(3)}`);
    return ratio;
  };
  console.log(`${totalBytes / MIB} MiB of records, in batches of ${(batchBytes / 1024).toFixed(1)} KiB`);
  const ratios = [report('log', 'log bytes'), report('allocated', 'allocated bytes')];
  report('directory', "not checked: the whole data directory, with Varve's journal and reserve");
  process.exitCode = ratios.every((ratio) => ratio <= 1.2) ? 0 : 1;
} finally {
  await cleanup.finish();
}
