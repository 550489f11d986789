/**
 * Measures server CPU for two operations that throughput tests miss, on three nodes of RabbitMQ and then of Varve:
 * an RPC answered by direct reply-to, and a connection that logs in, opens a channel and closes. Varve replicates the
 * requests for both queue types, RabbitMQ only for quorum queues.
 */
import { randomUUID } from 'node:crypto';
import { type ChannelModel, connect } from 'amqplib';
import { Option } from 'commander';
import { existingFolder } from '../../harness/data-folder.js';
import { cpuMeter } from '../../harness/process-cost.js';
import { whole } from '../../harness/report/format.js';
import { plainTable } from '../../harness/report/table.js';
import { script } from '../../harness/script.js';
import { untilReady } from '../../harness/server-process.js';
import { argument, integerArgument } from '../../src/input/argument.js';
import { inWorkspace } from '../machine/workspace.js';
import type { Deployment } from '../peers/broker.js';
import { install } from '../peers/install.js';
import { rabbitmq } from '../peers/rabbitmq.js';
import { varveAmqp } from '../peers/varve-brokers.js';

const SYSTEMS = { rabbitmq, varve: varveAmqp };
const REPLY_TO = 'amq.rabbitmq.reply-to';
const BODY = Buffer.alloc(100);

type Open = (address: string) => Promise<ChannelModel>;

interface Load {
  readonly name: string;
  readonly atOnce: number;
  /** @returns a function that performs one operation of the load */
  prepare(deployment: Deployment, open: Open): Promise<() => Promise<unknown>>;
}

interface Sample {
  /** Operations per second. */
  readonly rate: number;
  /** CPU time of all nodes per operation. */
  readonly serverUs: number;
}

const flags = script(
  'measure -- amqp-calls',
  'server CPU of direct reply-to and short connections, on RabbitMQ and on Varve',
)
  .addOption(new Option('--only <system>', 'measure one system').choices(Object.keys(SYSTEMS)))
  .option('--seconds <n>', 'of each load, and of its warm-up', integerArgument(1, 3600), 5)
  .option('--dir <folder>', 'data folder (default: the temporary folder)', argument(existingFolder))
  .parse()
  .opts<{ only?: string; seconds: number; dir?: string }>();

/** An RPC load. The caller and the responder, which acknowledges each request, connect to different nodes. */
function calls(type: 'classic' | 'quorum', atOnce: number): Load {
  const prepare: Load['prepare'] = async ({ address, otherAddresses }, open) => {
    const server = await (await open(address)).createChannel();
    const { queue } = await server.assertQueue(`${type}-${atOnce}`, { arguments: { 'x-queue-type': type } });
    await server.consume(queue, (request) => {
      const { replyTo, correlationId } = request!.properties;
      server.sendToQueue(replyTo, request!.content, { correlationId });
      server.ack(request!);
    });
    const caller = await (await open(otherAddresses![0]!)).createChannel();
    const waiting = new Map<string, (reply: unknown) => void>();
    await caller.consume(REPLY_TO, (reply) => waiting.get(reply!.properties.correlationId)!(reply), { noAck: true });
    return async () => {
      const correlationId = randomUUID();
      caller.sendToQueue(queue, BODY, { replyTo: REPLY_TO, correlationId });
      await new Promise((resolve) => waiting.set(correlationId, resolve));
      waiting.delete(correlationId);
    };
  };
  return { name: `call, ${type} queue`, atOnce, prepare };
}

const connections: Load = {
  name: 'connection',
  atOnce: 4,
  prepare:
    async ({ address }) =>
    async () => {
      const connection = await connect(address, { noDelay: true });
      await connection.createChannel();
      await connection.close();
    },
};

/** The high-concurrency loads run first, since they warm up the servers for the others. */
const LOADS = [calls('quorum', 50), calls('classic', 50), calls('quorum', 1), calls('classic', 1), connections];

/** @returns operations per second */
async function repeat(operation: () => Promise<unknown>, atOnce: number): Promise<number> {
  const start = performance.now();
  let count = 0;
  const loop = async (): Promise<void> => {
    for (; performance.now() - start < 1000 * flags.seconds; count++) await operation();
  };
  await Promise.all(Array.from({ length: atOnce }, loop));
  return (1000 * count) / (performance.now() - start);
}

async function measure(deployment: Deployment, { atOnce, prepare }: Load): Promise<Sample> {
  const opened: ChannelModel[] = [];
  const operation = await prepare(deployment, async (address) => {
    opened.push(await connect(address, { noDelay: true }));
    return opened.at(-1)!;
  });
  await repeat(operation, atOnce);
  const cores = cpuMeter(() => deployment.servers.flatMap(({ pids }) => pids));
  const rate = await repeat(operation, atOnce);
  const serverUs = (1e6 * cores()!) / rate;
  await Promise.all(opened.map((connection) => connection.close()));
  return { rate, serverUs };
}

const results = { rabbitmq: [] as Sample[], varve: [] as Sample[] };
for (const system of ['rabbitmq', 'varve'] as const) {
  if ((flags.only ?? system) !== system) continue;
  await inWorkspace(flags, async (workspace) => {
    const broker = SYSTEMS[system];
    if (broker.find() === undefined) install(broker.server!, console.log);
    const deployment = (await broker.start(broker.find()!, { ...workspace, say: console.log }))[0]!;
    await untilReady(system, deployment.servers, async () => (await connect(deployment.address)).close());
    console.log(`${system}…`);
    for (const load of LOADS) results[system].push(await measure(deployment, load));
  });
}

const rows = LOADS.map(({ name, atOnce }, i) => {
  const [theirs, ours] = [results.rabbitmq[i], results.varve[i]];
  const ratio = theirs === undefined || ours === undefined ? '' : (ours.serverUs / theirs.serverUs).toFixed(2);
  return [
    name,
    `${atOnce}`,
    ...[theirs, ours].flatMap((each) => (each ? [each.rate, each.serverUs].map(whole) : ['', ''])),
    ratio,
  ];
});
console.log(plainTable([['', 'at once', 'RabbitMQ, /s', 'CPU, µs', 'Varve, /s', 'CPU, µs', 'CPU ratio'], ...rows], 1));
