/** Parses network addresses and broker lists, for flags, files and client options. Errors have the form that values.ts describes. */
import { invalidValue, parseList } from './values.js';

export interface HostAndPort {
  readonly host: string;
  readonly port: number;
}

/** `host:port`, with an IPv6 host in brackets. Port 0 asks the system for a free one, so only listeners may use it. */
export function parseAddress(text: string, minPort: 0 | 1 = 0): HostAndPort {
  const [, ipv6, name, digits] = /^(?:\[([0-9a-fA-F:.]+)\]|([^:[\]\s]+)):(\d{1,5})$/.exec(text.trim()) ?? [];
  const port = Number(digits);
  if (port >= minPort && port <= 65_535) return Object.freeze({ host: (ipv6 ?? name)!, port });
  const form = text.includes('://') ? 'host:port without a scheme' : 'host:port';
  throw invalidValue('address', text, `${form}, such as 127.0.0.1:9101 or [::1]:9101`);
}

/** Bootstrap servers: `a:9101, b:9101`. */
export function parseBrokers(text: string): HostAndPort[] {
  return parseList(text).map((item) => parseAddress(item, 1));
}

/** The inverse of `parseAddress`. */
export function formatAddress({ host, port }: HostAndPort): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

export function sameAddress(a: HostAndPort, b: HostAndPort): boolean {
  return a.host === b.host && a.port === b.port;
}

/** Whether the host means "all interfaces": a listener can bind to it, but nobody can be told to connect to it. */
export function isWildcard(host: string): boolean {
  return /^(?:0\.0\.0\.0|[0:]+)$/.test(host);
}
