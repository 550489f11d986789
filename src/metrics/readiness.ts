/** A node's readiness, with the reasons that an operator needs during a rolling restart. */
import type { LoadActivity } from '../cluster/node/node-activity.js';
import type { NodeFigures } from '../cluster/node/node-report.js';
import { shortageText } from '../disk/disk-errors.js';

/** The answer of `/readyz`. */
export function readinessOf(figures: NodeFigures): { ready: boolean; reasons: string[]; warnings?: string[] } {
  const reasons = notReadyBecause(figures);
  const warnings = [...figures.warnings, ...figures.checked.warnings];
  return { ready: reasons.length === 0, reasons, ...(warnings.length > 0 && { warnings }) };
}

/** The reasons why the node is not ready; empty if it is ready. */
export function notReadyBecause(figures: LoadActivity['figures']): string[] {
  const { nodeId, diskFailed, store, missingFounders, partitions, replication } = figures;
  // An internal log that is gaining voters delays only the new nodes. Existing voters stay ready even if a new one cannot catch up.
  const growing = replication.internalLogs.filter(({ voters, isGrowing }) => isGrowing && !voters.includes(nodeId));
  const reasons: [boolean, string][] = [
    [diskFailed, 'the disk has failed: the node only serves reads of committed records'],
    [missingFounders.length > 0, `the first start of the cluster is waiting for ${missingFounders.join(', ')}`],
    [partitions.stopped > 0 && !diskFailed, `${partitions.stopped} replicas have stopped`],
    [
      partitions.offline > partitions.electing,
      `${partitions.offline} of ${partitions.total} partitions have no known leader`,
    ],
    [partitions.abstaining > 0, `${partitions.abstaining} replicas may have lost unflushed data and are catching up`],
    [partitions.damaged > 0, `${partitions.damaged} replicas are waiting for repair`],
    [growing.length > 0, `internal logs are still gaining voters: ${growing.map(({ topic }) => topic).join(', ')}`],
    [store.full, shortageText(store)],
  ];
  return [...reasons.filter(([holds]) => holds).map(([, reason]) => reason), ...figures.checked.reasons];
}
