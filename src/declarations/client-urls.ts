/** A listener's addresses in the form that its protocol's clients take. */
import { formatAddress, type HostAndPort } from '../input/address.js';

/** A user's name and password. */
export interface Login {
  readonly user: string;
  readonly password: string;
  /** The virtual host, for AMQP. Default: `/`. */
  readonly vhost?: string;
}

const GUEST: Login = { user: 'guest', password: 'guest' };

const userInfo = (login: Login | undefined): string =>
  login === undefined ? '' : `${encodeURIComponent(login.user)}:${encodeURIComponent(login.password)}@`;

const vhostPath = (vhost = '/'): string => (vhost === '/' ? '' : `/${encodeURIComponent(vhost)}`);

/**
 * The URL format of each protocol. AMQP, STOMP and MQTT clients take one address, and any node serves them. Only their URLs can hold a
 * login.
 */
const FORMS: Readonly<Record<string, (hosts: readonly string[], login: Login | undefined) => string>> = {
  amqp: ([host], login) => `amqp://${userInfo(login ?? GUEST)}${host}${vhostPath(login?.vhost)}`,
  stomp: ([host], login) => `stomp://${userInfo(login)}${host}`,
  mqtt: ([host], login) => `mqtt://${userInfo(login)}${host}`,
  openwire: (hosts) =>
    hosts.length === 1 ? `tcp://${hosts[0]}` : `failover:(${hosts.map((host) => `tcp://${host}`)})`,
  rocketmq: (hosts) => hosts.join(';'),
  http: ([host]) => `http://${host}`,
};

/** A listener's URL for clients. For Kafka's and Varve's own clients, it is a comma-separated list of bootstrap servers. */
export function clientUrl(listener: string, addresses: readonly HostAndPort[], login?: Login): string {
  const hosts = addresses.map(formatAddress);
  return FORMS[listener]?.(hosts, login) ?? hosts.join(',');
}

export function clientUrls<Listeners extends Readonly<Record<string, readonly HostAndPort[]>>>(
  listeners: Listeners,
  login?: Login,
): { [Name in keyof Listeners]: string } {
  const urls = Object.entries(listeners).map(([name, addresses]) => [name, clientUrl(name, addresses, login)]);
  return Object.fromEntries(urls);
}
