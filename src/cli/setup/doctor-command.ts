/** `varve doctor`: checks this host and a running cluster, and suggests fixes. It changes nothing. */
import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { totalmem } from 'node:os';
import { basename, join } from 'node:path';
import { Command } from 'commander';
import type { NodeStatus } from '../../cluster/status.js';
import { memoryLimitsOf } from '../../system/control-groups.js';
import { VarveError } from '../../errors/errors.js';
import { formatAddress } from '../../input/address.js';
import { argument } from '../../input/argument.js';
import { printable } from '../../input/terminal-text.js';
import { parseDuration, parsePath } from '../../input/values.js';
import { resolveStoreOptions } from '../../log/resolved-options.js';
import { type BrokerFlags, print, withBroker } from '../broker-command.js';
import { plural } from '../reports/plural.js';
import { tlsOf } from '../tls-flags.js';
import { checkCluster, type Target } from './cluster-checks.js';
import { checkConfig, type LocalNode } from './config-checks.js';
import type { Finding } from './findings.js';
import { checkDisk, checkMachine, judgeLimits, judgeMemory, readProc } from './host-checks.js';
import { CONFIG_DIRECTORY } from './node-config.js';
import { checkObjectStore } from './object-store-checks.js';
import { checkRules } from './rule-checks.js';
import { type CheckedService, checkServices } from './service-checks.js';
import { checkToken, readToken } from './token-checks.js';

interface DoctorFlags extends BrokerFlags {
  readonly config?: readonly string[];
  readonly data?: readonly string[];
  readonly tokenFile?: string;
  readonly cluster: boolean;
  readonly timeout: number;
  readonly wait: number;
}

const SPARE_FILES = 500;
/** The file descriptors that a node with the default limits and a few listeners needs. */
const TYPICAL_FILES = 16_384;

export function doctorCommand(): Command {
  const paths = (text: string, previous: readonly string[] = []): string[] => [...previous, parsePath(text)];
  const duration = (minMs: number) => argument((text) => parseDuration(text, 'ms', [minMs, 3_600_000]));
  const command = new Command('doctor')
    .description('check this host and a running cluster, and say what to do')
    .option(
      '--config <file>',
      `a node's configuration; may be repeated (default: ${CONFIG_DIRECTORY}/node-*.yaml)`,
      paths,
    )
    .option('--data <directory>', 'check this host for a node with this data directory; may be repeated', paths)
    .option('--token-file <path>', 'check only which user and groups a token gives; - reads standard input')
    .option('--no-cluster', 'check only the host')
    .option('--timeout <duration>', 'time to wait for each answer', duration(1), 10_000)
    .option('--wait <duration>', 'time that a starting cluster gets to connect and elect leaders', duration(0), 15_000);
  return withBroker(command)
    .addHelpText(
      'after',
      `
On a node's host, it checks the units, their files as the service's user, the disk, fsync latency, limits, /dev/shm and
clock, and then the cluster, with that node's peers and certificate. With --broker or VARVE_BROKERS, it checks the cluster as
a client on this machine sees it: nodes, replicas, listeners, advertised addresses, certificates, users, ACLs, clocks,
fsync latency, and busy nodes with idle cores beside them.

Exit code: 0 nothing failed (there may be warnings), 1 a check failed, 2 invalid flags.

Examples:
  $ sudo varve doctor
  $ varve doctor --data /mnt/a
  $ varve doctor --broker host1:9101`,
    )
    .action(doctor);
}

async function doctor(flags: DoctorFlags, command: Command): Promise<void> {
  const hasBroker = command.getOptionValueSource('broker') !== 'default';
  if (flags.tokenFile !== undefined) return doctorToken(flags.tokenFile, flags, hasBroker);
  const { data = [] } = flags;
  const files = flags.config ?? (data.length > 0 || (hasBroker && flags.cluster) ? [] : await installedConfigs());
  const hasHost = files.length + data.length > 0;
  if (!hasHost && !flags.cluster)
    throw new VarveError('INVALID_CONFIG', `${CONFIG_DIRECTORY} has no node-*.yaml: give --config or --data`);

  const configs = await checkServices(files);
  const nodes = configs.flatMap(({ node }) => node ?? []);
  const asksCluster = flags.cluster && (hasBroker || nodes.length > 0 || !hasHost);
  const onWait = (): void =>
    void process.stderr.write(
      `the cluster is not ready; waiting up to ${flags.wait / 1000} s, in case it is starting\n`,
    );
  const cluster = asksCluster
    ? await checkCluster(targetOf(flags, hasBroker, nodes[0]), flags.wait, onWait)
    : undefined;
  const isServing = cluster?.findings.some(({ check, level }) => check === 'nodes' && level === 'failure') === false;
  if (isServing) cluster!.findings.push(...(await checkRules(targetOf(flags, hasBroker, nodes[0]))));
  const host = configs.flatMap(({ findings }) => findings);
  if (hasHost) {
    const stores = nodes.flatMap(({ options }) => options.objectStore ?? []);
    host.push(
      ...[...nodes.map(({ options }) => options.dataDirectory), ...data].flatMap(checkDisk),
      ...configs.flatMap((service) => checkLimits(service, cluster?.statuses ?? [])),
      ...(data.length > 0 ? judgeLimits('this shell', readProc('self/limits'), TYPICAL_FILES) : []),
      ...(await checkMachine(nodes.flatMap(({ ports }) => ports))),
      ...(await Promise.all(stores.map((store) => checkObjectStore(store, flags.timeout)))),
    );
  }

  const report = { host: distinct(host), cluster: distinct(cluster?.findings ?? []) };
  print(flags.json === true ? report : render(report));
  if ([...report.host, ...report.cluster].some(({ level }) => level === 'failure')) process.exitCode = 1;
}

