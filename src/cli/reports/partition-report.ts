/** Partitions and their replicas as text, for people. */
import { rackRisk } from '../../client/admin/partition-advice.js';
import type { PartitionDescription, ReplicaDescription } from '../../client/admin/partition-description.js';
import type { RecoveryResult } from '../../client/admin/unclean-recovery.js';
import { FittedTable } from './fitted-table.js';
import { plural } from './plural.js';

export function renderPartitions(partitions: readonly PartitionDescription[]): string {
  const table = new FittedTable({
    head: ['partition', 'leader', 'epoch', 'replicas', 'start', 'high watermark', 'remarks'],
    style: { head: [], border: [] },
    colAligns: ['left', 'right', 'right', 'left', 'right', 'right', 'left'],
  });
  for (const {
    topic,
    partition,
    leader,
    epoch,
    replicas,
    logStart,
    highWatermark,
    advice,
    criticalRack,
  } of partitions) {
    const nodes = replicas.map(({ node, role, state }) => {
      const isWell = role === 'voter' && (state === 'leading' || state === 'following');
      return isWell ? node : `${node} (${role === 'voter' ? stateText(state) : role})`;
    });
    const problems = advice.length > 0 && `${plural(advice.length, 'problem')}: see describe`;
    const remark = [criticalRack && rackRisk(criticalRack), problems].filter(Boolean).join('; ');
    const name = `${topic}-${partition}`;
    table.push([name, leader || 'none', epoch || '', nodes.join(', '), logStart, highWatermark, remark]);
  }
  return table.toString();
}

export function renderPartition(description: PartitionDescription): string {
  const { topic, partition, leader, epoch, logStart, highWatermark, replicas, advice, criticalRack } = description;
  const led = leader === 0 ? 'no leader' : `node ${leader} leads in epoch ${epoch}`;
  const table = new FittedTable({
    head: ['node', 'role', 'state', 'log end', 'last epoch', 'lag', 'directory id'],
    style: { head: [], border: [] },
    colAligns: ['right', 'left', 'left', 'right', 'right', 'right', 'left'],
  });
  for (const replica of replicas) table.push(rowOf(replica));
  return [
    `${topic}-${partition}: ${led}; log start ${logStart}, high watermark ${highWatermark}${criticalRack ? `; ${rackRisk(criticalRack)}` : ''}`,
    table.toString(),
    ...advice.map((sentence) => `- ${sentence}`),
  ].join('\n');
}

export function renderRecoveries(results: readonly RecoveryResult[]): string {
  if (results.length === 0) return 'no partition needs unclean recovery';
  const lines = results.map((result) => {
    const name = `${result.topic}-${result.partition}`;
    if (result.outcome === 'failed') return `${name}: cannot be recovered: ${result.reason}`;
    const [leads, are] =
      result.outcome === 'planned'
        ? ['would lead', 'would be']
        : [result.isCopying ? 'leads once it has been copied' : 'leads', 'are'];
    if (result.isLossless) return `${name}: node ${result.leader} ${leads}, with every committed record`;
    return `${name}: node ${result.leader} ${leads}; any acknowledged records from offset ${result.lostFrom} on ${are} lost`;
  });
  const count = (outcome: RecoveryResult['outcome']): number =>
    results.filter((each) => each.outcome === outcome).length;
  const offline = plural(results.length, 'offline partition');
  const summary =
    count('planned') > 0
      ? `dry run: --allow longest-log would recover ${count('planned')} of ${offline}`
      : `recovered ${count('recovered')} of ${offline}`;
  return [...lines, summary].join('\n');
}

function stateText(state: ReplicaDescription['state']): string {
  return state === 'forgetful' ? 'may have lost data' : state;
}

function rowOf({ node, role, state, logEnd, lastEpoch, behind, directory }: ReplicaDescription): (string | number)[] {
  const known = (value: number): string | number => (value < 0 ? '?' : value);
  return [node, role, stateText(state), known(logEnd), known(lastEpoch), known(behind), directory];
}
