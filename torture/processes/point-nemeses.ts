/**
 * kill -9 at a named crash point (trap.ts), which the load or the nemesis triggers. A node that does not reach its point is
 * killed anyway, and counted separately.
 */
import type { CrashPoint } from '../../src/diagnostics/crash-points.js';
import { Prng } from '../../harness/prng.js';
import { type Arena, allOf, caughtAt, excused, faulted, type Nemesis } from './arena.js';
import { giveReplicasTo } from './membership-nemeses.js';
import { bothWays, others } from './network-nemeses.js';
import { tried } from './operator.js';
import { kill, start } from './process-nemeses.js';
import type { TopicName } from './cluster/topics.js';

/** Makes a node reach a crash point. It keeps running across the node's restart, and restores the cluster afterwards. */
type Cause = (arena: Arena, node: number) => Promise<void>;

interface Occasion {
  /** The topic that gets the whole load on one partition, so that its segments fill quickly. */
  readonly fills?: TopicName;
  readonly cause?: Cause;
}

/** The target partition, which exists in every cluster. */
const [TOPIC, PARTITION] = ['sync', 0] as const;

export const POINT_NEMESES = {
  'kill-at-roll': killAt('roll', 'a segment rolls', { fills: TOPIC }),
  'kill-at-checkpoint': killAt('checkpoint', 'the checkpoint is replaced'),
  'kill-at-snapshot': killAt('snapshot', 'a producer snapshot is written', { fills: TOPIC }),
  'kill-at-compaction': killAt('compaction', 'a compacted segment replaces its originals', {
    fills: 'compacted',
  }),
  'kill-at-retention': killAt('retention', 'retention deletes segments', { fills: 'shortened' }),
  'kill-at-truncate': killAt('truncate', 'a former leader truncates unreplicated records', { cause: leadAlone }),
  'kill-at-vote': killAt('vote', 'a vote is written', { cause: handOver }),
  'kill-at-membership': killAt('membership', 'a leader appends a membership change', { cause: dropFollower }),
} satisfies Record<string, Nemesis>;

function killAt(point: CrashPoint, when: string, { fills, cause }: Occasion = {}): Nemesis {
  return {
    level: 'kill',
    about: `kill -9 as ${when}`,
    count: 'one',
    forMs: [0, 0],
    needsOthers: cause !== undefined,
    strike: async (arena, { nodes, seed }) => {
      const [node] = nodes as [number];
      // Wait until the node has recovered from the previous fault.
      await arena.cluster.answers(node);
      if (cause !== undefined) await letLead(arena, node);
      arena.workload.focus = fills && { topic: fills, partition: PARTITION };
      const caught = caughtAt(arena, point, nodes, new Prng(seed));
      const killed = async (): Promise<void> => {
        arena.count(`kills at ${point}`, await caught);
        arena.workload.focus = undefined;
        await kill(arena, nodes);
        start(arena, nodes);
      };
      await allOf([killed(), cause?.(arena, node)]);
    },
  };
}

async function letLead({ cluster, history }: Arena, node: number): Promise<void> {
  await faulted(history, 'other', [node], () =>
    cluster.until(`node ${node} to lead ${TOPIC}-${PARTITION}`, async () => {
      await tried(() => cluster.admin.transferLeadership(TOPIC, PARTITION, node));
      return (await cluster.leaderOf(TOPIC, PARTITION)) === node;
    }),
  );
}

/** Isolates the leader from its peers but not from clients, until the peers have moved on without its new records. */
async function leadAlone({ cluster, history }: Arena, node: number): Promise<void> {
  await faulted(history, 'network', [node], async () => {
    const rest = others(cluster.nodeIds, [node]);
    const heal = cluster.network.impose(bothWays([node], rest), { isCut: true });
    const isReplaced = async (): Promise<boolean> => ((await cluster.leaderOf(TOPIC, PARTITION)) ?? node) !== node;
    await cluster.until(`a new leader of ${TOPIC}-${PARTITION} to replace node ${node}`, isReplaced).finally(heal);
  });
}

function handOver(arena: Arena, node: number): Promise<void> {
  return letLead(arena, others(arena.cluster.nodeIds, [node])[0]!);
}

async function dropFollower(arena: Arena, node: number): Promise<void> {
  const { nodeIds } = arena.cluster;
  const dropped = others(nodeIds, [node]).slice(0, 1);
  const places = [{ topic: TOPIC, partition: PARTITION }];
  const outAndIn = async (): Promise<void> => {
    await giveReplicasTo(arena, others(nodeIds, dropped), places);
    await giveReplicasTo(arena, nodeIds, places);
  };
  await faulted(arena.history, 'membership', dropped, () => excused(arena, dropped, outAndIn));
}
