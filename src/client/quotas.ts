/** The requests of `varve quota`. They extend those about access, and a node of an earlier release ignores the extension. */
import { checkQuotaChanges, type Quota, type QuotaChange } from '../controller/quotas.js';
import { VarveError } from '../errors/errors.js';
import { FrameType } from '../rpc/protocol.js';
import type { ClusterClient } from './cluster-client.js';

export function listQuotas(cluster: ClusterClient): Promise<Quota[]> {
  return quotasFrom(cluster, FrameType.DescribeAccess, ['quotas']);
}

export async function changeQuotas(cluster: ClusterClient, changes: readonly QuotaChange[]): Promise<void> {
  await quotasFrom(cluster, FrameType.ChangeAccess, [[], checkQuotaChanges(changes)]);
}

async function quotasFrom(cluster: ClusterClient, type: number, header: readonly unknown[]): Promise<Quota[]> {
  const { body } = await cluster.requestAny('quotas', type, header);
  const quotas: unknown = JSON.parse(body.toString() || 'null');
  if (Array.isArray(quotas)) return quotas;
  const advice = "finish the upgrade, or use the console or Kafka's tools";
  throw new VarveError('UNSUPPORTED_VERSION', `a node of an earlier release has answered: ${advice}`);
}
