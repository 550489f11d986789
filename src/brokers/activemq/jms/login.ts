/** The login that precedes a JMS connection, in any protocol. */
import { type Node, VarveError } from '../../../main.js';
import type { BrokerConnection } from '../../../listener/connection.js';
import { hasCode, JmsError } from './errors.js';
import { type Router, routerOf } from './router.js';

/** How long a connection waits for a node without a quorum, before its client is made to try another node. */
export const QUORUM_WAIT_MS = 10_000;

export function noQuorum(): VarveError {
  return new VarveError('TIMEOUT', `this node has had no quorum for ${QUORUM_WAIT_MS} ms`);
}

/**
 * Authenticates the client, and waits until this node can route. A listener without users ignores the credentials, as ActiveMQ does.
 * @param onAuthenticated called when the wait for a quorum begins
 * @throws JmsError Security
 */
export async function logIn(
  node: Node,
  transport: BrokerConnection,
  user: string | undefined,
  password: string | undefined,
  onAuthenticated: () => void,
): Promise<Router> {
  const refusal = (): JmsError => new JmsError('Security', `User name [${user ?? null}] or password is invalid.`);
  if ((user || transport.isToken(password)) && transport.mechanisms.length > 0) {
    await transport.login(user ?? '', password ?? '').catch((error: unknown) => {
      if (!hasCode(error, 'AUTHENTICATION_FAILED')) throw error;
      throw transport.isToken(password) ? new JmsError('Security', error.message) : refusal();
    });
  }
  if (!transport.isAuthenticated) throw refusal();
  if (!transport.closed) onAuthenticated();
  const router = await routerOf(node);
  await router.engine.topology.whenCurrent();
  return router;
}
