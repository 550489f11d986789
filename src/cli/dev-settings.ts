/** The settings of `varve dev`, from its flags and its configuration file. Flags take precedence. */
import { isIP } from 'node:net';
import { dirname, isAbsolute, join } from 'node:path';
import { checkListeners } from '../declarations/apply.js';
import { checkedWhole, DECLARATION_KEYS, planOf } from '../declarations/check.js';
import type { Plan } from '../declarations/declarations.js';
import { Given } from '../declarations/given.js';
import { parseDefinitions, readDefinitions } from '../declarations/rabbitmq-definitions.js';
import { VarveError } from '../errors/errors.js';
import { isWildcard } from '../input/address.js';
import { isLoopback } from '../access/open-port.js';
import { readTextFile } from '../input/text-file.js';
import { invalidValue, parseBoolean, parseInteger, parsePath } from '../input/values.js';
import { BROKERS, flagOf } from './brokers/table.js';
import { HTTP_LISTENER } from './http-settings.js';

/** The name of Varve's own protocol among the listeners. */
export const NATIVE = 'varve';

/** Each protocol's default port, and the environment variable that passes its URL to the child command. */
export const PROTOCOLS: Readonly<Record<string, { readonly port: number; readonly variable: string }>> = {
  [NATIVE]: { port: 9101, variable: 'VARVE_BROKERS' },
  kafka: { port: 9092, variable: 'KAFKA_BOOTSTRAP_SERVERS' },
  amqp: { port: 5672, variable: 'AMQP_URL' },
  openwire: { port: 61_616, variable: 'OPENWIRE_URL' },
  stomp: { port: 61_613, variable: 'STOMP_URL' },
  mqtt: { port: 1883, variable: 'MQTT_URL' },
  rocketmq: { port: 9876, variable: 'NAMESRV_ADDR' },
  http: { port: 15_672, variable: 'VARVE_HTTP_URL' },
};

export const LISTENERS = [...BROKERS, HTTP_LISTENER];

export const DEFAULT_TOPIC = 'events:partitions=3';

/** The flags of `varve dev`. Its configuration file has the same keys, except `config`, `topic` and `json`. */
export interface DevFlags {
  readonly config?: string;
  readonly nodes?: number;
  readonly port?: number;
  readonly data?: string;
  readonly bind?: string;
  readonly advertise?: string;
  readonly all?: boolean;
  readonly topic?: readonly string[];
  readonly json?: boolean;
  /** The first port of each listener; `true` selects the protocol's default port. */
  readonly [listener: string]: unknown;
}

export interface DevSettings {
  readonly nodes: number;
  /** The data folder; undefined for a temporary one. */
  readonly data: string | undefined;
  readonly bind: string;
  /** Whether other machines can connect. */
  readonly isExposed: boolean;
  /** Where the nodes reach each other. */
  readonly peerHost: string;
  /** The host at which clients reach the nodes. */
  readonly advertise: string;
  /** The first port of each listener, by name; 0 picks free ports. */
  readonly firstPorts: Readonly<Record<string, number>>;
  /** The HTTP listener was not requested explicitly, so it takes free ports if its usual ones are in use. */
  readonly isHttpMovable: boolean;
  /** The topics to create, in the syntax of `varve node --topic`. */
  readonly topics: readonly string[];
  readonly plan: Plan;
}

export const parseNodes = (text: string): number => parseInteger(text, [1, 9]);
export const parsePort = (text: string): number => parseInteger(text, [0, 65_527]);

export function parseHost(text: string): string {
  const host = text.trim().replace(/^\[(.*)\]$/, '$1');
  if (isIP(host) !== 0 || /^\w[\w.-]*$/.test(host)) return host;
  throw invalidValue('host', text, 'a name or an IP address without a port, user or scheme');
}

const parseListener = (text: string): number | boolean =>
  /^\s*[a-z]/i.test(text) ? parseBoolean(text) : parsePort(text);

const FILE_SETTINGS: Readonly<Record<string, (text: string) => unknown>> = {
  nodes: parseNodes,
  port: parsePort,
  data: parsePath,
  bind: parseHost,
  advertise: parseHost,
  all: parseBoolean,
  ...Object.fromEntries(LISTENERS.map(({ name }) => [name, parseListener])),
};

