/**
 * `varve node`: one broker process. Standard output carries one JSON line per event that a program may wait for
 * ("ready"); the log goes to standard error. SIGTERM and SIGINT close the node cleanly and the process ends with 0; SIGHUP makes
 * it read its certificates again.
 */
import { setFlagsFromString } from 'node:v8';
import { Command } from 'commander';
import { pino } from 'pino';
import { SHARD_KIND } from '../queue/sessions/shard-reader.js';
import { serveClients } from '../queue/service/serve-clients.js';
import { queueMachines } from '../queue/open.js';
import { advertisedAddress, listenersOf, resolveListenerOptions } from '../listener/options.js';
import { resolveMachineKinds } from '../cluster/machine-factories.js';
import { Node } from '../cluster/node/node.js';
import type { NodeEvent } from '../diagnostics/node-event.js';
import { type NodeOptions, resolveListeners, resolveNodeOptions } from '../cluster/node-options.js';
import { chooseBackend } from '../disk/disk-backend.js';
import { VarveError } from '../errors/errors.js';
import { MetricsServer } from '../metrics/metrics-server.js';
import { argument } from '../input/argument.js';
import { shellWord } from '../input/terminal-text.js';
import type { BrokerRow, LoadedBroker, RunningListener } from './brokers/table.js';
import { canStopCommand } from './can-stop-command.js';
import { readConfigFile } from './config-file.js';
import { checkDataAccess, keepingOwner } from './data-ownership.js';
import { type DevLink, devLink } from './dev-link.js';
import { compileEagerlyUnderLoad } from './eager-compilation.js';
import { ExitError } from './exit.js';
import { HTTP_LISTENER } from './http-settings.js';
import { withLegacyNames } from './legacy-names.js';
import { addCommand, drainCommand, removeCommand } from './membership-command.js';
import { replaceCommand } from './replace-command.js';
import { brokerSettings, type NodeSettings, nodeSettings, SETTINGS, type Setting } from './settings.js';
import { notifyReady, withPriorities } from './systemd.js';

export function nodeCommand(): Command {
  const command = new Command('node').description('run one node of a cluster').addHelpText(
    'after',
    `
Example, a single-node cluster:
  $ varve node --id 1 --cluster-id demo --data ./d1 --listen 127.0.0.1:9101 \\
      --topic events:partitions=3,flush=sync --format-if-missing

Example, one node of three (start the others with --id 2 and 3 and their own --data and --listen):
  $ varve node --id 1 --cluster-id demo --data ./d1 --listen 127.0.0.1:9101 \\
      --peers 1@127.0.0.1:9101,2@127.0.0.1:9102,3@127.0.0.1:9103 \\
      --topic events:partitions=3,flush=sync --format-if-missing`,
  );
  // Parse options by position, since some subcommand flags have the same names as node settings.
  command.enablePositionalOptions();
  for (const each of [addCommand(), removeCommand(), drainCommand(), replaceCommand(), canStopCommand()])
    command.addCommand(each);
  return runningNode(command, []);
}

/**
 * Gives a command the flags and the action of `varve node`.
 * @param own the program's own brokers besides Varve's, which must be given an address
 */
