/**
 * SaslHandshake and SaslAuthenticate. After SaslHandshake v0, tokens travel as bare frames and a failure only closes
 * the connection; after v1, they travel in SaslAuthenticate, whose response can report the error.
 *
 * A login by token lasts as long as the token, and the client renews it with another exchange (KIP-368). Clients do
 * that before their next request, which may be after the expiry. Logins by password do not expire.
 */
import { VarveError } from '../../../main.js';
import type { SaslExchange } from '../../../listener/authenticator.js';
import { ApiVersions } from '../protocol/apis/cluster.js';
import { SaslAuthenticate, SaslHandshake } from '../protocol/apis/security.js';
import { Errors } from '../protocol/errors.js';
import type { Broker, ClientConnection } from '../server/contract.js';

/** The longest session lifetime reported. Java's client converts it to nanoseconds, which must not overflow. */
const LIFETIME_MS_MAX = 2 ** 31;
/** The requests that a client may have in flight before its renewal, and how long after a quota's wait they count as held back by it. */
const HELD_BACK = { requests: 5, ms: 1000 };

const saslState = (): { exchange?: SaslExchange; mechanism?: string; lateRequests: number } => ({ lateRequests: 0 });

export function serveSasl(broker: Broker): void {
  broker.hooks.admits = ({ api, connection }) => {
    const { exchange } = connection.state(saslState);
    // A client that has begun a SASL exchange must finish it, and cannot continue as anonymous.
    if (exchange?.isComplete === false) return api === SaslAuthenticate;
    if (connection.transport.loginMsLeft <= 0 && api !== SaslHandshake && !isHeldBack(connection))
      throw new VarveError('AUTHENTICATION_FAILED', 'the token has expired');
    return connection.transport.isAuthenticated || api === ApiVersions || api === SaslHandshake;
  };

  broker.handle(SaslHandshake, [0, 1], ({ mechanism }, { connection, version }) => {
    const state = connection.state(saslState);
    const mechanisms = [...connection.transport.mechanisms];
    const mayBegin = state.exchange === undefined || Number.isFinite(connection.transport.loginMsLeft);
    if (mechanisms.length === 0 || !mayBegin) return { errorCode: Errors.ILLEGAL_SASL_STATE };
    if (!mechanisms.includes(mechanism) || mechanism !== (state.mechanism ?? mechanism)) {
      connection.end();
      return { errorCode: Errors.UNSUPPORTED_SASL_MECHANISM, mechanisms };
    }
    state.mechanism = mechanism;
    state.exchange = connection.transport.sasl(mechanism);
    if (version === 0) exchangeBareTokens(connection, state.exchange);
    return { mechanisms };
  });

  broker.handle(SaslAuthenticate, [0, 2], async ({ authBytes }, { connection }) => {
    const { exchange } = connection.state(saslState);
    if (exchange === undefined || exchange.isComplete) {
      return { errorCode: Errors.ILLEGAL_SASL_STATE, errorMessage: 'SaslAuthenticate outside a SASL exchange' };
    }
    try {
      const answer = await exchange.step(authBytes);
      // SaslAuthenticate can carry the reason itself. kafkajs takes any answer without an error code for a success.
      if (exchange.refusal !== undefined) throw exchange.refusal;
      connection.state(saslState).lateRequests = 0;
      const { loginMsLeft } = connection.transport;
      const expires = exchange.isComplete && Number.isFinite(loginMsLeft);
      // Send at least 1 ms for an expiring login, since 0 means that it never expires.
      const sessionLifetimeMs = expires ? Math.min(Math.max(1, Math.floor(loginMsLeft)), LIFETIME_MS_MAX) : 0;
      return { errorMessage: null, authBytes: answer, sessionLifetimeMs };
    } catch (error) {
      if (!(error instanceof VarveError)) throw error;
      connection.end();
      return { errorCode: Errors.SASL_AUTHENTICATION_FAILED, errorMessage: error.message };
    }
  });
}

/** Whether a request after the token's expiry is one of the few that a quota has held back, with the renewal waiting behind them. */
function isHeldBack(connection: ClientConnection): boolean {
  const { quota, environment } = connection.transport;
  const hasWaited = environment.monotonic() - quota.waitsUntil < HELD_BACK.ms;
  return hasWaited && ++connection.state(saslState).lateRequests <= HELD_BACK.requests;
}

function exchangeBareTokens(connection: ClientConnection, exchange: SaslExchange): void {
  connection.onToken = async (token) => {
    const answer = await exchange.step(token);
    if (exchange.isComplete) connection.onToken = undefined;
    return answer;
  };
}
