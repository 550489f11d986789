/** The `Origin` of an administrative change that has arrived over Varve's own protocol: see concurrency/change-origin.ts. */
import { type ChangeId, type Origin, readChangeId } from '../../concurrency/change-origin.js';
import { VarveError } from '../../errors/errors.js';
import type { Connection } from '../../rpc/connection.js';
import type { Environment } from '../../system/environment.js';

/** The size limit of a change's identity. It is enough for one that lists `CHANGE_WINDOW` failed changes. */
const MAX_IDENTITY_BYTES = 32 * 1024;

/**
 * @param identity the frame's body, which is empty if the client sent no identity
 * @throws VarveError PROTOCOL_ERROR
 */
export function originOf(connection: Connection, identity: Buffer, environment: Environment): Origin {
  return {
    changeId: identity.length === 0 ? undefined : parse(identity, Math.floor(environment.now())),
    get isAbandoned(): boolean {
      return !connection.isOpen;
    },
  };
}

function parse(identity: Buffer, now: number): ChangeId {
  if (identity.length > MAX_IDENTITY_BYTES)
    throw new VarveError('PROTOCOL_ERROR', 'the identity of a change is too long');
  let value: unknown;
  try {
    value = JSON.parse(identity.toString());
  } catch (cause) {
    throw new VarveError('PROTOCOL_ERROR', 'the identity of a change is not JSON', { cause });
  }
  return readChangeId(value, now);
}
