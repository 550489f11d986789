/** The options of the HTTP listener. */
import type { ListenerOptions } from '../listener/options.js';
import { VarveError } from '../errors/errors.js';
import { shown } from '../errors/shown.js';
import type { NodeProcesses } from './api/cluster-data.js';

/** Options of `listenHttp`. */
export interface HttpOptions extends Omit<ListenerOptions, 'maxConnectionBytes' | 'listeners'> {
  /**
   * Additional host names under which the listener may be reached without TLS. IP addresses, `localhost` and the advertised host are
   * always allowed. A request for any other name is refused, since it may be a DNS rebinding attack.
   */
  readonly allowedHosts?: readonly string[];
  /** Lets the API kill and freeze nodes, in `varve dev`. @internal */
  readonly processes?: NodeProcesses | undefined;
}

/** Checks the HTTP-specific options, and returns the rest, which all listeners share. @throws VarveError INVALID_CONFIG */
export function sharedOptionsOf(options: HttpOptions): ListenerOptions {
  const { allowedHosts = [], processes, ...shared } = options;
  const isHost = (host: unknown): boolean => typeof host === 'string' && /^[\w.-]+$/.test(host);
  const wrong = Array.isArray(allowedHosts) ? allowedHosts.filter((host) => !isHost(host)) : [allowedHosts];
  if (wrong.length > 0) {
    const expected = 'expected a list of names without scheme or port, such as varve.example.com';
    throw new VarveError('INVALID_CONFIG', `http listener: invalid allowed host ${shown(wrong[0])}: ${expected}`);
  }
  const foreign = ['maxConnectionBytes', 'listeners'].find((name) => name in shared);
  if (foreign !== undefined) throw new VarveError('INVALID_CONFIG', `http listener: there is no option "${foreign}"`);
  return shared;
}
