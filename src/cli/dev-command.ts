/** `varve dev`: a whole cluster on this machine, in the foreground, to write a program against. */
import { setTimeout as delay } from 'node:timers/promises';
import { Command } from 'commander';
import { Admin } from '../client/admin/admin.js';
import type { NodeDescription } from '../client/admin/topics.js';
import { addon } from '../disk/addon.js';
import { VarveError } from '../errors.js';
import { argument, integerArgument } from '../input/argument.js';
import { print } from './broker-command.js';
import { BROKERS } from './brokers/table.js';
import { DevCluster, type DevListener } from './dev-cluster.js';
import { lineOf } from './exit.js';
import { plural } from './reports/plural.js';
import { topicSpec } from './topic-spec.js';

interface DevFlags {
  readonly nodes: number;
  readonly port: number;
  readonly data: string;
  readonly topic?: readonly string[];
  readonly json?: boolean;
  /** The first port of each broker. */
  readonly [broker: string]: unknown;
}

const DEFAULT_TOPIC = 'events:partitions=3';
const POLL_MS = 20;
const GONE = ['UNKNOWN_TOPIC', 'UNKNOWN_PARTITION'];

export function devCommand(): Command {
  const command = new Command('dev')
    .description('run a cluster on this machine, for development')
    .option('--nodes <n>', 'number of nodes', integerArgument(1, 9), 3)
    .option(
      '--port <port>',
      'port of the first node; the others use the following ports',
      integerArgument(1, 65_527),
      9101,
    )
    .option('--data <folder>', 'folder for data and logs', './varve-dev')
    .option('--topic <spec>', `a topic, as for varve node; may be repeated (default: ${DEFAULT_TOPIC})`, topics)
    .option('--json', 'print one JSON line when the cluster is ready')
    .addHelpText(
      'after',
      `
Ctrl-C stops the nodes. The data stays until you delete the folder. A killed node is restarted, so you can try a failover
with kill -9.

Examples:
  $ varve dev
  $ varve dev --kafka 9092
  $ varve dev --nodes 1 --topic orders:partitions=12,flush=async --topic audit --data ./other`,
    )
    .action(dev);
  for (const { name, clients } of BROKERS) {
    command.option(
      `--${name} <port>`,
      `serve ${clients} on this port and the following ones`,
      integerArgument(1, 65_527),
    );
  }
  return command;
}

/** Kept as text, for the nodes; read here so that a mistake is one line, and not the end of three processes. */
function topics(text: string, previous: readonly string[] = []): string[] {
  argument(topicSpec)(text);
  return [...previous, text];
}

async function dev(flags: DevFlags): Promise<void> {
  // Without the addon, fail here and not in each node's log.
  addon();
  const { nodes, port, data, json, topic: specs = [DEFAULT_TOPIC] } = flags;
  const listeners = BROKERS.flatMap((row) => (row.name in flags ? { row, port: flags[row.name] as number } : []));
  checkPorts(nodes, [['--port', port], ...listeners.map(({ row, port }) => [`--${row.name}`, port] as const)]);
  const tell = (sentence: string): void => {
    if (json !== true) print(sentence);
  };
  const interrupted = new Promise<void>((resolve) => {
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => resolve());
  });
  const cluster = new DevCluster(process.argv[1]!, {
    ...{ nodes, port, folder: data, topics: specs, listeners },
    onKilled: (id, signal) => tell(`node ${id} was killed by ${signal}; restarting it`),
    onBack: (id, pid) => tell(`node ${id} is back, pid ${pid}`),
  });
  try {
    // Waits for all nodes, and for a leader of every partition.
    const ready = cluster.start().then(async (pids) => {
      await leaders(cluster.addresses, specs);
      if (listeners.length > 0)
        await Promise.all(cluster.addresses.map((address) => advertised(address, listeners, cluster)));
      return pids;
    });
    ready.catch(() => {});
    const pids = await Promise.race([ready, cluster.failed, interrupted]);
    if (pids === undefined) return;
    const others = Object.fromEntries(listeners.map(({ row, port }) => [row.name, cluster.addressesFrom(port)]));
    if (json === true) print({ event: 'ready', brokers: cluster.addresses, ...others, pids, data });
    else print(welcome(cluster, pids, topicSpec(specs[0]!).name, data, listeners));
    await Promise.race([cluster.failed, interrupted]);
    tell('stopping');
  } finally {
    await cluster.stop();
  }
}

async function leaders(brokers: readonly string[], specs: readonly string[]): Promise<void> {
  const admin = new Admin({ brokers });
  try {
    for (const spec of specs) {
      const { name, partitions = 1 } = topicSpec(spec);
      try {
        for (let partition = 0; partition < partitions; partition++) await admin.waitForLeader(name, partition);
      } catch (error) {
        // Deleted by command in an earlier run, or made with fewer partitions: the cluster is there all the same.
        if (!(error instanceof VarveError && GONE.includes(error.code))) throw error;
        process.stderr.write(`${lineOf(error)}\n`);
      }
    }
  } finally {
    await admin.close();
  }
}

/** @throws VarveError INVALID_CONFIG if two of the ranges overlap */
function checkPorts(nodes: number, firsts: readonly (readonly [flag: string, port: number])[]): void {
  for (const [i, [flag, port]] of firsts.entries()) {
    const other = firsts.slice(0, i).find(([, each]) => Math.abs(each - port) < nodes);
    if (other === undefined) continue;
    const message = `${flag} ${port} overlaps ${other.join(' ')}, since each takes ${plural(nodes, 'port')}: choose another`;
    throw new VarveError('INVALID_CONFIG', message);
  }
}

/** Waits until the node at `address` knows every node's listeners, which it tells clients about. */
async function advertised(address: string, listeners: readonly DevListener[], cluster: DevCluster): Promise<void> {
  const admin = new Admin({ brokers: [address] });
  const isKnown = (node: NodeDescription): boolean =>
    node.isUp && listeners.every(({ row, port }) => node.advertised[row.name]?.port === port + node.id - 1);
  try {
    while ((await admin.describeCluster()).nodes.filter(isKnown).length < cluster.addresses.length)
      await delay(POLL_MS);
  } finally {
    await admin.close();
  }
}

function welcome(
  cluster: DevCluster,
  pids: readonly number[],
  topic: string,
  data: string,
  listeners: readonly DevListener[],
): string {
  const { addresses } = cluster;
  const nodes = addresses.map((address, i) => `  node ${i + 1}  ${address}  pid ${pids[i]}`);
  const others = listeners.map(
    ({ row, port }) => `\n${row.clients} connect to ${cluster.addressesFrom(port).join(',')}\n`,
  );
  const broker = `--broker ${addresses[0]}`;
  const failover = `\n  kill -9 ${pids.at(-1)}\n      new leaders are elected within a second or two, and the node restarts`;
  return `Started ${plural(addresses.length, 'node')}, with data and logs in ${data}:
${nodes.join('\n')}
${others.join('')}
Try, in another terminal:
  npx varve consume ${topic} ${broker}
  echo hello | npx varve produce ${topic} ${broker}
  npx varve partition list ${broker}${addresses.length > 2 ? failover : ''}

In a program: new Producer({ brokers: ['${addresses[0]}'] }). Ctrl-C stops the cluster.`;
}
