/** Gets tokens for SASL OAUTHBEARER with the client credentials grant (RFC 6749 §4.4), as Kafka's clients do (KIP-768). */
import { VarveError } from '../errors/errors.js';
import { quoted } from '../input/terminal-text.js';
import { certificateFault } from '../rpc/tls-errors.js';
import { TIMEOUT_MS } from './kafka-connection.js';

const DEFAULT_LIFETIME_SECONDS = 60;

export interface ClientCredentials {
  readonly url: URL;
  readonly clientId: string;
  readonly secret: string;
  readonly scope: string | undefined;
}

/** Returns a function that reuses a token for half of its lifetime. */
export function tokenSource(credentials: ClientCredentials): () => Promise<string> {
  let current: Promise<string>;
  let renewAtMs = 0;
  const renew = async (): Promise<string> => {
    renewAtMs = performance.now() + TIMEOUT_MS;
    const { token, seconds } = await requestToken(credentials);
    renewAtMs = performance.now() + (1000 * seconds) / 2;
    return token;
  };
  return () => {
    if (performance.now() >= renewAtMs) current = renew();
    return current;
  };
}

async function requestToken({
  url,
  clientId,
  secret,
  scope,
}: ClientCredentials): Promise<{ token: string; seconds: number }> {
  const failed = (reason: string): VarveError =>
    new VarveError('AUTHENTICATION_FAILED', `cannot get a token from ${url.origin}${url.pathname}: ${reason}`);
  const response = await fetch(url, {
    method: 'POST',
    headers: {
      accept: 'application/json',
      authorization: `Basic ${Buffer.from(`${clientId}:${secret}`).toString('base64')}`,
    },
    body: new URLSearchParams({ grant_type: 'client_credentials', ...(scope && { scope }) }),
    redirect: 'error',
    signal: AbortSignal.timeout(TIMEOUT_MS),
  }).catch((error: Error) => {
    const { message, code = '' }: NodeJS.ErrnoException = (error.cause as Error | undefined) ?? error;
    throw failed(
      certificateFault(code) !== undefined ? `${message}; name its CA's file in NODE_EXTRA_CA_CERTS` : message,
    );
  });
  const body = (await response.json().catch(() => null)) as Record<string, unknown> | null;
  const { access_token: token, expires_in: seconds, error } = body ?? {};
  if (response.ok && typeof token === 'string') return { token, seconds: Number(seconds) || DEFAULT_LIFETIME_SECONDS };
  throw failed(`HTTP ${response.status}, ${typeof error === 'string' ? quoted(error) : 'no access_token'}`);
}
