/**
 * Whether more cores give more throughput. Each node is bound to a core with all its threads, and has partitions of one replica with
 * fsync. A real client would need a core of its own, so this one sends the same Kafka request again and again, and only counts the
 * responses. The logs' ends then show that each request was stored.
 *
 * The client is not bound. It takes CPU from the nodes only when they have all cores, which lowers the ratio.
 */
import { connect } from 'node:net';
import { join } from 'node:path';
import { launchCluster } from '../../../harness/cluster/launcher.js';
import { cpuMeter, procFile } from '../../../harness/process-cost.js';
import { type Machine, untilReady } from '../../../harness/server-process.js';
import { sum } from '../../../harness/statistics.js';
import { Produce } from '../../../src/brokers/kafka/protocol/apis/data.js';
import { encodeRequest, LENGTH_BYTES } from '../../../src/brokers/kafka/protocol/frames.js';
import { Admin } from '../../../src/client/admin/admin.js';
import { VarveError } from '../../../src/errors/errors.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { inWorkspace, say, type Workspace } from '../../machine/workspace.js';
import { type CoresOptions, medianAndRange, ratios, type ScenarioResult, type Target } from './scenario.js';

const TOPIC = 'replay';
const RECORD_BYTES = 100;
/** A request has one batch of one record for each partition of its node, as that of a producer with keys does. */
const PARTITIONS_PER_NODE = 24;
const CONNECTIONS_PER_NODE = 8;
/** The default of Kafka's producer. */
const IN_FLIGHT = 5;
const PRODUCE_VERSION = 7;
const TIMEOUT_MS = 30_000;

/** A cluster, and its figures for each round. */
interface BoundCluster {
  readonly pids: readonly number[];
  readonly brokers: readonly string[];
  readonly listeners: readonly string[];
  readonly batchesPerSecond: number[];
  readonly nodeCores: number[];
  readonly clientCores: number[];
}

export function measureReplay(options: CoresOptions): Promise<ScenarioResult> {
  const sizes = new Set(options.nodesPerHost ?? [1, 2]);
  const cores = allowedCores();
  if (Math.max(...sizes) > cores.length)
    throw new VarveError('INVALID_CONFIG', `replay needs a core for each node, and has ${cores.length}`);
  return inWorkspace(options, async (workspace) => {
    const clusters: BoundCluster[] = [];
    for (const size of sizes) {
      say(`replay: warming up ${size} of ${cores.length} cores…`);
      const cluster = await start(workspace, cores.slice(0, size));
      await replayOnAll(cluster, options.seconds);
      clusters.push(cluster);
    }
    for (let round = 0; round < options.rounds; round++)
      for (const cluster of clusters) await measureRound(cluster, options.seconds);
    const head = ['nodes', 'batches/s', 'cores used by the nodes', 'by the client'];
    const rows = clusters.map(({ pids, batchesPerSecond, nodeCores, clientCores }) => [
      `${pids.length}`,
      medianAndRange(batchesPerSecond, 0),
      medianAndRange(nodeCores, 2),
      medianAndRange(clientCores, 2),
    ]);
    return { cells: [head, ...rows], targets: targetsOf(clusters) };
  });
}

function targetsOf(clusters: readonly BoundCluster[]): Target[] {
  const [one, two] = [1, 2].map((count) => clusters.find(({ pids }) => pids.length === count));
  if (one === undefined || two === undefined) return [];
  const values = ratios(two.batchesPerSecond, one.batchesPerSecond);
  return [{ name: 'batches of 2 nodes ÷ of 1', values, bound: 'at least', limit: 1.6 }];
}

/** The cores that this process may use. Linux lists them as ranges, such as `0-3,8`. */
function allowedCores(): number[] {
  const ranges = /^Cpus_allowed_list:\s*(\S+)/m.exec(procFile(process.pid, 'status'))?.[1]?.split(',') ?? [];
  return ranges.flatMap((range) => {
    const [first = 0, last = first] = range.split('-').map(Number);
    return Array.from({ length: last - first + 1 }, (_, i) => first + i);
  });
}

function boundTo(core: number): Machine {
  return { command: (program, args) => ['taskset', ['--cpu-list', `${core}`, program, ...args]] };
}

