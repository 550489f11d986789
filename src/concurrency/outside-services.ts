/** When a request to another system's HTTP service is repeated. */
import type { RetryPolicy } from './retry.js';

/** The service is shared with others and may be overloaded, so the pauses are longer than those that wait for an election. */
export const SERVICE_PAUSES: RetryPolicy = { minPauseMs: 250, maxPauseMs: 2000 };

/** Whether a status means a time-out, throttling or a server's error. 501 says that the server never does this (RFC 9110 §15.6.2). */
export function isTransientStatus(status: number): boolean {
  return status === 408 || status === 429 || (status >= 500 && status !== 501);
}

/** Whether an error of a request comes from the network or from name resolution. Those of TLS and of HTTP's syntax do not pass. */
export function isNetworkError({ code = '' }: NodeJS.ErrnoException): boolean {
  return NETWORK_ERROR.test(code);
}

const NETWORK_ERROR =
  /^(?:ECONN\w+|E(?:HOST|NET)\w+|EPIPE|ETIMEDOUT|ENOTFOUND|EAI_AGAIN|UND_ERR_(?:SOCKET|CONNECT_TIMEOUT))$/;
