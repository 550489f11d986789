/** `varve cluster init`: writes the certificates and configuration of a new cluster, or of hosts and nodes to add. It contacts no host. */
import { randomBytes } from 'node:crypto';
import { isIP } from 'node:net';
import { isDeepStrictEqual } from 'node:util';
import { Command, Option } from 'commander';
import { onFiles } from '../../backup/files.js';
import { resolveNodeOptions } from '../../cluster/node-options.js';
import { VarveError } from '../../errors/errors.js';
import { isWildcard } from '../../input/address.js';
import { argument, integerArgument } from '../../input/argument.js';
import { invalidValue, parseList } from '../../input/values.js';
import { print } from '../broker-command.js';
import { parseConfig } from '../config-file.js';
import { LISTENERS, NATIVE, PROTOCOLS, parseHost } from '../dev-settings.js';
import { nodeSettings } from '../settings.js';
import { addSetting, RESET, TEMPORARY, withSettings } from './config-edits.js';
import { initReport } from './init-report.js';
import { type ClusterSettings, type Layout, type PlannedNode, planNodes, rosterOf } from './layout.js';
import { METRICS, nodeConfig } from './node-config.js';

interface InitFlags {
  readonly out: string;
  readonly clusterId?: string;
  readonly data?: readonly string[];
  readonly cores?: number;
  readonly nodesPerHost?: number;
  readonly port?: number;
  readonly metricsPort?: number;
  readonly all?: boolean;
  readonly days: number;
  readonly renew?: boolean;
  readonly names?: readonly string[];
  readonly newPassword?: boolean;
  readonly from?: string;
  readonly set?: Readonly<Record<string, string>>;
  readonly json?: boolean;
  /** The port of each listener; `true` selects the protocol's default port. */
  readonly [listener: string]: unknown;
}

/** Default TLS ports, for protocols that use a different port with TLS. */
const TLS_PORTS: Readonly<Record<string, number>> = {
  kafka: 9093,
  amqp: 5671,
  mqtt: 8883,
  openwire: 61_617,
  stomp: 61_614,
  http: 15_671,
};
const METRICS_PORT = 9464;
const DEFAULT_DATA = '/var/lib/varve';
const MAX_NODES_PER_HOST = 64;
/** The default validity of certificates: the longest that Apple's TLS clients accept. */
const DEFAULT_DAYS = 825;

const standardPort = (listener: string): number => TLS_PORTS[listener] ?? PROTOCOLS[listener]!.port;

export function initCommand(): Command {
  const port = integerArgument(1, 65_535);
  const command = new Command('init')
    .description('write the certificates, an administrator and the configuration for each host of a cluster')
    .argument('[hosts...]', 'the names or addresses at which nodes and clients reach the hosts', argument(addHosts))
    .option('--all', 'serve every protocol');
  for (const { name, clients } of LISTENERS) {
    command.option(`--${name} [port]`, `serve ${clients} (default port: ${standardPort(name)})`, port);
  }
  return command
    .option('--port <port>', `port for nodes and Varve's own clients (default: ${standardPort(NATIVE)})`, port)
    .option('--metrics-port <port>', `port for metrics and health checks (default: ${METRICS_PORT})`, port)
    .option('--cluster-id <name>', 'cluster id (default: a random one)')
    .option(
      '--data <folders>',
      `where the hosts store data; with several, each gets a node (default: ${DEFAULT_DATA})`,
      argument(parseFolders),
    )
    .addOption(
      new Option(
        '--cores <n>',
        `the cores of each host; each of up to ${MAX_NODES_PER_HOST} gets a node, and the nodes share the ports that they can`,
      )
        .argParser(integerArgument(1, 4096))
        .conflicts('nodesPerHost'),
    )
    .option(
      '--nodes-per-host <n>',
      'the number of nodes instead; in a new cluster, each has its own ports (default: one for each folder of --data)',
      integerArgument(1, MAX_NODES_PER_HOST),
    )
    .option(
      '--days <n>',
      'validity of the certificates of nodes and the administrator',
      integerArgument(1, 3650),
      DEFAULT_DAYS,
    )
    .option('--renew', 'replace those certificates, for the same keys and names')
    .option(
      '--names <hosts>',
      "further names or addresses for every node's certificate, such as a load balancer's",
      argument(addHosts),
    )
    .option('--new-password', "replace the administrator's password")
    .option(
      '--set <key=value>',
      `change a setting in the configuration of every node, or reset it with "${RESET}"; may be repeated`,
      argument(addSetting),
    )
    .option('--from <folder>', "prepare the restore of that folder's cluster, with its CA, users and settings")
    .option('--out <folder>', 'the folder to write', 'varve-cluster')
    .option('--json', 'print JSON instead of text')
    .addHelpText(
      'after',
      `
Every port has TLS, and only the administrator has access. Each host is a rack, so a partition's replicas go to different hosts.
Run it again on the same folder to add hosts, or to change their number of nodes. It updates the hosts' copies of
users.yaml and access.yaml, keeps your changes to other files, and never replaces a key.

Examples:
  $ varve cluster init host1 host2 host3 --cores 4 --kafka --amqp --http
  $ varve cluster init host1 host2 host3 --kafka --data /mnt/a,/mnt/b --cores 4
  $ varve cluster init --cores 8
  $ varve cluster init host4
  $ varve cluster init --renew
  $ varve cluster init --new-password
  $ varve cluster init --set memoryLimitBytes=1GiB --set kafka.maxConnections=5000
  $ varve cluster init host1 host2 host3 --from varve-cluster --out varve-restored`,
    )
    .action(init);
}

