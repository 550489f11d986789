/** `varve dev`: a whole cluster on this machine, in the foreground or for the duration of a command. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isatty } from 'node:tty';
import { Command } from 'commander';
import { definedLoginOf, loginOf } from '../declarations/apply.js';
import { clientUrl, clientUrls } from '../declarations/client-urls.js';
import { chooseBackend } from '../disk/disk-backend.js';
import { VarveError } from '../errors/errors.js';
import { formatAddress } from '../input/address.js';
import { argument } from '../input/argument.js';
import { printable, quoted } from '../input/terminal-text.js';
import { print } from './broker-command.js';
import { exitCodeFor, runCommand } from './dev-child.js';
import { DevCluster } from './dev-cluster.js';
import { checkRanges } from './dev-ports.js';
import {
  DEFAULT_TOPIC,
  type DevFlags,
  type DevSettings,
  devSettings,
  LISTENERS,
  NATIVE,
  PROTOCOLS,
  parseHost,
  parseNodes,
  parsePort,
} from './dev-settings.js';
import { plural } from './reports/plural.js';
import { topicSpec } from './topic-spec.js';

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
const KILL = process.platform === 'win32' ? 'taskkill /F /PID' : 'kill -9';

export function devCommand(): Command {
  const command = new Command('dev')
    .description('run a cluster on this machine, for development')
    .usage('[options] [-- command...]')
    .argument('[command...]', 'run this with the addresses in its environment, then stop and exit with its code')
    .option('--all', 'serve every protocol on its standard port');
  for (const { name, clients } of LISTENERS) {
    command.option(
      `--${name} [port]`,
      `serve ${clients} (default port: ${PROTOCOLS[name]!.port})`,
      argument(parsePort),
    );
  }
  return command
    .option('--no-http', 'do not serve HTTP, which is on by default')
    .option(
      '--config <file>',
      "YAML file with these settings and with topics, queues and users, or RabbitMQ's definitions.json",
    )
    .option('--nodes <n>', 'number of nodes (default: 3)', argument(parseNodes))
    .option('--port <port>', `port for Varve's own clients (default: ${PROTOCOLS[NATIVE]!.port})`, argument(parsePort))
    .option('--bind <host>', 'address to listen on; 0.0.0.0 in a container (default: 127.0.0.1)', argument(parseHost))
    .option(
      '--advertise <host>',
      'with --bind 0.0.0.0, the host that clients connect to (default: 127.0.0.1)',
      argument(parseHost),
    )
    .option('--data <folder>', 'folder for data and logs (default: ./varve-dev; a temporary one for a command)')
    .option(
      '--topic <spec>',
      `a topic, as for varve node; may be repeated (default: ${DEFAULT_TOPIC}; none with --config or a command)`,
      topics,
    )
    .option('--json', 'print one JSON line when the cluster is ready')
    .addHelpText(
      'after',
      `
Each port is the first node's; the others use the following ones. Port 0 takes free ones.
Ctrl-C stops the nodes. The data stays until you delete the folder. A killed node is restarted, so you can try a failover.

A command gets those of these variables whose listener is on:
  ${Object.values(PROTOCOLS)
    .map(({ variable }) => variable)
    .join(', ')}

Examples:
  $ varve dev --kafka
  $ varve dev --all --config varve.yaml
  $ varve dev --all --nodes 1 -- pytest
  $ varve dev --nodes 1 --topic orders:partitions=12,flush=async --topic audit --data ./other`,
    )
    .action(dev);
}

/** Collects `--topic` values. They are validated here, so that a mistake gives one error instead of three failed nodes. */
function topics(text: string, previous: readonly string[] = []): string[] {
  argument(topicSpec)(text);
  return [...previous, text];
}

function warn(sentence: string): void {
  process.stderr.write(`varve: ${printable(sentence)}\n`);
}