/**
 * Tells Varve's configuration file from RabbitMQ's definitions. The two share some keys, but RabbitMQ has only lists of objects under
 * them.
 */
function isOwnFormat(json: unknown): boolean {
  const ownKeys = ['topics', 'definitions', ...Object.keys(FILE_SETTINGS)];
  const isOwnEntry = (entry: unknown): boolean =>
    typeof entry === 'string' || ['exchange', 'autoDelete'].some((key) => key in Object(entry));
  return Object.entries(json ?? {}).some(
    ([key, value]) => ownKeys.includes(key) || (Array.isArray(value) ? value.some(isOwnEntry) : key === 'users'),
  );
}

/** Reads the configuration file. It may also be a file of RabbitMQ definitions, which turns the AMQP listener on. */
function readFile(path: string): { readonly values: DevFlags; readonly plan: Plan } {
  const json = /\.json$/i.test(path) ? parseDefinitions(readTextFile(path), path) : undefined;
  if (json !== undefined && !isOwnFormat(json))
    return { values: { amqp: true }, plan: checkedWhole(readDefinitions(json, { name: path })) };
  const fields = Given.fromYaml(path).fields<string>([...DECLARATION_KEYS, ...Object.keys(FILE_SETTINGS)]);
  const given = Object.entries(FILE_SETTINGS).filter(([key]) => key in fields);
  for (const { name } of LISTENERS) {
    if (fields[name]?.isMapping) throw fields[name].invalid('expected true, false or a port, not a mapping');
  }
  const values: DevFlags = Object.fromEntries(given.map(([key, parse]) => [key, fields[key]!.parse(parse)]));
  const data = values.data === undefined || isAbsolute(values.data) ? {} : { data: join(dirname(path), values.data) };
  return { values: { ...values, ...data }, plan: planOf(fields, path) };
}

/** @throws VarveError INVALID_CONFIG */
export function devSettings(flags: DevFlags, hasCommand: boolean): DevSettings {
  const { values, plan } = flags.config === undefined ? { values: {}, plan: planOf({}) } : readFile(flags.config);
  const all: DevFlags = { ...values, ...flags };
  const {
    nodes = 3,
    port = PROTOCOLS[NATIVE]!.port,
    bind = '127.0.0.1',
    data = hasCommand ? undefined : './varve-dev',
  } = all;
  const firstPorts: Record<string, number> = { [NATIVE]: port };
  for (const { name } of LISTENERS) {
    // A cluster on non-default ports is probably not the only one on this machine, so its HTTP listener takes free ports.
    const byDefault = name === 'http' ? all.port === undefined || 0 : (all.all ?? false);
    const wanted = all[name] ?? byDefault;
    if (wanted !== false) firstPorts[name] = wanted === true ? PROTOCOLS[name]!.port : (wanted as number);
  }
  checkListeners(plan, Object.keys(firstPorts));
  const peerHost = isWildcard(bind) ? '127.0.0.1' : bind;
  const { advertise = peerHost, topic: topics = hasCommand || flags.config !== undefined ? [] : [DEFAULT_TOPIC] } = all;
  if (isWildcard(advertise) || (advertise !== peerHost && !isWildcard(bind))) {
    const message = `--advertise ${advertise} must be a host that clients can reach, and needs --bind 0.0.0.0`;
    throw new VarveError('INVALID_CONFIG', message);
  }
  return {
    nodes,
    data,
    bind,
    isExposed: !isLoopback(bind),
    peerHost,
    advertise,
    firstPorts,
    isHttpMovable: all['http'] === undefined,
    topics,
    plan,
  };
}

/** A listener's flags for `varve node`. Without declared users, a listener admits everybody. */
export function listenerFlags({ isExposed, plan }: DevSettings, name: string, address: string): string[] {
  const isOpen = plan.users.length === 0;
  // The `guest` user is allowed only on loopback. An exposed listener admits it through anonymous access instead.
  const isGuestWrong = isExposed || !isOpen;
  const own = BROKERS.find((row) => row.name === name)?.devFlags ?? [];
  return [
    ...[flagOf(name, 'listen'), address],
    ...own.filter((flag) => !(isGuestWrong && flag === flagOf(name, 'guest'))),
    ...(isExposed && isOpen ? [flagOf(name, 'allowAnonymous')] : []),
  ];
}
