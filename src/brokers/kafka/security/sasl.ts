/**
 * SaslHandshake and SaslAuthenticate. After SaslHandshake v0, tokens travel as bare frames and a failure only closes the connection;
 * after v1, they travel in SaslAuthenticate, which can say why. Sessions do not expire, so there is no re-authentication (KIP-368).
 */
import { VarveError } from '../../../main.js';
import type { SaslExchange } from '../../shared/authenticator.js';
import { ApiVersions } from '../protocol/apis/cluster.js';
import { SaslAuthenticate, SaslHandshake } from '../protocol/apis/security.js';
import { Errors } from '../protocol/errors.js';
import type { Broker, ClientConnection } from '../server/contract.js';

const saslState = (): { exchange?: SaslExchange } => ({});

export function serveSasl(broker: Broker): void {
  broker.hooks.admits = ({ api, connection }) => {
    const { exchange } = connection.state(saslState);
    // A client that has begun to log in must not go on as anonymous.
    if (exchange !== undefined) return exchange.isComplete || api === SaslAuthenticate;
    return connection.transport.isAuthenticated || api === ApiVersions || api === SaslHandshake;
  };

  broker.handle(SaslHandshake, [0, 1], ({ mechanism }, { connection, version }) => {
    const state = connection.state(saslState);
    const mechanisms = [...connection.transport.mechanisms];
    if (mechanisms.length === 0 || state.exchange !== undefined) return { errorCode: Errors.ILLEGAL_SASL_STATE };
    if (!mechanisms.includes(mechanism)) {
      connection.end();
      return { errorCode: Errors.UNSUPPORTED_SASL_MECHANISM, mechanisms };
    }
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
      return { errorMessage: null, authBytes: await exchange.step(authBytes) };
    } catch (error) {
      if (!(error instanceof VarveError)) throw error;
      connection.end();
      return { errorCode: Errors.SASL_AUTHENTICATION_FAILED, errorMessage: error.message };
    }
  });
}

function exchangeBareTokens(connection: ClientConnection, exchange: SaslExchange): void {
  connection.onToken = async (token) => {
    const answer = await exchange.step(token);
    if (exchange.isComplete) connection.onToken = undefined;
    return answer;
  };
}
