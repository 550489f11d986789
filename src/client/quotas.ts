/** The requests of `varve quota`. They extend those about access. */
import { checkQuotaChanges, type Quota, type QuotaChange } from '../controller/quotas.js';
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
  return JSON.parse(body.toString()) as Quota[];
}
