/**
 * `npm run measure -- amqp-cores`: AMQP at a fixed rate on three hosts, with one node each and then with several. Clients know one
 * address for each host. It compares the CPU time of the busiest event loops, so it needs no core for each node.
 *
 * Each queue has a publisher with confirms and a consumer with acknowledgements, on a connection each. The measurement is one long
 * interval: in a short one, the busiest of many nodes is whichever has just collected its garbage.
 */
import { setTimeout as delay } from 'node:timers/promises';
import amqp, { type ChannelModel, type ConfirmChannel } from 'amqplib';
import { Cleanup } from '../../harness/cleanup.js';
import { freePorts } from '../../harness/free-ports.js';
import { compiled } from '../../harness/package-root.js';
import { mainThreadCpuMs } from '../../harness/process-cost.js';
import { script } from '../../harness/script.js';
import { type ServerProcess, untilReady } from '../../harness/server-process.js';
import { integerArgument } from '../../src/input/argument.js';
import { startServer } from '../peers/server.js';

const HOSTS = 3;
const QUEUES = 100;
const BODY = Buffer.alloc(1000);
const PREFETCH = 100;
const TARGET_RATIO = 0.5;
/** A run in which less than this share of the offered messages is confirmed and delivered did not keep the fixed rate. */
const KEPT_UP = 0.95;

const { nodesPerHost, rate, warmUp, seconds } = script(
  'measure amqp-cores',
  'how AMQP spreads over the nodes of a host',
)
  .option('--nodes-per-host <n>', 'nodes of each host in the larger cluster', integerArgument(2, 32), 4)
  .option('--rate <n>', 'messages a second, over all queues', integerArgument(1, 1_000_000), 1000)
  .option('--warm-up <seconds>', 'load before the measurement', integerArgument(1, 600), 25)
  .option('--seconds <n>', 'length of the measurement', integerArgument(1, 600), 20)
  .parse()
  .opts<{ nodesPerHost: number; rate: number; warmUp: number; seconds: number }>();

class Load {
  readonly #connections: ChannelModel[] = [];
  readonly #publishers: ConfirmChannel[] = [];
  #confirmed = 0;
  #delivered = 0;
  #isClosing = false;

  async connect(hostPorts: readonly number[]): Promise<void> {
    const open = async (): Promise<ChannelModel> => {
      const port = hostPorts[this.#connections.length % HOSTS];
      this.#connections.push(await amqp.connect(`amqp://127.0.0.1:${port}`, { noDelay: true }));
      return this.#connections.at(-1)!;
    };
    for (let i = 0; i < QUEUES; i++) {
      const consumer = await (await open()).createChannel();
      await consumer.assertQueue(`queue-${i}`);
      await consumer.prefetch(PREFETCH);
      await consumer.consume(`queue-${i}`, (message) => {
        if (this.#isClosing) return;
        consumer.ack(message!);
        this.#delivered++;
      });
      this.#publishers.push(await (await open()).createConfirmChannel());
    }
  }

  /** Publishes at the fixed rate. @returns how many messages were confirmed and delivered meanwhile, as a share of those offered */
  async run(forSeconds: number): Promise<number> {
    const completed = (): number => Math.min(this.#confirmed, this.#delivered);
    const onConfirm = (error: unknown): void => {
      if (!error) this.#confirmed++;
    };
    const before = completed();
    const began = performance.now();
    for (let sent = 0; sent < rate * forSeconds; sent++) {
      const earlyMs = began + (1000 * sent) / rate - performance.now();
      if (earlyMs > 0) await delay(earlyMs);
      this.#publishers[sent % QUEUES]!.sendToQueue(`queue-${sent % QUEUES}`, BODY, { persistent: true }, onConfirm);
    }
    return (completed() - before) / (rate * forSeconds);
  }

  async close(): Promise<void> {
    this.#isClosing = true;
    await Promise.allSettled(this.#connections.map((connection) => connection.close()));
  }
}

async function startNodes(size: number, cleanup: Cleanup): Promise<{ nodes: ServerProcess[]; hostPorts: number[] }> {
  const ports = await freePorts(HOSTS + 2 * size);
  const hostPorts = ports.splice(0, HOSTS);
  const metricsPorts = ports.splice(0, size);
  const peers = ports.map((port, i) => `${i + 1}@127.0.0.1:${port}`).join();
  const nodes = ports.map((port, i) => {
    const flags = `node --id ${i + 1} --cluster-id measure --data data --format-if-missing --peers ${peers} --rack host-${i % HOSTS}
      --listen 127.0.0.1:${port} --metrics-listen 127.0.0.1:${metricsPorts[i]}
      --amqp-listen 127.0.0.1:${hostPorts[i % HOSTS]} --amqp-share-port --amqp-guest`;
    const args = [compiled('src/cli/main.js'), ...flags.split(/\s+/)];
    return startServer({ name: `node-${i + 1}`, command: process.execPath, args, folder: cleanup.folder() }, cleanup);
  });
  for (const port of metricsPorts) {
    await untilReady('the nodes', nodes, async () => {
      const response = await fetch(`http://127.0.0.1:${port}/readyz`);
      const text = await response.text();
      if (!response.ok) throw new Error(text);
    });
  }
  return { nodes, hostPorts };
}

/** @returns the CPU time of the busiest event loop, in µs for each message of the whole cluster */
async function measure(size: number): Promise<number> {
  const cleanup = new Cleanup();
  const load = new Load();
  try {
    const { nodes, hostPorts } = await startNodes(size, cleanup);
    const cpuMs = (): number[] => nodes.map(({ pid }) => mainThreadCpuMs(pid!));
    await load.connect(hostPorts);
    await load.run(warmUp);
    const before = cpuMs();
    const share = await load.run(seconds);
    const loopsUs = cpuMs().map((ms, i) => Math.round((1000 * (ms - before[i]!)) / (rate * seconds)));
    const totalUs = loopsUs.reduce((sum, us) => sum + us);
    console.log(`${size} nodes, µs a message in each event loop: ${loopsUs.join(' ')}; in all: ${totalUs}`);
    if (share < KEPT_UP) {
      console.log(`  only ${Math.round(100 * share)} % of the messages arrived in time: lower --rate`);
      process.exitCode = 1;
    }
    return Math.max(...loopsUs);
  } finally {
    await load.close();
    await cleanup.finish();
  }
}

const few = await measure(HOSTS);
const many = await measure(HOSTS * nodesPerHost);
console.log(
  `busiest event loop: ${many} µs against ${few} µs, a ratio of ${(many / few).toFixed(2)} (target: at most ${TARGET_RATIO})`,
);
if (!(many <= TARGET_RATIO * few)) process.exitCode = 1;
