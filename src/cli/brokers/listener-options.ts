/** Converts a broker's settings from flags and the configuration file to the options of its listener. */
import type { ListenerOptions } from '../../listener/options.js';
import { VarveError } from '../../errors/errors.js';
import { flagOf } from './table.js';

/** @param given values by option path, such as `tls.certFile` @throws VarveError INVALID_CONFIG */
export function listenerOptions(
  broker: string,
  given: Readonly<Record<string, unknown>>,
  flag = (option: string): string => flagOf(broker, option),
): ListenerOptions {
  const { 'tls.certFile': certFile, 'tls.keyFile': keyFile, 'tls.caFile': caFile, plaintext, ...options } = given;
  if (options['listen'] === undefined) {
    const first = 'listeners' in given ? `${broker}.listeners` : flag(Object.keys(given)[0]!);
    throw invalid(`${first} needs ${flag('listen')} <host:port> (in a file: ${broker}.listen)`);
  }
  if ((certFile ?? keyFile ?? caFile) === undefined) return { ...options, ...(plaintext === true && { tls: false }) };
  if (plaintext === true)
    throw invalid(`${flag('plaintext')} contradicts the listener's TLS files: remove one or the other`);
  if (typeof certFile !== 'string' || typeof keyFile !== 'string') {
    throw invalid(`TLS for this listener requires both ${flag('tls.certFile')} and ${flag('tls.keyFile')}`);
  }
  return { ...options, tls: { certFile, keyFile, ...(typeof caFile === 'string' && { caFile }) } };
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_CONFIG', message);
}