async function dev(words: readonly string[], flags: DevFlags): Promise<void> {
  const hasCommand = words.length > 0;
  if (hasCommand && process.argv.at(-words.length - 1) !== '--')
    throw new VarveError('INVALID_CONFIG', `unexpected argument ${quoted(words[0]!)}: put -- before a command to run`);
  const settings = devSettings(flags, hasCommand);
  checkRanges(settings);
  for (const skipped of settings.plan.skipped) warn(`not taken over: ${skipped}`);
  for (const warning of settings.plan.warnings) warn(warning);
  if (chooseBackend({ disk: 'auto' }) === 'portable') warn('using the portable store, without the native addon');
  if (settings.isExposed) {
    const who = settings.plan.users.length === 0 ? 'has full access' : "has full access through Varve's own port";
    warn(`listening on ${settings.bind} without TLS: whoever can reach it ${who}`);
  }
  // With a child command, print to stderr and leave stdout to the command.
  const tell = hasCommand ? warn : flags.json === true ? () => {} : print;
  const interrupted = new Promise<NodeJS.Signals>((resolve) => {
    for (const signal of SIGNALS) process.on(signal, resolve);
  });
  const folder = settings.data ?? mkdtempSync(join(tmpdir(), 'varve-dev-'));
  const cluster = new DevCluster(process.argv[1]!, settings, folder, { onChange: tell, onWarning: warn });
  try {
    const signal = await Promise.race([cluster.start(), interrupted]);
    if (signal !== undefined) {
      if (hasCommand) process.exitCode = exitCodeFor(signal);
      return;
    }
    const urls = urlsOf(cluster, settings);
    if (flags.json === true) print(readyEvent(cluster, urls, folder));
    else if (!hasCommand) print(welcome(cluster, urls, settings));
    if (hasCommand) process.exitCode = await runAgainst(cluster, urls, words);
    else await Promise.race([cluster.failed, interrupted]).then(() => tell('stopping'));
  } finally {
    await cluster.stop();
    if (settings.data === undefined) rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  }
}

/** The client URLs by listener. Users from RabbitMQ definitions have only AMQP rights, so only that URL uses them. */
function urlsOf({ addresses }: DevCluster, { plan }: DevSettings): Record<string, string> {
  const urls = clientUrls(addresses, loginOf(plan));
  const hasDefinedUsers = plan.access.some(({ change }) => change.type === 'set-user');
  if (addresses['amqp'] === undefined || plan.users.length > 0 || !hasDefinedUsers) return urls;
  const login = definedLoginOf(plan);
  if (login !== undefined) return { ...urls, amqp: clientUrl('amqp', addresses['amqp'], login) };
  warn(
    'the AMQP URL names guest, because no user of the definitions has both a permission and a password that is not hashed: ' +
      'put your own login in it, or give a password under "users" in a YAML file that names the definitions',
  );
  return urls;
}

/** @returns the command's exit code */
async function runAgainst(
  cluster: DevCluster,
  urls: Record<string, string>,
  words: readonly string[],
): Promise<number> {
  const variables = Object.entries(urls).map(([name, url]) => [PROTOCOLS[name]!.variable, url]);
  const { child, exitCode } = await runCommand(words, Object.fromEntries(variables));
  // Do not forward SIGINT on a terminal: the child already gets Ctrl-C, and a second signal would abort its cleanup.
  // Using `process.stdin` would make a pipe non-blocking for the child too, whose reads would then fail.
  const hasTerminal = isatty(0) || isatty(2);
  for (const signal of SIGNALS) if (signal !== 'SIGINT' || !hasTerminal) process.on(signal, () => child.kill(signal));
  try {
    return await Promise.race([exitCode, cluster.failed]);
  } finally {
    child.kill();
    await exitCode;
  }
}

function readyEvent({ addresses, pids }: DevCluster, urls: Record<string, string>, data: string): object {
  const lists = Object.entries(addresses).map(([name, all]) => [
    name === NATIVE ? 'brokers' : name,
    all.map(formatAddress),
  ]);
  return { event: 'ready', ...Object.fromEntries(lists), urls, pids, data };
}

function welcome(
  cluster: DevCluster,
  urls: Record<string, string>,
  { data, topics: specs, plan }: DevSettings,
): string {
  const { pids } = cluster;
  const addresses = cluster.addresses[NATIVE]!.map(formatAddress);
  const nodes = addresses.map((address, i) => `  node ${i + 1}  ${address}  pid ${pids[i]}`);
  const labels = Object.keys(urls).map(
    (name) => LISTENERS.find((row) => row.name === name)?.clients ?? 'Varve clients',
  );
  const width = Math.max(...labels.map(({ length }) => length));
  const connections = Object.values(urls).map((url, i) => `  ${labels[i]!.padEnd(width)}  ${url}`);
  const topic = specs.length > 0 ? topicSpec(specs[0]!).name : plan.topics[0]?.options.name;
  const commands = [
    ...(topic === undefined ? [] : [`npx varve consume ${topic}`, `echo hello | npx varve produce ${topic}`]),
    ...(plan.queues.length > 0 ? ['npx varve queue list'] : []),
    'npx varve partition list',
  ].map((command) => `  ${command} --broker ${addresses[0]}`);
  const failover = `\n  ${KILL} ${pids.at(-1)}\n      new leaders are elected within a second or two, and the node restarts`;
  return `Started ${plural(addresses.length, 'node')}, with data and logs in ${data}:
${nodes.join('\n')}

Connect to:
${connections.join('\n')}

Try, in another terminal:
${commands.join('\n')}${addresses.length > 2 ? failover : ''}

In a program: new Producer({ brokers: ['${addresses[0]}'] }). Ctrl-C stops the cluster.`;
}
