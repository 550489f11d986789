/** Tiered storage faults: the leader stops after an upload but before recording it, or the object store fails. */
import { readFileSync, writeFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../harness/prng.js';
import { Consumer } from '../../src/client/consumer/consumer.js';
import { VarveError } from '../../src/errors/errors.js';
import { RunError } from '../outcome/outcome.js';
import { type Arena, caughtAt, faulted, type Nemesis } from './arena.js';
import type { ProcessCluster } from './cluster/process-cluster.js';
import { tried } from './operator.js';
import { kill, start } from './process-nemeses.js';

const [TOPIC, PARTITION] = ['tiered', 0] as const;

export const TIER_NEMESES = {
  'kill-at-upload': {
    level: 'tier',
    about: "kill -9 of a leader that has stored an object and not recorded it, as if the store's reply were lost",
    count: 'one',
    forMs: [0, 0],
    strike: async (arena, { nodes, seed }) => {
      arena.count('kills at upload', await stopAtUpload(arena, nodes[0]!, seed));
      await kill(arena, nodes);
      start(arena, nodes);
    },
  },
  'freeze-at-upload': {
    level: 'tier',
    about: 'a leader freezes at the same point, and wakes after another has taken over',
    count: 'one',
    forMs: [1000, 4000],
    needsOthers: true,
    strike: async (arena, { nodes, forMs, seed }) => {
      const { cluster, history } = arena;
      const [node] = nodes as [number];
      await faulted(history, 'pause', nodes, async () => {
        arena.count('freezes at upload', await stopAtUpload(arena, node, seed));
        cluster.trap(node).clear();
        cluster.node(node).pause();
        await cluster.until('a new leader', async () => ((await cluster.leaderOf(TOPIC, PARTITION)) ?? node) !== node);
        await delay(forMs);
        cluster.node(node).resume();
      });
    },
  },
  'store-outage': {
    level: 'tier',
    about: 'the object store fails every call, while producers continue',
    count: 'all',
    forMs: [2000, 6000],
    pairs: true,
    strike: async ({ cluster, workload, count }, { forMs }) => {
      cluster.objects.setDown(true);
      await Promise.all([delay(forMs), workload.more(100)]).finally(() => cluster.objects.setDown(false));
      count('store outages');
    },
  },
  'corrupt-object': {
    level: 'tier',
    about: 'a bit of an object flips, and a consumer must get an error or the true records',
    count: 'all',
    forMs: [0, 0],
    strike: async (arena, { seed }) => {
      const { cluster, count } = arena;
      const random = new Prng(seed);
      await cluster.until('an upload', async () => cluster.objects.segments(PARTITION).length > 1);
      const { path, base, end } = random.pick(cluster.objects.segments(PARTITION).slice(0, -1));
      const intact = readIfThere(path);
      if (intact === undefined) return arena.notApplied('the object was an orphan, and has been collected');
      const corrupted = Buffer.from(intact);
      corrupted[random.below(corrupted.length)]! ^= 1 << random.below(8);
      writeFileSync(path, corrupted);
      const during = await readRange(arena, base, end).finally(() => writeFileSync(path, intact));
      count(during === undefined ? 'corrupted objects reported' : 'corrupted objects not read');
      let after: string | undefined;
      await cluster.until('the restored object to be read', async () => {
        after = await readRange(arena, base, end);
        return after !== undefined;
      });
      if ((during ?? after) !== after) throw new RunError('correctness', `corrupted records of ${path} were served`);
    },
  },
} satisfies Record<string, Nemesis>;

/** @throws RunError liveness */
export function untilOrphansAreGone(cluster: ProcessCluster): Promise<void> {
  const orphans = (): string[] =>
    cluster.partitions.flatMap(({ partition }) => cluster.objects.overlapping(partition) ?? []);
  return cluster.until(
    () => `the collection of orphans, at ${orphans().join(', ')}`,
    async () => {
      for (const { partition } of cluster.partitions) cluster.objects.age(partition);
      return orphans().length === 0;
    },
  );
}

/** Makes the node the leader and arms its upload crash point. @returns 1 if it stopped there, else 0 */
async function stopAtUpload(arena: Arena, node: number, seed: number): Promise<number> {
  const { cluster, history } = arena;
  await cluster.answers(node);
  await faulted(history, 'other', [node], () =>
    cluster.until(`node ${node} to lead ${TOPIC}-${PARTITION}`, async () => {
      await tried(() => cluster.admin.transferLeadership(TOPIC, PARTITION, node));
      return (await cluster.leaderOf(TOPIC, PARTITION)) === node;
    }),
  );
  return caughtAt(arena, 'upload', [node], new Prng(seed));
}

/** The records in [from, to) as text; undefined if a node reports corruption. */
async function readRange({ cluster }: Arena, from: number, to: number): Promise<string | undefined> {
  const consumer = new Consumer({ brokers: cluster.brokers, topic: TOPIC, partition: PARTITION, from });
  const lines: string[] = [];
  try {
    for await (const { offset, epoch, timestamp, value } of consumer) {
      if (offset >= to) break;
      lines.push(`${offset} ${epoch} ${timestamp} ${value?.toString('base64')}`);
    }
    return lines.join('\n');
  } catch (error) {
    if (error instanceof VarveError && error.code === 'CORRUPT_LOG') return undefined;
    throw error;
  } finally {
    await consumer.close();
  }
}

function readIfThere(path: string): Buffer | undefined {
  try {
    return readFileSync(path);
  } catch {
    return undefined;
  }
}