async function start({ folder, cleanup }: Workspace, cores: readonly number[]): Promise<BoundCluster> {
  const { nodes, brokers, listeners } = await launchCluster({
    folder: join(folder, `${cores.length}`),
    cleanup,
    nodes: cores.length,
    listener: 'kafka',
    machines: cores.map((core) => [boundTo(core)]),
  });
  await Promise.all(nodes.map((node) => node.logged('"msg":"ready"')));
  const assignments = nodes.flatMap((_, i) => Array.from({ length: PARTITIONS_PER_NODE }, () => [i + 1]));
  const admin = new Admin({ brokers });
  try {
    await untilReady('the topic', nodes, () => admin.createTopic(TOPIC, { assignments, offsets: 'dense' }));
    await Promise.all(assignments.map((_, partition) => admin.waitForLeader(TOPIC, partition)));
  } finally {
    await admin.close();
  }
  const pids = nodes.map(({ pid }) => pid!);
  return { pids, brokers, listeners, batchesPerSecond: [], nodeCores: [], clientCores: [] };
}

async function measureRound(cluster: BoundCluster, seconds: number): Promise<void> {
  const storedBefore = await storedRecords(cluster);
  const nodeMeter = cpuMeter(() => cluster.pids);
  const clientMeter = cpuMeter(() => [process.pid]);
  const beganMs = performance.now();
  const batches = await replayOnAll(cluster, seconds);
  cluster.batchesPerSecond.push((1000 * batches) / (performance.now() - beganMs));
  cluster.nodeCores.push(nodeMeter()!);
  cluster.clientCores.push(clientMeter()!);
  const stored = (await storedRecords(cluster)) - storedBefore;
  if (stored !== batches)
    throw new VarveError('LOG_TRUNCATED', `${batches} batches were answered, and ${stored} stored`);
}

async function storedRecords({ brokers }: BoundCluster): Promise<number> {
  const admin = new Admin({ brokers });
  const length = brokers.length * PARTITIONS_PER_NODE;
  const lookups = Array.from({ length }, (_, partition) => admin.listOffsets(TOPIC, partition, 'latest'));
  const ends = await Promise.all(lookups).finally(() => admin.close());
  return sum(ends.map(({ offset }) => offset));
}

/** @returns the number of batches that were answered */
async function replayOnAll({ listeners }: BoundCluster, seconds: number): Promise<number> {
  const endMs = performance.now() + 1000 * seconds;
  const connections = listeners.flatMap((address, i) => {
    const request = requestFrom(i * PARTITIONS_PER_NODE);
    return Array.from({ length: CONNECTIONS_PER_NODE }, () => replay(address, request, endMs));
  });
  return PARTITIONS_PER_NODE * sum(await Promise.all(connections));
}

function requestFrom(firstPartition: number): Buffer {
  const builder = new BatchBuilder();
  builder.append(Date.now(), undefined, Buffer.alloc(RECORD_BYTES, 'x'));
  const records = builder.finish();
  const partitionData = Array.from({ length: PARTITIONS_PER_NODE }, (_, i) => ({ index: firstPartition + i, records }));
  const body = { acks: -1, timeoutMs: TIMEOUT_MS, topicData: [{ name: TOPIC, partitionData }] };
  return Buffer.concat(encodeRequest(Produce, { version: PRODUCE_VERSION, correlationId: 0, clientId: TOPIC }, body));
}

/** Keeps IN_FLIGHT copies of the request on one connection until `endMs`. @returns the number of responses */
function replay(address: string, request: Buffer, endMs: number): Promise<number> {
  const { hostname, port } = new URL(`tcp://${address}`);
  const socket = connect({ host: hostname, port: Number(port), noDelay: true });
  const copies = Buffer.alloc(IN_FLIGHT * request.length, request);
  let unread: Buffer = Buffer.alloc(0);
  let sent = IN_FLIGHT;
  let answered = 0;
  socket.write(copies);
  socket.on('data', (chunk: Buffer) => {
    unread = unread.length === 0 ? chunk : Buffer.concat([unread, chunk]);
    while (unread.length >= LENGTH_BYTES && unread.length >= LENGTH_BYTES + unread.readInt32BE()) {
      unread = unread.subarray(LENGTH_BYTES + unread.readInt32BE());
      answered++;
    }
    if (performance.now() < endMs) {
      const free = IN_FLIGHT - (sent - answered);
      socket.write(copies.subarray(0, free * request.length));
      sent += free;
    } else if (answered === sent) socket.destroy();
  });
  return new Promise((resolve, reject) => {
    socket.on('error', reject);
    socket.on('close', () => {
      if (answered === sent) resolve(answered);
      else reject(new VarveError('CONNECTION_LOST', `${address} closed the connection`));
    });
  });
}
