/**
 * The lag of consumer groups. Only the node that leads the log with a group's offsets reports it, so each series exists once in a
 * cluster; it asks the leaders of the partitions. A scrape does not wait long for them: a topic's series is left out unless all of
 * its partitions answered, because a partial sum would look like progress.
 */
import type { Node } from '../cluster/node/node.js';
import { lagOf } from '../cluster/partition/lag.js';
import { Pacer } from '../concurrency/scheduler.js';
import type { Metric, Sample } from './exposition.js';

/** Prometheus gives up on a scrape after 10 s by default. */
const WAIT_MS = 3000;
const PARALLEL = 32;
const LOOKUP_STEPS = 50;

/** The lag series of one consumer group on one topic. */
interface Series {
  readonly group: string;
  readonly protocol: string;
  readonly topic: string;
  readonly partitions: number;
  /** Committed offsets by partition. */
  readonly offsets: Map<number, number>;
  lag: number;
  unknown: number;
}

export async function groupLagMetrics(node: Node): Promise<Metric[]> {
  const all = seriesOf(node);
  let isLate = false;
  let timer: NodeJS.Timeout | undefined;
  const deadline = new Promise((resolve) => {
    timer = setTimeout(resolve, WAIT_MS);
  });
  const lookups = lookupsOf(all);
  const pacer = new Pacer(node.environment);
  const measure = async (): Promise<void> => {
    for (const [series, index] of lookups) {
      await pacer.pace(LOOKUP_STEPS);
      if (isLate) return;
      const lag = await lagOf(node.cluster, series.topic, index, series.offsets.get(index) ?? 0);
      if (lag === undefined) continue;
      series.lag += lag;
      series.unknown--;
    }
  };
  const measured = Promise.all(Array.from({ length: PARALLEL }, measure));
  try {
    await Promise.race([measured, deadline]);
  } finally {
    isLate = true;
    clearTimeout(timer);
  }
  const labels = ({ group, protocol, topic }: Series): Sample[1] => ({ group, protocol, topic });
  return [
    {
      name: 'varve_group_lag_records',
      type: 'gauge',
      help: 'Records of a topic after the committed offsets of a consumer group. Reported by the node that leads its offsets',
      samples: all.filter(({ unknown }) => unknown === 0).map((series) => [series.lag, labels(series)!]),
    },
    {
      name: 'varve_group_lag_unknown_partitions',
      type: 'gauge',
      help: 'Partitions in which the lag could not be measured; varve_group_lag_records is omitted unless this is 0',
      samples: all.map((series) => [series.unknown, labels(series)!]),
    },
  ];
}

/** Yields the lag lookups lazily, because groups times partitions may be far more than a scrape has time for. */
function* lookupsOf(all: readonly Series[]): Generator<[Series, number]> {
  for (const series of all) for (let index = 0; index < series.partitions; index++) yield [series, index];
}

function seriesOf(node: Node): Series[] {
  const all = new Map<string, Series>();
  for (const { group, protocol, topic, partitions, partition, offset } of node.committedOffsets()) {
    const key = `${protocol} ${topic} ${group}`;
    let series = all.get(key);
    if (series === undefined) {
      series = { group, protocol, topic, partitions, offsets: new Map(), lag: 0, unknown: partitions };
      all.set(key, series);
    }
    series.offsets.set(partition, offset);
  }
  return [...all.values()];
}
