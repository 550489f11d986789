/**
 * Power cuts: each node has an ext4 of its own, which loses what was not synced (harness/power/powered-disk.ts). Under flush=sync
 * nothing acknowledged may be lost, whichever nodes are hit; the relaxed modes may lose what docs/reference/durability.md says
 * when it strikes a majority.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../harness/prng.js';
import { type Arena, caughtAt, crashed, type Nemesis } from './arena.js';
import { letLongestLogsLead } from './operator.js';
import { kill, start } from './process-nemeses.js';

const RECORDS_BETWEEN = 100;

export const POWER_NEMESES = {
  power: {
    level: 'power',
    about: 'power cut of a minority',
    count: 'minority',
    forMs: [0, 1000],
    needsDisks: true,
    strike: async (arena, { nodes, forMs }) => {
      await cutPower(arena, nodes);
      await delay(forMs);
      await restart(arena, nodes);
    },
  },
  'power-all': {
    level: 'power',
    about: 'power cut of all nodes at once',
    count: 'all',
    forMs: [0, 100],
    needsDisks: true,
    strike: async (arena, { nodes }) => {
      await cutPower(arena, nodes);
      await restart(arena, nodes);
    },
  },
  'power-after-kill': {
    level: 'power',
    about: 'kill -9 of all nodes, a restart and some writes, then a power cut of all',
    count: 'all',
    forMs: [0, 100],
    needsDisks: true,
    strike: async (arena, { nodes }) => {
      await kill(arena, nodes);
      start(arena, nodes);
      await arena.workload.more(RECORDS_BETWEEN);
      await cutPower(arena, nodes);
      await restart(arena, nodes);
    },
  },
  'power-opening': {
    level: 'power',
    about: 'power cut of all nodes, and again during recovery',
    count: 'all',
    forMs: [0, 0],
    needsDisks: true,
    strike: async (arena, { nodes, seed }) => {
      await cutPower(arena, nodes);
      const caught = caughtAt(arena, 'recovery', nodes, new Prng(seed));
      start(arena, nodes);
      arena.count('recoveries that lost power', await caught);
      await cutPower(arena, nodes);
      await restart(arena, nodes);
    },
  },
} satisfies Record<string, Nemesis>;

async function cutPower(arena: Arena, nodes: readonly number[]): Promise<void> {
  const { cluster, count } = arena;
  await crashed(arena, 'power-cut', nodes, () => cluster.cutPower(nodes));
  for (const id of nodes) {
    count('direct flushes before power cuts', cluster.directFlushes.get(id) ?? 0);
    cluster.directFlushes.delete(id);
  }
  const { length } = cluster.nodeIds;
  if (length === 1) count('power cuts of a single store');
  else count(nodes.length === length ? 'power cuts of all nodes' : 'power cuts of some nodes');
}

/**
 * Restarts nodes after a power cut. A replica that lost records counts in no quorum until it has caught up, so the next
 * cut must not make such replicas a majority.
 */
export async function restart(arena: Arena, nodes: readonly number[]): Promise<void> {
  const { cluster, history } = arena;
  const begin = history.now;
  start(arena, nodes);
  await Promise.all(cluster.nodeIds.map((id) => cluster.answers(id)));
  await letLongestLogsLead(arena, begin);
  await cluster.whole();
}
