/** The accidents of outages-workload.ts, and the hardware on which they and their remedies act. No accident repairs itself. */
import type { SimNode } from '../sim/sim-node.js';
import { TwinFileSystem } from '../twin/twin-file-system.js';
import type { Bucket } from './outage-bucket.js';
import { shortened } from './rollback-workload.js';
import type { World } from './workloads.js';

const DAY_MS = 86_400_000;
/** Within this time, peers have stored that a node has written. */
const SNAPSHOTS_APART_MS = 7000;

export class Site {
  readonly nodes: readonly SimNode[];
  readonly bucket: Bucket;
  /** For each node, the acknowledged records that its volume is known to hold. */
  readonly held = new Map<SimNode, Set<string>>();
  /** How many more disks may be lost before the controller has no majority. `cluster recover` cannot run on simulated disks. */
  spareDisks = 0;
  /** The last disk that was taken out of a node. */
  removed: { readonly node: SimNode; readonly disk: TwinFileSystem } | undefined;
  /** The nodes that cannot be started until they get a new machine. */
  readonly destroyed = new Set<SimNode>();
  readonly #unmounted = new Map<SimNode, TwinFileSystem>();

  constructor(nodes: readonly SimNode[], bucket: Bucket) {
    this.bucket = bucket;
    this.nodes = nodes;
    for (const node of nodes) this.held.set(node, new Set());
  }

  restart(node: SimNode, disk?: TwinFileSystem): TwinFileSystem {
    node.kill();
    const before = node.machine.fileSystem;
    node.machine.fileSystem = disk ?? before;
    if (!node.machine.isPowered) node.powerOn();
    node.start();
    return before;
  }

  destroy(node: SimNode): void {
    node.loseDisk();
    this.destroyed.add(node);
  }

  unmount(node: SimNode): void {
    this.#unmounted.set(node, this.restart(node, new TwinFileSystem()));
  }

  /** @returns false if the node already has its volume */
  mount(node: SimNode): boolean {
    if (this.#unmounted.has(node)) this.restart(node, this.#unmounted.get(node));
    return this.#unmounted.delete(node);
  }

  replaceVolume(node: SimNode, disk: TwinFileSystem, held = new Set<string>()): TwinFileSystem {
    this.held.set(node, held);
    const unmounted = this.#unmounted.get(node);
    if (unmounted !== undefined) this.#unmounted.set(node, disk);
    return unmounted ?? this.restart(node, disk);
  }

  loseDisk(node: SimNode, successor = new TwinFileSystem()): void {
    if (this.spareDisks-- > 0) this.removed = { node, disk: this.replaceVolume(node, successor) };
  }
}

export interface Stage {
  readonly site: Site;
  readonly random: World['random'];
  readonly copyDisks: World['copyDisks'];
  sleep(ms: number): Promise<void>;
  /** Writes to every partition. */
  write(): Promise<void>;
}

/** Prepares on a healthy cluster, and returns the function that strikes. */
type Accident = (stage: Stage) => Promise<() => unknown>;

export const ACCIDENTS: Readonly<Record<string, Accident>> = {
  'starts without volumes':
    async ({ site, sleep }) =>
    async () => {
      for (const node of site.nodes) site.unmount(node);
      await sleep(4000);
    },
  'lost disks':
    async ({ site, random }) =>
    () => {
      while (site.spareDisks > 0) site.loseDisk(random.pick(site.nodes));
    },
  'returns of a replaced disk':
    async ({ site, random }) =>
    () => {
      site.loseDisk(site.removed?.node ?? random.pick(site.nodes), site.removed?.disk);
    },
  'restores of all nodes': (stage) => restoreOf(stage, stage.site.nodes),
  'restores of one node': (stage) => restoreOf(stage, [stage.random.pick(stage.site.nodes)]),
  'clocks that were ahead': async ({ site, sleep, write }) => {
    for (const { machine } of site.nodes) machine.wallOffsetMs += 365 * DAY_MS;
    // A running node would distrust the step, and store no date that needs a remedy.
    for (const node of site.nodes) site.restart(node);
    await sleep(2000);
    await write();
    return () => {
      for (const { machine } of site.nodes) machine.wallOffsetMs -= 365 * DAY_MS;
    };
  },
  'starts with a wrong clock':
    async ({ site, random }) =>
    () => {
      const node = random.pick(site.nodes);
      node.machine.wallOffsetMs += random.pick([-1, 1]) * (30 + random.below(400)) * DAY_MS;
      site.restart(node);
    },
  'nodes that stay down':
    async ({ site, random }) =>
    () =>
      random.pick(site.nodes).kill(),
  'mistyped retentions':
    async ({ site, random }) =>
    () => {
      const node = random.pick(site.nodes);
      node.changedOptions = { topics: [{ name: 'static', retentionMs: 7 }] };
      site.restart(node);
    },
  'power cuts of all nodes': async ({ site, random, write }) => {
    await write();
    return () => {
      for (const node of site.nodes) node.cutPower((choices) => random.below(choices), true);
      for (const node of site.nodes) site.restart(node);
    };
  },
  'shortened journals': async ({ site, random, write }) => {
    const node = random.pick(site.nodes);
    const lsn = node.node!.status().journal.durableLsn!;
    await write();
    const disk = shortened(node.machine.fileSystem, lsn);
    return () => site.loseDisk(node, disk);
  },
  'wrong stores':
    async ({ site, random }) =>
    () =>
      site.bucket.misdirect(random.pick(site.nodes).id),
  'emptied stores':
    async ({ site }) =>
    () =>
      site.bucket.lose(() => true),
  'stores that refuse':
    async ({ site }) =>
    () =>
      (site.bucket.store.outage = 'AccessDenied'),
  'lying stores': async ({ site, write }) => {
    await write();
    return () => (site.bucket.isLying = true);
  },
  'lost objects':
    async ({ site, random }) =>
    () => {
      site.bucket.lose((key) => key.endsWith('.segment') && random.chance(0.5));
      // A new leader audits its objects at once. The present one may not do so for hours.
      for (const node of site.nodes) if (node.isRunning) site.restart(node);
    },
  'started copies': async ({ site: { bucket }, copyDisks, write }) => {
    const start = copyDisks();
    await write();
    return () => bucket.copies.push(...start({ objectStore: bucket.store }));
  },
};

async function restoreOf({ site, random, sleep, write }: Stage, nodes: readonly SimNode[]): Promise<() => void> {
  const snapshots: Parameters<Site['replaceVolume']>[] = [];
  const first = random.below(nodes.length);
  for (const node of [...nodes.slice(first), ...nodes.slice(0, first)]) {
    const disk = node.machine.fileSystem.afterPowerCut((choices) => random.below(choices));
    snapshots.push([node, disk, new Set(site.held.get(node))]);
    await write();
    await sleep(SNAPSHOTS_APART_MS);
  }
  return () => {
    for (const snapshot of snapshots) site.replaceVolume(...snapshot);
  };
}
