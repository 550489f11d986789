/** The conditions of the `health` workload: faults under which a node half works, and benign ones that look similar. */
import { FEATURE_LEVEL } from '../../src/conventions/features.js';
import type { Admin } from '../../src/main.js';
import { FAST_DISK } from '../sim/sim-machine.js';
import type { Link } from '../sim/sim-network.js';
import type { SimNode } from '../sim/sim-node.js';
import type { World } from './workloads.js';

/** How long a condition lasts, which is longer than any limit of a node. */
export const CONDITION_MS = 36_000;
export const TOPIC = 'events';
const MTU = 1400;
/** A narrow link needs most of a condition's time for one large record. */
const NARROW_BYTES_PER_MS = 20;
const LARGE_BYTES = 600_000;

export interface Stage {
  readonly world: World;
  /** The leader of partition 0. */
  readonly victim: SimNode;
  readonly others: readonly SimNode[];
  sleep(ms: number): Promise<void>;
  /** Resolves when a record of this size in partition 0 is acknowledged, or has failed. */
  write(bytes: number): Promise<unknown>;
  /** Repeats an operator's call until it succeeds. */
  operate(call: (admin: Admin) => Promise<unknown>): Promise<unknown>;
}

export interface Condition {
  /** No node may become unready, and no leader may change. */
  readonly isBenign?: boolean;
  /** One node has just started, and is not ready until it has caught up. */
  readonly hasLateNode?: boolean;
  /** The longest time for which a partition may take no writes; undefined if the cluster cannot be expected to cope. */
  readonly resumesMs?: number;
  /** The victim must be unready at the end. */
  readonly disables?: boolean;
  /** @returns the function that ends the condition */
  begin(stage: Stage): Promise<() => unknown>;
}

export const CONDITIONS: Readonly<Record<string, Condition>> = {
  'stuck data connections': {
    resumesMs: 10_000,
    async begin({ world, victim, others }) {
      const hosts = others.map(({ machine }) => machine.host);
      const streams = [...world.network.streams].filter(
        ({ process, remoteAddress }) => process.machine === victim.machine && hosts.includes(remoteAddress),
      );
      return change(streams, 'mtu', MTU);
    },
  },
  'large packets dropped at a leader': {
    resumesMs: 10_000,
    begin: async ({ world, victim, others }) => change(linksOf(world, [victim], others), 'mtu', MTU),
  },
  'large packets dropped at a follower': {
    resumesMs: 10_000,
    begin: async ({ world, victim, others }) =>
      change(linksOf(world, [world.random.pick(others)], [victim, ...others]), 'mtu', MTU),
  },
  'large packets dropped everywhere': {
    begin: async ({ world, victim, others }) => change(linksOf(world, [victim, ...others], others), 'mtu', MTU),
  },
  'commits held for no known cause': {
    resumesMs: 32_000,
    async begin({ victim }) {
      const { node } = victim;
      const replica = node!.replica(TOPIC, 0);
      replica.holdCommits(true);
      return () => victim.node === node && replica.holdCommits(false);
    },
  },
  'hung fsync': { resumesMs: 25_000, disables: true, begin: async ({ victim }) => syncsTake([victim], CONDITION_MS) },
  'hung fsync on all but the leader': { begin: async ({ others }) => syncsTake(others, CONDITION_MS) },
  'empty disk': {
    resumesMs: 10_000,
    disables: true,
    async begin({ victim, operate }) {
      victim.loseDisk();
      victim.start();
      return () => operate((admin) => admin.replaceNode(victim.id));
    },
  },
  'below the feature level': {
    resumesMs: 10_000,
    disables: true,
    async begin({ victim }) {
      restart(victim, FEATURE_LEVEL - 1);
      return () => restart(victim, undefined);
    },
  },
  'slow link': {
    isBenign: true,
    async begin({ world, victim, others, write }) {
      const end = change(linksOf(world, [victim], others), 'narrowBytesPerMs', NARROW_BYTES_PER_MS);
      void write(LARGE_BYTES);
      return end;
    },
  },
  'long catch-up': {
    isBenign: true,
    hasLateNode: true,
    async begin({ world, victim, others, write, sleep }) {
      const late = world.random.pick(others);
      await late.stop();
      await write(LARGE_BYTES);
      const end = change(linksOf(world, [late], [victim, ...others]), 'narrowBytesPerMs', NARROW_BYTES_PER_MS);
      restart(late, undefined);
      // The elections for the partitions that it led are over by then.
      await sleep(5000);
      return end;
    },
  },
  'busy machines': {
    isBenign: true,
    async begin({ world, victim, others, sleep }) {
      const nodes = [victim, ...others];
      let isOver = false;
      const starve = async ({ machine }: SimNode): Promise<void> => {
        while (!isOver) {
          machine.process?.pause();
          await sleep(world.random.below(250));
          machine.process?.resume();
          await sleep(20);
        }
      };
      const starving = Promise.all(nodes.map(starve));
      const endSyncs = syncsTake(nodes, 50);
      return () => {
        isOver = true;
        endSyncs();
        return starving;
      };
    },
  },
};

/** Sets a field of each object. @returns the function that restores it */
function change<T, K extends keyof T>(objects: readonly T[], key: K, value: T[K]): () => void {
  const before = objects.map((object) => object[key]);
  for (const object of objects) object[key] = value;
  return () => {
    for (const [i, object] of objects.entries()) object[key] = before[i]!;
  };
}

function syncsTake(nodes: readonly SimNode[], syncMinMs: number): () => void {
  const machines = nodes.map(({ machine }) => machine);
  return change(machines, 'disk', { ...FAST_DISK, syncMinMs });
}

function linksOf({ network }: World, some: readonly SimNode[], others: readonly SimNode[]): Link[] {
  return some.flatMap(({ machine: a }) =>
    others.flatMap(({ machine: b }) => (a === b ? [] : [network.link(a, b), network.link(b, a)])),
  );
}

function restart(node: SimNode, featureLevel: number | undefined): void {
  node.kill();
  node.featureLevel = featureLevel;
  node.start();
}
