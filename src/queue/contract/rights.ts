/** The rights that a use of queues needs, and the client that must have them. */
import type { ClientAccess, Operation, Resource } from '../../main.js';

/** An operation on a resource. An *implied* right follows from another one, so only a deny rule takes it away. */
export type Right = readonly [operation: Operation, resource: Resource, isImplied?: boolean];

/** The client on whose behalf data is read, written or deleted. It may have disconnected. */
export interface Requester {
  readonly access: Pick<ClientAccess, 'allows' | 'isDenied' | 'denialsOf' | 'denied' | 'changed' | 'principal'>;
  /** The error with which the client's protocol reports a missing right. */
  refusal(operation: Operation, resource: Resource): Error;
}

/** A broker's own queue may hold messages for any destination, so it is as readable as the log of all queues. */
export const RIGHT_TO_READ_INTERNAL: Right = ['consume', { type: 'topic', name: '__queue_shards' }, true];

export function hasRight(access: Requester['access'], [operation, resource, isImplied]: Right): boolean {
  return isImplied ? !access.isDenied(operation, resource) : access.allows(operation, resource);
}

/** Tests whether a rule denies the client the operation on a resource; undefined if there is no such rule for the client. */
export function deniedTargetsOf(
  access: Requester['access'],
  operation: 'produce' | 'consume' = 'produce',
): ((resource: Resource) => boolean) | undefined {
  return access.denialsOf(operation);
}

/** Logs the first missing right, and throws the requester's refusal. */
export function requireRights(requester: Requester, rights: readonly Right[]): void {
  for (const right of rights) {
    if (hasRight(requester.access, right)) continue;
    requester.access.denied(right[0], right[1]);
    throw requester.refusal(right[0], right[1]);
  }
}
