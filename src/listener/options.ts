/** The options that every broker's listener has, and the rules that keep a listener from being open by accident. */
import { refuseBypass, isLoopback } from '../access/open-port.js';
import { type Address, type Node, type ServerTlsOptions, VarveError } from '../main.js';
import { DEFAULT_TOTAL_BYTES } from './resources.js';
import { invalid as invalidValue, isInteger, isObject } from '../errors/arguments.js';

/** Where a broker listens, whom it admits, and its limits. */
export interface ListenerOptions {
  /** The address to bind. Default: a free port on 127.0.0.1. */
  readonly listen?: Address;
  /**
   * The address that clients are told to connect to. Default: the node's `advertise` entry for this listener, else `listen`,
   * with the node's own advertised host in place of a wildcard.
   */
  readonly advertise?: Address;
  /**
   * Let the cluster's other nodes on this host listen on the same address; the kernel spreads new connections over them. Only for
   * protocols in which any node serves any client: docs/reference/cores.md. Default: false.
   */
  readonly sharePort?: boolean;
  /** Serve TLS 1.2 and 1.3 with these files; `false`: plain text. Default: the node's `tls`. */
  readonly tls?: ServerTlsOptions | false;
  /** Passwords by user name, in addition to the node's `usersFile`. With either, clients must authenticate. */
  readonly users?: Readonly<Record<string, string>>;
  /** Allow a non-loopback address without TLS. Default: the node's `allowPlaintext`. */
  readonly allowPlaintext?: boolean;
  /** Admit clients that do not authenticate. Default: only on loopback, and only without users and `tls.caFile`. */
  readonly allowAnonymous?: boolean;
  /**
   * Clients must authenticate even if there is no users file; the users are then those that the cluster stores. With 'password', the
   * listener also refuses tokens. Default: false.
   */
  readonly requireLogin?: boolean | 'password';
  /** The listener's connection limit. Default: the node's `maxConnections`. */
  readonly maxConnections?: number;
  /** Time from accepting a connection to the end of TLS handshake and authentication. Default 10,000. */
  readonly authenticationTimeoutMs?: number;
  /** Time for which a client may leave a request unfinished. Default 30,000. */
  readonly frameTimeoutMs?: number;
  /** Bytes of one connection's unanswered requests at which it is no longer read. Default: the node's `clientMaxInflightBytes`. */
  readonly maxConnectionBytes?: number;
  /**
   * The memory limit for the requests of all connections together. The same limit applies separately to what requests inflate to, to what
   * connections keep between requests, and to unsent responses. Default: 96 MiB each, shared by all listeners of the node that do not set
   * this.
   */
  readonly maxTotalBytes?: number;
  /** Further ports of the same broker, for clients in other networks. Give every node the same names. */
  readonly listeners?: readonly NamedListenerOptions[];
}

/**
 * A further port of a broker. Its addresses, TLS and logins have their usual defaults, whatever the first port has. Its limits default
 * to those of the first port, whose memory it shares.
 */
export interface NamedListenerOptions extends Omit<ListenerOptions, 'maxTotalBytes' | 'listeners'> {
  /**
   * The port's name: up to 32 of a-z, 0-9 and "-". With `external`, a Kafka listener is `kafka.external` in advertised addresses and
   * metrics.
   */
  readonly name: string;
}

export interface ResolvedListenerOptions
  extends Required<
    Omit<ListenerOptions, 'advertise' | 'sharePort' | 'tls' | 'users' | 'allowPlaintext' | 'requireLogin' | 'listeners'>
  > {
  readonly tls: ServerTlsOptions | undefined;
  readonly allowTokens: boolean;
}

const NAMES = Object.keys({
  listen: 0,
  advertise: 0,
  sharePort: 0,
  tls: 0,
  users: 0,
  allowPlaintext: 0,
  allowAnonymous: 0,
  requireLogin: 0,
  maxConnections: 0,
  authenticationTimeoutMs: 0,
  frameTimeoutMs: 0,
  maxConnectionBytes: 0,
  maxTotalBytes: 0,
  listeners: 0,
} satisfies Record<keyof ListenerOptions, 0>);

/** The protocols whose clients must reach one particular node. */
const ROUTED: readonly string[] = ['kafka', 'rocketmq', 'http'];

const INHERITED: readonly string[] = [
  'maxConnections',
  'authenticationTimeoutMs',
  'frameTimeoutMs',
  'maxConnectionBytes',
] satisfies (keyof ListenerOptions)[];

/** The options of each port of a protocol, under the name that it is advertised by. @throws VarveError INVALID_CONFIG */
export function listenersOf(protocol: string, options: ListenerOptions): Map<string, ListenerOptions> {
  const { listeners = [] } = options;
  const invalid = (what: string, value: unknown, expected: string): VarveError =>
    invalidValue(`${protocol} ${what}`, value, expected, 'INVALID_CONFIG');
  if (!Array.isArray(listeners) || !Array.from(listeners).every(isObject))
    throw new VarveError('INVALID_CONFIG', `${protocol} listeners: expected a list of { name, listen, … }`);
  const inherited = Object.fromEntries(Object.entries(options).filter(([key]) => INHERITED.includes(key)));
  const all = new Map([[protocol, options]]);
  for (const { name, ...own } of listeners as readonly NamedListenerOptions[]) {
    if (typeof name !== 'string' || !/^[a-z][a-z0-9-]{0,31}$/.test(name))
      throw invalid('listener name', name, 'a lower-case letter, then up to 31 of a-z, 0-9 and "-"');
    if (all.has(`${protocol}.${name}`)) throw invalid('listener name', name, 'a different name for each listener');
    const shared = ['maxTotalBytes', 'listeners'].find((key) => key in own);
    if (shared !== undefined)
      throw new VarveError('INVALID_CONFIG', `${protocol}.${name} listener: there is no option "${shared}"`);
    all.set(`${protocol}.${name}`, { ...inherited, ...own });
  }
  return all;
}

