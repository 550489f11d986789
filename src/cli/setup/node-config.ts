/** The configuration file of a planned node: every setting of the node and of its listeners, with its help text as a comment. */
import { isIP } from 'node:net';
import { stringify } from 'yaml';
import { formatAddress } from '../../input/address.js';
import { isLoopback } from '../../access/open-port.js';
import { LISTENERS, NATIVE } from '../dev-settings.js';
import { wrapped } from '../reports/fitted-table.js';
import { SETTINGS, type Setting } from '../settings.js';
import { canSharePort, type Layout, type PlannedNode } from './layout.js';

/** Where deploy/systemd/install.sh and the StatefulSet put a host's files. */
export const CONFIG_DIRECTORY = '/etc/varve';
export const METRICS = 'metrics';
const COMMENT_WIDTH = 110;

export function addressOf({ host, ports }: PlannedNode, listener: string = NATIVE): string {
  return formatAddress({ host, port: ports[listener]! });
}

/** The lines that make a host's nodes share ports. Their keys are dotted, so they can be appended to a file that an operator has edited. */
export function sharingLines({ ports, roster }: Layout): string[] {
  return roster === undefined
    ? []
    : Object.keys(ports)
        .filter(canSharePort)
        .map((name) => `${name}.sharePort: true`);
}

export function nodeConfig(layout: Layout, node: PlannedNode, all: readonly PlannedNode[]): string {
  const { clusterId, virtualTopicAcls } = layout;
  const { id, host, data, ports } = node;
  const wildcard = isIP(host) === 6 ? '::' : '0.0.0.0';
  const bound = (name: string): string =>
    formatAddress({ host: isLoopback(host) ? host : wildcard, port: ports[name]! });
  const chosen = LISTENERS.filter(({ name }) => name in ports).map(({ name }) => name);
  const others = LISTENERS.filter(({ name }) => !(name in ports)).map(({ name }) => name);
  // A node's peers are the initial nodes, plus any added nodes up to its own id.
  const peers = all.filter((peer) => peer.id === id || (!peer.isRetired && (peer.isInitial || peer.id < id)));
  const values = new Map<string, unknown>([
    ['id', id],
    ['clusterId', clusterId],
    ['data', data],
    ['listen', bound(NATIVE)],
    ['advertise', Object.fromEntries([NATIVE, ...chosen].map((name) => [name, addressOf(node, name)]))],
    ['peers', peers.map((peer) => `${peer.id}@${addressOf(peer)}`)],
    ['rack', host],
    ['formatIfMissing', true],
    ['manualFounding', true],
    ['healAfterMs', '15m'],
    ['tls.certFile', `${CONFIG_DIRECTORY}/node-${id}.pem`],
    ['tls.keyFile', `${CONFIG_DIRECTORY}/node-${id}.key`],
    ['tls.caFile', `${CONFIG_DIRECTORY}/ca.pem`],
    ['accessFile', `${CONFIG_DIRECTORY}/access.yaml`],
    ['usersFile', `${CONFIG_DIRECTORY}/users.yaml`],
    // The metrics port has no authentication, so it stays on loopback.
    ['metricsListen', formatAddress({ host: isLoopback(host) ? host : '127.0.0.1', port: ports[METRICS]! })],
    ...chosen.map((name): [string, string] => [`${name}.listen`, bound(name)]),
  ]);
  if (virtualTopicAcls) values.set('virtualTopicAcls', true);
  const sharing = sharingLines(layout);
  const settings = SETTINGS.filter(
    ({ key }) => !others.some((name) => key.startsWith(`${name}.`)) && !sharing.includes(`${key}: true`),
  );
  return [
    `# Node ${id} of the Varve cluster ${clusterId}. Restart the node after a change; "varve doctor" checks this file.`,
    ...(others.length > 0
      ? [`# "varve node --help" lists the settings of other listeners: ${others.join(', ')}.`]
      : []),
    ...section('', settings, values),
    ...(sharing.length > 0
      ? ['', "# The kernel spreads these listeners' clients over the nodes of this host.", ...sharing]
      : []),
    '',
  ].join('\n');
}

/** The lines of the settings whose keys begin with `prefix`. Those that are set come first. */
function section(prefix: string, settings: readonly Setting[], values: ReadonlyMap<string, unknown>): string[] {
  const own = settings.filter(({ key }) => key.startsWith(prefix));
  const sorted = own.toSorted((a, b) => Number(values.has(b.key)) - Number(values.has(a.key)));
  const names = new Set(sorted.map(({ key }) => key.slice(prefix.length).split('.')[0]!));
  return [...names].flatMap((name) => {
    const setting = own.find(({ key }) => key === prefix + name);
    if (setting === undefined) {
      const inner = section(`${prefix}${name}.`, own, values).slice(1);
      return ['', `${name}:`, ...inner.map((line) => line && `  ${line}`)];
    }
    const { key, flag, help } = setting;
    const comment = wrapped(help, COMMENT_WIDTH).replaceAll(/^/gm, '# ');
    const entry = values.has(key)
      ? stringify({ [name]: values.get(key) }).trimEnd()
      : `# ${name}: ${/<.*>/.exec(flag)?.[0] ?? 'false'}`;
    return `\n${comment}\n${entry}`.split('\n');
  });
}
