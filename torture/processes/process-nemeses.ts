/** Process faults: kill -9, SIGSTOP, restarts. The page cache survives all of it, so nothing acknowledged may be lost. */
import { setTimeout as delay } from 'node:timers/promises';
import { nodesBeside } from '../../harness/cluster/hosts.js';
import { Prng } from '../../harness/prng.js';
import { type Arena, type BasicArena, caughtAt, crashed, faulted, type Nemesis } from './arena.js';
import { killAtCall, MOMENTS } from './injection/kill-at-call.js';
import type { Strike } from './plan.js';

/** A pause that is shorter than an election timeout, so that the paused nodes notice nothing. */
export const BLINK_MS = 150;

export const PROCESS_NEMESES = {
  kill: {
    level: 'kill',
    about: 'kill -9 of a minority',
    count: 'minority',
    forMs: [0, 1500],
    pairs: true,
    strike: killForAWhile,
  },
  'kill-all': {
    level: 'kill',
    about: 'kill -9 of all nodes at once',
    count: 'all',
    forMs: [0, 300],
    strike: killForAWhile,
  },
  'kill-leader': {
    level: 'kill',
    about: 'kill -9 of a leader while its followers are paused, so that it has unreplicated records',
    count: 'all',
    forMs: [0, 1000],
    strike: async (arena, { nodes, forMs, seed }) => {
      const { cluster } = arena;
      const { topic, partition } = new Prng(seed).pick(cluster.busyPartitions);
      // Without a leader, use the first victim.
      const leader = (await cluster.leaderOf(topic, partition)) ?? nodes[0]!;
      const host = nodesBeside(leader, cluster.shape.nodesPerHost);
      const followers = nodes.filter((id) => !host.includes(id));
      for (const id of followers) cluster.node(id).pause();
      await delay(BLINK_MS);
      await kill(arena, host);
      for (const id of followers) cluster.node(id).resume();
      await delay(forMs);
      start(arena, host);
    },
  },
  'kill-opening': {
    level: 'kill',
    about: 'kill -9, and again during recovery',
    count: 'minority',
    forMs: [0, 0],
    strike: async (arena, { nodes, seed }) => {
      await kill(arena, nodes);
      const caught = caughtAt(arena, 'recovery', nodes, new Prng(seed));
      start(arena, nodes);
      arena.count('kills at recovery', await caught);
      await kill(arena, nodes);
      start(arena, nodes);
    },
  },
  'kill-at-call': {
    level: 'kill',
    about: 'kill -9 as a node enters its nth fsync, write, rename or unlink',
    count: 'one',
    forMs: [4000, 8000],
    needsTracer: true,
    strike: async (arena, { nodes, forMs, seed }) => {
      const { cluster, count, notApplied } = arena;
      const [id] = nodes as [number];
      const random = new Prng(seed);
      const { what, calls, most } = random.pick(MOMENTS);
      const nth = 1 + random.below(most);
      await cluster.answers(id);
      await crashed(arena, 'kill', [id], async () => {
        const isMet = await killAtCall(cluster.node(id), calls, nth, forMs);
        count(isMet ? `kills at ${what}` : 'points not reached');
        if (!isMet) notApplied('the system call was not made in time; the node was killed elsewhere');
      });
      count('kills');
      start(arena, [id]);
    },
  },
  pause: {
    level: 'kill',
    about: 'SIGSTOP of a minority for up to 3 s, then SIGCONT',
    count: 'minority',
    forMs: [300, 3000],
    pairs: true,
    strike: async ({ cluster, history, count, notApplied }: BasicArena, { nodes, forMs }) => {
      // The fault covers the whole pause: a resumed leader may still answer although the others have moved on.
      await faulted(history, 'pause', nodes, async () => {
        const paused = nodes.filter((id) => cluster.node(id).pause());
        count('pauses', paused.length);
        if (paused.length < nodes.length) notApplied('the node was down');
        await delay(forMs);
        for (const id of nodes) cluster.node(id).resume();
      });
    },
  },
  'rolling-restart': {
    level: 'kill',
    about: 'SIGTERM and restart, one node at a time',
    count: 'all',
    forMs: [0, 100],
    strike: async ({ cluster, history, count }: BasicArena, { nodes, forMs }) => {
      for (const id of nodes) {
        // SIGTERM would kill a node that is still loading its modules.
        await cluster.answers(id);
        await faulted(history, 'other', [id], async () => {
          await cluster.stop(id);
          cluster.node(id).start();
          await cluster.answers(id);
        });
        count('clean restarts');
        await delay(forMs);
      }
    },
  },
} satisfies Record<string, Nemesis>;

async function killForAWhile(arena: Arena, { nodes, forMs }: Strike): Promise<void> {
  await kill(arena, nodes);
  await delay(forMs);
  start(arena, nodes);
}

export async function kill(arena: Arena, nodes: readonly number[]): Promise<void> {
  await crashed(arena, 'kill', nodes, () => Promise.all(nodes.map((id) => arena.cluster.node(id).kill())));
  arena.count('kills', nodes.length);
}

export function start({ cluster }: Arena, nodes: readonly number[]): void {
  for (const id of nodes) cluster.node(id).start();
}