function addHosts(text: string, previous: unknown = []): string[] {
  const hosts = [...(previous as string[])];
  for (const item of parseList(text)) {
    const host = parseHost(item).toLowerCase().replace(/\.$/, '');
    // The host name is validated because it goes into certificates and a folder name.
    const isName = /^\w[\w-]*(\.\w[\w-]*)*$/.test(host) && !/^[\d.]+$/.test(host);
    if (isWildcard(host) || host.includes('%') || (isIP(host) === 0 && !isName))
      throw invalidValue('host', item, 'a name or an IP address that other machines can reach');
    if (hosts.includes(host))
      throw invalidValue('host', item, 'each host once; use --nodes-per-host for several nodes');
    hosts.push(host);
  }
  return hosts;
}

/** Parses the hosts' data folders. Only plain absolute paths are accepted, since they are written into a systemd unit. */
function parseFolders(text: string): string[] {
  const folders = parseList(text);
  if (folders.every((folder) => /^\/[\w./-]*$/.test(folder)) && folders.length <= MAX_NODES_PER_HOST) return folders;
  throw invalidValue('folders', text, 'absolute paths of letters, digits and "._-", such as /mnt/a,/mnt/b');
}

function settingsOf(flags: InitFlags, known: ClusterSettings | undefined): ClusterSettings {
  const ports: Record<string, number> = { [NATIVE]: standardPort(NATIVE), [METRICS]: METRICS_PORT, ...known?.ports };
  if (flags.port !== undefined) ports[NATIVE] = flags.port;
  if (flags.metricsPort !== undefined) ports[METRICS] = flags.metricsPort;
  for (const { name } of LISTENERS) {
    const wanted = flags[name] ?? flags.all;
    if (typeof wanted === 'number') ports[name] = wanted;
    else if (wanted === true) ports[name] ??= standardPort(name);
  }
  const data = flags.data ?? known?.data ?? [DEFAULT_DATA];
  const forCores = flags.cores && Math.min(MAX_NODES_PER_HOST, Math.max(flags.cores, data.length));
  const nodesPerHost = forCores ?? flags.nodesPerHost ?? known?.nodesPerHost ?? data.length;
  if (nodesPerHost < data.length)
    throw invalid(`--data has ${data.length} folders, but a node uses only one: raise --nodes-per-host`);
  const clusterId = flags.clusterId ?? known?.clusterId ?? randomClusterId();
  return { clusterId, data, nodesPerHost, ports };
}

