/** Fits a plan to the existing cluster that it is about to measure, so that the report names the settings that were really used. */
import { VarveError } from '../../src/errors/errors.js';
import { NODES } from '../cluster/cluster.js';
import { say } from '../machine/workspace.js';
import type { BenchPlan } from '../plan/plan.js';
import type { RemoteCluster } from './remote-cluster.js';

/** @throws VarveError INVALID_CONFIG if the cluster cannot have a listed value. The cluster is then closed */
export async function fittedTo(cluster: RemoteCluster, plan: BenchPlan): Promise<BenchPlan> {
  try {
    return await fitted(cluster, plan);
  } catch (error) {
    await cluster.close();
    throw error;
  }
}

async function fitted({ client }: RemoteCluster, plan: BenchPlan): Promise<BenchPlan> {
  const { nodes } = client;
  const { variants = [{}] } = plan;
  for (const { replicas = Math.min(NODES, nodes), minInSyncReplicas = 1 } of variants) {
    if (replicas > nodes)
      throw invalid(`--replicas: ${replicas} is more than the cluster's brokers, which are ${nodes}`);
    if (minInSyncReplicas > replicas)
      throw invalid(`--min-insync: ${minInSyncReplicas} is more than the replication factor, which is ${replicas}`);
  }
  const needsIdempotence = plan.acks.includes('all') && variants.some(({ idempotence }) => idempotence !== false);
  if (!needsIdempotence || (await client.allowsIdempotence?.()) !== false) return { ...plan, nodes };
  const refusal = 'the cluster gives this user no producer id';
  if (variants.some(({ idempotence }) => idempotence)) throw invalid(`--idempotence: ${refusal}`);
  say(`warning: ${refusal}, so all settings are measured without idempotence`);
  return { ...plan, nodes, variants: variants.map((variant) => ({ ...variant, idempotence: false })) };
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_CONFIG', message);
}
