/** The topics, with the offsets and sizes that their leaders report. */
import { type LeaderFigures, leaderFigures, rateOf } from '../../cluster/activity.js';
import type { Node } from '../../cluster/node/node.js';
import type { TopicView } from '../../cluster/partition/cluster-view.js';
import type { Sampled, TopicRow } from './contract.js';
import { compare } from './lists.js';
import type { Earlier } from './sampler.js';
import { itemsOf, survey } from './survey.js';

/** The leaders' figures by partition, with holes for partitions without a leader. */
type Ranges = readonly (LeaderFigures | undefined)[];

export interface TopicTable extends Sampled {
  readonly size: number;
  /** The topics' rows, sorted by name. */
  readonly rows: readonly TopicRow[];
  readonly ranges: ReadonlyMap<string, Ranges>;
}

export async function measureTopics(node: Node, earlier: Earlier<TopicTable> | undefined): Promise<TopicTable> {
  const surveyed = await survey(node, 'leaders');
  const leaders = itemsOf(surveyed).map(leaderFigures);
  const ranges = new Map<string, LeaderFigures[]>();
  for (const leader of leaders) {
    const { topic, partition, end } = leader;
    const list = ranges.get(topic) ?? [];
    ranges.set(topic, list);
    // A deposed leader may still report figures, so keep those with the highest end offset.
    if (end >= (list[partition]?.end ?? 0)) list[partition] = leader;
  }
  const rows = node.cluster.view.topics.map((topic) => topicRow(topic, ranges.get(topic.name), earlier));
  rows.sort((a, b) => compare(a.name, b.name));
  return { at: surveyed.at, unreachable: surveyed.unreachable, size: leaders.length, rows, ranges };
}

export function topicRow(topic: TopicView, ranges: Ranges = [], earlier?: Earlier<TopicTable>): TopicRow {
  const { name, isInternal, partitions } = topic;
  const before = earlier?.value.ranges.get(name);
  const row: TopicRow = {
    name,
    isInternal,
    partitions: partitions.length,
    replicas: 0,
    offline: 0,
    underReplicated: 0,
    records: null,
    sizeBytes: null,
    rate: null,
  };
  const known = { partitions: 0, records: 0, sizeBytes: 0 };
  for (const [index, { leader, replicas, inSyncReplicas }] of partitions.entries()) {
    row.replicas = Math.max(row.replicas, replicas.length);
    if (leader === 0) row.offline++;
    else if (inSyncReplicas.length < replicas.length) row.underReplicated++;
    if (ranges[index] === undefined) continue;
    const { end, sizeBytes, records } = ranges[index];
    const rate = rateOf(end, before?.[index]?.end, earlier?.elapsedMs ?? 0);
    known.partitions++;
    known.records += records;
    known.sizeBytes += sizeBytes;
    if (rate !== null) row.rate = (row.rate ?? 0) + rate;
  }
  return known.partitions < partitions.length ? row : { ...row, records: known.records, sizeBytes: known.sizeBytes };
}

export interface LogEndTable extends Sampled {
  readonly size: number;
  /** Log end offsets, keyed by "NODE TOPIC PARTITION". */
  readonly byReplica: ReadonlyMap<string, number>;
}

export async function measureLogEnds(node: Node): Promise<LogEndTable> {
  const { at, unreachable, answers } = await survey(node, 'replicas');
  const byReplica = new Map<string, number>();
  for (const [id, replicas] of answers) {
    for (const [topic, partition, end] of replicas) byReplica.set(`${id} ${topic} ${partition}`, end);
  }
  return { at, unreachable, size: byReplica.size, byReplica };
}
