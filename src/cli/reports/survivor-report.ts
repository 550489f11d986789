/** Formats the possible data loss of recovering a cluster from its one surviving node. */
import Table from 'cli-table3';
import type { SurvivingPartition, SurvivorReport } from '../../backup/survivor.js';
import { CONTROLLER_TOPIC, POSITIONS_TOPIC } from '../../conventions/topic-name.js';
import { type KnownReaders, readerLines } from './reader-report.js';

const CONTENTS: ReadonlyMap<string, string> = new Map([
  [CONTROLLER_TOPIC, 'topic changes'],
  [POSITIONS_TOPIC, 'committed offsets'],
]);

export function renderSurvivor(
  { clusterId, nodeId, isApplied, removedNodes, partitions }: SurvivorReport,
  known: KnownReaders,
): string {
  const table = new Table({ head: ['partition', 'last entry here', 'may be lost'], style: { head: [], border: [] } });
  for (const each of partitions) {
    const time = each.lastTimestamp < 0 ? 'none' : (new Date(each.lastTimestamp).toJSON() ?? '?');
    table.push([
      `${each.topic}-${each.partition}`,
      time,
      lossOf(each) + (each.isCorrupted ? '; corrupted records' : ''),
    ]);
  }
  const removed = removedNodes.join(', ') || 'none';
  const next = isApplied
    ? `Node ${nodeId} is now the only node of cluster "${clusterId}". Removed nodes: ${removed}; never start their old data directories.\n` +
      'Start this node, then add nodes with empty data directories: topics regain their replication factor by themselves.'
    : `Dry run: nothing was changed. With --accept-data-loss, node ${nodeId} becomes the only node of cluster "${clusterId}".\n` +
      `Nodes to be removed for good: ${removed}.\n` +
      'If a majority of the controller\'s nodes can still be started, use "varve partition recover" instead: it gives up less.';
  const losses = partitions
    .filter(({ state }) => state !== 'complete')
    .map((each) => ({ ...each, lostFrom: each.endOffset }));
  return [table.toString(), ...readerLines(losses, known), next].join('\n');
}

function lossOf({ topic, state, endOffset }: SurvivingPartition): string {
  const contents = CONTENTS.get(topic);
  if (state === 'complete') return 'nothing';
  if (state === 'missing') return `ALL ${contents ?? 'records'}: this node has no replica`;
  const later = contents === undefined ? `records from offset ${endOffset} on` : `later ${contents}`;
  return state === 'outdated' ? `${later}: the partition had moved away` : `${later}, if this node lagged`;
}
