/** Connects to an address as a client would, and sends nothing beyond a TLS handshake. */
import type { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { connect, isIP } from 'node:net';
import { connect as connectTls, type SecureContextOptions } from 'node:tls';
import type { Address } from '../../cluster/node-options.js';

export interface Probe {
  /** Why the connection failed. */
  readonly error?: string;
  /** If it failed: the IP addresses that this machine has for the host's name. */
  readonly resolved?: readonly string[];
  /** The server's certificate, if it speaks TLS. */
  readonly certificate?: X509Certificate | undefined;
}

/** @param tls the TLS options; undefined skips the handshake */
export async function probe(
  { host, port }: Address,
  tls: SecureContextOptions | undefined,
  timeoutMs: number,
): Promise<Probe> {
  const signal = AbortSignal.timeout(timeoutMs);
  const socket = connect({ host, port }).on('error', () => {});
  const resolved: string[] = [];
  socket.on('lookup', (error, ip) => error || resolved.push(ip));
  try {
    await once(socket, 'connect', { signal });
    if (tls === undefined) return {};
    // Skip verification, so that an invalid certificate can still be inspected.
    const options = { ...tls, socket, rejectUnauthorized: false, ...(isIP(host) === 0 && { servername: host }) };
    const secured = connectTls(options).on('error', () => {});
    return await once(secured, 'secureConnect', { signal })
      .then(
        () => ({ certificate: secured.getPeerX509Certificate() }),
        // A failed handshake is not an error: a listener may use plain text even if its node uses TLS.
        () => ({}),
      )
      .finally(() => secured.destroy());
  } catch (error) {
    return { error: signal.aborted ? 'no answer in time' : String((error as NodeJS.ErrnoException).code), resolved };
  } finally {
    socket.destroy();
  }
}
