/** Rights on topics. A client that may consume as a group may also use its retry and dead-letter topics, unless a rule denies that. */
import type { ClientAccess, Operation, Resource } from '../../../main.js';

/**
 * @param operation undefined if any right will do
 * @param group the group whose retry or dead-letter topic this is
 */
export function mayUseTopic(
  access: ClientAccess,
  operation: Operation | undefined,
  topic: Resource,
  group: string | undefined,
): boolean {
  if (group !== undefined && operation !== 'admin' && access.allows('consume', { type: 'group', name: group }))
    return !access.isDenied(operation ?? 'any', topic);
  return operation === undefined ? access.mayKnow(topic) : access.allows(operation, topic);
}
