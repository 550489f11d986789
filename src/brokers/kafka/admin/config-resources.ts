/** The resources that have configs, and who may see or alter them. */
import { KafkaError } from '../protocol/errors.js';
import type { RequestContext } from '../server/contract.js';
import { requireOnCluster } from './requests.js';

export const RESOURCES = { topic: 2, broker: 4, brokerLogger: 8, clientMetrics: 16, group: 32 } as const;

export interface ConfigResource {
  readonly resourceType: number;
  readonly resourceName: string;
}

export function keyOf({ resourceType, resourceName }: ConfigResource): string {
  return `${resourceType} ${resourceName}`;
}

/** Checks the client's rights, and the name of a broker or group. @throws KafkaError INVALID_REQUEST, *_AUTHORIZATION_FAILED */
export function checkResource(
  { resourceType, resourceName }: ConfigResource,
  operation: 'describeConfigs' | 'alterConfigs',
  context: RequestContext,
): void {
  const self = String(context.node.options.nodeId);
  switch (resourceType) {
    case RESOURCES.topic:
      if (context.allowed(operation, 'topic', resourceName)) return;
      throw new KafkaError('TOPIC_AUTHORIZATION_FAILED', 'Topic authorization failed.');
    case RESOURCES.group:
      if (!context.allowed(operation, 'group', resourceName))
        throw new KafkaError('GROUP_AUTHORIZATION_FAILED', 'Group authorization failed.');
      if (resourceName !== '') return;
      throw new KafkaError('INVALID_REQUEST', 'The group name must not be empty.');
    case RESOURCES.broker:
    case RESOURCES.brokerLogger:
      requireOnCluster(context, operation);
      if (resourceName === '' || resourceName === self) return;
      throw new KafkaError(
        'INVALID_REQUEST',
        `Unexpected broker id: expected ${self} or an empty name, but got ${resourceName}`,
      );
    case RESOURCES.clientMetrics:
      requireOnCluster(context, operation);
      return;
    default:
      throw new KafkaError('INVALID_REQUEST', `Unknown resource type ${resourceType}.`);
  }
}