async function doctorToken(path: string, flags: DoctorFlags, hasBroker: boolean): Promise<void> {
  const files = flags.config ?? (await installedConfigs());
  if (files.length === 0)
    throw new VarveError('INVALID_CONFIG', "a token is checked with a node's settings: give --config");
  const token = await readToken(path);
  const all: Finding[] = [];
  for (const { node, findings } of await Promise.all(files.map(checkConfig))) {
    if (node === undefined) all.push(...findings);
    else all.push(...(await checkToken(token, node, flags.cluster ? targetOf(flags, hasBroker, node) : undefined)));
  }
  const report = { token: distinct(all) };
  print(flags.json === true ? report : render(report));
  if (all.some(({ level }) => level === 'failure')) process.exitCode = 1;
}

async function installedConfigs(): Promise<string[]> {
  if (!existsSync(CONFIG_DIRECTORY)) return [];
  const names = await readdir(CONFIG_DIRECTORY).catch(({ code }: NodeJS.ErrnoException) => {
    throw new VarveError('INVALID_CONFIG', `cannot read ${CONFIG_DIRECTORY} (${code}): use sudo, or give --broker`);
  });
  return names.filter((name) => /^node-\d+\.yaml$/.test(name)).map((name) => join(CONFIG_DIRECTORY, name));
}

/** Settings that the flags omit come from a local node's configuration. */
function targetOf(flags: DoctorFlags, hasBroker: boolean, node: LocalNode | undefined): Target {
  const brokers = hasBroker || node === undefined ? flags.broker : node.options.peers.map(formatAddress);
  return { brokers, tls: tlsOf(flags).tls ?? node?.options.tls, timeoutMs: flags.timeout };
}

/** A service has other resource limits than this shell, so the limits of the node's process are checked if it runs here. */
function checkLimits({ node, pid: mainPid }: CheckedService, statuses: readonly NodeStatus[]): readonly Finding[] {
  if (node === undefined) return [];
  const { file, options, maxConnections } = node;
  const { nodeId, peers, store } = options;
  const pid = mainPid ?? statuses.find((status) => status.nodeId === nodeId)?.pid;
  const isHere = pid !== undefined && readProc(`${pid}/cmdline`).includes(basename(file));
  const needed = resolveStoreOptions(store).maxOpenFiles + maxConnections + 2 * peers.length + SPARE_FILES;
  if (!isHere) return judgeLimits('this shell', readProc('self/limits'), needed);
  return [
    ...judgeLimits(`node ${nodeId}`, readProc(`${pid}/limits`), needed),
    judgeMemory(`node ${nodeId}`, totalmem(), memoryLimitsOf(pid)),
  ];
}

function distinct(findings: readonly Finding[]): Finding[] {
  return [...new Map(findings.map((finding) => [finding.message, finding])).values()];
}

function render(report: Readonly<Record<string, readonly Finding[]>>): string {
  const lines = Object.entries(report).flatMap(([title, findings]) => [
    ...(findings.length > 0 ? [`${title}:`] : []),
    ...findings.flatMap(({ level, check, message, advice }) => [
      `  ${(level === 'ok' ? level : level.toUpperCase()).padEnd(9)}${check.padEnd(14)}${printable(message)}`,
      ...(advice === undefined ? [] : [`${' '.repeat(25)}${printable(advice)}`]),
    ]),
  ]);
  const all = Object.values(report).flat();
  const count = (level: string): string => plural(all.filter((finding) => finding.level === level).length, level);
  return [...lines, `${count('failure')}, ${count('warning')}`].join('\n');
}
