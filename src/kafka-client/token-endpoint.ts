/** Gets tokens for SASL OAUTHBEARER with the client credentials grant (RFC 6749 §4.4), as Kafka's clients do (KIP-768). */
import { isNetworkError, isTransientStatus, SERVICE_PAUSES } from '../concurrency/outside-services.js';
import { retryWithin } from '../concurrency/retry.js';
import { attemptMsWithin } from '../concurrency/backoff.js';
import { VarveError } from '../errors/errors.js';
import { quoted } from '../input/terminal-text.js';
import { certificateFault } from '../rpc/tls-errors.js';
import { systemEnvironment } from '../system/environment.js';
import { TIMEOUT_MS } from './kafka-connection.js';

const DEFAULT_LIFETIME_SECONDS = 60;

export interface ClientCredentials {
  readonly url: URL;
  readonly clientId: string;
  readonly secret: string;
  readonly scope: string | undefined;
}

/**
 * Returns a function that reuses a token for half of its lifetime. It rejects with AUTHENTICATION_FAILED if the endpoint refuses, and with
 * CONNECTION_LOST if it stays unavailable, which a caller waits out as it does for a broker.
 */
export function tokenSource(credentials: ClientCredentials): () => Promise<string> {
  let current: Promise<string>;
  let renewAtMs = 0;
  const renew = async (): Promise<string> => {
    renewAtMs = performance.now() + TIMEOUT_MS;
    const { token, seconds } = await retryWithin(
      systemEnvironment,
      { ...SERVICE_PAUSES, timeoutMs: TIMEOUT_MS },
      (leftMs) => requestToken(credentials, attemptMsWithin(leftMs)),
    );
    renewAtMs = performance.now() + (1000 * seconds) / 2;
    return token;
  };
  return () => {
    if (performance.now() >= renewAtMs) current = renew();
    return current;
  };
}

async function requestToken(
  { url, clientId, secret, scope }: ClientCredentials,
  timeoutMs: number,
): Promise<{ token: string; seconds: number }> {
  const failed = (reason: string, mayPass: boolean): VarveError =>
    new VarveError(
      mayPass ? 'CONNECTION_LOST' : 'AUTHENTICATION_FAILED',
      `cannot get a token from ${url.origin}${url.pathname}: ${reason}`,
    );
  const signal = AbortSignal.timeout(timeoutMs);
  const unanswered = (error: Error): never => {
    const cause: NodeJS.ErrnoException = (error.cause as Error | undefined) ?? error;
    const { message, code = '' } = cause;
    const advice = certificateFault(code) === undefined ? '' : "; name its CA's file in NODE_EXTRA_CA_CERTS";
    throw failed(`${message || code}${advice}`, signal.aborted || isNetworkError(cause));
  };
  const response = await fetch(url, {
    method: 'POST',
    headers: {
      accept: 'application/json',
      authorization: `Basic ${Buffer.from(`${clientId}:${secret}`).toString('base64')}`,
    },
    body: new URLSearchParams({ grant_type: 'client_credentials', ...(scope && { scope }) }),
    redirect: 'error',
    signal,
  }).catch(unanswered);
  const body = await response.json().catch((error: Error) => (error instanceof SyntaxError ? null : unanswered(error)));
  const { access_token: token, expires_in: seconds, error } = (body ?? {}) as Record<string, unknown>;
  if (response.ok && typeof token === 'string') return { token, seconds: Number(seconds) || DEFAULT_LIFETIME_SECONDS };
  const reason = `HTTP ${response.status}, ${typeof error === 'string' ? quoted(error) : 'no access_token'}`;
  throw failed(reason, isTransientStatus(response.status));
}
