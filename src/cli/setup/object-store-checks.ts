/** Checks that the object store answers, and that the uploads of tiered topics keep up. */
import type { NodeStatus } from '../../cluster/status.js';
import type { ObjectStore } from '../../objects/object-store.js';
import { type Finding, failure, ok, orOk, warning } from './findings.js';

const CHECK = 'object-store';
/** The same upload lag threshold as in deploy/prometheus/alerts.yaml. */
const LAG_MS_MAX = 600_000;

const mib = (bytes: number): string => `${(bytes / 2 ** 20).toFixed(1)} MiB`;

/** Checks that the object store answers. Failure is only a warning, since the service may use other credentials. */
export async function checkObjectStore(store: ObjectStore, timeoutMs: number): Promise<Finding> {
  const signal = AbortSignal.timeout(timeoutMs);
  let lastFailure = `${store.location} did not answer in ${timeoutMs} ms`;
  const onRepeat = ({ message }: Error): void => {
    lastFailure = message;
  };
  try {
    for await (const _ of store.list('tiered/', { signal, onRepeat })) break;
    return ok(CHECK, `${store.location} can be listed from this shell`);
  } catch (error) {
    const message = signal.aborted ? lastFailure : (error as Error).message;
    return warning(CHECK, message, "Check the URL and the network, and run this with the node's AWS_* variables.");
  }
}

/** Checks the upload lag of tiered topics. Returns no finding if there are none. */
export function judgeUploads(statuses: readonly NodeStatus[]): readonly Finding[] {
  const tiers = statuses.flatMap(({ nodeId, tier }) => (tier === undefined ? [] : { nodeId, ...tier }));
  if (tiers.length === 0) return [];
  const findings = tiers.flatMap(({ nodeId, lagBytes, lagMs, error }) => {
    const lag = `node ${nodeId} has ${mib(lagBytes)} to upload, for up to ${Math.round(lagMs / 1000)} s`;
    if (error !== '' && lagBytes === 0)
      return failure(CHECK, `node ${nodeId}: ${error}`, 'Tiering resumes by itself once that is fixed.');
    if (error !== '')
      return failure(CHECK, `${lag}: ${error}`, 'Fix that before the disks fill. Uploads resume by themselves.');
    if (lagMs <= LAG_MS_MAX) return [];
    return warning(CHECK, lag, "Look for an open transaction, and compare the store's speed with the producers'.");
  });
  const total = (name: 'lagBytes' | 'remoteBytes'): string => mib(tiers.reduce((sum, tier) => sum + tier[name], 0));
  return orOk(CHECK, `tiered topics have ${total('remoteBytes')} uploaded, and ${total('lagBytes')} waiting`, findings);
}
