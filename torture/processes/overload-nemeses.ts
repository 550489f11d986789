/** More load than the cluster can take. Producers must be slowed down, memory must stay bounded, and no record may be lost. */
import { setTimeout as delay } from 'node:timers/promises';
import { Hold } from '../../src/rpc/connection.js';
import { FrameType, MAX_BATCH_BYTES } from '../../src/rpc/protocol.js';
import { RunError } from '../outcome/outcome.js';
import { type Arena, faulted, type Nemesis } from './arena.js';
import { dialNode } from './cluster/node-connection.js';
import { others } from './network-nemeses.js';
import { memoryBytes } from '../../harness/process-cost.js';

const MIB = 1024 * 1024;
/** The memory limit of a node: 128 MiB for frames that clients have not finished, and 256 MiB for everything else. */
const MEMORY_BYTES_MAX = (128 + 256) * MIB;
const SAMPLE_MS = 100;
const STALLED_CONSUMERS = 8;
/** Fetches per consumer: far more than a connection accepts at once. */
const FETCHES = 500;
const [TOPIC, PARTITION] = ['sync', 0] as const;

/** Adds a further stress to an overload, until the returned function is called. */
type Burden = (arena: Arena, leader: number) => Promise<() => void>;

const BURDENS: readonly Burden[] = [async () => () => {}, pauseFollower, stallConsumers];

export const OVERLOAD_NEMESES = {
  flood: {
    level: 'net',
    about: 'producers send as fast as they can: alone, with a paused follower, or with consumers that do not read',
    count: 'one',
    forMs: [1000, 3000],
    needsOthers: true,
    strike: async (arena, { nodes, forMs, seed }) => {
      const { cluster, history, workload, count } = arena;
      const leader = (await cluster.leaderOf(TOPIC, PARTITION)) ?? nodes[0]!;
      // A flood can delay heartbeats on a small machine, so the checker must expect leader changes.
      await faulted(history, 'other', cluster.nodeIds, async () => {
        const relieve = await BURDENS[seed % BURDENS.length]!(arena, leader);
        workload.isFlooding = true;
        try {
          for (const endMs = performance.now() + forMs; performance.now() < endMs; await delay(SAMPLE_MS)) {
            for (const id of cluster.nodeIds) checkMemory(id, memoryBytes(cluster.node(id).pid!));
          }
        } finally {
          workload.isFlooding = false;
          relieve();
        }
      });
      count('floods');
    },
  },
} satisfies Record<string, Nemesis>;

async function pauseFollower({ cluster }: Arena, leader: number): Promise<() => void> {
  const follower = cluster.node(others(cluster.nodeIds, [leader])[0]!);
  follower.pause();
  return () => follower.resume();
}

/** Starts consumers that never read their responses. They bypass the proxy, whose buffers would absorb those. */
async function stallConsumers({ cluster }: Arena, leader: number): Promise<() => void> {
  const place = cluster.network.places[leader - 1]!;
  const connections = await Promise.all(
    Array.from({ length: STALLED_CONSUMERS }, () => dialNode(place, cluster.patienceMs)),
  );
  for (const connection of connections) {
    connection.hold(Hold.Throttled);
    for (let fetch = 0; fetch < FETCHES; fetch++) {
      connection.requestWith(FrameType.Fetch, [TOPIC, PARTITION, 0, MAX_BATCH_BYTES, 1, 0], undefined, 0, () => {});
    }
  }
  return () => {
    for (const connection of connections) connection.destroy();
  };
}

/** Counts anonymous memory only: the kernel reclaims mapped segments when it needs to. Only Linux reports it. */
function checkMemory(node: number, bytes: number): void {
  if (bytes <= MEMORY_BYTES_MAX) return;
  const used = `${Math.round(bytes / MIB)} MiB of anonymous memory`;
  throw new RunError('correctness', `node ${node} uses ${used} in a flood; the limit is ${MEMORY_BYTES_MAX / MIB} MiB`);
}