function layoutOf(hosts: readonly string[], flags: InitFlags, known: Layout | undefined): Layout {
  const settings = settingsOf(flags, known);
  const names = flags.names && { names: [...new Set([...(known?.names ?? []), ...flags.names])] };
  if (known === undefined) {
    if (flags.renew || flags.newPassword)
      throw invalid(`${flags.out} holds no cluster to renew: name its folder with --out`);
    if (hosts.length === 0) throw invalid('name the hosts, as in: varve cluster init host1 host2 host3');
    const layout = { ...settings, hosts: [hosts], ...names, virtualTopicAcls: true };
    return flags.cores === undefined ? layout : { ...layout, roster: { ...rosterOf(layout), nodesWithOwnPorts: 1 } };
  }
  const { nodesPerHost, ...fixed } = settings;
  for (const [key, value] of Object.entries(fixed)) {
    const before = known[key as keyof ClusterSettings];
    if (isDeepStrictEqual(value, before)) continue;
    throw invalid(
      `${flags.out} holds a cluster with ${key} ${JSON.stringify(before)}. To change it, edit its nodes' configuration; for a new cluster, use another --out`,
    );
  }
  const added = hosts.filter((host) => !known.hosts.flat().includes(host));
  const layout = { ...known, nodesPerHost, ...names, ...(added.length > 0 && { hosts: [...known.hosts, added] }) };
  if (known.roster === undefined && nodesPerHost === known.nodesPerHost) return layout;
  return { ...layout, roster: rosterOf({ ...layout, roster: rosterOf(known) }) };
}

/** The layout of the cluster that takes the place of `former`. It has another id, so that the two cannot be confused. */
function restoredLayout(hosts: readonly string[], flags: InitFlags, former: Layout | undefined): Layout {
  if (former === undefined) throw invalid(`--from: ${flags.from} is not a folder of "varve cluster init"`);
  if (flags.clusterId === former.clusterId) throw invalid('a restored cluster needs another --cluster-id');
  const { roster, ...kept } = former;
  const layout = {
    ...kept,
    ...settingsOf({ ...flags, clusterId: flags.clusterId ?? randomClusterId() }, former),
    ...(flags.names && { names: flags.names }),
    hosts: [hosts.length > 0 ? hosts : former.hosts.flat()],
    restoredFrom: former.clusterId,
    settings: Object.fromEntries(Object.entries(former.settings ?? {}).filter(([key]) => !TEMPORARY.includes(key))),
  };
  if (roster === undefined) return layout;
  return { ...layout, roster: { ...rosterOf(layout), nodesWithOwnPorts: roster.nodesWithOwnPorts } };
}

function randomClusterId(): string {
  return `varve-${randomBytes(4).toString('hex')}`;
}

async function init(hosts: readonly string[], flags: InitFlags): Promise<void> {
  // Imported lazily: the other subcommands of `varve cluster` need neither the X.509 library nor a node.
  const { ClusterFolder, differenceOf } = await import('./cluster-folder.js');
  const { checkBrokers } = await import('../node-command.js');
  const options = { days: flags.days, renew: flags.renew === true, newPassword: flags.newPassword === true };
  const folder = new ClusterFolder(flags.out, options);
  const former = flags.from === undefined ? undefined : new ClusterFolder(flags.from, options);
  const known = await onFiles(flags.out, async () => folder.readLayout(), 'INVALID_CONFIG');
  const formerLayout = await onFiles(flags.from ?? '', async () => former?.readLayout(), 'INVALID_CONFIG');
  if (former && known && (known.restoredFrom === undefined || known.restoredFrom !== formerLayout?.clusterId))
    throw invalid(`${flags.out} holds another cluster: name a new folder with --out`);
  const planned = former && !known ? restoredLayout(hosts, flags, formerLayout) : layoutOf(hosts, flags, known);
  const layout = { ...planned, ...(flags.set && { settings: { ...planned.settings, ...flags.set } }) };
  const nodes = planNodes(layout);
  const configs = new Map<PlannedNode, string>();
  for (const node of nodes) {
    const edits = { ...layout.settings, ...former?.editsOf(formerLayout!, node), ...flags.set };
    configs.set(node, withSettings(nodeConfig(layout, node, nodes), edits));
  }
  for (const [{ id }, config] of configs) {
    const settings = nodeSettings(parseConfig(config, `node-${id}.yaml`));
    await checkBrokers(resolveNodeOptions(settings.node), settings);
  }
  await onFiles(flags.out, () => folder.write(layout, configs, { former, settings: flags.set }), 'INVALID_CONFIG');
  const { written } = folder;
  for (const copy of folder.differing) process.stderr.write(`warning: ${differenceOf(flags.out, copy)}\n`);
  print(
    flags.json === true
      ? { clusterId: layout.clusterId, nodes, written }
      : initReport(layout, known, folder, flags.out),
  );
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_CONFIG', message);
}