export function runningNode(command: Command, own: readonly BrokerRow[]): Command {
  const settings = [...own.flatMap(brokerSettings), ...SETTINGS];
  command.option('--config <file>', 'YAML file with the same settings as the flags; flags take precedence');
  for (const setting of settings) {
    // No commander defaults, which would override the configuration file.
    if (/[<[]/.test(setting.flag)) command.option(setting.flag, setting.help, reader(setting));
    else command.option(setting.flag, setting.help);
  }
  return command.action(() => {
    const values = valuesOf(command, settings);
    const given = nodeSettings(values, own);
    for (const { name } of own) {
      if (values.has(`${name}.listen`)) continue;
      throw new VarveError('INVALID_CONFIG', `--${name}-listen <host:port> is missing (in a file: ${name}.listen)`);
    }
    return keepingOwner(given.node.dataDirectory, () => runNode(given));
  });
}

function reader({ repeats, parse }: Setting): (text: string, previous?: unknown) => unknown {
  return argument((text, previous) => {
    return repeats ? [...((previous as unknown[] | undefined) ?? []), ...(parse(text) as unknown[])] : parse(text);
  });
}

/** Flags override the file. */
function valuesOf(command: Command, settings: readonly Setting[]): Map<string, unknown> {
  const flags = command.opts<Record<string, unknown>>();
  const file = flags['config'] as string | undefined;
  const values = file === undefined ? new Map<string, unknown>() : readConfigFile(file, settings);
  for (const option of command.options) {
    const setting = settings.find((known) => known.flag === option.flags);
    const value = flags[option.attributeName()];
    if (setting !== undefined && value !== undefined) values.set(setting.key, value);
  }
  return values;
}

/** Adds the commands that fix an error of the store. */
function withAdvice(error: VarveError, options: NodeOptions): VarveError {
  const { nodeId, clusterId, dataDirectory, formatIfMissing } = options;
  // If --format-if-missing failed, `varve format` would fail too.
  if (error.code !== 'DIRECTORY_MISSING' || formatIfMissing) return error;
  const format = `varve format --data ${shellWord(dataDirectory)} --id ${nodeId} --cluster-id ${clusterId}`;
  const message = `${dataDirectory} is not a data directory. If the path is correct and the node is new, run "${format}", or start with --format-if-missing`;
  return new VarveError(error.code, message, { cause: error });
}

/**
 * How much garbage may accumulate before a full garbage collection, as a percentage of the live heap. A node's live heap is small (10 MB)
 * and its garbage is mostly network buffers. By default 10 MB of those trigger a full collection of about 10 ms, eleven times a second at
 * 50 MB/s. At 1000 % there is one a second, at a cost of about 90 MB of memory.
 */
export const HEAP_GROWING_PERCENT = 1000;

/** Validates the listeners' options without starting a node. @throws VarveError INVALID_ARGUMENT, INVALID_CONFIG */
export async function checkBrokers(node: Node['options'], { brokers }: NodeSettings): Promise<void> {
  for (const { row, options } of brokers) {
    const broker = await row.load();
    broker.check(options);
    const shared = Object.entries(options).filter(([name]) => !row.settings.some(([own]) => own === name));
    for (const [name, own] of listenersOf(row.name, broker.shared?.(options) ?? Object.fromEntries(shared))) {
      const { listen } = resolveListenerOptions(node, name, own);
      const { host } = advertisedAddress(node, name, own, listen);
      // Called only to reject a wildcard host. The port is a placeholder, since it may not be known yet.
      resolveListeners({ [row.name]: { host, port: 1 } });
    }
  }
}

function withSessionTimeout(
  machines: LoadedBroker['machines'],
  sessionTimeoutMs: number | undefined,
): LoadedBroker['machines'] {
  if (sessionTimeoutMs === undefined) return machines;
  const kinds = Object.entries(resolveMachineKinds(machines));
  return Object.fromEntries(kinds.map(([name, kind]) => [name, { ...kind, sessionTimeoutMs }]));
}

/**
 * Starts the node, then its brokers and its metrics port.
 * @returns the brokers' listeners and the metrics port, by name
 * @throws VarveError if any of them cannot start. A started node is closed first, so that its next start needs no crash recovery.
 */
async function start(
  options: NodeOptions,
  { brokers, metricsListen, sessionTimeoutMs }: NodeSettings,
  dev: DevLink | undefined,
): Promise<{ node: Node; listeners: Map<string, RunningListener> }> {
  checkDataAccess(options.dataDirectory);
  const loaded = await Promise.all(brokers.map(({ row }) => row.load()));
  const machines = Object.assign({}, ...loaded.map((broker) => broker.machines));
  const all = withSessionTimeout({ ...queueMachines(), ...machines }, sessionTimeoutMs);
  const node = await Node.start({ ...options, machines: all });
  // A listener that has queues opens them itself. Otherwise they come with AMQP's routing, which policies and dead letters may need.
  if (!(SHARD_KIND in machines))
    serveClients(node, async () => (await import('../exchange/open.js')).routerOf(node)).openOnDemand();
  const listeners = new Map<string, RunningListener>();
  try {
    for (const [i, { row, options: own }] of brokers.entries()) {
      const given = row === HTTP_LISTENER ? { ...own, processes: dev } : own;
      listeners.set(row.name, await loaded[i]!.listen(node, given));
    }
    if (metricsListen !== undefined) listeners.set('metrics', await MetricsServer.open(node, metricsListen));
  } catch (error) {
    await node.close().catch(() => {});
    throw error;
  }
  return { node, listeners };
}

async function runNode(given: NodeSettings): Promise<void> {
  const dev = devLink();
  const settings = (await dev?.configure(given)) ?? given;
  const { node: configured, logLevel } = settings;
  // Invalid settings exit with 2, before anything is opened.
  await checkBrokers(resolveNodeOptions(configured), settings);
  setFlagsFromString(`--heap-growing-percent=${HEAP_GROWING_PERCENT}`);
  const destination = withPriorities(pino.destination({ dest: 2, sync: true }));
  const log = pino({ level: logLevel, base: { node: configured.nodeId } }, destination);
  const onEvent = ({ level, event, details }: NodeEvent): void => log[level](details, event);

  // Listen for signals before starting, so that one sent during recovery is not missed.
  const signalled = new Promise<string>((resolve) => {
    void dev?.ended.then(resolve);
    process.once('SIGTERM', resolve);
    process.once('SIGINT', resolve);
  });
  // Without a listener, SIGHUP would end the process.
  let reload = (): void => {};
  process.on('SIGHUP', () => reload());
  const options = await withLegacyNames(configured, (details) => log.warn(details, 'legacy-name-in-use'));
  const { node, listeners } = await start({ ...options, onEvent }, settings, dev).catch((error: unknown) => {
    throw error instanceof VarveError ? new ExitError(withAdvice(error, options), 1) : error;
  });
  const ports = Object.fromEntries(Array.from(listeners, ([name, { port }]) => [`${name}Port`, port]));
  reload = () => node.reload();
  const { nodeId, clusterId, directoryId } = node.status();
  const ready = { event: 'ready', nodeId, clusterId, host: options.listen.host, port: node.port, pid: process.pid };
  process.stdout.write(`${JSON.stringify({ ...ready, ...ports, directoryId, incarnation: node.incarnation })}\n`);
  log.info({ port: node.port, ...ports, disk: chooseBackend(options.store ?? {}) }, 'ready');
  notifyReady().catch(({ message }: Error) => log.error({ message }, 'notify-failed'));
  compileEagerlyUnderLoad();
  void dev?.started(node, listeners);

  const ended = await Promise.race([signalled, node.stopped]);
  if (typeof ended === 'string') {
    log.info({ signal: ended }, 'closing');
    await node.handOver();
    await Promise.all(Array.from(listeners.values(), (listener) => listener.close()));
    await node.close().catch((error: unknown) => {
      throw error instanceof VarveError ? new ExitError(error, 1) : error;
    });
  }
  // The node may already have been failing when the signal came.
  const failure = await node.stopped;
  if (failure !== undefined) throw new ExitError(failure, 1);
  log.info('closed');
}
