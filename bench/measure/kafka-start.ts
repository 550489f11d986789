/**
 * How soon one `varve node` serves a Kafka client, and its memory when idle. Each round starts a process on an empty data
 * directory, which it has to format. Exits with 1 if a median misses its target.
 */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Cleanup } from '../../harness/cleanup.js';
import { existingFolder } from '../../harness/data-folder.js';
import { freePorts } from '../../harness/free-ports.js';
import { NodeProcess } from '../../harness/node-process.js';
import { compiled } from '../../harness/package-root.js';
import { processCost } from '../../harness/process-cost.js';
import { spreadOf } from '../../harness/report/format.js';
import { script } from '../../harness/script.js';
import { spread } from '../../harness/statistics.js';
import { Metadata } from '../../src/brokers/kafka/protocol/apis/cluster.js';
import { decodeResponse, encodeRequest } from '../../src/brokers/kafka/protocol/frames.js';
import { argument, integerArgument } from '../../src/input/argument.js';

const FIRST_RESPONSE_MAX_MS = 1000;
const IDLE_MAX_MIB = 150;
const CONNECT_AGAIN_MS = 5;
const METADATA_VERSION = 12;

async function connected(port: number, node: NodeProcess): Promise<Socket> {
  for (; node.failure === undefined; await sleep(CONNECT_AGAIN_MS)) {
    const socket = connect(port, '127.0.0.1');
    if (await once(socket, 'connect').catch(() => undefined)) return socket;
  }
  throw node.failure;
}

/** Asks for all topics, which the node answers only once its controller has a leader. */
async function askForMetadata(socket: Socket): Promise<void> {
  const header = { version: METADATA_VERSION, correlationId: 1, clientId: 'measure' };
  socket.write(Buffer.concat(encodeRequest(Metadata, header, { topics: null })));
  const [frame] = (await once(socket, 'data')) as [Buffer];
  socket.destroy();
  const { brokers } = decodeResponse(Metadata, METADATA_VERSION, frame);
  if (brokers.length !== 1) throw new Error(`the node named ${brokers.length} brokers`);
}

async function measureRound(cleanup: Cleanup, folder: string, idleSeconds: number) {
  const [port, kafkaPort] = (await freePorts(2)) as [number, number];
  const args = [
    ...['node', '--id', '1', '--cluster-id', 'measure', '--data', join(folder, 'data'), '--format-if-missing'],
    ...['--listen', `127.0.0.1:${port}`, '--kafka-listen', `127.0.0.1:${kafkaPort}`],
  ];
  const node = new NodeProcess({ id: 1, program: compiled('src/cli/main.js'), args, folder }, cleanup);
  const startedAt = performance.now();
  node.start();
  await askForMetadata(await connected(kafkaPort, node));
  const ms = performance.now() - startedAt;
  const cpuMs = [...processCost(node.pid!).cpuMs.values()].reduce((sum, each) => sum + each, 0);
  await sleep(idleSeconds * 1000);
  const mib = processCost(node.pid!).residentBytes / 2 ** 20;
  await node.kill();
  return { ms, cpuMs, mib };
}

const { rounds, idleSeconds, dir } = script('measure kafka-start', 'time to the first Kafka response, and idle memory')
  .option('--rounds <n>', 'how often a node is started', integerArgument(1, 1000), 5)
  .option('--idle-seconds <n>', 'from the response until memory is read', integerArgument(0, 3600), 3)
  .option('--dir <folder>', 'data folder (default: the temporary folder)', argument(existingFolder))
  .parse()
  .opts<{ rounds: number; idleSeconds: number; dir?: string }>();
const cleanup = new Cleanup();
try {
  const results: Awaited<ReturnType<typeof measureRound>>[] = [];
  while (results.length < rounds) results.push(await measureRound(cleanup, cleanup.folder(dir), idleSeconds));
  for (const [title, field, target] of [
    ['first response, ms', 'ms', FIRST_RESPONSE_MAX_MS],
    ['CPU time until then, ms', 'cpuMs', undefined],
    ['resident when idle, MiB', 'mib', IDLE_MAX_MIB],
  ] as const) {
    const seen = spread(results.map((result) => result[field]))!;
    const isMissed = target !== undefined && seen.median > target;
    const verdict = target === undefined ? '' : ` (${isMissed ? 'NOT met' : 'met'}: at most ${target})`;
    console.log(`${title}: ${spreadOf(seen, 0)}${verdict}`);
    if (isMissed) process.exitCode = 1;
  }
} finally {
  await cleanup.finish();
}
