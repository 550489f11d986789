/** The queues, with the figures that the leaders of their shards report. */
import { type QueueFigures, queueFigures, rateOf } from '../../cluster/activity.js';
import type { Node } from '../../cluster/node/node.js';
import type { QueueCounts, QueueRow, Sampled } from './contract.js';
import type { KnownQueue } from './queue-catalog.js';
import type { Earlier } from './sampler.js';
import { survey } from './survey.js';
import type { TopicTable } from './topic-table.js';

export interface QueueTable extends Sampled {
  readonly size: number;
  /** The queues' rows, sorted by name. */
  readonly rows: readonly QueueRow[];
  /** The queues' figures, by queue id. */
  readonly figures: ReadonlyMap<number, QueueFigures>;
}

export async function measureQueues(
  node: Node,
  queues: readonly KnownQueue[],
  topics: () => Promise<TopicTable>,
  earlier: Earlier<QueueTable> | undefined,
): Promise<QueueTable> {
  const { at, unreachable, answers } = await survey(node, 'queues');
  const figures = new Map<number, QueueFigures>();
  for (const list of answers.values()) {
    // A deposed leader may still report figures, so keep those with the highest epoch.
    for (const each of list.map(queueFigures))
      if (each.epoch >= (figures.get(each.id)?.epoch ?? 0)) figures.set(each.id, each);
  }
  const hasStreams = queues.some(({ topic }) => topic !== undefined);
  const topicRows = new Map(hasStreams ? (await topics()).rows.map((row) => [row.name, row]) : []);
  const rows = queues.map(({ queue, ...row }): QueueRow => {
    const now = figures.get(queue.id);
    const counts =
      now === undefined ? null : countsOf(now, earlier?.value.figures.get(queue.id), earlier?.elapsedMs ?? 0);
    if (row.topic === undefined || counts === null) return { ...row, counts };
    const {
      records: ready = null,
      sizeBytes: readyBytes = null,
      rate: publishRate = null,
    } = topicRows.get(row.topic) ?? {};
    if (ready === null || readyBytes === null) return { ...row, counts: null };
    return { ...row, counts: { ...counts, ready, readyBytes, publishRate, deliverRate: null, ackRate: null } };
  });
  return { at, unreachable, size: rows.length, rows, figures };
}

function countsOf(now: QueueFigures, earlier: QueueFigures | undefined, elapsedMs: number): QueueCounts {
  const before = earlier?.epoch === now.epoch ? earlier : undefined;
  return {
    ...now.gauges,
    publishRate: rateOf(now.published, before?.published, elapsedMs),
    deliverRate: rateOf(now.delivered, before?.delivered, elapsedMs),
    ackRate: rateOf(now.acknowledged, before?.acknowledged, elapsedMs),
  };
}
