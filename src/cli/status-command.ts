/** `varve status`: shows one node's view of itself, its peers and its partitions. */
import { Command } from 'commander';
import type { NodeStatus } from '../cluster/status.js';
import { wholeStatus } from '../cluster/whole-status.js';
import { VarveError } from '../errors/errors.js';
import { formatAddress, type HostAndPort, parseAddress } from '../input/address.js';
import { argument } from '../input/argument.js';
import { parseDuration } from '../input/values.js';
import { dial } from '../rpc/dial.js';
import { checkNodeBuild } from '../rpc/minimum-level.js';
import { FrameType } from '../rpc/protocol.js';
import type { TlsOptions } from '../rpc/tls-credentials.js';
import { clientTransport } from '../rpc/tls-transport.js';
import { type BrokerFlags, brokerOption, explained, print } from './broker-command.js';
import { lineOf } from './exit.js';
import { render } from './reports/status-report.js';
import { watchStatus } from './reports/status-watch.js';
import { tlsOf, withTls } from './tls-flags.js';

interface StatusFlags extends BrokerFlags {
  readonly watch?: number | true;
}

const TIMEOUT_MS = 5000;

export function statusCommand(): Command {
  const command = new Command('status')
    .description('show the status of a running node')
    .addOption(brokerOption('address of the node; of several, the first that answers'))
    .option('--json', 'print the full status as one JSON object')
    .option(
      '--watch [seconds]',
      'refresh at this interval (default: 1s), with rates, and partitions with problems first',
      argument((text) => parseDuration(text, 's', [0.1, 86_400])),
    )
    .addHelpText(
      'after',
      `
Examples:
  $ varve status --broker 127.0.0.1:9101
  $ varve status --watch --broker 127.0.0.1:9101
  $ varve status --watch 60 --json --broker 127.0.0.1:9101 >> node1.jsonl`,
    )
    .action(show);
  return withTls(command);
}

async function show(flags: StatusFlags): Promise<void> {
  const { json, watch } = flags;
  const broker = flags.broker.map((address) => parseAddress(address));
  // Remember the first cluster id, so that `--watch` never switches to another cluster.
  let clusterId = '';
  const fetch = async (): Promise<NodeStatus> => {
    const status = await firstStatus(broker, clusterId, tlsOf(flags).tls).catch((error: unknown) => {
      throw error instanceof VarveError ? explained(error) : error;
    });
    clusterId = status.clusterId;
    return status;
  };
  if (watch !== undefined) {
    const interrupt = new AbortController();
    process.once('SIGINT', () => interrupt.abort());
    process.once('SIGTERM', () => interrupt.abort());
    process.stdout.once('error', () => interrupt.abort());
    const intervalMs = (watch === true ? 1 : watch) * 1000;
    const { signal } = interrupt;
    return watchStatus({ fetch, output: process.stdout, intervalMs, json: json === true, signal });
  }
  const status = await fetch();
  print(json === true ? JSON.stringify(status, null, 2) : render(status).trimEnd());
}

/** The status of the first node that answers. */
async function firstStatus(brokers: readonly HostAndPort[], clusterId: string, tls?: TlsOptions): Promise<NodeStatus> {
  const [first, ...others] = brokers;
  try {
    return await fetchStatus(first!, clusterId, tls);
  } catch (error) {
    const isDown = error instanceof VarveError && ['CONNECTION_LOST', 'TIMEOUT'].includes(error.code);
    if (!isDown || others.length === 0) throw error;
    process.stderr.write(`${lineOf(error)}; trying ${formatAddress(others[0]!)}\n`);
    return firstStatus(others, clusterId, tls);
  }
}

/**
 * The statuses of all nodes that answer. Each is asked once, so a node that is down delays nothing.
 * @param isProbed see `wholeStatus`
 */
export async function statusesOf(
  { clusterId, nodes }: { readonly clusterId: string; readonly nodes: readonly HostAndPort[] },
  flags: BrokerFlags,
  isProbed = false,
): Promise<NodeStatus[]> {
  const answers = nodes.map((node) =>
    fetchStatus(node, clusterId, tlsOf(flags).tls, isProbed).catch((error: unknown) => {
      if (error instanceof VarveError && error.code !== 'NOT_AUTHORIZED') return [];
      throw error;
    }),
  );
  return (await Promise.all(answers)).flat();
}

async function fetchStatus(
  { host, port }: HostAndPort,
  clusterId: string,
  tls?: TlsOptions,
  isProbed = false,
): Promise<NodeStatus> {
  const { connection } = await dial({
    host,
    port,
    handshake: { kind: 'client', channel: 'client', clusterId, nodeId: 0, directoryId: '', incarnation: '' },
    transport: clientTransport(tls),
    timeoutMs: TIMEOUT_MS,
    onOpen: ({ peer }) => checkNodeBuild(formatAddress({ host, port }), peer),
  });
  try {
    return await wholeStatus((header) => {
      return connection.request(FrameType.Status, header, undefined, { timeoutMs: TIMEOUT_MS });
    }, isProbed);
  } finally {
    connection.close();
  }
}
