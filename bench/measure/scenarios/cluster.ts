/** Scenarios on three nodes: what the matrix of `varve bench` does not measure. */
import { Cleanup } from '../../../harness/cleanup.js';
import { BenchCluster } from '../../cluster/cluster.js';
import { FloorCluster } from '../../floor/floor-cluster.js';
import { denseOffsets } from './dense-offsets.js';
import { Reading } from './reading.js';
import { Replicating } from './replicating.js';
import type { Check, Scenario, Variant } from './scenario.js';
import { Spreading } from './spreading.js';
import { topicChanges } from './topic-changes.js';

type Measures = readonly [varve: Variant['measure'], baseline: Variant['measure']];

function scenario(
  about: Pick<Scenario, 'name' | 'title' | 'unit'>,
  [value, baseline]: readonly [string, string],
  target: Pick<Check, 'atLeast' | 'atMost'>,
  start: (cluster: BenchCluster, cleanup: Cleanup) => Promise<Measures>,
): Scenario {
  return {
    ...about,
    higherIsBetter: target.atLeast !== undefined,
    checks: [{ says: `${value} ÷ ${baseline}`, value, references: [baseline], ...target }],
    async open(folder) {
      const cleanup = new Cleanup();
      const cluster = await BenchCluster.start({ folder }, cleanup);
      const measures = await start(cluster, cleanup);
      return {
        variants: [
          { name: value, measure: measures[0] },
          { name: baseline, measure: measures[1] },
        ],
        close: () => cluster.stop().then(() => cleanup.finish()),
      };
    },
  };
}

export function clusterScenarios(): Scenario[] {
  return [
    scenario(
      { name: 'consume', title: 'consuming 1 KiB records from the page cache', unit: 'MB/s' },
      ['consumer', 'plain TCP stream'],
      { atLeast: 0.5 },
      async (cluster, cleanup) => {
        const reading = await Reading.start(cluster, cleanup);
        return [async () => (await reading.records()) / 1e6, async () => (await reading.stream()) / 1e6];
      },
    ),
    scenario(
      { name: 'partitions', title: 'one-record batches of 100 B, acks=all, flush=sync', unit: 'records/s' },
      ['1,000 partitions in turn', '1 partition'],
      { atLeast: 0.6 },
      async (cluster) => {
        const spreading = await Spreading.start(cluster);
        return [(seconds) => spreading.many(1000 * seconds), (seconds) => spreading.one(1000 * seconds)];
      },
    ),
    scenario(
      { name: 'replication-cpu', title: 'CPU time of all processes for replicated 1 KiB records', unit: 'ms/MB' },
      ['varve', '3 minimal servers on disk'],
      { atMost: 1.5 },
      async (cluster, cleanup) => {
        const replicating = new Replicating(cluster, await FloorCluster.start('disk', cluster.folder, cleanup));
        return [(seconds) => replicating.varve(1000 * seconds), (seconds) => replicating.floor(1000 * seconds)];
      },
    ),
    denseOffsets(),
    topicChanges(),
  ];
}
