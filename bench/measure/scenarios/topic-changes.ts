/**
 * CPU time of three nodes for one topic change, in a cluster of 10 topics and in one of 5,000. What the idle cluster uses meanwhile
 * is included, so new topics have one replica, which leads without waiting for an election timeout. The altered topic has three.
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { Cleanup } from '../../../harness/cleanup.js';
import { processCost } from '../../../harness/process-cost.js';
import { Admin } from '../../../src/client/admin/admin.js';
import { inParallel } from '../../../src/in-parallel.js';
import { BenchCluster } from '../../cluster/cluster.js';
import type { Scenario, Variant } from './scenario.js';

const FEW = 10;
const MANY = 5000;
const PARALLEL_CREATES = 64;
const WARMUP_SECONDS = 2;

type Change = (admin: Admin, number: number) => Promise<void>;

const CHANGES: Readonly<Record<string, Change>> = {
  alter: (admin, number) => admin.alterTopic('altered', { retentionMs: 1_000_000 + number }),
  'create and delete': async (admin, number) => {
    await create(admin, `new-${number}`);
    await admin.deleteTopic(`new-${number}`);
  },
};

export function topicChanges(): Scenario {
  return {
    name: 'topic-changes',
    title: `CPU time of three nodes per topic change, beside ${FEW} and ${MANY} topics`,
    unit: 'ms',
    higherIsBetter: false,
    checks: Object.keys(CHANGES).map((change) => {
      const [value, reference] = [`${change}, ${MANY}`, `${change}, ${FEW}`];
      return { says: `${value} ÷ ${FEW}`, value, references: [reference], atMost: 1.25 };
    }),
    async open(folder) {
      const cleanup = new Cleanup();
      const clusters: BenchCluster[] = [];
      const admins: Admin[] = [];
      const variants: Variant[] = [];
      for (const topics of [FEW, MANY]) {
        const own = join(folder, `${topics}`);
        mkdirSync(own);
        const cluster = await BenchCluster.start({ folder: own }, cleanup);
        const admin = new Admin({ brokers: cluster.brokers });
        clusters.push(cluster);
        admins.push(admin);
        await admin.createTopic('altered', { replicas: 3 });
        const names = Array.from({ length: topics }, (_, number) => `other-${number}`);
        await inParallel(names, PARALLEL_CREATES, (name) => create(admin, name));
        for (const [name, change] of Object.entries(CHANGES)) {
          let number = 0;
          const next = (): Promise<void> => change(admin, number++);
          await cpuMsPer(next, cluster, WARMUP_SECONDS);
          variants.push({ name: `${name}, ${topics}`, measure: (seconds) => cpuMsPer(next, cluster, seconds) });
        }
      }
      const close = async (): Promise<void> => {
        await Promise.all(admins.map((admin) => admin.close()));
        await Promise.all(clusters.map((cluster) => cluster.stop()));
        await cleanup.finish();
      };
      return { variants, close };
    },
  };
}

async function create(admin: Admin, name: string): Promise<void> {
  await admin.createTopic(name, { replicas: 1 });
  await admin.waitForLeader(name, 0);
}

async function cpuMsPer(change: () => Promise<void>, cluster: BenchCluster, seconds: number): Promise<number> {
  const cpuMs = (): number =>
    cluster.nodeIds.flatMap((id) => [...processCost(cluster.node(id).pid!).cpuMs.values()]).reduce((a, b) => a + b, 0);
  const [began, before] = [performance.now(), cpuMs()];
  let count = 0;
  for (; performance.now() - began < 1000 * seconds; count++) await change();
  return (cpuMs() - before) / count;
}