/** How an operator sets an option of a listener: by a flag, or in its entry of the configuration file. */
export function settingOf(listener: string, option: string): string {
  if (listener.includes('.')) return `"${option}" in its entry`;
  return `--${listener}-${option.replace('.', '-').replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

/** @throws VarveError INVALID_CONFIG */
export function resolveListenerOptions(
  node: Node['options'],
  name: string,
  options: ListenerOptions,
): ResolvedListenerOptions {
  const invalid = (message: string): VarveError => new VarveError('INVALID_CONFIG', `${name} listener: ${message}`);
  // A misspelled `users` or `caFile` would leave the listener open.
  const unknown =
    Object.keys(options).find((key) => !NAMES.includes(key)) ??
    Object.keys(options.tls || {}).find((key) => !['certFile', 'keyFile', 'caFile'].includes(key));
  if (unknown !== undefined) throw invalid(`there is no option "${unknown}"`);
  const { listen = { host: '127.0.0.1', port: 0 }, allowPlaintext = node.allowPlaintext, users } = options;
  if (typeof listen?.host !== 'string' || listen.host === '' || !isInteger(listen.port, 0, 65_535)) {
    throw invalid(`expected an address to listen on, such as { host: '127.0.0.1', port: 9092 }`);
  }
  if (Object.values(users ?? {}).some((password) => typeof password !== 'string' || password === '')) {
    throw invalid(`users: expected passwords by user name, such as { alice: 'secret' }`);
  }
  const { sharePort = false } = options;
  if (typeof sharePort !== 'boolean') throw invalid(`sharePort is ${sharePort}; it must be true or false`);
  if (sharePort && ROUTED.includes(name.split('.')[0]!))
    throw invalid('its clients must reach one particular node: remove sharePort, and give each node its own port');
  if (sharePort && listen.port === 0) throw invalid('sharePort needs a fixed port to listen on');

  const tls = (options.tls ?? node.tls) || undefined;
  const { requireLogin = false } = options;
  if (typeof requireLogin !== 'boolean' && requireLogin !== 'password')
    throw invalid(`requireLogin is ${requireLogin}; it must be true, false or "password"`);
  if (requireLogin && options.allowAnonymous) throw invalid('requireLogin and allowAnonymous are both set: choose one');
  const canAuthenticate = requireLogin || (users ?? node.usersFile ?? node.tokens ?? tls?.caFile) !== undefined;
  const isLocal = isLoopback(listen.host);
  if (tls === undefined && allowPlaintext !== true && !isLocal) {
    throw invalid(
      `listening on ${listen.host} without TLS exposes records and passwords. Configure a certificate (${settingOf(name, 'tls.certFile')} …), listen on 127.0.0.1, or set --allow-plaintext (allowPlaintext) on a trusted network`,
    );
  }
  const allowAnonymous = (options.allowAnonymous ?? (isLocal && !canAuthenticate)) === true;
  if (!allowAnonymous && !canAuthenticate) {
    throw invalid(
      `listening on ${listen.host} without authentication admits everybody. Configure users (--users-file, or ${settingOf(name, 'requireLogin')} for those of "varve user") or client certificates (${settingOf(name, 'tls.caFile')}), or set ${settingOf(name, 'allowAnonymous')} (allowAnonymous)`,
    );
  }
  const hasLogins = requireLogin || (users ?? tls?.caFile) !== undefined;
  refuseBypass(node, hasLogins ? `the logins of the ${name} listener` : undefined);

  const limits = {
    maxConnections: options.maxConnections ?? node.maxConnections,
    authenticationTimeoutMs: options.authenticationTimeoutMs ?? 10_000,
    frameTimeoutMs: options.frameTimeoutMs ?? 30_000,
    maxConnectionBytes: options.maxConnectionBytes ?? node.clientMaxInflightBytes,
    maxTotalBytes: options.maxTotalBytes ?? DEFAULT_TOTAL_BYTES,
  };
  for (const [key, value] of Object.entries(limits)) {
    if (!isInteger(value, 1, Number.MAX_SAFE_INTEGER))
      throw invalid(`${key} is ${value}; it must be a positive integer`);
  }
  return { listen, tls, allowAnonymous, allowTokens: requireLogin !== 'password', ...limits };
}

/** @param bound the address in use @throws VarveError INVALID_CONFIG */
export function advertisedAddress(
  node: Node['options'],
  name: string,
  options: ListenerOptions,
  bound: Address,
): Address {
  const given = options.advertise ?? node.advertise[name];
  if (given !== undefined) return given;
  const { advertise, peers, nodeId } = node;
  const hosts = [bound.host, advertise['varve']?.host, peers.find(({ id }) => id === nodeId)?.host];
  const host = hosts.find((each) => each !== undefined && !/^(?:0\.0\.0\.0|[0:]+)$/.test(each));
  if (host !== undefined) return { host, port: bound.port };
  const setting = name.includes('.') ? settingOf(name, 'advertise') : `--advertise ${name}=host:port`;
  throw new VarveError(
    'INVALID_CONFIG',
    `${name} listener: clients cannot connect to ${bound.host}. Set the address that they reach with ${setting}`,
  );
}
