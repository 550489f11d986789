/** Authentication, the administration of users and ACLs, and Kafka's ACL operations in terms of Varve's. */
import type { ClientAccess, Operation } from '../../../main.js';
import { DeleteTopics } from '../protocol/apis/admin.js';
import { OffsetForLeaderEpoch } from '../protocol/apis/data.js';
import { InitProducerId } from '../protocol/apis/transactions.js';
import type { AclOperation, Family, RequestContext, ResourceType } from '../server/contract.js';
import { serveAcls } from './acl-admin.js';
import { serveSasl } from './sasl.js';
import { serveScramAdmin } from './scram-admin.js';

export const security: Family = {
  start(broker) {
    serveSasl(broker);
    serveAcls(broker);
    serveScramAdmin(broker);
    broker.hooks.allowed = isAllowed;
    broker.hooks.denied = ({ connection }, ...question) => report(connection.transport.access, ...question);
  },
};

function isAllowed(context: RequestContext, operation: AclOperation, type: ResourceType, name: string): boolean {
  const { api, connection } = context;
  const { access } = connection.transport;
  const right = operation === 'read' ? 'consume' : operation === 'write' ? 'produce' : operation;
  // As in Kafka, a right on the cluster covers every topic in these two requests. Unlike there, a deny rule still protects a topic's data.
  if (api === DeleteTopics && access.holds('delete')) return !access.isDenied(right, { type: 'topic', name });
  if (api === OffsetForLeaderEpoch && access.holds('clusterAction')) return true;
  // As in Kafka since 2.8, the right to write to any topic is enough for a producer id.
  if (api === InitProducerId && type === 'cluster')
    return access.allowsSome('produce', 'topic') || access.holds('idempotentWrite');
  return access.allowsExactly(right, type === 'cluster' ? undefined : { type, name });
}

function report(access: ClientAccess, operation: AclOperation, type: ResourceType, name: string): void {
  if (type === 'cluster') access.denied(operation === 'idempotentWrite' ? 'produce' : 'admin');
  else access.denied(rightFor(operation), { type, name });
}

function rightFor(operation: AclOperation): Operation | 'any' {
  if (operation === 'describe' || operation === 'describeConfigs') return 'any';
  return operation === 'read' ? 'consume' : operation === 'write' ? 'produce' : 'admin';
}
